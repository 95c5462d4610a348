/* local_users.h - the part of the guard (guard.h) that refuses users of this machine. Only the hook
 * for outgoing packets knows who has opened a connection, so these rules have chains of their own.
 *
 *     output      the first packet of a connection ─▶ local_user
 *     local_user  accepts root, the plan's users, and each instance's user at that instance;
 *                 any other user at a guarded address ─▶ REJECTED_USERS_CHAIN */
#pragma once

#include "mesh/features/capture/process/guard.h"
#include "mesh/features/capture/process/nft.h"

struct local_users { /* zeroed at first; the owner frees `items` */
    uint32_t *items; /* uids */
    size_t count, cap;
};

/* Replaces the list with the uids of the plan's users, and sets *changed. Returns GS_E_NOT_FOUND if
 * one of them does not exist. The list then has the others. */
gs_err local_users_find(struct local_users *users, const struct plan *p, bool *changed,
                        struct gs_why *why) GS_MUST_CHECK;
void local_users_put_chains(struct nft *t, int priority, const struct local_users *users,
                            const struct guard_addresses *guarded,
                            const struct guard_owners *owners);
