/* serve.c - the sample service: responds with its name and version, and first calls other services
 * if it has to. It uses the proxy's HTTP server; the calls block, so they run on the thread pool.
 *
 *     server_conn -> begin -> request complete -> latency -> call_others (pool thread) -> respond
 *
 * SIGUSR1 makes it respond 500 while health checks still pass; SIGUSR2 repairs it. */
#include "mesh/demo/serve.h"

#include <signal.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/h1.h>
#include <gossamer/http.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/work.h>

#include "mesh/cli/cli.h"

#define BODY_BYTES_MAX (256 * 1024)
#define IDLE_MS 60000
#define CALL_MS 5000
#define HEALTH_PATH "/healthz"

struct serve {
    struct http_handler handler;
    struct http_server_options server;
    struct gs_loop *loop;
    struct gs_list conns;
    const char *name, *version, *node;
    struct gs_addr listen, via;
    struct cli_texts calls;
    uint32_t status, configured; /* configured: of --status */
    uint64_t latency_ms, requests;
};

struct call { /* one request */
    struct side side;
    struct side *client; /* NULL: it left */
    struct serve *serve;
    struct gs_timer timer;
    struct gs_work work;
    char path[256];
    bool is_head, calling;
    struct gs_buf calls; /* responses of other services, as a JSON list */
    char failure[160];   /* of the first of them that failed */
};

static void
call_free(struct call *c)
{
    gs_loop_disarm(c->serve->loop, &c->timer);
    gs_buf_fini(&c->calls);
    gs_free(c);
}

/* ---- the response ---- */

static void
write_body(const struct call *c, struct gs_buf *out)
{
    const struct serve *s = c->serve;
    struct json_out j;

    json_init(&j, out);
    json_obj(&j);
    json_kstr(&j, "service", s->name);
    json_kstr(&j, "version", s->version);
    if (s->node)
        json_kstr(&j, "node", s->node);
    json_kstr(&j, "path", c->path);
    json_ku64(&j, "requests", s->requests);
    if (c->failure[0])
        json_kstr(&j, "error", c->failure);
    if (c->calls.len > 0) {
        json_key(&j, "calls");
        json_raw(&j, gs_buf_slice(&c->calls));
    }
    json_obj_end(&j);
    (void)gs_buf_put_str(out, "\n");
}

static void
respond(struct call *c, unsigned status)
{
    struct field type = { .name = GS_SLICE("content-type"), .value = GS_SLICE("application/json") };
    struct head h = { .status = status,
                      .phrase = status == 200   ? GS_SLICE("OK")
                                : status == 502 ? GS_SLICE("Bad Gateway")
                                                : GS_SLICE("Error"),
                      .fields = &type,
                      .count = 1,
                      .framing = c->is_head ? FRAMING_NONE : FRAMING_LENGTH,
                      .has_length = true };
    struct side *to = c->client;
    struct gs_buf body;

    if (to) {
        gs_buf_init(&body, BODY_BYTES_MAX);
        write_body(c, &body);
        h.length = body.len;
        side_head(to, &h);
        if (!c->is_head)
            side_data(to, gs_buf_slice(&body));
        side_end(to);
        gs_buf_fini(&body);
    }
    call_free(c);
}

/* ---- calls to other services ---- */

/* On a pool thread. The responses become part of this one, so that a client sees the whole path. */
static void
call_others(struct gs_work *w)
{
    struct call *c = GS_CONTAINER(w, struct call, work);
    const struct serve *s = c->serve;
    struct json_out j;

    json_init(&j, &c->calls);
    json_arr(&j);
    for (size_t i = 0; i < s->calls.count && !c->failure[0]; i++) {
        const char *service = s->calls.items[i];
        struct gs_why why = { "" };
        struct cli_answer a;
        struct gs_slice body;

        if (cli_http_tcp(&s->via, service, "/", CALL_MS, &a, &why) != GS_E_OK) {
            (void)snprintf(c->failure, sizeof(c->failure), "%.60s: %.90s", service, why.text);
            continue;
        }
        body = gs_slice_head(gs_buf_slice(&a.body), strcspn(gs_buf_cstr(&a.body), "\n"));
        if (a.status != 200)
            (void)snprintf(c->failure, sizeof(c->failure), "%.60s responded %u: %.*s", service,
                           a.status, (int)(body.len < 60 ? body.len : 60), gs_buf_cstr(&a.body));
        else
            json_raw(&j, body);
        gs_buf_fini(&a.body);
    }
    json_arr_end(&j);
}

static void
called(struct gs_work *w)
{
    struct call *c = GS_CONTAINER(w, struct call, work);

    c->calling = false;
    respond(c, c->failure[0] ? 502 : 200);
}

static void
on_latency(struct gs_timer *t)
{
    struct call *c = GS_CONTAINER(t, struct call, timer);
    struct serve *s = c->serve;

    if (s->calls.count == 0 || s->status != 200) {
        respond(c, s->status);
        return;
    }
    c->calling = true;
    c->work = (struct gs_work){ .run = call_others, .done = called };
    gs_work_start(s->loop, &c->work);
}

/* ---- the request ---- */

static void
on_end(struct side *side)
{
    struct call *c = GS_CONTAINER(side, struct call, side);

    if (strcmp(c->path, HEALTH_PATH) == 0) {
        respond(c, 200);
        return;
    }
    c->serve->requests++;
    if (c->serve->latency_ms > 0)
        gs_loop_arm(c->serve->loop, &c->timer, c->serve->latency_ms);
    else
        on_latency(&c->timer);
}

