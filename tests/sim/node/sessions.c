/* sessions.c - for how long a session stays at an instance that is unhealthy or silent. Node 0
 * calls, and each other node has one instance. gray.c has the short losses of packets. */
#include "tests/sim/node/sessions.h"

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/agents.h"
#include "tests/sim/path/trouble.h"

const struct instance *
sessions_begin(struct mesh *m, char field[static 128])
{
    const struct instance *home;

    converge_within(m, 20 * SECOND);
    mesh_run(m, SECOND);
    expect(m, count_of(m, 30, 200) == 30);
    m->response_headers = "mcp-session-id: a\r\n";
    home = served_by(get(m));
    (void)snprintf(field, 128, "mcp-session-id: %.*s\r\n",
                   GS_SLICE_FMT(message_field(&m->last_response, "mcp-session-id")));
    return home;
}

/* The pauses are long enough for gossip to declare the node dead. The first call of each is already
 * at the instance. */
static void
expect_to_outwait_pauses(struct mesh *m, const struct ask *a, const struct instance *home)
{
    uint32_t node = home->machine->index;
    struct call *calls[13];

    for (uint32_t kind = 1; kind <= 3; kind++) {
        converge_within(m, 30 * SECOND);
        calls[0] = ask_start(m, a);
        mesh_until(m, calls[0]->arrived == 1);
        trouble_cut_off(m, node, kind & 1);
        if (kind & 2)
            trouble_hang(m, node, true);
        for (size_t k = 1; k < GS_COUNT(calls); k++) {
            calls[k] = ask_start(m, a);
            mesh_run(m, SECOND);
        }
        trouble_cut_off(m, node, false);
        if (kind & 2)
            trouble_hang(m, node, false);
        mesh_until(m, m->calls_open == 0);
        for (size_t k = 0; k < GS_COUNT(calls); k++)
            expect(m, went_straight_to(calls[k], home));
    }
}

static void
a_session_outwaits_a_pause(struct mesh *m)
{
    char field[128];
    const struct instance *home = sessions_begin(m, field);

    expect_to_outwait_pauses(m, &(struct ask){ .method = "POST", .fields = field }, home);
    expect_to_outwait_pauses(m, &(struct ask){ .fields = field }, home);
}

/* The instance's node works, but its connects to the instance time out. */
static void
a_session_outwaits_a_silent_instance(struct mesh *m)
{
    char field[128];
    const struct instance *home = sessions_begin(m, field);
    const struct ask call = { .method = "POST", .fields = field };
    struct call *c;

    for (int is_gone = 0; is_gone < 2; is_gone++) {
        machines.at[home->machine->index].silent = true;
        instance_listen(&m->instances[home->index], false);
        mesh_run(m, SECOND);
        c = ask_start(m, &call);
        mesh_run(m, (is_gone ? SESSION_PATIENCE_MS + 1000 : 12000) * MS);
        instance_listen(&m->instances[home->index], !is_gone);
        expect(m, c->over == is_gone);
        mesh_until(m, c->over);
        expect(m, c->status == 200 && (served_by(c) != home) == is_gone);
    }
    c = ask(m, &call);
    expect(m, c->status == 200 && c->over_ns - c->asked_ns < 2 * SECOND);
}

static struct instance *
begin_session_that_gets_unhealthy(struct mesh *m, char field[static 128])
{
    struct instance *home = &m->instances[sessions_begin(m, field)->index];
    uint32_t asked;

    home->unready = true;
    mesh_run(m, 10 * SECOND);
    asked = home->asked;
    expect(m, count_of(m, 20, 200) == 20 && home->asked == asked);
    for (int i = 0; i < 3; i++) {
        expect(m, went_straight_to(ask(m, &(struct ask){ "POST", .fields = field }), home));
        mesh_run(m, 30 * SECOND);
    }
    return home;
}

