/* nft.c - encodes tables, chains and rules of nftables as netlink messages. The attributes are
 * those of linux/netfilter/nf_tables.h. A match loads a value into register 1 and compares it. Each
 * message is labelled with the kernel module that it needs, so that an error can name what the
 * kernel lacks. */
#include "mesh/features/capture/process/nft.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/tcp.h>

#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/rtnetlink.h>

#define LOOPBACK_DEVICE 1 /* its index in every network namespace */
#define TCP_FLAGS_OFFSET 13

/* ---- messages ---- */

static void
put_message(struct netlink_request *r, uint16_t type, uint16_t flags)
{
    struct nfgenmsg header = { NFPROTO_INET, NFNETLINK_V0, htons(NFNL_SUBSYS_NFTABLES) };

    netlink_message(r, type, flags, &header, sizeof(header));
    netlink_label(r, "nf_tables");
}

/* The first attribute of tables, chains, rules and sets is the name of the table. */
void
nft_object(struct nft *t, uint8_t type, uint16_t flags)
{
    put_message(&t->request, NFNL_SUBSYS_NFTABLES << 8 | type, flags);
    netlink_put_text(&t->request, NFTA_TABLE_NAME, t->table);
}

void
nft_table(struct nft *t, const char *table, enum nft_lifetime lifetime)
{
    t->table = table;
    nft_object(t, NFT_MSG_NEWTABLE, NLM_F_CREATE);
    if (lifetime == NFT_LASTING)
        return;
    netlink_put_be32(&t->request, NFTA_TABLE_FLAGS, NFT_TABLE_F_OWNER);
    netlink_label(&t->request, "nf_tables with table owners (Linux 5.12)");
}

void
nft_delete_table(struct nft *t, const char *table)
{
    t->table = table;
    nft_object(t, NFT_MSG_DELTABLE, 0);
}

void
nft_begin_update(struct nft *t, struct gs_buf *text)
{
    *t = (struct nft){ .text = text };
    netlink_request_init(&t->request);
    put_message(&t->request, NFNL_MSG_BATCH_BEGIN, 0);
}

void
nft_begin(struct nft *t, const char *table, struct gs_buf *text)
{
    nft_begin_update(t, text);
    nft_delete_table(t, table);
    nft_table(t, table, NFT_OWNED);
}

gs_err
nft_commit(struct nft *t, int fd, struct gs_why *why)
{
    const char *module;
    int error;

    put_message(&t->request, NFNL_MSG_BATCH_END, 0);
    error = netlink_send(fd, &t->request, NULL, NULL);
    module = t->request.failed;
    netlink_request_fini(&t->request);
    if (module && (error == ENOENT || error == EOPNOTSUPP || error == EINVAL))
        return gs_refuse(why, GS_E_UNSUPPORTED, "the kernel lacks %s", module);
    if (error)
        return gs_refuse(why, error == EPERM ? GS_E_DENIED : GS_E_IO,
                         "cannot write the nftables table %s: %s", t->table, strerror(error));
    return GS_E_OK;
}

int
nft_find_table(int fd, const char *table)
{
    struct nft t = { .table = table };
    int error;

    netlink_request_init(&t.request);
    nft_object(&t, NFT_MSG_GETTABLE, 0);
    error = netlink_send(fd, &t.request, NULL, NULL);
    netlink_request_fini(&t.request);
    return error;
}

static void
on_rule(void *count, uint16_t type, struct gs_slice payload GS_UNUSED)
{
    *(size_t *)count += type == (NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_NEWRULE);
}

size_t
nft_count_rules(int fd, const char *table)
{
    struct nft t = { .table = table };
    size_t count = 0;

    netlink_request_init(&t.request);
    nft_object(&t, NFT_MSG_GETRULE, NLM_F_DUMP);
    if (netlink_send(fd, &t.request, on_rule, &count) != 0)
        count = 0;
    netlink_request_fini(&t.request);
    return count;
}

/* Reads the table before writing it, to distinguish two causes of EPERM. If the read fails with
 * EPERM, we lack CAP_NET_ADMIN. If only the write does, another socket owns the table. */
