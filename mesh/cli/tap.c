/* tap.c - `gossamer tap` prints the requests of the whole mesh as they end. It polls the node with
 * a random id, and each response has the requests that all nodes have collected for that id since
 * the previous one. */
#include <inttypes.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/rng.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"

/* The time between two polls. Each poll also renews the tap, which otherwise expires on the
 * nodes. */
#define READ_EVERY_US 200000

struct tap {
    struct ask *ask;
    const char *service, *ns, *caller, *method, *path, *status;
    bool headers, started;
    uint32_t count, printed;
    uint64_t id, for_ms;
    size_t missing; /* how many nodes were missing in the last response */
};

static void
print_text(const struct tree *r)
{
    static const char *const more[] = { "endpoint",     "node",          "model",
                                        "input_tokens", "output_tokens", "id" };
    const struct tree *headers = tree_list(r, "headers");
    bool is_tcp = tree_is(r, "method", "CONNECT");
    GS_ARENA_LOCAL(arena, 64);

    (void)printf("%s  %s  %s %s://%s%s  %s %s  %s ", tree_text_or(r, "time", "?"),
                 list_service_text(&arena, tree_text_or(r, "caller", "-"), NULL),
                 tree_text_or(r, "method", "?"), is_tcp ? "tcp" : "http",
                 tree_text_or(r, "host", "?"), is_tcp ? "" : tree_text_or(r, "path", ""),
                 tree_text_or(r, "status", "?"), tree_text_or(r, "flag", "-"),
                 list_ms_text(&arena, tree_number(r, "ms")));
    if (is_tcp)
        (void)printf("%s received=%s sent=%s", tree_text(r, "open") ? " still open" : "",
                     tree_text_or(r, "received_bytes", "0"), tree_text_or(r, "sent_bytes", "0"));
    for (size_t i = 0; i < GS_COUNT(more); i++) {
        if (tree_text(r, more[i]))
            (void)printf(" %s=%s", more[i], tree_text(r, more[i]));
    }
    (void)printf("%s%s\n", tree_text(r, "why") ? "  " : "", tree_text_or(r, "why", ""));
    for (size_t i = 0; i < headers->count; i++) {
        if (headers->items[i]->kind == TREE_SCALAR)
            (void)printf("    %s\n", headers->items[i]->text.ptr);
    }
}

static void
print_request(const struct tree *r, enum cli_format format)
{
    GS_BUF_LOCAL(out, 1u << 20);

    if (format == CLI_TABLE || format == CLI_WIDE) {
        print_text(r);
        return;
    }
    struct json_out j = { &out };
    json_tree(&j, r);
    (void)printf("%s%s\n", format == CLI_YAML ? "- " : "", gs_buf_cstr(&out));
}

static int
print(struct tap *t, const struct tree *root)
{
    const struct tree *list = tree_list(root, "tap");

    if (!t->started)
        (void)fprintf(stderr, "waiting for requests; Ctrl-C quits\n");
    if (!t->started || tree_list(root, "missing")->count != t->missing ||
        tree_text(root, "left_out"))
        list_print_missing(root);
    t->started = true;
    t->missing = tree_list(root, "missing")->count;
    GS_VEC_EACH_POINTER(const struct tree, r, list) {
        const char *node = tree_text_or(r, "at", "?");

        if (tree_text(r, "refused"))
            return cli_fail(CLI_REFUSED, "end another one, and wait 5 seconds", "tap: node %s %s",
                            node, tree_text(r, "refused"));
        if (tree_text(r, "dropped")) {
            (void)fprintf(stderr, "node %s left out %s requests; add a filter\n", node,
                          tree_text(r, "dropped"));
            continue;
        }
        print_request(r, t->ask->format);
        if (++t->printed == t->count)
            return CLI_GOOD;
    }
    return fflush(stdout) == 0 ? CLI_GO_ON : CLI_REFUSED;
}

static int
read_once(struct tap *t)
{
    /* Each poll has its own struct ask, so that its response is freed before the next poll. */
    struct ask a = { .socket = t->ask->socket };
    const char *path;
    int code;

    ask_open(&a);
    path = gs_arena_printf(&a.arena, "/api/v1/tap?id=%" PRIu64, t->id);
    path = ask_param(&a, path, "service", t->service);
    path = ask_param(&a, path, "namespace", t->ns);
    path = ask_param(&a, path, "caller", t->caller);
    path = ask_param(&a, path, "method", t->method);
    path = ask_param(&a, path, "path", t->path);
    path = ask_param(&a, path, "status", t->status);
    path = ask_param(&a, path, "headers", t->headers ? "true" : NULL);
    code = ask_get(&a, path);
    if (code == CLI_GO_ON)
        code = print(t, a.root);
    (void)ask_close(&a, code);
    return code;
}