/* Only the first call has to find that out, so even a rule without retries ends the session. */
static void
a_session_stays_until_its_instance_refuses(struct mesh *m)
{
    char field[128];
    struct instance *home = begin_session_that_gets_unhealthy(m, field);
    struct stat_sum sum;

    instance_listen(home, false);
    mesh_run(m, SECOND);
    for (int i = 0; i < 3; i++)
        expect(m, ask(m, &(struct ask){ "POST", .fields = field })->status == 200);
    sum = node_stat(&m->nodes[0]);
    expect(m, retries_in(&sum) == 1);
}

/* One caller that gives up, or one reset, ends no session. Further ones do, if nothing else has
 * got a response meanwhile. A forwarder such as Docker's resets connections for a dead server,
 * and a reverse proxy responds with 502. */
static void
a_session_stays_until_its_instance_is_silent(struct mesh *m)
{
    static const char *const deeds[] = { "hang", "reset", "502" };
    char field[128];

    for (size_t i = 0; i < GS_COUNT(deeds); i++) {
        struct instance *home = begin_session_that_gets_unhealthy(m, field);
        const struct ask good = { .method = "POST", .fields = field };
        const struct ask bad = { "POST", .how = deeds[i], .leaves_ms = 5000, .fields = field };

        (void)ask(m, &bad);
        mesh_run(m, 30 * SECOND);
        expect(m, went_straight_to(ask(m, &good), home));
        mesh_run(m, SECOND);
        for (int k = 0; k < 3; k++) { /* the first reset may be taken for a stale connection */
            expect(m, served_by(ask(m, &bad)) == home || k == 2);
            mesh_run(m, STREAM_DEAD_MS * MS);
        }
        expect(m, served_by(ask(m, &good)) != home);
        home->unready = false;
        mesh_run(m, 60 * SECOND);
    }
}

/* Both instances lose their database, and the other one gets it back first. That one gets a
 * call every `period_s`. */
static void
expect_to_outlast_a_shared_outage(struct mesh *m, bool other_stays_healthy, int period_s)
{
    char field[128];
    struct instance *home = &m->instances[sessions_begin(m, field)->index];
    struct instance *other = &m->instances[1 - home->index];
    const struct ask call = { .method = "POST", .fields = field };

    home->unready = true;
    other->unready = !other_stays_healthy;
    instance_mood(home, "503");
    instance_mood(other, "503");
    for (int second = 0; second < 50; second++) {
        if (second == 40) {
            other->unready = false;
            instance_mood(other, "ok");
        }
        if (second % period_s == 0)
            (void)ask(m, &(struct ask){ .method = "POST" });
        expect(m, served_by(ask(m, &call)) == home);
        mesh_run(m, SECOND);
    }
    /* If only the session's instance still fails, its server has probably died. */
    for (int second = 0; second < 30; second++) {
        (void)ask(m, &(struct ask){ .method = "POST" });
        (void)ask(m, &call);
        mesh_run(m, SECOND);
    }
    expect(m, served_by(ask(m, &call)) == other);
}

static void
a_session_outlasts_a_shared_outage(struct mesh *m)
{
    expect_to_outlast_a_shared_outage(m, false, 1);
}

static void
a_session_outlasts_an_outage_that_one_check_misses(struct mesh *m)
{
    expect_to_outlast_a_shared_outage(m, true, 10);
}

/* The calls were all open at once, so none of them was sent to an instance that had gone silent. */
static void
callers_that_leave_long_calls_end_no_session(struct mesh *m)
{
    char field[128];
    struct instance *home = begin_session_that_gets_unhealthy(m, field);

    for (uint64_t leaves_ms = 25000; leaves_ms <= 75000; leaves_ms += 25000)
        (void)ask_start(
            m, &(struct ask){ "POST", .how = "hang", .leaves_ms = leaves_ms, .fields = field });
    mesh_run(m, 80 * SECOND);
    expect(m, went_straight_to(ask(m, &(struct ask){ "POST", .fields = field }), home));
}

