/* crowd.c - commands in a mesh of 1,000 further members. Those are only entries in the rosters of
 * the real nodes. A request to one takes the real way to the worker, where a script responds. */
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>

#include "mesh/features/cost/block.h"
#include "mesh/model/records/codec.h"
#include "mesh/node/peers/peers.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/peers/survey.h"
#include "proxy/mesh.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define MEMBERS 1000
#define MARK "\xff\xff\xff\xff" /* begins their ids, so that a real node decides about rollouts */
#define PIECE_BYTES 50000

static struct crowd {
    uint32_t silent_every, silent_from; /* which members never respond; 0: none */
    uint32_t flooding; /* the members up to this number invent 1,000 services each */
    uint64_t delay_ms;
    size_t padding;      /* bytes after the JSON of each response */
    char run[128];       /* the member "run" of a rollout's counts */
    uint32_t confirms;   /* requests for a confirmation; they get no response */
    uint32_t counts[2];  /* requests for a rollout's counts, by the node that has asked */
    size_t held, most;   /* bytes of complete responses that are not parsed yet */
    size_t parsed, work; /* bytes in total, and at work_ns */
    uint64_t work_ns;
    bool is_done;
} crowd;

/* ---- the members ---- */

struct responder {
    struct side request, *response;
    struct gs_loop *loop;
    struct gs_timer timer;
    struct gs_buf body; /* empty once it is sent */
    size_t padding;
};

static bool
is_silent(uint32_t number)
{
    return (crowd.silent_every > 0 && number % crowd.silent_every == 0) ||
           (crowd.silent_from > 0 && number >= crowd.silent_from);
}

static void
respond(struct gs_timer *t)
{
    static const char zeros[16384];
    struct responder *r = GS_CONTAINER(t, struct responder, timer);

    if (r->body.len > 0) {
        side_head(r->response, &(struct head){ .status = 200, .framing = FRAMING_CHUNKED });
        side_data(r->response, gs_buf_slice(&r->body));
        gs_buf_fini(&r->body);
    }
    while (r->padding > 0) {
        size_t len = r->padding < sizeof(zeros) ? r->padding : sizeof(zeros);

        if (side_room(r->response) == 0)
            return;
        side_data(r->response, gs_slice(zeros, len));
        r->padding -= len;
    }
    crowd.held += crowd.padding;
    crowd.most = crowd.held > crowd.most ? crowd.held : crowd.most;
    side_end(r->response);
    gs_loop_disarm(r->loop, t);
    gs_free(r);
}

static void
on_data(struct side *to GS_UNUSED, struct gs_slice bytes GS_UNUSED)
{
}

static void
on_end(struct side *to)
{
    (void)to;
}

static void
on_reset(struct side *to, enum reason why)
{
    struct responder *r = GS_CONTAINER(to, struct responder, request);

    (void)why;
    gs_loop_disarm(r->loop, &r->timer);
    gs_buf_fini(&r->body);
    gs_free(r);
}

static void
on_resume(struct side *to)
{
    struct responder *r = GS_CONTAINER(to, struct responder, request);

    if (r->body.len == 0)
        gs_loop_arm(r->loop, &r->timer, 1);
}

static void
put_cost(uint32_t number, struct gs_buf *out)
{
    struct gs_buf rows = { .max = 256 };
    struct totals t;
    struct block b;

    totals_init(&t, 16, 1);
    totals_add(&t, &(struct totals_row){ { GS_SLICE("default/agent") }, { number } });
    b = block_of((struct block_id){ gs_clock_wall_ms() / DAY_MS, .node = number }, &t, 1, &rows);
    block_put(&b, out);
    gs_buf_fini(&rows);
    totals_clear(&t);
}

