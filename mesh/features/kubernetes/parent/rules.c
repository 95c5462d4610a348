/* rules.c - builds the nftables tables of a pod. The rules that redirect connections to the node,
 * and those of the guard table that refuse connections, match only the first packet of a
 * connection. So a change of them does not affect open connections. */
#include "mesh/features/kubernetes/parent/rules.h"

#include <errno.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/tcp.h>

#include <linux/netfilter.h>
#include <linux/netfilter/nf_conntrack_common.h>
#include <linux/netfilter/nf_conntrack_tuple_common.h>
#include <linux/netfilter/nf_tables.h>

#include <gossamer/base/netns.h>

#include "mesh/features/capture/process/nft.h"
#include "mesh/features/capture/process/refused.h"

#define LOOPBACK_DEVICE 1
#define PRIORITY_RAW (-300)
#define PRIORITY_MANGLE (-150)
#define PRIORITY_NAT (-110)   /* before the NAT rules of other programs */
#define PRIORITY_LATE_NAT 200 /* after them */
#define PRIORITY_CLOSED (PRIORITY_NAT + 1)
#define DELIVERY_ZONE 1
/* How long the pod remembers where its own NAT rules have sent a knock, which is a handshake that
 * only tests NetworkPolicy (rules.h). This is longer than the time for which the result of a knock
 * stays valid. */
#define FORWARD_TIMEOUT_MS 30000

/* ---- matches ---- */

static void
is(struct nft *t, uint32_t op, uint32_t value)
{
    nft_compare(t, op, &value, sizeof(value));
}

static void
meta_is(struct nft *t, uint32_t key, uint32_t value)
{
    nft_load_meta(t, key);
    is(t, NFT_CMP_EQ, value);
}

/* direction: NFTA_CT_DREG loads the value, NFTA_CT_SREG sets it. */
static struct netlink_request *
conntrack(struct nft *t, uint16_t direction, uint32_t key)
{
    struct netlink_request *r = nft_expression(t, "ct");

    netlink_label(r, "nft_ct with marks and zones");
    netlink_put_be32(r, direction, NFT_REG_1);
    netlink_put_be32(r, NFTA_CT_KEY, key);
    return r;
}

static void
conntrack_has(struct nft *t, uint32_t key, uint32_t bit)
{
    conntrack(t, NFTA_CT_DREG, key);
    nft_mask(t, (const uint8_t *)&bit, sizeof(bit));
    is(t, NFT_CMP_NEQ, 0);
}

static void
port_within(struct nft *t, size_t offset, struct port_range ports)
{
    nft_tcp(t);
    nft_load(t, NFT_PAYLOAD_TRANSPORT_HEADER, offset, sizeof(uint16_t));
    nft_compare(t, NFT_CMP_GTE, &(uint16_t){ htons(ports.first) }, sizeof(uint16_t));
    nft_compare(t, NFT_CMP_LTE, &(uint16_t){ htons(ports.last) }, sizeof(uint16_t));
}

static void
from_address(struct nft *t, const struct gs_addr *a)
{
    bool v4 = a->family == 4;

    nft_to_range(t, a, 0);
    nft_load(t, NFT_PAYLOAD_NETWORK_HEADER,
             v4 ? offsetof(struct iphdr, saddr) : offsetof(struct ip6_hdr, ip6_src), v4 ? 4 : 16);
    nft_compare(t, NFT_CMP_EQ, a->ip, v4 ? 4 : 16);
}

/* Matches only if a socket of the pod listens on the destination port. Other ports are not
 * redirected, so they still refuse connections, and tcpSocket probes keep their meaning. */
static void
to_listener(struct nft *t)
{
    struct netlink_request *r = nft_expression(t, "socket");

    netlink_label(r, "nft_socket");
    netlink_put_be32(r, NFTA_SOCKET_KEY, NFT_SOCKET_TRANSPARENT);
    netlink_put_be32(r, NFTA_SOCKET_DREG, NFT_REG_1);
    nft_compare(t, NFT_CMP_EQ, &(uint8_t){ 0 }, 1);
}

/* ---- rules ---- */

static void
new_connection(struct nft *t)
{
    nft_rule(t);
    nft_tcp_syn(t);
}

static void
redirect(struct nft *t, uint16_t port)
{
    nft_set_register(t, NFT_REG_1, &(uint16_t){ htons(port) }, sizeof(uint16_t));
    netlink_put_be32(nft_expression(t, "redir"), NFTA_REDIR_REG_PROTO_MIN, NFT_REG_1);
}

