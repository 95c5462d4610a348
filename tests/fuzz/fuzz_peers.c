/* fuzz_peers.c - the API between nodes, in both directions. Two whole nodes run (../sim/node/), and
 * the second one is compromised. With the option "limited", it has only an invite. With "policy",
 * the mesh has a budget, a rollout and an authorization policy. The steps (steps.h) are:
 *
 *   q_ PATH\nBODY   the second node asks the first; with a body, the request is a POST
 *   Q_ PATH\nBODY   the same, but the body follows the header of a report to a keeper
 *   rN PATH\nBODY   from now on, it gives this response for all paths that start with PATH; N
 *                   selects the status, and with 15 it never responds
 *   oN, ON          an operator runs a command on the first node, which asks the second
 *   cN              an application calls a service through node N
 *   wN              2^N ms pass, at most 16 s in all
 *
 * Each command gets a response. In the end, the first node still serves requests, and both stop
 * without a leak. */
#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/requests.h>

#include "proxy/mesh.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/steps.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define API "/api/v1/"
#define OURS(kind, spec)                                                                           \
    "---\napiVersion: gossamer.dev/v1\nkind: " kind "\nmetadata: { name: tools }\nspec: " spec "\n"

/* clang-format off */
static const char policy[] =
    OURS("RateLimit", "{ host: tools, scope: mesh, limits: "
         "[{ name: all, requests: 100, reset: daily, per: { baggage: user.id } }] }")
    OURS("Rollout", "{ host: tools, to: v2, steps: [20, 50], stepTime: 10s }")
    "---\napiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\nmetadata: { name: tools }\n"
    "spec: { action: DENY, rules: [{ to: [{ operation: { paths: [/secret] } }] }] }\n";

static const struct command {
    const char *path, *post;
} commands[32] = {
    { "stat?mesh=true" }, { "edges" }, { "history?since=1m" }, { "why" },
    { "why?open=true" }, { "authz" }, { "authz/suggest" }, { "check" },
    { "cost" }, { "limits" }, { "events" }, { "load" },
    { "unhealthy" }, { "tap?id=1" }, { "rollouts" }, { "limits?value=u" },
    { "apply?wait=1s", OURS("Note", "{ text: a }") },
    { "apply?dry_run=true", policy },
    { "limits/reset?service=tools&limit=all&value=u", "" },
    { "stat?mesh=true&by=route" },
    { "why?slow=true" },
};
/* clang-format on */

/* ---- false responses ---- */

static struct step lies[STEPS_MAX];
static size_t lie_count;

struct responder {
    struct side request, *response;
    struct gs_defer respond;
    struct step lie;
};

static void
respond(struct gs_defer *d)
{
    static const unsigned statuses[] = { 200, 403, 404, 421, 500, 503 };
    struct responder *r = GS_CONTAINER(d, struct responder, respond);
    struct head h = { .status = statuses[r->lie.number % GS_COUNT(statuses)],
                      .framing = FRAMING_CHUNKED };

    side_head(r->response, &h);
    if (r->lie.bytes.len > 0)
        side_data(r->response, r->lie.bytes);
    side_end(r->response);
    gs_free(r);
}

static void
on_data(struct side *to GS_UNUSED, struct gs_slice bytes GS_UNUSED)
{
}

static void
on_nothing(struct side *to GS_UNUSED)
{
}

static void
on_reset(struct side *to, enum reason why GS_UNUSED)
{
    struct responder *r = GS_CONTAINER(to, struct responder, request);

    gs_defer_cancel(&r->respond);
    gs_free(r);
}

typeof(mesh_out_call) __real_mesh_out_call, __wrap_mesh_out_call;

struct side *
__wrap_mesh_out_call(struct mesh_out *o, const struct mesh_target *to, const struct head *h,
                     struct side *response)
{
    static const struct side_ops ops = {
        .data = on_data, .end = on_nothing, .reset = on_reset, .resume = on_nothing
    };

