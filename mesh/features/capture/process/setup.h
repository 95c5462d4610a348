/* setup.h - brings this machine in line with a plan from the node: first the nftables table, then
 * the route, then the names in the hosts file. A part that fails is reported, and tried again by
 * the next setup_apply(). */
#pragma once

#include "mesh/features/capture/process/guard.h"
#include "mesh/features/capture/process/local_users.h"
#include "mesh/features/capture/process/plan.h"
#include "mesh/features/capture/process/refused.h"
#include "mesh/features/capture/process/rejected.h"

#define SETUP_TABLE "gossamer"
#define SETUP_BUSY_TRIES 10

enum setup_part {
    SETUP_PLAN,
    SETUP_LISTENER,
    SETUP_RANGE,
    SETUP_GUARD,
    SETUP_USERS,
    SETUP_RULES,
    SETUP_ROUTE,
    SETUP_HOSTS,
    SETUP_PARTS
};

struct setup {
    int nft_fd, route_fd;
    char *text; /* the text of the plan; `plan` points into it */
    /* If plan.bits is 0, no plan has arrived yet, and nothing on the machine is changed. */
    struct plan plan;
    /* Set these when another program may have changed the routes or the hosts file. */
    bool routes_stale, hosts_stale;
    bool table_stale, users_stale;
    unsigned installed;  /* the rules that the kernel has: WITH_CAPTURE and WITH_GUARD */
    unsigned hosts_busy; /* tries in a row at which another program was writing the hosts file */
    struct refused refused;
    struct guard_set wanted;
    struct guard_ports ssh;
    struct guard_addresses guarded; /* `wanted` without the ports of sshd */
    struct local_users users;       /* those of the plan */
    struct rejected rejected;       /* the hosts and users that the guard has refused */
    /* A hash of the sockets that were listening on the ports in `wanted` when we last read sshd's
     * ports into `ssh`. If the hash changes, we read sshd's ports again. */
    uint64_t listeners_hash;
    struct gs_buf rules;   /* the rules that the kernel has, as text, one per line */
    struct gs_buf omitted; /* the names that were left out of the hosts file, one per line */
    struct gs_why problems[SETUP_PARTS]; /* the error of each part; empty if that part has none */
};

/* nft_fd is the socket that owns the table, or -1 to open one. If this returns GS_E_DENIED or
 * GS_E_IN_USE, the process must not change anything, and may only call setup_fini(). */
gs_err setup_init(struct setup *s, int nft_fd, struct gs_why *why) GS_MUST_CHECK;
/* Closes the sockets and frees the memory. The kernel removes our nftables table when the last copy
 * of nft_fd is closed. */
void setup_fini(struct setup *s);
/* Parses the text of a plan, and keeps a copy of it. Returns false if the plan is not valid. The
 * previous plan then stays. */
bool setup_set_plan(struct setup *s, struct gs_slice text);
/* Sets the addresses to which the kernel refuses connections, from a REFUSE message. It takes
 * effect at once. A malformed message ends all refusals, as an empty one does. */
void setup_set_refused(struct setup *s, struct gs_slice message);
/* Makes one of the node's listening sockets accept connections to the range of virtual addresses.
 * The caller still owns the descriptor. */
void setup_prepare_listener(struct setup *s, int fd);
/* Applies the plan. Returns true if it must be called again in a second. That is so if something
 * has failed, or if the plan guards the ports of instances, because their listening sockets must be
 * polled. */
bool setup_apply(struct setup *s);
/* Returns the pause after a setup_apply() that took took_ms. */
uint64_t setup_pause_ms(uint64_t took_ms);
bool setup_is_capturing(const struct setup *s);
/* Removes our names from the hosts file, and our route. Returns false if either is left. The reason
 * has then been logged. */
bool setup_remove(struct setup *s);
/* Writes the status for the node as JSON: {"pid", "capturing", "rules": [], "guarded": [],
 * "rejected": ["HOST:OUR PORT"], "rejected_users": [{"uid", "port"}], "omitted": [], "problems":
 * {PART: WHY}} */
void setup_status(const struct setup *s, struct gs_buf *out);