static void
accept_meta(struct nft *t, uint32_t key, uint32_t value)
{
    nft_rule(t);
    meta_is(t, key, value);
    nft_accept(t);
}

/* Accepts TCP to these ports, from `source`, or from anywhere if that is NULL. */
static void
accept_ports(struct nft *t, const struct port_ranges *ports, const struct gs_addr *source)
{
    for (uint32_t i = 0; i < ports->count; i++) {
        nft_rule(t);
        if (source)
            from_address(t, source);
        port_within(t, offsetof(struct tcphdr, dest), ports->items[i]);
        nft_accept(t);
    }
}

static void
accept_subnet(struct nft *t, struct cluster_subnet s)
{
    for (unsigned bit = s.bits; bit < 8 * sizeof(s.addr.ip); bit++)
        s.addr.ip[bit / 8] &= (uint8_t) ~(0x80 >> bit % 8);
    nft_rule(t);
    nft_to_range(t, &s.addr, s.bits);
    nft_accept(t);
}

static void
refuse_unserved(struct nft *t, uint8_t family)
{
    new_connection(t);
    nft_to_range(t, &(struct gs_addr){ family }, 0);
    refused_put_reset(t, family);
}

/* ---- chains ---- */

static void
chain(struct nft *t, const char *name, const char *type, unsigned hook, int priority)
{
    nft_chain(t, name, type, hook, priority);
    if (strcmp(type, "nat") == 0)
        netlink_label(&t->request, "nft_chain_nat");
    nft_flush_chain(t);
}

/* Accepts the pod's connections that are not captured. */
static void
accept_outbound_exempt(struct nft *t, const struct rules *rules)
{
    const struct pod_plan *p = rules->plan;

    accept_meta(t, NFT_META_MARK, MARK_DIRECT);
    if (!rules->captures_loopback)
        accept_meta(t, NFT_META_OIF, LOOPBACK_DEVICE);
    accept_ports(t, &p->excluded_outbound, NULL);
    for (uint32_t i = 0; i < p->subnet_count; i++)
        accept_subnet(t, p->subnets[i]);
}

static void
put_outbound(struct nft *t, const struct rules *rules)
{
    chain(t, "out", "nat", NF_INET_LOCAL_OUT, PRIORITY_NAT);
    if (rules->plan->mode == POD_DIRECT)
        return;
    accept_outbound_exempt(t, rules);
    refuse_unserved(t, 4);
    refuse_unserved(t, 6);
    new_connection(t);
    redirect(t, POD_OUTBOUND_PORT);
    netlink_label(&t->request, "nft_redir");
}

/* Adds the rules that match captured inbound connections, and ends each with `action`. They match
 * only the pod's own addresses. Connections that the pod forwards to another host must not be
 * redirected. The node would connect to that host from inside the pod, as if the pod itself were
 * the caller. to_listener() does not prevent that, because a listener on a wildcard address matches
 * every destination. */
static void
on_inbound(struct nft *t, const struct rules *rules, void (*action)(struct nft *t))
{
    bool lists_addresses = rules->lacks & LACKS_NFT_FIB;

    for (uint32_t i = 0; i < (lists_addresses ? rules->addresses->count : 1); i++) {
        new_connection(t);
        if (lists_addresses) {
            const struct gs_addr *own = &rules->addresses->items[i].ip;

            nft_to_range(t, own, own->family == 4 ? 32 : 128);
        } else {
            nft_to_this_host(t);
        }
        if (!(rules->lacks & LACKS_NFT_SOCKET))
            to_listener(t);
        action(t);
    }
}

static void
redirect_inbound(struct nft *t)
{
    redirect(t, POD_INBOUND_PORT);
}

static void
put_inbound(struct nft *t, const struct rules *rules)
{
    chain(t, "in", "nat", NF_INET_PRE_ROUTING, PRIORITY_NAT);
    if (rules->plan->mode != POD_CAPTURED)
        return;
    accept_ports(t, &rules->plan->excluded_inbound, NULL);
    for (size_t i = 0; i < GS_COUNT(rules->kubelet); i++) {
        if (rules->kubelet[i].family)
            accept_ports(t, &rules->closed[i], &rules->kubelet[i]);
    }
    on_inbound(t, rules, redirect_inbound);
}

static void
accept_probes(struct nft *t, const struct rules *rules)
{
    for (size_t i = 0; i < GS_COUNT(rules->kubelet); i++) {
        if (rules->kubelet[i].family)
            accept_ports(t, &rules->plan->probes, &rules->kubelet[i]);
    }
}