/* Checks the typed name against the list of services in a->root. An unknown name is an error,
 * unless it has a dot or a port, and so may be a host outside the mesh. */
static int
find_service(const struct tap *t, struct ask *a)
{
    const struct tree *list = tree_list(a->root, "services");
    const char **names = gs_arena_alloc(&a->arena, (list->count + 1) * sizeof(*names));
    const char *typed = gs_arena_strdup(&a->arena, gs_slice(t->service, strcspn(t->service, ":")));
    const char *near, *hint;

    for (size_t i = 0; i < list->count; i++) {
        const char *ns = tree_text_or(list->items[i], "namespace", "");

        names[i] = tree_text_or(list->items[i], "service", "");
        if (strcmp(typed, names[i]) == 0 ||
            strcmp(typed, gs_arena_printf(&a->arena, "%s.%s", names[i], ns)) == 0 ||
            strcmp(typed, gs_arena_printf(&a->arena, "%s/%s", ns, names[i])) == 0)
            return CLI_GO_ON;
    }
    if (strpbrk(t->service, ".:")) {
        (void)fprintf(stderr, "%s is not a service; showing requests with that host\n", t->service);
        return CLI_GO_ON;
    }
    near = gs_did_you_mean(typed, strlen(typed), names, list->count);
    hint = near ? gs_arena_printf(&a->arena, "did you mean %s?", near)
                : "gossamer services lists them";
    return cli_fail(CLI_REFUSED, hint, "tap: there is no service %s%s%s", typed,
                    t->ns ? " in namespace " : "", t->ns ? t->ns : "");
}

static int
check_service(const struct tap *t)
{
    struct ask a = { .socket = t->ask->socket }; /* without -o, so that errors are text */
    int code;

    ask_open(&a);
    code = ask_get(&a, ask_param(&a, "/api/v1/services?mesh=false", "namespace", t->ns));
    if (code == CLI_GO_ON)
        code = find_service(t, &a);
    (void)ask_close(&a, code);
    return code;
}

static struct tap given;

static const struct cli_option options[] = {
    CLI_NAMESPACE_OPTIONS(given.ns, "only to this namespace"),
    { 0, "from", CLI_TEXT, &given.caller, "CALLER", "only from this service or node" },
    { 0, "method", CLI_TEXT, &given.method, "METHOD", "only this method" },
    { 0, "path", CLI_TEXT, &given.path, "PREFIX", "only paths that begin with this" },
    { 0, "status", CLI_TEXT, &given.status, "STATUS", "only this status: 503 or 5xx" },
    { 0, "headers", CLI_SWITCH, &given.headers, NULL, "show the request headers" },
    { 0, "count", CLI_VALUE, &given.count, "N", "stop after so many requests",
      CLI_NUMBER(1, INT32_MAX) },
    { 0, "for", CLI_VALUE, &given.for_ms, "DURATION", "stop after this time",
      CLI_DURATION(1, 86400000) },
};

static int
run(struct invocation *in)
{
    uint64_t started_ms = gs_clock_ns() / 1000000;
    int code;

    given.ask = &in->ask;
    given.id = gs_rng_seed_from_system();
    given.service = in->operands[0];
    given.caller = ask_caller(&in->ask, given.caller);
    if (given.service && (code = check_service(&given)) != CLI_GO_ON)
        return code;
    while ((code = read_once(&given)) == CLI_GO_ON) {
        if (given.for_ms > 0 && gs_clock_ns() / 1000000 - started_ms >= given.for_ms)
            return CLI_GOOD;
        (void)usleep(READ_EVERY_US);
    }
    return code;
}

const struct command cmd_tap = {
    .name = "tap",
    .summary = "watch requests as they happen",
    .help = "Print the requests of the whole mesh as they end. Headers and query parameters\n"
            "whose names suggest a secret are masked. With -o json, each line is an object.\n"
            "A TCP connection is also printed every 10 seconds while it is open.",
    .example = "gossamer tap web --status 5xx",
    .operands = { "[SERVICE|HOST]", 0, 1 },
    CLI_OPTIONS(options),
    .run = run,
};