/* A member reports its own number as its count of requests, calls or attempts. */
static void
put_response(struct gs_slice path, uint32_t number, struct gs_buf *out)
{
    if (gs_slice_starts(path, GS_SLICE("/api/v1/rollout-counts"))) {
        crowd.counts[machines.here->index]++;
        (void)gs_buf_printf(out, "{\"counts\":[{%s}]}", crowd.run);
    } else if (gs_slice_starts(path, GS_SLICE("/api/v1/cost-totals"))) {
        put_cost(number, out);
    } else if (gs_slice_contains(path, "&reset=")) {
        (void)gs_buf_put_str(out, "{\"cleared\":0}");
    } else if (gs_slice_starts(path, GS_SLICE("/api/v1/requests"))) {
        (void)gs_buf_printf(out, "{\"why\":[{\"attempts\":%u}]}", number);
    } else {
        const char *list = gs_slice_contains(path, "/traffic/stat")    ? "stat"
                           : gs_slice_contains(path, "/traffic/edges") ? "edges"
                                                                       : "authz";

        (void)gs_buf_printf(out, "{\"%s\":[", list);
        for (uint32_t i = 0; number <= crowd.flooding && i < 1000; i++)
            (void)gs_buf_printf(out, "{\"service\":\"s%u-%u\"},", number, i);
        (void)gs_buf_printf(out, "{\"service\":\"crowd\",\"requests\":%u}]}", number);
    }
}

struct side *__real_mesh_out_call(struct mesh_out *o, const struct mesh_target *to,
                                  const struct head *h, struct side *response);
struct side *__wrap_mesh_out_call(struct mesh_out *o, const struct mesh_target *to,
                                  const struct head *h, struct side *response);

struct side *
__wrap_mesh_out_call(struct mesh_out *o, const struct mesh_target *to, const struct head *h,
                     struct side *response)
{
    static const struct side_ops ops = {
        .data = on_data, .end = on_end, .reset = on_reset, .resume = on_resume
    };
    uint32_t number = to->node.bytes[4] * 256u + to->node.bytes[5];
    struct responder *r;

    if (memcmp(to->node.bytes, MARK, strlen(MARK)) != 0)
        return __real_mesh_out_call(o, to, h, response);
    r = gs_alloc(sizeof(*r));
    *r = (struct responder){ { &ops }, response, machines.loop, .padding = crowd.padding };
    gs_timer_init(&r->timer, respond);
    gs_buf_init(&r->body, 65536);
    put_response(h->path, number, &r->body);
    if (gs_slice_starts(h->path, GS_SLICE("/api/v1/confirm")))
        crowd.confirms++;
    else if (!is_silent(number))
        gs_loop_arm(r->loop, &r->timer, crowd.delay_ms);
    return &r->request;
}

/* Adds the members with the numbers from `first` to `last`. terms: NULL for full nodes. */
static void
add_members(struct mesh *m, uint32_t first, uint32_t last, const char *terms)
{
    const struct codec_meta meta = { .version = GS_SLICE("1"),
                                     .inbound = GS_SLICE("10.9.9.9:4143"),
                                     .features = META_REQUIRED };
    struct gossip_node g = { .id = { MARK }, .state = GOSSIP_ALIVE };
    struct gs_buf bytes;
    char name[16];

    gs_buf_init(&bytes, 1024);
    GS_ASSERT(codec_put_meta(&meta, &bytes) == GS_E_OK);
    GS_ASSERT(!terms || terms_read(gs_slice_str(terms), &g.terms, NULL) == GS_E_OK);
    g.meta = gs_buf_slice(&bytes);
    for (uint32_t number = first; number <= last; number++) {
        (void)snprintf(name, sizeof(name), "m%u", number);
        g.name = gs_slice_str(name);
        g.id.bytes[4] = (uint8_t)(number >> 8);
        g.id.bytes[5] = (uint8_t)number;
        for (uint32_t i = 0; i < m->node_count; i++)
            roster_restore(process_peers(m->nodes[i].process)->members, &g, 0);
    }
    gs_buf_fini(&bytes);
}

static void
begin(struct mesh *m, uint32_t full, struct crowd how)
{
    converge_within(m, 10 * SECOND);
    crowd = how;
    add_members(m, 1, full, NULL);
}

/* ---- commands ---- */

enum command { AUTHZ, STAT, EDGES, COST, WHY, COMMANDS };

static const struct {
    const char *path;
    const char *key; /* the text before each number that the oracle adds up */
} commands[COMMANDS] = {
    [AUTHZ] = { "/api/v1/authz", "\"requests\":" },
    [STAT] = { "/api/v1/stat?mesh=true", "\"requests\":" },
    [EDGES] = { "/api/v1/edges", "\"requests\":" },
    [COST] = { "/api/v1/cost", "\"total\":{\"calls\":" },
    [WHY] = { "/api/v1/why", "\"attempts\":" },
};

/* The oracle: the result is the sum of exactly those members that it does not name as missing, and
 * it names all silent ones. Returns how many it names. */
