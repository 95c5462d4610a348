/* upgrades.c - connections that have switched to another protocol (101). The instance sends back
 * what it gets. */
#include "proxy/state/local.h"
#include "tests/sim/path/scenarios.h"
#include "tests/sim/path/visit.h"

static struct line *
switched(struct mesh *m)
{
    struct line *l = line_open(m, &m->nodes[0]);
    struct call *c = call_new(m, &(struct ask){ .how = "switch" });
    char text[128];

    (void)snprintf(text, sizeof(text),
                   "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\nconnection: upgrade\r\n"
                   "upgrade: echo\r\n\r\n",
                   (unsigned long long)c->id);
    line_say(l, text);
    mesh_until(m, l->heard > 0);
    return l;
}

static bool
works(struct mesh *m, struct line *l)
{
    uint64_t before = l->heard;

    line_say(l, "ping");
    mesh_run(m, 10 * MS);
    return l->heard == before + 4 && !l->ended;
}

static uint32_t
conns(const struct mesh *m)
{
    return instance_conns(&m->instances[0]) + instance_conns(&m->instances[1]);
}

static void
no_timeout_and_no_change_ends_it(struct mesh *m)
{
    struct line *l = switched(m);

    expect(m, works(m, l));
    mesh_run(m, 600 * SECOND);
    expect(m, works(m, l));
    m->instances[0].listed = m->instances[1].listed = false;
    mesh_publish(m);
    mesh_run(m, 600 * SECOND);
    expect(m, works(m, l));
    expect(m, node_stat(&m->nodes[0]).active == 1 && conns(m) == 1);
    line_close(l);
    mesh_run(m, 10 * MS);
    expect(m, node_stat(&m->nodes[0]).active == 0 && conns(m) == 0);
}

static void
the_end_of_a_drain_does(struct mesh *m)
{
    struct line *l = switched(m);

    node_drain(&m->nodes[0]);
    mesh_run(m, 4 * SECOND);
    expect(m, works(m, l));
    mesh_run(m, 2 * SECOND);
    expect(m, l->ended && l->how == STREAM_RESET && m->nodes[0].drained);
    line_close(l);
}

/* An eviction has the reason REASON_LIMIT. */
static void
no_reset_waits_for_an_unwanted_client(struct mesh *m)
{
    static const struct {
        enum reason why;
        bool waits;
    } rows[] = { { REASON_UPSTREAM_RESET, true },
                 { REASON_DENIED, false },
                 { REASON_PLAINTEXT, false },
                 { REASON_LIMIT, false } };
    struct worker *w = m->nodes[0].proxy->workers[0];

    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct line *l = switched(m);
        struct conn *c = conn_of_link(w->clients.conns.prev);

        loop_touch(w->loop);
        c->protocol->abort(c, rows[i].why);
        expect(m, stream_sim_delays_reset(c->stream) == rows[i].waits);
        mesh_until(m, l->ended);
        expect(m, l->how == STREAM_RESET);
        line_close(l);
    }
}

/* Many servers respond to the client's FIN with a reset. */
static void
only_a_reset_before_the_fin_is_a_failure(struct mesh *m)
{
    for (unsigned failed = 0; failed < 2; failed++) {
        struct line *l = switched(m);
        struct instance *at = call_find(m, m->call_count)->arrivals[0].at;

        loop_freeze(at->loop, true);
        loop_touch(l->loop);
        if (failed == 0)
            stream_shutdown(l->stream);
        mesh_run(m, 10 * MS);
        loop_touch(at->loop);
        stream_abort(GS_LIST_ENTRY(at->conns.next, struct visit, link)->stream);
        loop_freeze(at->loop, false);
        mesh_until(m, l->ended);
        line_close(l);
        mesh_run(m, 10 * MS);
        expect(m, node_stat(&m->nodes[0]).active == 0 && node_stat(&m->nodes[0]).failed == failed);
    }
}

/* An HTTP/2 endpoint may fail the upgrade, but it must accept the connection. */
static void
a_refused_connection_ejects(struct mesh *m)
{
    instance_listen(&m->instances[0], false);
    for (int i = 0; i < 400 && !node_ejects(&m->nodes[0], &m->instances[0]); i++) {
        (void)ask(m, &(struct ask){ .fields = "connection: upgrade\r\nupgrade: echo\r\n" });
        mesh_run(m, 100 * MS);
    }
    expect(m, node_ejects(&m->nodes[0], &m->instances[0]));
    expect(m, !node_ejects(&m->nodes[0], &m->instances[1]));
}

#define PIECES 500

/* What the client does not read waits in the instance, and not in the nodes. */
static void
a_slow_reader_slows_the_sender(struct mesh *m)
{
    struct line *l = switched(m);
    uint64_t before = l->heard;
    char text[4001];

    memset(text, 'x', sizeof(text) - 1);
    text[sizeof(text) - 1] = '\0';
    line_stops_reading(l);
    for (int i = 0; i < PIECES; i++)
        line_say(l, text);
    mesh_run(m, SECOND);
    expect(m, l->heard == before);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, m->nodes[i].loop->blocks.used_bytes < 2 * LOOP_SCRATCH_BYTES);
    loop_touch(l->loop);
    stream_shutdown(l->stream);
    l->deaf = false;
    stream_resume(l->stream);
    mesh_until(m, l->ended);
    expect(m, l->how == STREAM_EOF && l->heard == before + PIECES * (sizeof(text) - 1));
    line_close(l);
}

const struct scenario_of_path upgrade_scenarios[] = {
    { "upgrade.no_timeout_and_no_change_ends_it", no_timeout_and_no_change_ends_it,
      .setup = { .timeouts = { .head_ms = 1000,
                               .body_idle_ms = 1000,
                               .idle_ms = 1000,
                               .response_ms = 1000,
                               .drain_ms = 5000 },
                 .rule_timeout_ms = 1000 } },
    { "upgrade.the_end_of_a_drain_does", the_end_of_a_drain_does },
    { "upgrade.a_slow_reader_slows_the_sender", a_slow_reader_slows_the_sender },
    { "upgrade.only_a_reset_before_the_fin_is_a_failure",
      only_a_reset_before_the_fin_is_a_failure },
    { "upgrade.a_refused_connection_ejects", a_refused_connection_ejects,
      .setup = { .protocol = WORKLOAD_HTTP2 } },
    { "upgrade.no_reset_waits_for_an_unwanted_client", no_reset_waits_for_an_unwanted_client },
    { NULL },
};
