/* fuzz_dashboard.c - a connection to the dashboard, with a scripted node behind it. The option
 * "read-only" starts the dashboard so. The steps (steps.h) are:
 *
 *   >_ BYTES  the browser sends             cN  the browser closes; with an odd N, it resets
 *   <_ BYTES  the node sends                xN  the node does the same
 *   wN        2^N * 4 ms pass
 *
 * Nothing reaches the node before the browser has sent the token. A request that reaches it is a
 * single one, and changes nothing but routes. */
#include <gossamer/h1.h>
#include <gossamer/policy.h>

#include "mesh/cli/dashboard/server.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/remote.h"
#include "tests/fuzz/steps.h"
#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/message.h"

#define TOKEN "0123456789abcdef0123456789abcdef"
#define SOCKET "/run/admin.sock"
#define PORT 4192

static struct run {
    struct steps steps;
    struct access access;
    struct gs_addr address;
    struct remote browser, node;
    struct gs_buf sent; /* by the browser */
    /* The dashboard runs until its process ends, so it does not free these two. */
    struct gs_listener *listener;
    struct h1_pool *pool;
} run;

static bool
is_route(enum policy_kind kind)
{
    return kind == POLICY_VIRTUAL_SERVICE || kind == POLICY_HTTP_ROUTE ||
           kind == POLICY_GRPC_ROUTE || kind == POLICY_WEIGHT_OVERRIDE;
}

/* Reads the body as the node would. The dashboard has its own, simpler reader. */
static void
check_manifests(struct gs_slice body)
{
    struct manifest_options o = { .file = "f", .ns = GS_SLICE("default") };
    GS_PROBLEMS_LOCAL(problems);
    GS_ARENA_LOCAL(arena, 4096);
    struct tree_docs docs;
    struct manifest m;

    manifest_init(&m);
    if (tree_parse_yaml(body, "f", &arena, &docs, &problems) == GS_E_OK &&
        manifest_read(&m, &docs, &o, &problems) == GS_E_OK)
        GS_ASSERT(GS_ALL(i, m.count, is_route(m.objects[i]->kind)));
    manifest_fini(&m);
}

static void
check_request(struct gs_slice bytes)
{
    static struct message m;
    struct gs_slice method, path, kind;

    GS_ASSERT(gs_slice_contains(gs_buf_slice(&run.sent), TOKEN));
    message_init(&m, false, false);
    if (gs_slice_find(bytes, '\n') > MESSAGE_HEAD_MAX / 2)
        return; /* that parser has no room for such a path */
    GS_ASSERT(message_feed(&m, bytes) == bytes.len && m.state == MESSAGE_WHOLE);
    method = message_word(&m, 0);
    path = gs_slice_before(message_word(&m, 1), '?');
    GS_ASSERT(gs_slice_starts(path, GS_SLICE("/api/v1/")));
    path = gs_slice_from(path, strlen("/api/v1/"));
    if (gs_slice_eq(method, GS_SLICE("GET"))) {
        GS_ASSERT(!gs_slice_starts(path, GS_SLICE("keys")) && !gs_slice_among(path, "config"));
        return;
    }
    GS_ASSERT(!run.access.read_only);
    if (gs_slice_eq(method, GS_SLICE("DELETE"))) {
        GS_ASSERT(gs_slice_cut(&path, '/', &kind) && gs_slice_eq(kind, GS_SLICE("objects")));
        GS_ASSERT(gs_slice_cut(&path, '/', &kind) && is_route(policy_kind_find(kind)));
    } else if (!gs_slice_eq(path, GS_SLICE("split"))) {
        GS_ASSERT(gs_slice_eq(path, GS_SLICE("apply")));
        check_manifests(gs_slice_from(bytes, bytes.len - m.length));
    }
}

static void
take_step(struct step s)
{
    unsigned before = run.node.connections;

    if (s.kind == '>')
        (void)gs_buf_put_slice(&run.sent, s.bytes);
    if (s.kind == '>' || s.kind == '<')
        remote_send(s.kind == '>' ? &run.browser : &run.node, s.bytes);
    else if (s.kind == 'c' || s.kind == 'x')
        remote_hang_up(s.kind == 'c' ? &run.browser : &run.node, s.number % 2);
    else if (s.kind == 'w')
        remote_run(4u << s.number);
    remote_run(20); /* for a long body */
    /* After several connections in one step, the buffer has several requests. */
    if (run.node.received.len > 0 && run.node.connections == before + 1)
        check_request(gs_buf_slice(&run.node.received));
    gs_buf_clear(&run.node.received);
}

typeof(gs_listener_new) __real_gs_listener_new, __wrap_gs_listener_new;
typeof(h1_pool_new) __real_h1_pool_new, __wrap_h1_pool_new;
typeof(gs_loop_run) __wrap_gs_loop_run;

struct gs_listener *
__wrap_gs_listener_new(struct gs_loop *loop, int fd, const struct gs_listener_events *events)
{
    struct gs_listener *l = __real_gs_listener_new(loop, fd, events);

    run.listener = run.listener ?: l;
    return l;
}

struct h1_pool *
__wrap_h1_pool_new(void)
{
    return run.pool = __real_h1_pool_new();
}

/* dashboard_serve() calls this when it is ready. */
void
__wrap_gs_loop_run(struct gs_loop *loop)
{
    struct step s;

    remote_listen(&run.node, loop, unix_address(machines.here, SOCKET));
    remote_connect(&run.browser, loop, run.address);
    while (steps_next(&run.steps, &s))
        take_step(s);
    remote_fini(&run.browser);
    remote_fini(&run.node);
    gs_listener_close(run.listener);
    remote_run(100);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_loop *loop;

    run = (struct run){ steps_of(data, size), { TOKEN }, .sent.max = 4 << 20 };
    run.access.read_only = gs_slice_contains(run.steps.options, "read-only");
    machines_start(1, 1);
    machines.here = &machines.at[0];
    run.address = machines.here->address;
    run.address.port = PORT;
    loop = loop_sim_new(machines.here, "dashboard", 1);
    dashboard_serve(loop, gs_listen_tcp(&run.address, false, NULL), SOCKET, &run.access);
    h1_pool_free(run.pool);
    gs_loop_free(loop);
    machines_stop();
    gs_buf_fini(&run.sent);
    return 0;
}
