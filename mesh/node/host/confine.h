/* confine.h - the sandbox in which a node runs. If a memory error lets an attacker run code in the
 * node, the sandbox limits what that code can do to the machine. It does not protect the keys,
 * which are in the same process.
 *
 * There are two layers, and each works without the other: seccomp limits the system calls, and
 * Landlock limits the folders that the process can write to. Neither can be lifted again.
 *
 * source    seccomp(2), landlock(7) */
#pragma once

#include <stdbool.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

struct config;

/* What happens to a system call that the filter does not list. */
enum confine_refusal {
    CONFINE_FAIL,  /* it fails with ENOSYS, so that a newer library can fall back to an older one */
    CONFINE_CRASH, /* the process gets SIGSYS, so that a test notices the call */
};

struct confine_layer {
    bool is_active;
    char why_not[256]; /* if it is not active: the reason, as the end of a sentence */
};

struct confine_state {
    struct confine_layer calls; /* seccomp */
    struct confine_layer files; /* Landlock */
};

/* Creates the folders that the node writes to, and confines this process. Call it once, before the
 * first thread starts, because Landlock binds only the calling thread and its later ones.
 * A layer that does not work on this system is left out, which is no error.
 * returns   the errors of node_dir_make(), and then nothing is confined */
gs_err confine_start(const struct config *c, enum confine_refusal refusal, struct gs_why *why)
    GS_MUST_CHECK;
/* Returns what is active, or NULL if confine_start() was not called, as in a simulator. */
const struct confine_state *confine_state(void);
/* Landlock allows a folder itself, and not its path. So if someone deletes a folder and creates it
 * again, the node cannot write to the new one. Returns the path of such a folder, or NULL. */
const char *confine_replaced_folder(void);
