/* supervisor.c - reports the node's readiness to systemd. Once a second it also builds the line
 * that `systemctl status` shows, and sends it if it has changed. */
#include "mesh/node/supervisor.h"

#include <stdio.h>

#include "mesh/node/host/notify.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/reload.h"
#include "mesh/node/peers/roster.h"

#define TICK_MS 1000
/* The longest wait before READY=1 if the node has its identity but no live peer; see
 * has_started(). */
#define START_ALONE_MS 5000
/* The longest wait before READY=1 in any case; see has_started(). It is less than systemd's
 * TimeoutStartSec=. */
#define START_MAX_MS 60000

static void
describe_mesh(const struct node *n, struct gs_buf *out)
{
    const struct roster_node *peer;
    size_t alive = 1, all = 1;

    for (size_t at = 0; roster_next(n->peers.members, &at, &peer);) {
        alive += gossip_is_live(peer->state);
        all += peer->state != GOSSIP_LEFT;
    }
    gs_buf_printf(out, "ready; %zu of %zu nodes alive", alive, all);
}

static void
describe(const struct node *n, struct gs_buf *out)
{
    struct reload_last last;

    if (gs_fsm_is(&n->phase, NODE_READY))
        describe_mesh(n, out);
    else if (identity_is_ready(n->identity))
        gs_buf_put_str(out, "not ready: waiting for another node; see gossamer check");
    else
        gs_buf_put_str(out, "not ready: waiting for a certificate; see gossamer check");
    if (n->old_processes > 0)
        gs_buf_printf(out, "; old processes with requests in flight: %u", n->old_processes);
    if (!node_reload_last(n->reload, &last) || !last.error)
        return;
    gs_buf_put_str(out, "; the last reload failed: ");
    /* Replace all but printable ASCII, because the status must be one line of valid UTF-8. */
    for (const char *c = last.error->message; *c; c++)
        gs_buf_put(out, *c >= ' ' && *c <= '~' ? c : "?", 1);
}

/* Returns true if it is time to send READY=1 to systemd. Normally we wait until the node is ready,
 * so that calls work. But a node might be waiting for an operator, as on the first machine of a
 * mesh. Such a node must not block the boot, and systemd must not kill it, so READY=1 is also sent
 * after a time limit. */
static bool
has_started(const struct node *n)
{
    bool progresses = roster_any_alive(n->peers.members) || !identity_is_ready(n->identity);

    return gs_fsm_is(&n->phase, NODE_READY) ||
           n->loop->now_ms >= n->started_ms + (progresses ? START_MAX_MS : START_ALONE_MS);
}

void
supervisor_update(struct supervisor *s)
{
    const struct node *n = s->node;
    bool started;

    if (s->state == SUPERVISOR_OFF)
        return;
    started = s->state == SUPERVISOR_STARTING && has_started(n);
    if (started)
        s->state = SUPERVISOR_RUNNING;
    GS_BUF_LOCAL(text, sizeof(s->status) - 1);
    describe(n, &text);
    if (started || !gs_slice_eq(gs_buf_slice(&text), gs_slice_str(s->status))) {
        (void)snprintf(s->status, sizeof(s->status), "%.*s", GS_SLICE_FMT(gs_buf_slice(&text)));
        notify_send(n->notify, "%sSTATUS=%s", started ? "READY=1\n" : "", s->status);
    }
}

void
supervisor_reloading(struct supervisor *s)
{
    if (s->state != SUPERVISOR_RUNNING)
        return;
    s->state = SUPERVISOR_RELOADING;
    notify_reloading(s->node->notify);
}

void
supervisor_reloaded(struct supervisor *s)
{
    if (s->state == SUPERVISOR_RELOADING)
        s->state = SUPERVISOR_STARTING;
    supervisor_update(s);
}

static void
on_tick(struct gs_timer *t)
{
    struct supervisor *s = GS_CONTAINER(t, struct supervisor, tick);

    supervisor_update(s);
    gs_loop_arm(s->node->loop, t, TICK_MS);
}

void
supervisor_start(struct supervisor *s, struct node *n, enum supervisor_state state)
{
    if (!n->notify->socket[0])
        return;
    s->node = n;
    s->state = state;
    gs_timer_init(&s->tick, on_tick);
    on_tick(&s->tick);
}

void
supervisor_stop(struct supervisor *s)
{
    if (s->state != SUPERVISOR_OFF)
        gs_loop_disarm(s->node->loop, &s->tick);
    s->state = SUPERVISOR_OFF;
}
