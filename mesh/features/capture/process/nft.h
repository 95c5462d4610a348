/* nft.h - replaces a table of nftables in one transaction, without nft or its libraries.
 * Tables are of the family inet and belong to the socket that wrote them. The kernel removes them
 * when that socket is closed, and `nft flush ruleset` leaves them alone (Linux 5.12).
 *
 *     nft_begin ─▶ nft_chain ─▶ nft_rule ─▶ matches ─▶ an action ─▶ ... ─▶ nft_commit */
#pragma once

#include <gossamer/base/addr.h>

#include "mesh/features/capture/process/netlink.h"

/* The data types of the keys of a set. The kernel stores them only so that nft(8) can print the
 * set. */
enum { NFT_TYPE_IPV4 = 7, NFT_TYPE_IPV6 = 8, NFT_TYPE_PORT = 13, NFT_TYPE_UID = 24 };
#define NFT_TYPE_JOIN(first, next) ((uint32_t)(first) << 6 | (next))

struct nft {
    struct netlink_request request;
    const char *table, *chain; /* borrowed */
    struct gs_buf *text;       /* gets each rule as a line in the syntax of nft */
};

/* Makes fd, a socket of NETLINK_NETFILTER, the owner of the table, and creates the table if it does
 * not exist. Returns GS_E_DENIED without CAP_NET_ADMIN, GS_E_IN_USE if another socket owns the
 * table, or GS_E_UNSUPPORTED if the kernel lacks what is needed. */
gs_err nft_claim(int fd, const char *table, struct gs_why *why) GS_MUST_CHECK;
int nft_find_table(int fd, const char *table);     /* 0: it exists; else a value of errno */
size_t nft_count_rules(int fd, const char *table); /* 0 if the table is missing or unreadable */

void nft_begin(struct nft *t, const char *table, struct gs_buf *text);
/* Like nft_begin(), but it does not delete and recreate a table. The transaction changes existing
 * tables in place, so their chains stay on their hooks. */
void nft_begin_update(struct nft *t, struct gs_buf *text);
enum nft_lifetime { NFT_OWNED, NFT_LASTING /* it has no owner, and outlives the socket */ };
/* Creates the table if it does not exist. The following chains belong to it. */
void nft_table(struct nft *t, const char *table, enum nft_lifetime lifetime);
void nft_delete_table(struct nft *t, const char *table);
/* Adds a chain, to which the following rules belong. `type` is "filter", "nat" or "route", and
 * `hook` is one of NF_INET_*. */
void nft_chain(struct nft *t, const char *name, const char *type, unsigned hook, int priority);
/* The same for a chain without a hook, which packets reach only by nft_goto(). */
void nft_plain_chain(struct nft *t, const char *name);
void nft_flush_chain(struct nft *t); /* removes the rules that the current chain has so far */
void nft_rule(struct nft *t);
/* Adds another netlink message to the transaction, with the name of the table as its first
 * attribute. `type` is one of NFT_MSG_*. The caller adds the remaining attributes. */
void nft_object(struct nft *t, uint8_t type, uint16_t flags);
/* Sends the transaction, and frees it. If it fails, nothing has changed, and `why` has the reason,
 * such as a module that the kernel lacks. */
gs_err nft_commit(struct nft *t, int fd, struct gs_why *why) GS_MUST_CHECK;

/* ---- matches ---- */

void nft_from_loopback(struct nft *t);
/* Matches destinations in this range. If `bits` is 0, any address of the family matches. */
void nft_to_range(struct nft *t, const struct gs_addr *base, uint8_t bits);
void nft_to_this_host(struct nft *t);
void nft_from_user(struct nft *t, uint32_t uid); /* only for packets that this host sends */
void nft_tcp(struct nft *t);
void nft_tcp_syn(struct nft *t); /* the first packet of a connection */
void nft_tcp_syn_to(struct nft *t, uint16_t port);
/* The same for an address and port of this host. 0.0.0.0 and [::] match all of their family. */
void nft_tcp_syn_to_own(struct nft *t, const struct gs_addr *a);

/* ---- actions ---- */

/* Delivers the packet unchanged to a listener that has IP_TRANSPARENT. If there is no such
 * listener, the packet goes on to the next rule. */
void nft_tproxy(struct nft *t, const struct gs_addr *listener);
void nft_accept(struct nft *t);
void nft_drop(struct nft *t);
void nft_reset(struct nft *t);
void nft_goto(struct nft *t, const char *chain); /* that chain must have been added before */

/* ---- for further matches and actions; they use register 1, and add no text ---- */

/* Starts an expression of the current rule, such as "cmp". The caller adds its attributes to the
 * returned request. */
struct netlink_request *nft_expression(struct nft *t, const char *name);
/* Loads bytes of the packet into register 1. `header` is one of NFT_PAYLOAD_*. */
void nft_load(struct nft *t, uint32_t header, size_t offset, size_t bytes);
/* Loads a property of the packet into register 1. `key` is one of NFT_META_*. */
void nft_load_meta(struct nft *t, uint32_t key);
void nft_mask(struct nft *t, const uint8_t *bits, size_t bytes);
/* Compares register 1 with the value. `op` is one of NFT_CMP_*. */
void nft_compare(struct nft *t, uint32_t op, const void *value, size_t bytes);
void nft_load_into(struct nft *t, uint32_t number, uint32_t header, size_t offset, size_t bytes);
void nft_set_register(struct nft *t, uint32_t number, const void *value, size_t bytes);