static void
on_reset(struct side *side, enum reason why)
{
    struct call *c = GS_CONTAINER(side, struct call, side);

    (void)why;
    c->client = NULL;
    if (!c->calling) /* else called() does it */
        call_free(c);
}

static const struct side_ops call_ops = {
    .data = side_ignore_data,
    .end = on_end,
    .reset = on_reset,
    .room = side_always_room,
};

static struct side *
begin(struct http_handler *handler, struct side *client, struct head *h)
{
    struct call *c = gs_zalloc(sizeof(*c));

    c->side.ops = &call_ops;
    c->client = client;
    c->serve = GS_CONTAINER(handler, struct serve, handler);
    c->is_head = h->is_head;
    gs_timer_init(&c->timer, on_latency);
    gs_buf_init(&c->calls, BODY_BYTES_MAX / 2);
    (void)snprintf(c->path, sizeof(c->path), "%.*s", GS_SLICE_FMT(h->path));
    return &c->side;
}

/* ---- start and stop ---- */

static void
on_accepted(void *arg, int fd)
{
    struct serve *s = arg;

    (void)server_accept(s->loop, fd, &s->server, &s->conns); /* NULL: it was closed */
}

static void
on_signal(void *arg, int signum)
{
    struct serve *s = arg;

    if (signum == SIGUSR1)
        s->status = 500;
    else if (signum == SIGUSR2)
        s->status = s->configured;
    else
        _exit(CLI_GOOD); /* without waiting for calls: there is nothing to save */
}

static int
run(struct serve *s)
{
    static const int signals[] = { SIGTERM, SIGINT, SIGUSR1, SIGUSR2 };
    struct gs_listener_events events = { on_accepted, NULL, s, 0 };
    struct gs_why why = { "" };
    char address[GS_ADDR_TEXT];
    int fd = gs_listen_tcp(&s->listen, false, &why);

    if (fd < 0)
        return cli_fail(CLI_REFUSED, NULL, "demo serve: %s", why.text);
    (void)signal(SIGPIPE, SIG_IGN);
    s->loop = gs_loop_new("serve", gs_rng_seed_from_system());
    s->handler.begin = begin;
    s->server = (struct http_server_options){ .handler = &s->handler,
                                              .pool = h1_pool_new(),
                                              .head_ms = IDLE_MS,
                                              .idle_ms = IDLE_MS,
                                              .body_idle_ms = IDLE_MS,
                                              .via = "gossamer-demo" };
    gs_list_init(&s->conns);
    for (size_t i = 0; i < GS_COUNT(signals); i++)
        (void)gs_signal_watch(s->loop, signals[i], on_signal, s);
    (void)gs_listener_new(s->loop, fd, &events);
    (void)printf("%s %s listens on %s\n", s->name, s->version, gs_addr_text(&s->listen, address));
    (void)fflush(stdout);
    gs_loop_run(s->loop);
    return CLI_GOOD;
}

int
serve_cmd(int argc, char **argv)
{
    struct serve s = { .name = "tools", .version = "v1", .status = 200, .latency_ms = 1 };
    const struct value_type address = { .kind = VALUE_ADDRESS, .min = 1, .max = 65535 };
    const struct value_type status = { .kind = VALUE_UINT, .min = 400, .max = 599 };
    const struct value_type time = { .kind = VALUE_DURATION, .max = 60000 };
    const struct cli_option table[] = {
        { 0, "name", CLI_TEXT, &s.name, "NAME", "name of the service (tools)", { 0 } },
        { 0, "version", CLI_TEXT, &s.version, "VERSION", "version in the responses (v1)", { 0 } },
        { 0, "node", CLI_TEXT, &s.node, "NAME", "node in the responses", { 0 } },
        { 0, "listen", CLI_VALUE, &s.listen, "ADDRESS", "address to listen on", address },
        { 0, "call", CLI_TEXTS, &s.calls, "SERVICE", "call this service for each request", { 0 } },
        { 0, "via", CLI_VALUE, &s.via, "ADDRESS", "outbound port of the node, for --call",
          address },
        { 0, "latency", CLI_VALUE, &s.latency_ms, "TIME", "time before each response (1ms)", time },
        { 0, "status", CLI_VALUE, &s.status, "N",
          "respond with this error; " HEALTH_PATH " stays healthy", status },
    };
    const struct cli_command cmd = {
        .name = "demo serve",
        .operands = "",
        .help = "Run a sample service that responds with its name and version, as JSON.\n"
                "SIGUSR1 makes it respond 500, SIGUSR2 repairs it.",
        .options = table,
        .option_count = GS_COUNT(table),
    };
    int operands;
    int code = cli_parse(&cmd, argc, argv, &operands);

    if (code != CLI_GO_ON)
        return code;
    if (s.listen.family == 0)
        return cli_fail(CLI_USAGE, "gossamer demo serve --listen 127.0.0.1:9001",
                        "demo serve: --listen is missing");
    if ((s.calls.count > 0) != (s.via.family != 0))
        return cli_fail(CLI_USAGE, "gossamer demo serve ... --call tools --via 127.0.0.1:4140",
                        "demo serve: --call and --via need each other");
    s.configured = s.status;
    return run(&s);
}
