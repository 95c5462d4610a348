/* confine.c - turns on the layers of the sandbox that work on this system, and records why the
 * others do not.
 *
 * The sandbox must never keep a node from running, but merely asking for it can. For example, a
 * systemd unit with SystemCallFilter=@system-service kills a process that calls seccomp(). So a
 * child process tries each layer first, and the node applies the layer only if the child has
 * survived. */
#include "mesh/node/host/confine.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/log.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/confine_calls.h"
#include "mesh/node/host/confine_files.h"
#include "mesh/node/host/dir.h"

/* A sanitizer writes reports anywhere, and its check for leaks starts a process that uses
 * ptrace. */
#ifndef GS_SANITIZED
#define GS_SANITIZED 0
#endif

/* The results of a trial, beside 0 and an errno. */
#define TRIAL_KILLED (-1)
#define TRIAL_BLOCKS_NODE (-2)

static struct confine_state state;
static bool has_started;

/* Runs `trial` in a child process, and returns its result. That comes through a pipe, because there
 * is no exit status if whoever started the node ignores SIGCHLD. */
static int
in_child(int (*trial)(void))
{
    int ends[2], result;
    pid_t child;

    if (pipe2(ends, O_CLOEXEC) != 0)
        return errno;
    if ((child = fork()) == 0) {
        result = trial();
        (void)!write(ends[1], &result, sizeof(result));
        _exit(0);
    }
    result = child < 0 ? errno : TRIAL_KILLED;
    close(ends[1]);
    if (child > 0) {
        while (read(ends[0], &result, sizeof(result)) < 0 && errno == EINTR)
            continue;
        (void)waitpid(child, NULL, 0);
    }
    close(ends[0]);
    return result;
}

/* Landlock recognizes a folder by its inode. A file system that makes up its inodes, such as one
 * that shares a folder with a virtual machine, can thus lose a rule, and the node could save
 * nothing. */
static int
try_files(void)
{
    unsigned refused_before = confine_files_try();
    int error = confine_files_apply();

    if (error != 0)
        return error;
    return (confine_files_try() & ~refused_before) != 0 ? TRIAL_BLOCKS_NODE : 0;
}

static int
try_calls(void)
{
    return confine_calls_apply(CONFINE_FAIL);
}

static void
leave_off(struct confine_layer *layer, const char *reason)
{
    (void)snprintf(layer->why_not, sizeof(layer->why_not), "%s", reason);
}

static void
record(struct confine_layer *layer, int result)
{
    layer->is_active = result == 0;
    if (result == TRIAL_KILLED || result == EPERM || result == EACCES)
        leave_off(layer, "the node's unit or container forbids it");
    else if (result == TRIAL_BLOCKS_NODE)
        leave_off(layer, "it does not work on the file system of the node's folders");
    else if (result == ENOSYS || result == EINVAL)
        leave_off(layer, "the kernel or the container lacks it");
    else if (result == EOPNOTSUPP)
        leave_off(layer, "the kernel was started without it (see its parameter lsm=)");
    else if (result != 0)
        leave_off(layer, strerror(result));
}

/* Landlock comes first, because the filter forbids its calls, and also the child of a trial. */
static void
apply_layers(const struct config *c, enum confine_refusal refusal)
{
    int result;

    if (confine_files_open(c)) {
        result = in_child(try_files);
        record(&state.files, result != 0 ? result : confine_files_apply());
    } else {
        leave_off(&state.files, "another user could change a link in the path of admin.socket");
    }
    if (!confine_calls_are_listed()) {
        leave_off(&state.calls, "gossamer has its filter only for amd64");
        return;
    }
    result = in_child(try_calls);
    record(&state.calls, result != 0 ? result : confine_calls_apply(refusal));
}

static void
log_if_off(const char *name, const struct confine_layer *layer)
{
    if (!layer->is_active)
        LOG_INFO("sandbox.inactive", "layer=%s why=\"%s\"", name, layer->why_not);
}

/* Returns the reason why the node goes without both layers, or NULL. */
static const char *
reason_to_skip(const struct config *c)
{
    if (!c->sandbox)
        return "the configuration has sandbox: false";
    if (GS_SANITIZED)
        return "this build has a sanitizer";
    /* valgrind writes files and makes system calls of its own, in the node's process. */
    if (strstr(getenv("LD_PRELOAD") ?: "", "/vgpreload_core"))
        return "the node runs under valgrind";
    return NULL;
}

gs_err
confine_start(const struct config *c, enum confine_refusal refusal, struct gs_why *why)
{
    gs_err e;

    GS_ASSERT(!has_started);
    if (reason_to_skip(c)) {
        leave_off(&state.calls, reason_to_skip(c));
        state.files = state.calls;
    } else if ((e = node_dir_make(c->state_dir, c->admin.socket, why)) != GS_E_OK) {
        return e;
    } else {
        /* If this fails, the layers fail too, and report it. */
        (void)prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        apply_layers(c, refusal);
        log_if_off("seccomp", &state.calls);
        log_if_off("landlock", &state.files);
    }
    has_started = true;
    return GS_E_OK;
}

const struct confine_state *
confine_state(void)
{
    return has_started ? &state : NULL;
}

const char *
confine_replaced_folder(void)
{
    return state.files.is_active ? confine_files_replaced() : NULL;
}