/* No call fails at a frozen server. But if only its check hangs, it keeps its sessions. */
static void
a_session_leaves_a_frozen_instance(struct mesh *m)
{
    char field[128];
    struct instance *home = begin_session_that_gets_unhealthy(m, field);
    const struct ask call = { .method = "POST", .fields = field };

    home->ignores_checks = true;
    mesh_run(m, 14 * SECOND);
    expect(m, went_straight_to(ask(m, &call), home));
    mesh_run(m, 60 * SECOND);
    expect(m, went_straight_to(ask(m, &call), home));
    home->ignores_checks = false;
    mesh_run(m, 20 * SECOND);
    home->ignores_checks = true;
    mesh_run(m, 28 * SECOND);
    expect(m, served_by(ask(m, &call)) != home);
    home->ignores_checks = false;
    mesh_run(m, 20 * SECOND);
    expect(m, went_straight_to(ask(m, &call), home));
}

/* Both checks wait for a database that hangs, and the session makes no call meanwhile. */
static void
an_idle_session_outlasts_checks_that_all_hang(struct mesh *m)
{
    char field[128];
    struct instance *home = &m->instances[sessions_begin(m, field)->index];
    struct instance *other = &m->instances[1 - home->index];

    home->ignores_checks = other->ignores_checks = true;
    mesh_run(m, 40 * SECOND);
    other->ignores_checks = false;
    mesh_run(m, 12 * SECOND);
    expect(m, served_by(ask(m, &(struct ask){ .method = "POST" })) == other);
    expect(m, went_straight_to(ask(m, &(struct ask){ .method = "POST", .fields = field }), home));
}

/* The connection is new, so it cannot have been stale. */
static void
a_reset_moves_no_session(struct mesh *m)
{
    char field[128];
    const struct instance *home = sessions_begin(m, field);
    const struct call *c;

    mesh_run(m, 600 * SECOND);
    c = ask(m, &(struct ask){ .how = "reset", .then = "ok", .fields = field });
    expect(m, c->status == 200 && c->arrived == 2 && served_by(c) == home);
}

static void
a_conversation_outwaits_a_pause(struct mesh *m)
{
    char text[128];
    const struct ask turn = {
        .method = "POST", .how = COMPLETES, .then = COMPLETES, .fields = A2A, .text = text
    };
    struct task t;

    converge_within(m, 20 * SECOND);
    t = start_task(m, (struct ask){ .how = COMPLETES });
    (void)snprintf(text, sizeof(text),
                   "{\"method\":\"SendMessage\",\"params\":{\"message\":{\"contextId\":\"c%s\"}}}",
                   t.id + 1);
    expect_to_outwait_pauses(m, &turn, t.at);
}

/* clang-format off */
#define SCENARIO(run, ...)                                                                         \
    { "sessions." #run, run, .where = ONLY_THERE, .seeds = 4, .setup = { WHOLE, __VA_ARGS__ } }
/* clang-format on */

const struct scenario_of_path session_scenarios[] = {
    SCENARIO(a_session_outwaits_a_pause, .instances = 2),
    SCENARIO(a_session_outwaits_a_silent_instance, .instances = 2),
    SCENARIO(a_session_stays_until_its_instance_refuses, .instances = 2, .http_checks = true),
    SCENARIO(a_session_stays_until_its_instance_is_silent, .instances = 2, .http_checks = true),
    SCENARIO(a_session_outlasts_a_shared_outage, .instances = 2, .http_checks = true),
    SCENARIO(a_session_outlasts_an_outage_that_one_check_misses, .instances = 2,
             .http_checks = true),
    SCENARIO(callers_that_leave_long_calls_end_no_session, .instances = 2, .http_checks = true),
    SCENARIO(a_session_leaves_a_frozen_instance, .instances = 2, .http_checks = true),
    SCENARIO(an_idle_session_outlasts_checks_that_all_hang, .instances = 2, .http_checks = true),
    SCENARIO(a_reset_moves_no_session, .instances = 2),
    SCENARIO(a_conversation_outwaits_a_pause, .instances = 2),
    { NULL },
};
