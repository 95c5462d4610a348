/* refused.c - validates lists of refused addresses, and writes them to the sets of nftables.
 * In the kernel, a key is an address and a port padded to 4 bytes. */
#include "mesh/features/capture/process/refused.h"

#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/tcp.h>

#include <linux/netfilter/nf_tables.h>

#include <gossamer/base/alloc.h>

#define KEYS_PER_MESSAGE 1024 /* an attribute holds less than 64 KiB */

static const struct set {
    uint8_t family;
    const char *name;
    uint32_t type, ip_offset, ip_bytes;
} sets[] = {
    { 4, "refused4", NFT_TYPE_JOIN(NFT_TYPE_IPV4, NFT_TYPE_PORT), offsetof(struct iphdr, daddr),
      4 },
    { 6, "refused6", NFT_TYPE_JOIN(NFT_TYPE_IPV6, NFT_TYPE_PORT), offsetof(struct ip6_hdr, ip6_dst),
      16 },
};

/* ---- lists ---- */

struct refused_key
refused_key_of(const struct gs_addr *a)
{
    struct refused_key k = { a->family, .port = { (uint8_t)(a->port >> 8), (uint8_t)a->port } };

    memcpy(k.ip, a->ip, a->family == 4 ? 4 : sizeof(k.ip));
    return k;
}

static bool
is_valid(const struct refused_key *k)
{
    static const uint8_t zeros[sizeof(k->ip) - 4];

    return k->family == 6 || (k->family == 4 && memcmp(k->ip + 4, zeros, sizeof(zeros)) == 0);
}

bool
refused_read(struct gs_slice bytes, struct refused *out)
{
    const struct refused_key *keys = (const struct refused_key *)bytes.ptr;
    size_t count = bytes.len / sizeof(*keys);

    if (bytes.len % sizeof(*keys) != 0 || count > REFUSED_MAX)
        return false;
    for (size_t i = 0; i < count; i++) {
        if (!is_valid(&keys[i]) || (i > 0 && memcmp(&keys[i - 1], &keys[i], sizeof(*keys)) >= 0))
            return false;
    }
    *out = (struct refused){ NULL };
    for (size_t i = 0; i < count; i++)
        *GS_VEC_PUSH(out) = keys[i];
    return true;
}

struct refused
refused_without(const struct refused *all, const struct refused *except)
{
    struct refused rest = { NULL };

    GS_VEC_EACH(const struct refused_key, k, all) {
        size_t at = GS_VEC_LOWER_BOUND(except, e, memcmp(e, k, sizeof(*k)) < 0);

        if (at == except->count || memcmp(&except->items[at], k, sizeof(*k)) != 0)
            *GS_VEC_PUSH(&rest) = *k;
    }
    return rest;
}

void
refused_fini(struct refused *r)
{
    gs_free(r->items);
    *r = (struct refused){ NULL };
}

/* ---- parts of a transaction ---- */

void
refused_put_sets(struct nft *t)
{
    for (const struct set *s = sets; s < sets + GS_COUNT(sets); s++) {
        nft_object(t, NFT_MSG_NEWSET, NLM_F_CREATE);
        netlink_put_text(&t->request, NFTA_SET_NAME, s->name);
        netlink_put_be32(&t->request, NFTA_SET_ID, s->family);
        netlink_put_be32(&t->request, NFTA_SET_KEY_TYPE, s->type);
        netlink_put_be32(&t->request, NFTA_SET_KEY_LEN, s->ip_bytes + NFT_REG32_SIZE);
    }
}

/* Starts a message that adds or deletes elements of a set. NFT_MSG_DELSETELEM without elements
 * empties the set. */
static void
begin_elements(struct nft *t, uint8_t type, const struct set *s)
{
    nft_object(t, type, type == NFT_MSG_NEWSETELEM ? NLM_F_CREATE : 0);
    netlink_put_text(&t->request, NFTA_SET_ELEM_LIST_SET, s->name);
}

static void
put_elements(struct nft *t, uint8_t type, const struct refused *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct refused_key *k = &r->items[i];
        const struct set *s = &sets[k->family == 6];
        uint8_t value[sizeof(k->ip) + NFT_REG32_SIZE] = { 0 };

        if (i % KEYS_PER_MESSAGE == 0 || k->family != k[-1].family) {
            begin_elements(t, type, s);
            netlink_nest(&t->request, NFTA_SET_ELEM_LIST_ELEMENTS);
        }
        memcpy(mempcpy(value, k->ip, s->ip_bytes), k->port, sizeof(k->port));
        netlink_nest(&t->request, NFTA_LIST_ELEM);
        netlink_nest(&t->request, NFTA_SET_ELEM_KEY);
        netlink_put(&t->request, NFTA_DATA_VALUE, value, s->ip_bytes + NFT_REG32_SIZE);
        netlink_end_nest(&t->request);
        netlink_end_nest(&t->request);
    }
}

void
refused_put_keys(struct nft *t, const struct refused *r)
{
    put_elements(t, NFT_MSG_NEWSETELEM, r);
}

void
refused_put_reset(struct nft *t, uint8_t family)
{
    const struct set *s = &sets[family == 6];
    struct netlink_request *r;

    nft_load(t, NFT_PAYLOAD_NETWORK_HEADER, s->ip_offset, s->ip_bytes);
    nft_load_into(t, NFT_REG32_00 + s->ip_bytes / NFT_REG32_SIZE, NFT_PAYLOAD_TRANSPORT_HEADER,
                  offsetof(struct tcphdr, dest), sizeof(uint16_t));
    r = nft_expression(t, "lookup");
    netlink_put_text(r, NFTA_LOOKUP_SET, s->name);
    netlink_put_be32(r, NFTA_LOOKUP_SREG, NFT_REG_1);
    (void)gs_buf_printf(t->text, "%s daddr . tcp dport @%s ", family == 4 ? "ip" : "ip6", s->name);
    nft_reset(t);
}

/* ---- whole transactions ---- */

gs_err
refused_change(int fd, const char *table, const struct refused *removed,
               const struct refused *added)
{
    struct nft t;

    nft_begin_update(&t, NULL);
    t.table = table;
    put_elements(&t, NFT_MSG_DELSETELEM, removed);
    refused_put_keys(&t, added);
    return nft_commit(&t, fd, NULL);
}

static gs_err
replace(int fd, const char *table, const struct refused *r, struct gs_why *why)
{
    struct nft t;

    nft_begin_update(&t, NULL);
    t.table = table;
    for (size_t i = 0; i < GS_COUNT(sets); i++)
        begin_elements(&t, NFT_MSG_DELSETELEM, &sets[i]);
    refused_put_keys(&t, r);
    return nft_commit(&t, fd, why);
}

gs_err
refused_replace(int fd, const char *table, const struct refused *r, struct gs_why *why)
{
    gs_err e = replace(fd, table, r, why);

    if (e != GS_E_OK && r->count > 0)
        (void)replace(fd, table, &(struct refused){ NULL }, NULL);
    return e;
}
