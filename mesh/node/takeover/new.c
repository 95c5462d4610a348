/* new.c - the side of a take-over that runs in the new process. It asks the running process for its
 * sockets, checks its own configuration, and starts when it gets GO. Until then, it accepts on no
 * socket and writes no state, so a failure changes nothing. parts.h has its states. */
#include <errno.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>
#include <gossamer/snapshot.h>

#include "mesh/node/host/build_text.h"
#include "mesh/node/host/dir.h"
#include "mesh/node/external.h"
#include "mesh/node/key_hosts.h"
#include "mesh/node/takeover/parts.h"
#include "mesh/node/history/journal.h"

#define STEP_MS 10000 /* how long each step may wait for the old process, or a certificate */
#define CANNOT_HAND_OVER                                                                           \
    "the running version cannot hand over to this one; restart the node instead: systemctl "       \
    "restart gossamer"

static void
fail(struct takeover *t, const char *why)
{
    link_send(t->other, &(struct message){ MESSAGE_FAILED, .text = why }, -1);
    takeover_enter(t, TAKEOVER_IDLE, 0);
    takeover_abort(t);
    running_fail(t->running, why);
}

void
new_on_deadline(struct takeover *t)
{
    struct gs_why why = { "the running process does not respond" };

    if (gs_fsm_is(&t->fsm, TAKEOVER_PREPARING) && features_lack(t->node))
        (void)gs_refuse(&why, GS_E_TIMEOUT, "the new process cannot list %s; see its log",
                        features_lack(t->node));
    else if (gs_fsm_is(&t->fsm, TAKEOVER_PREPARING))
        (void)gs_refuse(&why, GS_E_TIMEOUT, "the new process got no valid certificate: %.200s",
                        t->node->identity->issued ? "it has expired"
                                                  : t->node->identity->source_error.text);
    fail(t, why.text);
}

/* ---- preparing ---- */

static void
on_identity(struct identity_watch *w)
{
    struct takeover *t = GS_CONTAINER(w, struct takeover, identity);
    const struct identity *i = t->node->identity;
    struct credentials_info leaf;

    if (!identity_is_ready(i) || features_lack(t->node) ||
        (i->issued && issued_expiry(i->issued, gs_clock_wall_ms(), &leaf) == EXPIRY_PAST))
        return;
    takeover_enter(t, TAKEOVER_PREPARED, HOLDER_WAIT_MS + STEP_MS);
    /* Bind later, from the loop. If binding failed here, that would close the source of
     * certificates, which is calling us right now. */
    gs_loop_defer(t->node->loop, &t->bind);
}

void
takeover_on_feature_ready(struct takeover *t)
{
    if (gs_fsm_is(&t->fsm, TAKEOVER_PREPARING))
        on_identity(&t->identity);
}

static void
on_bind(struct gs_defer *d)
{
    struct takeover *t = GS_CONTAINER(d, struct takeover, bind);
    GS_ARENA_LOCAL(arena, 1024);
    struct message prepared = { MESSAGE_PREPARED, .text = external_list(t->node->config, &arena) };
    struct gs_why why;

    if (!gs_fsm_is(&t->fsm, TAKEOVER_PREPARED))
        return;
    if (listeners_bind(&t->running->listeners, t->node->config, &why) != GS_E_OK)
        fail(t, why.text);
    else
        link_send(t->other, &prepared, -1);
}

static gs_err
check_hello(const struct node *n, const struct message *m, struct gs_why *why)
{
    const struct notify *theirs = &m->hello.notify;

    if (m->hello.version != MESSAGE_VERSION)
        return gs_refuse(why, GS_E_UNSUPPORTED, CANNOT_HAND_OVER);
    if (theirs->socket[0] && strcmp(theirs->invocation, n->notify->invocation) != 0)
        return gs_refuse(why, GS_E_INVALID,
                         "systemd runs this node, so use: systemctl reload gossamer");
    if (strcmp(m->hello.state_dir, n->config->state_dir) != 0)
        return gs_refuse(why, GS_E_INVALID,
                         "state_dir is %.150s in the running process; to change it, stop the node "
                         "and move the directory",
                         m->hello.state_dir);
    return GS_E_OK;
}

static void
on_hello(struct takeover *t, const struct message *m)
{
    struct gs_why why;

    if (check_hello(t->node, m, &why) != GS_E_OK ||
        key_hosts_check(t->node->config, &why) != GS_E_OK ||
        running_prepare(t->running, &why) != GS_E_OK) {
        fail(t, why.text);
        return;
    }
    /* Use the old process's settings for systemd, because a process that ExecReload= starts does
     * not get all of those environment variables. */
    *t->node->notify = m->hello.notify;
    takeover_enter(t, TAKEOVER_PREPARING, STEP_MS);
    gs_defer_init(&t->bind, on_bind);
    t->identity.changed = on_identity;
    gs_list_push_back(&t->node->identity->watches, &t->identity.link);
    on_identity(&t->identity);
}

