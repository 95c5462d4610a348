/* plan.h - what a node asks of the capture process. The plan is text, one item per line:
 *
 *     range 240.66.0.0/16
 *     listener 127.0.0.1:4140
 *     host 240.66.1.1 web.default.mesh web.mesh web.default.svc.cluster.local web
 *     guard 127.0.0.1:8080
 *     owner 1000
 *     user 61140
 *     user prometheus
 *
 * The two processes may be of different versions, so lines of other kinds are skipped. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/vec.h>

#define PLAN_BYTES_MAX (16u << 20)
#define PLAN_NAMES_MAX 4     /* the most names of one host */
#define PLAN_GUARDS_MAX 4096 /* the most instances that a plan can guard */
#define PLAN_USERS_MAX 512
#define PLAN_USER_BYTES_MAX 63

/* The messages between the node and the capture process. The process connects to the admin socket
 * and sends POST /api/v1/capture. From then on, the connection is a gs_channel.
 *
 *     node                                          capture process
 *       ── LISTENER, one for each socket ──────────▶  sets IP_TRANSPARENT
 *       ── PLAN, maybe followed by COMPLETE ───────▶  writes the table, the route, the names
 *       ◀─ STATUS if that has changed, APPLIED ─────
 *       ── REFUSE ─────────────────────────────────▶  fills the sets of refused addresses
 *       ◀─ REFUSING ────────────────────────────────
 *
 * PLAN and REFUSE each replace the former one as a whole, and are sent again after each change. */
enum plan_message {
    PLAN_MESSAGE_LISTENER = 1, /* from the node, with a socket that gets captured connections */
    PLAN_MESSAGE_PLAN = 2,     /* from the node */
    PLAN_MESSAGE_COMPLETE = 3, /* from the node: no more names are to come for the last plan */
    PLAN_MESSAGE_STATUS = 4,   /* from the capture process, as JSON: see setup_status() */
    PLAN_MESSAGE_APPLIED = 5,  /* from the capture process, once for each plan */
    /* From the node: the addresses at which the kernel must refuse connections (refused.h). Unlike
     * the plan, this list is not saved to a file. */
    PLAN_MESSAGE_REFUSE = 6,
    PLAN_MESSAGE_REFUSING = 7, /* from the capture process, once for each REFUSE */
};

struct plan_host {
    struct gs_addr address;
    struct gs_slice names[PLAN_NAMES_MAX];
    size_t name_count;
};

struct plan_guard {
    struct gs_addr address; /* as declared */
    uint32_t owner;         /* the user that is declared for the instance, or GS_UID_NONE */
};

struct plan { /* a zeroed struct is an empty plan */
    /* The range of virtual addresses, and the node's listener for captured connections. The
     * listener's family is 0 if the node has none for IPv4. */
    struct gs_addr range, listener;
    uint8_t bits;
    GS_VEC(struct plan_host) hosts;
    GS_VEC(struct plan_guard) guards; /* the instances to guard */
    /* The names or ids of the local users that pass the guard, besides root and each instance's own
     * user. If the list is empty, all pass. The node must list itself, or it would be refused. */
    GS_VEC(struct gs_slice) users;
};

/* Whether a plan may put this name into the hosts file. It must be in lower case, and be a single
 * label or end in .mesh or .svc.cluster.local. */
bool plan_allows_name(struct gs_slice name);
void plan_write(const struct plan *p, struct gs_buf *out);
/* Parses a plan, and trusts nothing in it: the range must be a reserved one, all hosts must be in
 * it, and all names must be allowed. The result borrows the text. Returns GS_E_MALFORMED otherwise,
 * and `why` then quotes nothing from the text. */
gs_err plan_read(struct gs_slice text, struct plan *out, struct gs_why *why) GS_MUST_CHECK;
void plan_fini(struct plan *p);