/* Writes the chains that stop the captured connections while nothing redirects them. */
static void
put_closed(struct nft *t, const struct rules *rules)
{
    chain(t, "closed_out", "nat", NF_INET_LOCAL_OUT, PRIORITY_CLOSED);
    if (rules->plan->fails_closed) {
        accept_outbound_exempt(t, rules);
        new_connection(t);
        nft_drop(t);
    }
    chain(t, "closed_in", "nat", NF_INET_PRE_ROUTING, PRIORITY_CLOSED);
    if (rules->plan->fails_closed) {
        accept_ports(t, &rules->plan->excluded_inbound, NULL);
        accept_probes(t, rules);
        on_inbound(t, rules, nft_reset);
    }
}

/* Accepts what may reach the pod's sockets although it was not redirected to the node, and what
 * was redirected. */
static void
accept_redirected_or_exempt(struct nft *t, const struct pod_plan *p)
{
    accept_meta(t, NFT_META_IIF, LOOPBACK_DEVICE);
    nft_rule(t);
    conntrack_has(t, NFT_CT_STATUS, IPS_DST_NAT);
    nft_accept(t);
    accept_ports(t, &p->excluded_inbound, NULL);
}

/* Refuses connections from kubelet's address that were not redirected; rules.h has the reason. */
static void
put_probes(struct nft *t, const struct rules *rules)
{
    chain(t, "probes", "filter", NF_INET_LOCAL_IN, 0);
    if (rules->plan->mode != POD_CAPTURED)
        return;
    accept_redirected_or_exempt(t, rules->plan);
    for (size_t i = 0; i < GS_COUNT(rules->kubelet); i++) {
        if (!rules->kubelet[i].family)
            continue;
        new_connection(t);
        from_address(t, &rules->kubelet[i]);
        nft_reset(t);
    }
}

static void
mark_replies(struct nft *t)
{
    struct netlink_request *r;

    nft_rule(t);
    conntrack(t, NFTA_CT_DREG, NFT_CT_MARK);
    is(t, NFT_CMP_EQ, MARK_DELIVERY);
    conntrack(t, NFTA_CT_DREG, NFT_CT_DIRECTION);
    nft_compare(t, NFT_CMP_EQ, &(uint8_t){ IP_CT_DIR_REPLY }, 1);
    nft_set_register(t, NFT_REG_1, &(uint32_t){ MARK_REPLY }, sizeof(uint32_t));
    r = nft_expression(t, "meta");
    netlink_put_be32(r, NFTA_META_KEY, NFT_META_MARK);
    netlink_put_be32(r, NFTA_META_SREG, NFT_REG_1);
}

/* Writes the chains that route the application's replies back to the node. They are needed because
 * the node connects to the application with the caller's address as its source (a *delivery*). The
 * chains stay in every mode, because open connections depend on them. */
static void
put_deliveries(struct nft *t)
{
    struct netlink_request *r;

    chain(t, "apart", "filter", NF_INET_LOCAL_OUT, PRIORITY_RAW);
    nft_rule(t);
    meta_is(t, NFT_META_MARK, MARK_DELIVERY);
    nft_set_register(t, NFT_REG_1, &(uint16_t){ DELIVERY_ZONE }, sizeof(uint16_t));
    r = conntrack(t, NFTA_CT_SREG, NFT_CT_ZONE);
    netlink_put(r, NFTA_CT_DIRECTION, &(uint8_t){ IP_CT_DIR_ORIGINAL }, 1);

    chain(t, "back", "route", NF_INET_LOCAL_OUT, PRIORITY_MANGLE);
    nft_rule(t);
    meta_is(t, NFT_META_MARK, MARK_DELIVERY);
    conntrack(t, NFTA_CT_SREG, NFT_CT_MARK);
    mark_replies(t);

    chain(t, "inner", "filter", NF_INET_PRE_ROUTING, PRIORITY_MANGLE);
    mark_replies(t);
}

static void
put_guard(struct nft *t, const struct rules *rules)
{
    const struct pod_plan *p = rules->plan;

    chain(t, "keep", "nat", NF_INET_LOCAL_OUT, 0);
    nft_rule(t);
    conntrack_has(t, NFT_CT_STATE, NF_CT_STATE_BIT(IP_CT_NEW));
    if (p->guard == GUARD_AS_IT_IS)
        return;
    chain(t, "in", "filter", NF_INET_LOCAL_IN, 0);
    if (p->guard == GUARD_OFF)
        return;
    accept_redirected_or_exempt(t, p);
    accept_probes(t, rules);
    new_connection(t);
    nft_reset(t);
}

/* ---- ports that the pod forwards ---- */