static void
on_descriptor(struct takeover *t, const struct message *m, int fd)
{
    if (fd < 0) {
        fail(t, "there are too many open files");
    } else if (!gs_user_trusted(gs_channel_peer_uid(t->other->channel))) {
        /* We would send it the mesh key. */
        gs_fd_close(fd);
        fail(t, "another user listens on admin.socket; run this as the user of the node");
    } else if (m->type == MESSAGE_LISTENER) {
        struct listener l = m->listener;

        l.fd = fd;
        listeners_add(&t->running->listeners, l);
    } else if (m->type == MESSAGE_OLDER) {
        link_to_older(link_new(t, fd, &older_ops));
    } else {
        t->running->lock_fd = fd;
        on_hello(t, m);
    }
}

/* ---- starting ---- */

void
takeover_restore_ejections(struct node *n, const struct handed_state *s)
{
    const struct snapshot *root = snapshot_current(n->hub);

    SNAPSHOT_EACH_ENDPOINT(service, endpoint, root) {
        uint32_t tracker = endpoint->tracker;
        uint64_t id = trackers_evidence(n->trackers, tracker)->id;
        size_t at = GS_VEC_LOWER_BOUND(&s->ejections, e, e->endpoint < id);

        if (at == s->ejections.count || s->ejections.items[at].endpoint != id)
            continue;
        trackers_at(n->trackers, tracker)->ejections = s->ejections.items[at].times;
        trackers_at(n->trackers, tracker)->ejection =
            ejection_word(s->ejections.items[at].until_ms, EJECTION_OUT);
    }
}

static void
on_go(struct takeover *t, const struct handed_state *state)
{
    struct gs_why why;

    if (running_go(t->running, state, &why) != GS_E_OK) {
        fail(t, why.text);
        return;
    }
    takeover_enter(t, TAKEOVER_STARTED, 0);
    link_send(t->other,
              &(struct message){ MESSAGE_READY, .limit_ms = t->node->config->timeouts.takeover_ms },
              -1);
    link_to_older(t->other);
    t->keys_hash = 0;
    takeover_on_keys(t);
}

static void
finish(struct takeover *t)
{
    const struct journal_field fields[] = {
        journal_text("version", gs_slice_str(build_version())),
        journal_number("ms", t->node->loop->now_ms - t->node->started_ms),
    };

    journal_add(t->node->journal, gs_clock_wall_ms(), GS_LOG_INFO, "takeover.done", fields,
                GS_COUNT(fields));
    takeover_enter(t, TAKEOVER_IDLE, 0);
    t->other->ops = &older_ops;
    t->other = NULL;
    running_commit(t->running, SUPERVISOR_RUNNING);
}

/* ---- the connection ---- */

static void
on_message(struct link *l, const struct message *m, int *fd)
{
    struct takeover *t = l->of;
    enum takeover_state state = t->fsm.state;

    if (m->type == MESSAGE_FAILED && state == TAKEOVER_STARTED) {
        /* The old process has given the take-over up and continues to run, but it could not kill
         * this process. We exit at once, because an orderly stop would affect the old process
         * too. */
        LOG_ERROR("takeover.failed", "why=\"%s\"", m->text);
        gs_log_queue_flush();
        _exit(1);
    } else if (m->type == MESSAGE_FAILED) {
        fail(t, m->text);
    } else if (state == TAKEOVER_ASKING ? m->type == MESSAGE_LISTENER || m->type == MESSAGE_HELLO
                                        : state == TAKEOVER_PREPARED && m->type == MESSAGE_OLDER) {
        on_descriptor(t, m, *fd);
        *fd = -1;
    } else if (m->type == MESSAGE_GO && state == TAKEOVER_PREPARED) {
        on_go(t, &m->go);
    } else if (m->type == MESSAGE_DONE && state == TAKEOVER_STARTED) {
        finish(t);
    }
}

static void
on_ended(struct link *l, gs_err e)
{
    if (!gs_fsm_is(&l->of->fsm, TAKEOVER_STARTED)) {
        fail(l->of, e == GS_E_MALFORMED
                        ? CANNOT_HAND_OVER
                        : "the running process has exited, or has too many open files");
        return;
    }
    finish(l->of);
    link_close(l);
}

static const struct link_ops asking_ops = { on_message, on_ended };

/* The new configuration may have changed admin.socket. So if nobody listens there, we try the
 * socket that is noted in state_dir. If state_dir is a copy, that socket belongs to the original
 * node, and check_hello() then refuses the take-over. */
gs_err
takeover_ask(struct takeover *t, struct gs_why *why)
{
    const struct config *c = t->node->config;
    const char *path = c->admin.socket;
    char noted[sizeof(((struct listener *)NULL)->path)];

    t->other = link_connect(t, path, &asking_ops);
    if (!t->other && errno != EACCES && node_dir_socket(c->state_dir, noted, sizeof(noted))) {
        path = noted;
        t->other = link_connect(t, path, &asking_ops);
    }
    if (!t->other && errno == EACCES)
        return gs_refuse(why, GS_E_DENIED, "%s: %s; run this as the user of the node", path,
                         strerror(errno));
    if (!t->other)
        return gs_refuse(why, errno == ENOENT || errno == ECONNREFUSED ? GS_E_NOT_FOUND : GS_E_IO,
                         "cannot reach the running process at %s: %s", path, strerror(errno));
    takeover_enter(t, TAKEOVER_ASKING, STEP_MS);
    return GS_E_OK;
}