gs_err
nft_claim(int fd, const char *table, struct gs_why *why)
{
    struct nft t;
    int error;
    gs_err e;

    if (fd < 0)
        return gs_refuse(why, GS_E_UNSUPPORTED, "the kernel lacks nfnetlink");
    error = nft_find_table(fd, table);
    if (error == EPERM)
        return gs_refuse(why, GS_E_DENIED, "capture needs root, with CAP_NET_ADMIN");
    nft_begin_update(&t, NULL);
    nft_table(&t, table, NFT_OWNED);
    e = nft_commit(&t, fd, why);
    if (e == GS_E_UNSUPPORTED && !error) {
        /* The table exists without an owner, as a copy from a saved ruleset. Replace it. */
        nft_begin(&t, table, NULL);
        e = nft_commit(&t, fd, why);
    }
    if (e == GS_E_DENIED)
        return gs_refuse(why, GS_E_IN_USE, "another process owns the nftables table %s", table);
    return e;
}

void
nft_plain_chain(struct nft *t, const char *name)
{
    t->chain = name;
    nft_object(t, NFT_MSG_NEWCHAIN, NLM_F_CREATE);
    netlink_put_text(&t->request, NFTA_CHAIN_NAME, name);
}

void
nft_chain(struct nft *t, const char *name, const char *type, unsigned hook, int priority)
{
    nft_plain_chain(t, name);
    netlink_put_text(&t->request, NFTA_CHAIN_TYPE, type);
    netlink_nest(&t->request, NFTA_CHAIN_HOOK);
    netlink_put_be32(&t->request, NFTA_HOOK_HOOKNUM, hook);
    netlink_put_be32(&t->request, NFTA_HOOK_PRIORITY, (uint32_t)priority);
    netlink_label(&t->request, "nf_tables for the family inet");
}

void
nft_flush_chain(struct nft *t)
{
    nft_object(t, NFT_MSG_DELRULE, 0);
    netlink_put_text(&t->request, NFTA_RULE_CHAIN, t->chain);
}

void
nft_rule(struct nft *t)
{
    nft_object(t, NFT_MSG_NEWRULE, NLM_F_CREATE | NLM_F_APPEND);
    netlink_put_text(&t->request, NFTA_RULE_CHAIN, t->chain);
    netlink_nest(&t->request, NFTA_RULE_EXPRESSIONS);
}

/* ---- expressions ---- */

struct netlink_request *
nft_expression(struct nft *t, const char *name)
{
    struct netlink_request *r = &t->request;

    while (r->depth > 1)
        netlink_end_nest(r);
    netlink_nest(r, NFTA_LIST_ELEM);
    netlink_put_text(r, NFTA_EXPR_NAME, name);
    netlink_nest(r, NFTA_EXPR_DATA);
    return r;
}

static void
put_data(struct netlink_request *r, uint16_t type, const void *value, size_t bytes)
{
    netlink_nest(r, type);
    netlink_put(r, NFTA_DATA_VALUE, value, bytes);
    netlink_end_nest(r);
}

void
nft_compare(struct nft *t, uint32_t op, const void *value, size_t bytes)
{
    struct netlink_request *r = nft_expression(t, "cmp");

    netlink_put_be32(r, NFTA_CMP_SREG, NFT_REG_1);
    netlink_put_be32(r, NFTA_CMP_OP, op);
    put_data(r, NFTA_CMP_DATA, value, bytes);
}

static void
equals(struct nft *t, const void *value, size_t bytes)
{
    nft_compare(t, NFT_CMP_EQ, value, bytes);
}

void
nft_load_meta(struct nft *t, uint32_t key)
{
    struct netlink_request *r = nft_expression(t, "meta");

    netlink_put_be32(r, NFTA_META_DREG, NFT_REG_1);
    netlink_put_be32(r, NFTA_META_KEY, key);
}

static void
meta_equals(struct nft *t, uint32_t key, const void *value, size_t bytes)
{
    nft_load_meta(t, key);
    equals(t, value, bytes);
}

void
nft_load(struct nft *t, uint32_t header, size_t offset, size_t bytes)
{
    nft_load_into(t, NFT_REG_1, header, offset, bytes);
}