    for (size_t i = lie_count; i > 0 && machines.here->index == 0; i--) {
        struct step lie = lies[i - 1];
        struct gs_slice path;
        struct responder *r;

        if (!gs_slice_cut(&lie.bytes, '\n', &path) ||
            !gs_slice_starts(gs_slice_from(h->path, strlen(API)), path))
            continue;
        r = gs_alloc(sizeof(*r));
        *r = (struct responder){ { &ops }, response, .lie = lie };
        gs_defer_init(&r->respond, respond);
        if (lie.number != 15)
            gs_loop_defer(machines.loop, &r->respond);
        return &r->request;
    }
    return __real_mesh_out_call(o, to, h, response);
}

/* ---- steps ---- */

static void
ask_first_node(struct mesh *m, struct gs_slice body)
{
    struct gs_slice rest;
    char path[2048];

    if (!gs_slice_cut(&body, '\n', &rest) || body.len > CALL_BODY_MAX)
        return;
    (void)snprintf(path, sizeof(path), API "%.*s", GS_SLICE_FMT(rest));
    (void)process_post(m->nodes[1].process, m->nodes[0].process, path, body, NULL);
}

/* The header has the sender's id, which the fuzzer could not guess. */
static void
report_to_first_node(struct mesh *m, struct gs_slice body)
{
    struct gs_id id = process_id(m->nodes[1].process);
    struct gs_slice path;
    GS_BUF_LOCAL(step, 2 * CALL_BODY_MAX);

    if (!gs_slice_cut(&body, '\n', &path))
        return;
    (void)gs_buf_printf(&step, "%.*s\n", GS_SLICE_FMT(path));
    (void)gs_buf_put(&step, &id, sizeof(id));
    (void)gs_buf_put(&step, (char[16]){ 0 }, 16);
    (void)gs_buf_put_slice(&step, body);
    ask_first_node(m, gs_buf_slice(&step));
}

static void
run_command(struct mesh *m, const struct command *c)
{
    struct apply a = { NULL };
    char path[128];

    if (!c->path)
        return;
    (void)snprintf(path, sizeof(path), API "%s", c->path);
    if (c->post)
        operator_post(&a, &m->nodes[0], path, c->post);
    else
        operator_ask(&a, &m->nodes[0], path);
    mesh_until(m, a.over);
    GS_ASSERT(a.over && a.status != 0);
}

static void
take_step(struct mesh *m, struct step s, uint64_t until_ns)
{
    if (s.kind == 'q')
        ask_first_node(m, s.bytes);
    else if (s.kind == 'Q')
        report_to_first_node(m, s.bytes);
    else if (s.kind == 'r')
        lies[lie_count++] = s;
    else if (s.kind == 'o' || s.kind == 'O')
        run_command(m, &commands[s.number + (s.kind == 'O' ? 16 : 0)]);
    else if (s.kind == 'c')
        (void)ask(m, &(struct ask){ .how = s.number & 2 ? "500" : "ok",
                                    .node = &m->nodes[s.number % 2],
                                    .fields = "baggage: user.id=u\r\n" });
    else if (s.kind == 'w' && machines.now_ns + (MS << s.number) <= until_ns)
        mesh_run(m, MS << s.number);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct steps steps = steps_of(data, size);
    bool is_limited = gs_slice_contains(steps.options, "limited");
    struct setup setup = { EVERYWHERE, 2, 2, WHOLE, .limited = is_limited };
    uint64_t until_ns;
    struct mesh *m;
    struct step s;

    setup.identity = is_limited ? "mode: mesh" : "mode: off"; /* TLS takes time */
    lie_count = 0;
    m = mesh_new(&setup);
    converge_within(m, 10 * SECOND);
    if (gs_slice_contains(steps.options, "policy"))
        GS_ASSERT(apply(&m->nodes[0], policy) == 200);
    until_ns = machines.now_ns + 16 * SECOND;
    while (machines.now_ns < until_ns && steps_next(&steps, &s))
        take_step(m, s, until_ns);
    process_check(m->nodes[0].process);
    GS_ASSERT(get(m)->status != 0);
    mesh_end(m);
    if (m->failed)
        gs_panic(__FILE__, __LINE__, m->why);
    mesh_free(m);
    return 0;
}
