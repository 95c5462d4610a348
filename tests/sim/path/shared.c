/* shared.c - HTTP/2 connections that carry the requests of many callers. One caller, or one
 * response, must not end the others. */
#include "tests/sim/path/scenarios.h"
#include "tests/sim/path/translator.h"

#define ONE_INSTANCE .protocol = WORKLOAD_HTTP2, .clients = HTTP2_CLIENTS, .instances = 1

/* Returns when the instance has the request, and holds back its response. */
static struct call *
hold(struct mesh *m, struct ask a)
{
    struct call *c;

    a.how = "hold";
    c = ask_start(m, &a);
    mesh_until(m, c->arrived > 0);
    return c;
}

static void
expect_complete(struct mesh *m, const struct call *held)
{
    instance_release(&m->instances[0]);
    mesh_until(m, held->over);
    expect(m, held->status == 200 && !held->cut && held->arrived == 1);
}

/* RFC 9113 5.1.2 allows a limit below the number of open streams. */
static void
a_lower_limit_of_streams(struct mesh *m)
{
    struct call *first = hold(m, (struct ask){ 0 }), *late;

    (void)hold(m, (struct ask){ 0 });
    late = ask_start(m, &(struct ask){ .how = "late:100" });
    mesh_until(m, late->arrived > 0);
    translator_set(&m->instances[0], SETTING_STREAMS, 1);
    mesh_until(m, late->over);
    expect(m, get(m)->status == 200 && m->instances[0].accepted == 2);
    expect_complete(m, first);
}

const struct scenario_of_path shared_scenarios[] = {
    { "shared.a_lower_limit_of_streams", a_lower_limit_of_streams, .setup = { ONE_INSTANCE } },
    { NULL },
};