void
nft_load_into(struct nft *t, uint32_t number, uint32_t header, size_t offset, size_t bytes)
{
    struct netlink_request *r = nft_expression(t, "payload");

    netlink_put_be32(r, NFTA_PAYLOAD_DREG, number);
    netlink_put_be32(r, NFTA_PAYLOAD_BASE, header);
    netlink_put_be32(r, NFTA_PAYLOAD_OFFSET, (uint32_t)offset);
    netlink_put_be32(r, NFTA_PAYLOAD_LEN, (uint32_t)bytes);
}

void
nft_mask(struct nft *t, const uint8_t *bits, size_t bytes)
{
    static const uint8_t zeros[16];
    struct netlink_request *r = nft_expression(t, "bitwise");

    netlink_put_be32(r, NFTA_BITWISE_SREG, NFT_REG_1);
    netlink_put_be32(r, NFTA_BITWISE_DREG, NFT_REG_1);
    netlink_put_be32(r, NFTA_BITWISE_LEN, (uint32_t)bytes);
    put_data(r, NFTA_BITWISE_MASK, bits, bytes);
    put_data(r, NFTA_BITWISE_XOR, zeros, bytes);
}

void
nft_set_register(struct nft *t, uint32_t number, const void *value, size_t bytes)
{
    struct netlink_request *r = nft_expression(t, "immediate");

    netlink_put_be32(r, NFTA_IMMEDIATE_DREG, number);
    put_data(r, NFTA_IMMEDIATE_DATA, value, bytes);
}

/* ---- matches ---- */

void
nft_from_loopback(struct nft *t)
{
    meta_equals(t, NFT_META_IIF, &(uint32_t){ LOOPBACK_DEVICE }, sizeof(uint32_t));
    (void)gs_buf_put_str(t->text, "iif \"lo\" ");
}

void
nft_to_range(struct nft *t, const struct gs_addr *base, uint8_t bits)
{
    bool v4 = base->family == 4;
    size_t bytes = v4 ? 4 : 16;
    uint8_t prefix[16] = { 0 };

    meta_equals(t, NFT_META_NFPROTO, &(uint8_t){ v4 ? NFPROTO_IPV4 : NFPROTO_IPV6 }, 1);
    if (bits == 0) {
        (void)gs_buf_printf(t->text, "meta nfproto ipv%u ", base->family);
        return;
    }
    nft_load(t, NFT_PAYLOAD_NETWORK_HEADER,
             v4 ? offsetof(struct iphdr, daddr) : offsetof(struct ip6_hdr, ip6_dst), bytes);
    (void)gs_buf_printf(t->text, "%s daddr %s", v4 ? "ip" : "ip6", GS_ADDR_IP_TEXT_OF(base));
    if (bits < 8 * bytes) {
        for (unsigned i = 0; i < bits; i++)
            prefix[i / 8] |= (uint8_t)(0x80 >> i % 8);
        nft_mask(t, prefix, bytes);
        (void)gs_buf_printf(t->text, "/%u", bits);
    }
    equals(t, base->ip, bytes);
    (void)gs_buf_put_str(t->text, " ");
}

void
nft_to_this_host(struct nft *t)
{
    struct netlink_request *r = nft_expression(t, "fib");

    netlink_label(r, "nft_fib_inet");
    netlink_put_be32(r, NFTA_FIB_DREG, NFT_REG_1);
    netlink_put_be32(r, NFTA_FIB_RESULT, NFT_FIB_RESULT_ADDRTYPE);
    netlink_put_be32(r, NFTA_FIB_FLAGS, NFTA_FIB_F_DADDR);
    equals(t, &(uint32_t){ RTN_LOCAL }, sizeof(uint32_t));
    (void)gs_buf_put_str(t->text, "fib daddr type local ");
}

void
nft_from_user(struct nft *t, uint32_t uid)
{
    meta_equals(t, NFT_META_SKUID, &uid, sizeof(uid));
    (void)gs_buf_printf(t->text, "meta skuid %u ", uid);
}

void
nft_tcp(struct nft *t)
{
    meta_equals(t, NFT_META_L4PROTO, &(uint8_t){ IPPROTO_TCP }, 1);
    (void)gs_buf_put_str(t->text, "meta l4proto tcp ");
}