/* Describes an nftables map for each address family. Its key is a caller's address, a destination
 * address and a destination port. Its value is the address and port to which the pod's own NAT
 * rules send that connection. */
static const struct forwards {
    const char *name;
    uint8_t nfproto, type;
    uint8_t words;                /* how many 32-bit registers an address fills */
    uint32_t source, destination; /* NFT_CT_* */
} forwards[] = {
    { "forwards4", NFPROTO_IPV4, NFT_TYPE_IPV4, 1, NFT_CT_SRC_IP, NFT_CT_DST_IP },
    { "forwards6", NFPROTO_IPV6, NFT_TYPE_IPV6, 4, NFT_CT_SRC_IP6, NFT_CT_DST_IP6 },
};

#define REGISTER_KEY NFT_REG32_00
#define REGISTER_TARGET NFT_REG32_09

static void
put_map(struct nft *t, const struct forwards *f)
{
    struct netlink_request *r = &t->request;
    const uint32_t timeout_be64[2] = { 0, htonl(FORWARD_TIMEOUT_MS) };
    uint32_t addresses = NFT_TYPE_JOIN(f->type, f->type);

    nft_object(t, NFT_MSG_NEWSET, NLM_F_CREATE);
    netlink_put_text(r, NFTA_SET_NAME, f->name);
    netlink_put_be32(r, NFTA_SET_ID, 0); /* required, although rules use the name */
    netlink_put_be32(r, NFTA_SET_FLAGS, NFT_SET_MAP | NFT_SET_EVAL | NFT_SET_TIMEOUT);
    netlink_put(r, NFTA_SET_TIMEOUT, timeout_be64, sizeof(timeout_be64));
    netlink_put_be32(r, NFTA_SET_GC_INTERVAL, FORWARD_TIMEOUT_MS);
    netlink_put_be32(r, NFTA_SET_KEY_TYPE, NFT_TYPE_JOIN(addresses, NFT_TYPE_PORT));
    netlink_put_be32(r, NFTA_SET_KEY_LEN, (2u * f->words + 1) * NFT_REG32_SIZE);
    netlink_put_be32(r, NFTA_SET_DATA_TYPE, NFT_TYPE_JOIN(f->type, NFT_TYPE_PORT));
    netlink_put_be32(r, NFTA_SET_DATA_LEN, (f->words + 1u) * NFT_REG32_SIZE);
}

static void
load_tuple(struct nft *t, uint32_t to_register, uint8_t direction, uint32_t key)
{
    struct netlink_request *r = nft_expression(t, "ct");

    netlink_put_be32(r, NFTA_CT_DREG, to_register);
    netlink_put_be32(r, NFTA_CT_KEY, key);
    netlink_put(r, NFTA_CT_DIRECTION, &direction, 1);
}

static void
load_key(struct nft *t, const struct forwards *f)
{
    nft_load_meta(t, NFT_META_NFPROTO);
    nft_compare(t, NFT_CMP_EQ, &f->nfproto, 1);
    load_tuple(t, REGISTER_KEY, IP_CT_DIR_ORIGINAL, f->source);
    load_tuple(t, REGISTER_KEY + f->words, IP_CT_DIR_ORIGINAL, f->destination);
    load_tuple(t, REGISTER_KEY + 2u * f->words, IP_CT_DIR_ORIGINAL, NFT_CT_PROTO_DST);
}

/* Completes the current rule so that it matches only knocks, the handshakes that test NetworkPolicy
 * (rules.h). They are recognized by their source port. With NFT_DYNSET_OP_ADD as `op`, the rule
 * stores in the map f where NAT has sent the knock. With NFT_DYNSET_OP_DELETE, it deletes that
 * entry. */
static void
on_knock(struct nft *t, const struct forwards *f, uint32_t op)
{
    struct netlink_request *r;

    port_within(t, offsetof(struct tcphdr, source),
                (struct port_range){ KNOCK_PORT_FIRST, KNOCK_PORT_LAST });
    load_key(t, f);
    load_tuple(t, REGISTER_TARGET, IP_CT_DIR_REPLY, f->source);
    load_tuple(t, REGISTER_TARGET + f->words, IP_CT_DIR_REPLY, NFT_CT_PROTO_SRC);
    r = nft_expression(t, "dynset");
    netlink_put_text(r, NFTA_DYNSET_SET_NAME, f->name);
    netlink_put_be32(r, NFTA_DYNSET_OP, op);
    netlink_put_be32(r, NFTA_DYNSET_SREG_KEY, REGISTER_KEY);
    netlink_put_be32(r, NFTA_DYNSET_SREG_DATA, REGISTER_TARGET);
}