static uint32_t
count_missing(struct mesh *m, enum command command, uint32_t members)
{
    const char *result = operator_get(&m->nodes[0], commands[command].path);
    const char *key = commands[command].key, *list = strstr(result, "\"missing\":[");
    struct gs_slice named = gs_slice_before(gs_slice_str(list ?: ""), ']');
    uint32_t missing = 0, sum = 0, shown = 0;
    char name[32];

    for (uint32_t number = 1; number <= members; number++) {
        bool is_named;

        (void)snprintf(name, sizeof(name), "{\"node\":\"m%u\",", number);
        is_named = gs_slice_contains(named, name);
        expect(m, is_named || !is_silent(number));
        missing += is_named;
        sum += is_named ? 0 : number;
    }
    for (const char *at = strstr(result, key); at; at = strstr(at + 1, key))
        shown += (uint32_t)strtoul(at + strlen(key), NULL, 10);
    if (shown != sum)
        mesh_fail(m, PATH_EXPECTED, "%s shows %u, but the members have reported %u",
                  commands[command].path, shown, sum);
    expect(m, !strstr(result, "\"why\":\"\""));
    return missing;
}

static void
a_command_adds_up_all_that_respond(struct mesh *m)
{
    begin(m, MEMBERS, (struct crowd){ .silent_every = 20, .delay_ms = 400 });
    for (enum command c = 0; c < COMMANDS; c++)
        expect(m, count_missing(m, c, MEMBERS) == 50);
}

static void
the_same_with_limited_nodes(struct mesh *m)
{
    begin(m, 100, (struct crowd){ .silent_every = 20, .delay_ms = 100 });
    add_members(m, 101, MEMBERS, "agents 900 default/agent");
    for (enum command c = 0; c < COMMANDS; c++)
        expect(m, count_missing(m, c, MEMBERS) == 50);
}

static void
a_silent_invite_delays_little(struct mesh *m)
{
    uint64_t began_ns;

    begin(m, 50, (struct crowd){ .silent_from = 501, .delay_ms = 10 });
    add_members(m, 51, 500, "honest 450 default/agent");
    add_members(m, 501, MEMBERS, "silent 500 default/agent");
    began_ns = machines.now_ns;
    expect(m, count_missing(m, AUTHZ, MEMBERS) == 500);
    expect(m, machines.now_ns - began_ns <= SURVEY_LIMITED_MS * MS + 1100 * MS);
}

static void
an_invite_leaves_rows_for_others(struct mesh *m)
{
    begin(m, 0, (struct crowd){ .flooding = 20, .delay_ms = 10 });
    add_members(m, 1, 20, "flood 20 default/agent");
    expect(m,
           strstr(operator_get(&m->nodes[0], commands[EDGES].path), "\"missing\":[{\"node\":\"m"));
}

static void
a_command_ends_in_time(struct mesh *m)
{
    uint64_t began_ns;

    begin(m, SURVEY_NODES_MAX, (struct crowd){ .delay_ms = 960 });
    began_ns = machines.now_ns;
    expect(m, count_missing(m, AUTHZ, SURVEY_NODES_MAX) > 0);
    expect(m, machines.now_ns - began_ns <= (SURVEY_MS + 100) * MS);
}

static enum survey_piece
read_padding(void *mesh, const struct survey_answer *a, size_t *at, size_t *cost)
{
    (void)a;
    crowd.work = crowd.work_ns == machines.now_ns ? crowd.work : 0;
    crowd.work_ns = machines.now_ns;
    expect(mesh, crowd.work < SURVEY_TURN_BYTES);
    *cost = PIECE_BYTES;
    crowd.work += *cost;
    crowd.parsed += *cost;
    *at += *cost;
    if (*at < crowd.padding)
        return SURVEY_PIECE;
    crowd.held -= crowd.padding;
    return SURVEY_END;
}

static void
on_done(void *mesh)
{
    (void)mesh;
    crowd.is_done = true;
}

/* One window of these responses is larger than the memory limit. */
static void
large_responses_all_arrive(struct mesh *m)
{
    const uint32_t members = SURVEY_WINDOW + 10;
    struct survey *s;

    begin(m, members, (struct crowd){ .delay_ms = 10, .padding = 40 * PIECE_BYTES });
    loop_touch(m->nodes[0].loop);
    s = survey_start(
        process_peers(m->nodes[0].process),
        &(struct survey_options){ "/", 2000, .done = on_done, .arg = m, .read = read_padding });
    mesh_until(m, crowd.is_done);
    expect(m, crowd.parsed == members * crowd.padding && crowd.most <= SURVEY_BYTES_MAX);
    survey_free(s);
}

