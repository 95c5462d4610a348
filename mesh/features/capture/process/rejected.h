/* rejected.h - records which hosts and local users the guard has refused, for `gossamer check`.
 * They only see "connection refused", and no proxy hears of it.
 *
 * The guard's rules lead to a chain that adds the client and the port to a set of the kernel, and
 * then resets the connection. The sets are lost whenever the table is written anew. So their
 * elements last only a few seconds, and the capture process copies them into a list every
 * second. */
#pragma once

#include "mesh/features/capture/process/nft.h"

#define REJECTED_CHAIN "guard"
#define REJECTED_USERS_CHAIN "other_user"
#define REJECTED_KEPT_MS 600000

struct rejected { /* zeroed at first; the owner frees `items` */
    struct rejected_host {
        /* With the port that it has tried to connect to. Family 0: it is the local user `uid`. */
        struct gs_addr host;
        uint32_t uid;
        uint64_t last_ms;
    } * items;
    size_t count, cap; /* at most DIRECT_CLIENTS_MAX */
};

/* Adds the sets and the chain REJECTED_CHAIN. The following rules belong to that chain. */
void rejected_put_chain(struct nft *t);
void rejected_put_users_chain(struct nft *t); /* the same for REJECTED_USERS_CHAIN */
/* Adds the elements of the table's sets to the list, and drops the hosts that have not been refused
 * for REJECTED_KEPT_MS. now_ms is monotonic. */
void rejected_poll(struct rejected *r, int fd, const char *table, uint64_t now_ms);
/* Adds the elements in a message NFT_MSG_NEWSETELEM, and skips malformed ones. Pure. */
void rejected_decode(struct rejected *r, struct gs_slice payload, uint64_t now_ms);
