/* nft.h - replaces a table of nftables in one transaction, without nft or its libraries.
 * Tables are of the family inet and belong to the socket that wrote them. The kernel removes them
 * when that socket is closed, and `nft flush ruleset` leaves them alone (Linux 5.12).
 *
 *     nft_begin ─▶ nft_chain ─▶ nft_rule ─▶ matches ─▶ an action ─▶ ... ─▶ nft_commit */
#pragma once

#include <gossamer/base/addr.h>

#include "mesh/capture/netlink.h"

struct nft {
    struct netlink_request request;
    const char *table, *chain; /* borrowed */
    struct gs_buf *text;       /* gets each rule as a line in the syntax of nft */
};

/* fd: a socket of NETLINK_NETFILTER. Creates the table if it does not exist.
 * returns  GS_E_DENIED: no CAP_NET_ADMIN; GS_E_IN_USE: another socket owns it; GS_E_UNSUPPORTED */
gs_err nft_claim(int fd, const char *table, struct gs_why *why) GS_MUST_CHECK;

void nft_begin(struct nft *t, const char *table, struct gs_buf *text);
/* type: "filter", "nat" or "route". hook: NF_INET_*. The following rules belong to it. */
void nft_chain(struct nft *t, const char *name, const char *type, unsigned hook, int priority);
void nft_rule(struct nft *t);
/* Frees the transaction. If it fails, nothing has changed, and why names what the kernel lacks. */
gs_err nft_commit(struct nft *t, int fd, struct gs_why *why) GS_MUST_CHECK;

/* ---- matches ---- */

void nft_from_loopback(struct nft *t);
/* bits 0: any address of the family. */
void nft_to_range(struct nft *t, const struct gs_addr *base, uint8_t bits);
void nft_to_this_host(struct nft *t);
void nft_tcp(struct nft *t);
void nft_tcp_syn_to(struct nft *t, uint16_t port); /* the first packet of a connection */

/* ---- actions ---- */

/* Delivers the packet unchanged to a listener with IP_TRANSPARENT. Without one, the rule ends. */
void nft_tproxy(struct nft *t, const struct gs_addr *listener);
void nft_accept(struct nft *t);
void nft_drop(struct nft *t);
void nft_reset(struct nft *t);
