/* rejected.c - writes the chain that notes and resets a connection, and reads its sets. In the
 * kernel, a key is the client's address or uid, and the destination port, padded to 4 bytes. */
#include "mesh/features/capture/process/rejected.h"

#include <endian.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/tcp.h>

#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>

#include <gossamer/limits/access.h>

#define ELEMENT_MS 5000 /* longer than any pause between two polls */
#define SET_ID 10       /* plus the family; refused.c has the ids below that */

static const struct set {
    uint8_t family;            /* 0: the set has local users */
    const char *name, *client; /* `client` is in the syntax of nft */
    uint32_t type, ip_offset, ip_bytes;
} sets[] = {
    { 4, "rejected4", "ip saddr", NFT_TYPE_JOIN(NFT_TYPE_IPV4, NFT_TYPE_PORT),
      offsetof(struct iphdr, saddr), 4 },
    { 6, "rejected6", "ip6 saddr", NFT_TYPE_JOIN(NFT_TYPE_IPV6, NFT_TYPE_PORT),
      offsetof(struct ip6_hdr, ip6_src), 16 },
    { 0, "rejected_users", "meta skuid", NFT_TYPE_JOIN(NFT_TYPE_UID, NFT_TYPE_PORT), 0,
      sizeof(uint32_t) },
};
enum { HOST_SETS = 2, USER_SET = 2 };

static void
put_set(struct nft *t, const struct set *s)
{
    uint64_t timeout = htobe64(ELEMENT_MS);

    nft_object(t, NFT_MSG_NEWSET, NLM_F_CREATE);
    netlink_put_text(&t->request, NFTA_SET_NAME, s->name);
    netlink_put_be32(&t->request, NFTA_SET_ID, SET_ID + s->family);
    netlink_put_be32(&t->request, NFTA_SET_FLAGS, NFT_SET_TIMEOUT | NFT_SET_EVAL);
    netlink_put_be32(&t->request, NFTA_SET_KEY_TYPE, s->type);
    netlink_put_be32(&t->request, NFTA_SET_KEY_LEN, s->ip_bytes + NFT_REG32_SIZE);
    netlink_put(&t->request, NFTA_SET_TIMEOUT, &timeout, sizeof(timeout));
    netlink_nest(&t->request, NFTA_SET_DESC);
    netlink_put_be32(&t->request, NFTA_SET_DESC_SIZE, DIRECT_CLIENTS_MAX);
}

static void
put_update(struct nft *t, const struct set *s)
{
    struct netlink_request *r;

    nft_rule(t);
    if (s->family)
        nft_to_range(t, &(struct gs_addr){ .family = s->family }, 0);
    nft_tcp(t);
    if (s->family)
        nft_load(t, NFT_PAYLOAD_NETWORK_HEADER, s->ip_offset, s->ip_bytes);
    else
        nft_load_meta(t, NFT_META_SKUID);
    nft_load_into(t, NFT_REG32_00 + s->ip_bytes / NFT_REG32_SIZE, NFT_PAYLOAD_TRANSPORT_HEADER,
                  offsetof(struct tcphdr, dest), sizeof(uint16_t));
    r = nft_expression(t, "dynset");
    netlink_put_text(r, NFTA_DYNSET_SET_NAME, s->name);
    netlink_put_be32(r, NFTA_DYNSET_OP, NFT_DYNSET_OP_UPDATE);
    netlink_put_be32(r, NFTA_DYNSET_SREG_KEY, NFT_REG_1);
    (void)gs_buf_printf(t->text, "update @%s { %s . tcp dport }\n", s->name, s->client);
}

/* The reset has a rule of its own, because a rule ends early if its set is full. */
static void
put_chain(struct nft *t, const char *name, const struct set *first, size_t count)
{
    GS_EACH(const struct set, s, first, count)
        put_set(t, s);
    nft_plain_chain(t, name);
    GS_EACH(const struct set, s, first, count)
        put_update(t, s);
    nft_rule(t);
    nft_tcp(t);
    nft_reset(t);
}

void
rejected_put_chain(struct nft *t)
{
    put_chain(t, REJECTED_CHAIN, sets, HOST_SETS);
}

void
rejected_put_users_chain(struct nft *t)
{
    put_chain(t, REJECTED_USERS_CHAIN, &sets[USER_SET], 1);
}

/* ---- reading ---- */

static void
add(struct rejected *r, struct rejected_host client)
{
    GS_VEC_EACH(struct rejected_host, h, r) {
        if (gs_addr_eq(&h->host, &client.host) && h->uid == client.uid) {
            h->last_ms = client.last_ms;
            return;
        }
    }
    if (r->count < DIRECT_CLIENTS_MAX)
        *GS_VEC_PUSH(r) = client;
}

static struct gs_slice
find_nested(struct gs_slice attributes, uint16_t wanted)
{
    struct gs_slice value;

    for (uint16_t type; netlink_next_attribute(&attributes, &type, &value);) {
        if (type == wanted)
            return value;
    }
    return GS_SLICE("");
}

void
rejected_decode(struct rejected *r, struct gs_slice payload, uint64_t now_ms)
{
    struct gs_slice name, elements, element;
    const struct set *s = NULL;
    struct nfgenmsg header;

    if (!netlink_take_header(&payload, &header, sizeof(header)))
        return;
    name = find_nested(payload, NFTA_SET_ELEM_LIST_SET);
    GS_EACH(const struct set, candidate, sets, GS_COUNT(sets)) {
        if (gs_slice_eq(name, gs_slice(candidate->name, strlen(candidate->name) + 1)))
            s = candidate;
    }
    elements = find_nested(payload, NFTA_SET_ELEM_LIST_ELEMENTS);
    for (uint16_t type; s && netlink_next_attribute(&elements, &type, &element);) {
        struct gs_slice key = find_nested(find_nested(element, NFTA_SET_ELEM_KEY), NFTA_DATA_VALUE);
        struct rejected_host client = { .host.family = s->family, .last_ms = now_ms };
        const uint8_t *bytes = (const uint8_t *)key.ptr;

        if (key.len != s->ip_bytes + NFT_REG32_SIZE)
            continue;
        memcpy(s->family ? (void *)client.host.ip : &client.uid, bytes, s->ip_bytes);
        client.host.port = (uint16_t)(bytes[s->ip_bytes] << 8 | bytes[s->ip_bytes + 1]);
        add(r, client);
    }
}

struct polling {
    struct rejected *list;
    uint64_t now_ms;
};

static void
on_elements(void *arg, uint16_t type, struct gs_slice payload)
{
    const struct polling *p = arg;

    if (type == (NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_NEWSETELEM))
        rejected_decode(p->list, payload, p->now_ms);
}

void
rejected_poll(struct rejected *r, int fd, const char *table, uint64_t now_ms)
{
    for (size_t i = r->count; i-- > 0;) {
        if (r->items[i].last_ms + REJECTED_KEPT_MS < now_ms)
            GS_VEC_REMOVE(r, i);
    }
    GS_EACH(const struct set, s, sets, GS_COUNT(sets)) {
        struct nft t = { .table = table };

        netlink_request_init(&t.request);
        nft_object(&t, NFT_MSG_GETSETELEM, NLM_F_DUMP);
        netlink_put_text(&t.request, NFTA_SET_ELEM_LIST_SET, s->name);
        (void)!netlink_send(fd, &t.request, on_elements, &(struct polling){ r, now_ms });
        netlink_request_fini(&t.request);
    }
}
