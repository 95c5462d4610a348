/* local_users.c - looks up the users that pass the guard, and writes the rules for all others. */
#include "mesh/features/capture/process/local_users.h"

#include <pwd.h>
#include <stdio.h>

#include <linux/netfilter.h>

#include <gossamer/base/alloc.h>

#include "mesh/features/capture/process/rejected.h"

#define USERS_CHAIN "local_user"

static uint32_t
uid_of(struct gs_slice user)
{
    char name[PLAN_USER_BYTES_MAX + 1];
    const struct passwd *entry;
    uint64_t number;

    if (gs_slice_to_u64(user, &number))
        return number < GS_UID_NONE ? (uint32_t)number : GS_UID_NONE;
    (void)snprintf(name, sizeof(name), "%.*s", GS_SLICE_FMT(user));
    entry = getpwnam(name);
    return entry ? entry->pw_uid : GS_UID_NONE;
}

gs_err
local_users_find(struct local_users *users, const struct plan *p, bool *changed, struct gs_why *why)
{
    struct local_users found = { NULL };
    gs_err e = GS_E_OK;

    GS_VEC_EACH(const struct gs_slice, user, &p->users) {
        uint32_t uid = uid_of(*user);

        if (uid != GS_UID_NONE)
            *GS_VEC_PUSH(&found) = uid;
        else if (e == GS_E_OK)
            e = gs_refuse(why, GS_E_NOT_FOUND, "capture.guard_users has the unknown user %.*s",
                          GS_SLICE_FMT(*user));
    }
    *changed =
        found.count != users->count || GS_ANY(i, found.count, found.items[i] != users->items[i]);
    gs_free(users->items);
    *users = found;
    return e;
}

static void
accept_user(struct nft *t, uint32_t uid)
{
    nft_rule(t);
    nft_from_user(t, uid);
    nft_accept(t);
}

void
local_users_put_chains(struct nft *t, int priority, const struct local_users *users,
                       const struct guard_addresses *guarded, const struct guard_owners *owners)
{
    rejected_put_users_chain(t);
    nft_plain_chain(t, USERS_CHAIN);
    accept_user(t, 0);
    for (size_t i = 0; i < users->count; i++) {
        if (users->items[i] != 0)
            accept_user(t, users->items[i]);
    }
    GS_VEC_EACH(const struct guard_owner, o, owners) {
        nft_rule(t);
        nft_tcp_syn_to_own(t, &o->address);
        nft_from_user(t, o->uid);
        nft_accept(t);
    }
    GS_VEC_EACH(const struct gs_addr, a, guarded) {
        nft_rule(t);
        nft_tcp_syn_to_own(t, a);
        nft_goto(t, REJECTED_USERS_CHAIN);
    }
    nft_chain(t, "output", "filter", NF_INET_LOCAL_OUT, priority);
    nft_rule(t);
    nft_tcp_syn(t);
    nft_goto(t, USERS_CHAIN);
}