/* Writes a chain that records where the pod's own NAT rules have sent each knock, which is a
 * handshake that only tests NetworkPolicy (rules.h). The chain translates nothing itself. It has
 * the type nat so that it gets only the first packet of a connection. */
static void
put_learning(struct nft *t, const char *name, unsigned hook)
{
    chain(t, name, "nat", hook, PRIORITY_NAT);
    for (size_t i = 0; i < GS_COUNT(forwards); i++) {
        nft_rule(t);
        /* Delete the old entry first, because an update would keep the old target. */
        on_knock(t, &forwards[i], NFT_DYNSET_OP_DELETE);
    }
    nft_rule(t);
    nft_tcp_syn_to(t, POD_INBOUND_PORT);
    nft_accept(t);
    for (size_t i = 0; i < GS_COUNT(forwards); i++) {
        nft_rule(t);
        conntrack_has(t, NFT_CT_STATUS, IPS_DST_NAT);
        on_knock(t, &forwards[i], NFT_DYNSET_OP_ADD);
    }
}

static void
follow_knock(struct nft *t, const struct forwards *f)
{
    struct netlink_request *r;

    nft_rule(t);
    meta_is(t, NFT_META_MARK, MARK_DELIVERY);
    nft_tcp(t);
    load_key(t, f);
    r = nft_expression(t, "lookup");
    netlink_put_text(r, NFTA_LOOKUP_SET, f->name);
    netlink_put_be32(r, NFTA_LOOKUP_SREG, REGISTER_KEY);
    netlink_put_be32(r, NFTA_LOOKUP_DREG, NFT_REG32_00);
    r = nft_expression(t, "nat");
    netlink_label(r, "nft_nat");
    netlink_put_be32(r, NFTA_NAT_TYPE, NFT_NAT_DNAT);
    netlink_put_be32(r, NFTA_NAT_FAMILY, f->nfproto);
    netlink_put_be32(r, NFTA_NAT_REG_ADDR_MIN, NFT_REG32_00);
    netlink_put_be32(r, NFTA_NAT_REG_PROTO_MIN, NFT_REG32_00 + f->words);
}

static void
put_forwards(struct nft *t)
{
    chain(t, "follow", "nat", NF_INET_LOCAL_OUT, PRIORITY_LATE_NAT);
    for (size_t i = 0; i < GS_COUNT(forwards); i++) {
        put_map(t, &forwards[i]);
        follow_knock(t, &forwards[i]);
    }
    put_learning(t, "learn_local", NF_INET_LOCAL_IN);
    put_learning(t, "learn_forwarded", NF_INET_POST_ROUTING);
}

/* ---- tables ---- */

gs_err
rules_write(int fd, const struct rules *rules, struct gs_why *why)
{
    GS_BUF_LOCAL(no_text, 0);
    struct nft t;

    nft_begin_update(&t, &no_text);
    nft_table(&t, RULES_GUARD_TABLE, NFT_LASTING);
    put_guard(&t, rules);
    put_closed(&t, rules);
    nft_table(&t, RULES_TABLE, NFT_OWNED);
    refused_put_sets(&t);
    put_outbound(&t, rules);
    put_inbound(&t, rules);
    if (rules->lacks & (LACKS_NFT_SOCKET | LACKS_NFT_FIB))
        put_probes(&t, rules);
    put_deliveries(&t);
    put_forwards(&t);
    return nft_commit(&t, fd, why);
}

static bool
is_supported(int fd, void (*match)(struct nft *t))
{
    GS_BUF_LOCAL(no_text, 0);
    struct nft t;

    nft_begin_update(&t, &no_text);
    nft_table(&t, RULES_TABLE "_test", NFT_OWNED);
    chain(&t, "test", "filter", NF_INET_PRE_ROUTING, 0);
    nft_rule(&t);
    match(&t);
    return nft_commit(&t, fd, NULL) != GS_E_UNSUPPORTED;
}

uint32_t
rules_find_lacks(int fd)
{
    return (is_supported(fd, to_listener) ? 0 : LACKS_NFT_SOCKET) |
           (is_supported(fd, nft_to_this_host) ? 0 : LACKS_NFT_FIB);
}

gs_err
rules_remove_guard(int fd, struct gs_why *why)
{
    struct nft t;

    if (nft_find_table(fd, RULES_GUARD_TABLE) == ENOENT)
        return GS_E_NOT_FOUND;
    nft_begin_update(&t, NULL);
    nft_delete_table(&t, RULES_GUARD_TABLE);
    return nft_commit(&t, fd, why);
}
