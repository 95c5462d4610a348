/* capture.h - the node's side of capture. It gives each service a virtual address, and sends the
 * privileged capture process a *plan*: the names and addresses for the hosts file, and the
 * instances to guard. Nothing happens until such a process connects. Control thread.
 *
 *     snapshot ─▶ host_names ─▶ address_book ─▶ state_dir ─▶ workers
 *                                   └─▶ real_names ────────────┴─▶ plan ─▶ capture process */
#pragma once

#include <gossamer/base/tree.h>
#include <gossamer/base/work.h>

#include "mesh/node/feature.h"
#include "mesh/features/capture/guarding.h"
#include "mesh/features/capture/host_names.h"
#include "mesh/features/capture/real_names.h"

/* One host of the last plan that was made for the capture process. It is kept to be shown to
 * operators. */
struct capture_host {
    const struct named_host *named;
    struct gs_addr address; /* family 0: it has none yet */
    /* Why each name is left out of the hosts file; NULL: it is not left out. */
    const char *omitted[PLAN_NAMES_MAX];
};

struct capture {
    struct node *node;
    const struct listeners *listeners; /* The node's listeners, or NULL after capture_stop(). */
    /* The address of the proxy's listener that gets captured connections. Its family is 0 if no
     * listener accepts IPv4. */
    struct gs_addr listener;
    struct address_book book;
    struct real_names real;
    struct guarding guarding;
    /* The connection to the capture process, or NULL if none is connected. */
    struct gs_channel *process;
    struct gs_timer update;
    uint64_t updated_ms;
    uint64_t sent_hash; /* of the last plan that was sent on this connection */
    /* That plan had all names: none was still waiting for its address to be saved, or for a DNS
     * lookup. */
    bool complete;
    /* The number of plans that were sent to the capture process, and that it has not applied
     * yet. */
    unsigned unconfirmed;
    struct gs_list waiting; /* the callers of capture_when_named() that still wait */
    /* The members for saving the address book. The workers get only the addresses that are already
     * on disk, which are those up to saved_revision. */
    struct gs_work save;
    struct gs_buf saving;
    uint64_t saving_revision, saved_revision; /* equal: no write is in progress */
    uint64_t save_after_ms;
    /* Why a write has failed, or empty. The thread pool sets save_result, and on_saved() copies it
     * to save_error. */
    struct gs_why save_result, save_error;
    /* The members below describe the last plan and its result. They are only shown to operators. */
    struct named_hosts named;
    GS_VEC(struct capture_host) hosts;
    /* How many hosts got no virtual address, and how many instances are not guarded against direct
     * connections from other hosts, because a limit was reached. */
    size_t without_address, without_guard;
    /* The capture process's last status, as setup_status() writes it; NULL: none yet. */
    struct tree *status;
    struct gs_arena arena, status_arena;
};

extern const struct feature capture_feature;

static inline struct capture *
capture_of(const struct node *n)
{
    return feature_state(n, "capture");
}

/* Takes over the connection of a capture process that has connected to the admin socket. Takes
 * ownership of the descriptor. */
void capture_attach(struct capture *c, int fd);
/* Schedules an update of the plan, which is the names, addresses and instances that the capture
 * process is sent. Call it when the snapshot, the members or the settings have changed. */
void capture_on_change(struct capture *c);

/* ---- for capture_feature ---- */

/* Also gives the workers the virtual addresses that were saved on disk. */
void *capture_new(struct node *n);
/* Disconnects from the capture process. That process leaves its rules in the kernel and its names
 * in the hosts file. */
void capture_stop(void *capture);
void capture_free(void *capture);
/* Calls w->done once the capture process has applied the current list of service names to the hosts
 * file. Does not wait if no capture process is connected. */
void capture_when_named(void *capture, struct node_commit *w);