static void
is_syn(struct nft *t)
{
    nft_load(t, NFT_PAYLOAD_TRANSPORT_HEADER, TCP_FLAGS_OFFSET, 1);
    nft_mask(t, &(uint8_t){ TH_SYN | TH_ACK }, 1);
    equals(t, &(uint8_t){ TH_SYN }, 1);
    (void)gs_buf_put_str(t->text, "tcp flags syn / syn,ack ");
}

void
nft_tcp_syn(struct nft *t)
{
    meta_equals(t, NFT_META_L4PROTO, &(uint8_t){ IPPROTO_TCP }, 1);
    is_syn(t);
}

void
nft_tcp_syn_to(struct nft *t, uint16_t port)
{
    meta_equals(t, NFT_META_L4PROTO, &(uint8_t){ IPPROTO_TCP }, 1);
    nft_load(t, NFT_PAYLOAD_TRANSPORT_HEADER, offsetof(struct tcphdr, dest), sizeof(port));
    equals(t, &(uint16_t){ htons(port) }, sizeof(port));
    (void)gs_buf_printf(t->text, "tcp dport %u ", port);
    is_syn(t);
}

void
nft_tcp_syn_to_own(struct nft *t, const struct gs_addr *a)
{
    uint8_t bits = a->family == 4 ? 32 : 128;

    nft_to_range(t, a, gs_addr_is_any(a) ? 0 : bits);
    nft_tcp_syn_to(t, a->port);
    nft_to_this_host(t);
}

/* ---- actions ---- */

void
nft_tproxy(struct nft *t, const struct gs_addr *listener)
{
    struct netlink_request *r;

    GS_ASSERT(listener->family == 4);
    nft_set_register(t, NFT_REG_1, listener->ip, 4);
    nft_set_register(t, NFT_REG_2, &(uint16_t){ htons(listener->port) }, sizeof(uint16_t));
    r = nft_expression(t, "tproxy");
    netlink_label(r, "nft_tproxy");
    netlink_put_be32(r, NFTA_TPROXY_FAMILY, NFPROTO_IPV4);
    netlink_put_be32(r, NFTA_TPROXY_REG_ADDR, NFT_REG_1);
    netlink_put_be32(r, NFTA_TPROXY_REG_PORT, NFT_REG_2);
    (void)gs_buf_printf(t->text, "tproxy ip to %s ", GS_ADDR_TEXT_OF(listener));
}

static void
verdict(struct nft *t, uint32_t code, const char *text)
{
    struct netlink_request *r = nft_expression(t, "immediate");

    netlink_put_be32(r, NFTA_IMMEDIATE_DREG, NFT_REG_VERDICT);
    netlink_nest(r, NFTA_IMMEDIATE_DATA);
    netlink_nest(r, NFTA_DATA_VERDICT);
    netlink_put_be32(r, NFTA_VERDICT_CODE, code);
    (void)gs_buf_put_str(t->text, text);
}

void
nft_accept(struct nft *t)
{
    verdict(t, NF_ACCEPT, "accept\n");
}

void
nft_drop(struct nft *t)
{
    verdict(t, NF_DROP, "drop\n");
}

void
nft_goto(struct nft *t, const char *chain)
{
    verdict(t, (uint32_t)NFT_GOTO, "goto ");
    netlink_put_text(&t->request, NFTA_VERDICT_CHAIN, chain);
    (void)gs_buf_printf(t->text, "%s\n", chain);
}

/* Each rule is labelled with a kernel module that it needs, so that an error can name the module.
 * This sets the label nft_reject_inet, unless the rule already has that of another module, such as
 * nft_fib_inet. */
void
nft_reset(struct nft *t)
{
    struct netlink_request *r = nft_expression(t, "reject");

    if (strcmp(r->labels.items[r->labels.count - 1], "nf_tables") == 0)
        netlink_label(r, "nft_reject_inet");
    netlink_put_be32(r, NFTA_REJECT_TYPE, NFT_REJECT_TCP_RST);
    (void)gs_buf_put_str(t->text, "reject with tcp reset\n");
}