static void
an_apply_leaves_room_for_commands(struct mesh *m)
{
    struct apply a = { NULL };

    begin(m, MEMBERS, (struct crowd){ .delay_ms = 10 });
    apply_start(&a, &m->nodes[0], whole_split(50, 50));
    mesh_run(m, 100 * MS);
    expect(m, count_missing(m, AUTHZ, MEMBERS) == 0 && !a.over);
    mesh_until(m, a.over);
}

static void
a_reset_is_confirmed_by_all(struct mesh *m)
{
    struct apply a = { NULL };

    converge_within(m, 10 * SECOND);
    expect(
        m,
        apply(&m->nodes[0],
              "{ apiVersion: gossamer.dev/v1, kind: RateLimit, metadata: { name: tools }, spec: "
              "{ host: tools, scope: mesh, limits: [{ name: all, tokens: 9, reset: daily }] } }") ==
            200);
    begin(m, MEMBERS, (struct crowd){ .silent_from = MEMBERS, .delay_ms = 10 });
    operator_post(&a, &m->nodes[0], "/api/v1/limits/reset?service=tools&limit=all", "");
    mesh_until(m, a.over);
    expect(m, strstr(operator_response(), "\"asked\":1001,\"missing\":[{\"node\":\"m1000\","));
}

/* ---- what nodes ask by themselves ---- */

static void
one_node_decides_about_a_rollout(struct mesh *m)
{
    struct apply a = { NULL };
    uint32_t decider;
    const char *run;

    begin(m, MEMBERS, (struct crowd){ .silent_every = 20, .delay_ms = 600 });
    m->has_rollout = true;
    operator_post(&a, &m->nodes[0], "/api/v1/apply?wait=0s",
                  "{ apiVersion: gossamer.dev/v1, kind: Rollout, metadata: { name: tools }, "
                  "spec: { host: tools, to: v2 } }");
    mesh_until(m, a.over);
    mesh_run(m, 100 * MS);
    run = strstr(operator_command(&m->nodes[0], "/api/v1/rollout-counts"), "\"run\":");
    (void)snprintf(crowd.run, sizeof(crowd.run), "%.*s", (int)strcspn(run, ","), run);
    mesh_run(m, 40 * SECOND);
    decider = crowd.counts[1] > 0;
    expect(m, strcmp(process_rollout(m->nodes[0].process, NULL), "running") == 0);
    crowd.delay_ms = 10;
    crowd.counts[decider] = 0;
    mesh_run(m, 20 * SECOND);
    expect(m, crowd.counts[decider] <= 5 * MEMBERS && crowd.counts[!decider] == 0);
    node_kill(&m->nodes[decider]);
    mesh_until(m, crowd.counts[!decider] > 0);
}

static void
draining_asks_nobody(struct mesh *m)
{
    uint64_t began_ns;

    begin(m, MEMBERS, (struct crowd){ .delay_ms = 10 });
    m->instances[0].listed = false;
    mesh_publish(m);
    expect(m, ask_for(m, &m->nodes[1], 4 * SECOND) == 0);
    began_ns = machines.now_ns;
    node_stop(&m->nodes[1]);
    expect(m, crowd.confirms == 0 && machines.now_ns - began_ns >= ANNOUNCE_MS * MS);
}

/* clang-format off */
#define SCENARIO(run, count)                                                                       \
    { "crowd." #run, run, .where = ONLY_EVERYWHERE, .setup = { WHOLE, .nodes = count } }
/* clang-format on */

const struct scenario_of_path crowd_scenarios[] = {
    SCENARIO(a_command_adds_up_all_that_respond, 1),
    SCENARIO(the_same_with_limited_nodes, 1),
    SCENARIO(a_silent_invite_delays_little, 1),
    SCENARIO(an_invite_leaves_rows_for_others, 1),
    SCENARIO(a_command_ends_in_time, 1),
    SCENARIO(large_responses_all_arrive, 1),
    SCENARIO(an_apply_leaves_room_for_commands, 1),
    SCENARIO(a_reset_is_confirmed_by_all, 1),
    SCENARIO(one_node_decides_about_a_rollout, 2),
    SCENARIO(draining_asks_nobody, 2),
    { NULL },
};
