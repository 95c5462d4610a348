/* causes.c - makes the default table of `gossamer why`. It groups the failed attempts of many
 * requests into causes, each with one service, instance and reason. The causes that have harmed
 * callers come first, and their services have the order of GET /api/v1/problems. */
#include "mesh/cli/causes.h"

#include <time.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>

#include "mesh/cli/list.h"
#include "mesh/node/history/period.h"

#define UUID_LEN 36
#define ID_SHOWN 8 /* how many characters of a UUID are shown */
/* `gossamer why` sorts a cause of failures last if it is over. A cause counts as over if another
 * cause with the same enum harm has occurred more than OVER_MS after it, and within the last
 * OVER_MS. */
#define OVER_MS 30000
#define OUTPUT_BYTES_MAX (64u << 20)

/* What a cause has done to the caller, the worst first. */
enum harm {
    HARM_FAILED,  /* the caller got a failure, or its call is overdue */
    HARM_RETRIED, /* a later attempt did not fail */
    HARM_CALLER,  /* a 4xx response, or the caller gave up */
};

struct cause {
    const char *service, *instance, *node, *text;
    const char *id; /* of the last request */
    enum harm harm;
    bool is_over;
    size_t rank; /* of its service among the problems */
    size_t count;
    uint64_t last_ms;
};

struct causes {
    struct gs_arena *arena;
    GS_VEC(struct cause *) all;
    struct gs_map by_key;
    struct gs_map sent;     /* the set of hop_key() values of the outbound requests */
    struct gs_map problems; /* by the short name of their service */
    const struct tree *ordered;
};

/* Does this request or attempt have a response flag, such as UF? */
static bool
has_flag(const struct tree *t)
{
    return !tree_is(t, "flag", "-") && tree_text(t, "flag");
}

/* Has this request failed? A 4xx status or a cancelled request (flag DC) is the caller's own doing,
 * and does not count. A 429 does count, because there the service or a limit has refused. Nor has
 * a TCP connection failed that the mesh has closed because it was idle (SI) or old (DT). */
static bool
is_failure(const struct tree *t)
{
    double status = tree_number(t, "status");

    if (status >= 400 && status < 500 && status != 429)
        return false;
    if (tree_is(t, "flag", "SI") || tree_is(t, "flag", "DT"))
        return false;
    return !tree_is(t, "flag", "DC") && (status >= 400 || has_flag(t) || tree_text(t, "why"));
}

const char *
causes_short_name(struct gs_arena *a, const char *name)
{
    const char *slash = strchr(name, '/'), *port = slash ? strchr(slash, ':') : NULL;

    return list_service_text(
        a, port ? gs_arena_strdup(a, gs_slice(name, (size_t)(port - name))) : name, NULL);
}

const char *
causes_service_of(struct gs_arena *a, const struct tree *request)
{
    return causes_short_name(a,
                             tree_text_or(request, "service", tree_text_or(request, "host", "-")));
}

const char *
causes_problem_name(struct gs_arena *a, const struct tree *problem)
{
    return causes_short_name(a, gs_arena_printf(a, "%s/%s", tree_text_or(problem, "namespace", ""),
                                                tree_text_or(problem, "service", "?")));
}

const char *
causes_short_id(struct gs_arena *a, const char *id)
{
    bool is_uuid = strlen(id) == UUID_LEN && id[ID_SHOWN] == '-';

    return is_uuid ? gs_arena_printf(a, "%.*s", ID_SHOWN, id) : id;
}

/* Returns a text such as "503 UF: connection refused": the status, the response flag, the reason,
 * and then `sequel`. */
static const char *
outcome_text(struct gs_arena *a, const struct tree *t, const char *reason, const char *sequel)
{
    /* A TCP connection has the status 200 only because the proxy treats it as a CONNECT. */
    bool is_tcp = tree_is(t, "method", "CONNECT") && tree_is(t, "status", "200");
    const char *status = tree_number(t, "status") > 0 && !is_tcp ? tree_text(t, "status") : "";
    const char *flag = has_flag(t) ? tree_text(t, "flag") : "";
    /* The endpoint is cut off the reason, because the table has a column for it. */
    const char *instance = strstr(reason, ", endpoint ");
    size_t reason_len = instance ? (size_t)(instance - reason) : strlen(reason);

    return gs_arena_printf(a, "%s%s%s%s%.*s%s", status, status[0] && flag[0] ? " " : "", flag,
                           status[0] || flag[0] ? ": " : "", (int)reason_len, reason, sequel);
}

/* Returns what the table adds to the reason of a failed attempt. */
static const char *
sequel_of(const struct tree *request, enum harm harm)
{
    bool has_succeeded = tree_number(request, "status") < 400 && !has_flag(request);

    if (harm == HARM_RETRIED)
        return has_succeeded ? "; another attempt succeeded" : "; it was retried";
    /* The called node cannot tell who has given up. The caller's node can, but we see an inbound
     * record only if that node's is missing, as it is until its last attempt has ended. */
    if (tree_is(request, "flag", "DC") && tree_is(request, "direction", "inbound") &&
        !tree_is(request, "method", "CONNECT"))
        return ", or its node is retrying after a timeout";
    return "";
}

/* Returns the time at which an attempt has failed. A record has only the time at which its request
 * began, and a stream may be cut many minutes later. */
static uint64_t
end_of(const struct tree *request, const struct tree *attempt, bool is_last)
{
    double after_ms = is_last
                          ? tree_number(request, "ms")
                          : tree_number(attempt, "start_ms") + tree_number(attempt, "duration_ms");
    uint64_t start_ms = 0;

    (void)period_read_time(gs_slice_str(tree_text_or(request, "time", "")), 0, &start_ms);
    /* The number comes from another node, so it may be anything. */
    return start_ms + (after_ms > 0 && after_ms < (double)start_ms ? (uint64_t)after_ms : 0);
}

/* If others fail for having given up on a service, its cancelled calls are no mere doing of a
 * caller. */
static void
place(const struct causes *c, struct cause *r, bool is_cancelled)
{
    struct tree **problem = gs_map_find(&c->problems, gs_slice_str(r->service));

    r->rank = problem ? (size_t)(problem - c->ordered->items) : SIZE_MAX;
    if (problem && is_cancelled && r->harm == HARM_CALLER &&
        tree_is(*problem, "has_victims", "true"))
        r->harm = HARM_FAILED;
}

static void
count_cause(struct causes *c, struct cause new, const struct tree *request,
            const struct tree *attempt, uint64_t time_ms)
{
    struct cause *cause;
    const char *key;

    if (tree_text(attempt, "version"))
        new.instance =
            gs_arena_printf(c->arena, "%s (%s)", new.instance, tree_text(attempt, "version"));
    key = gs_arena_printf(c->arena, "%s %s %s %s", new.service, new.instance, new.node, new.text);
    cause = gs_map_find(&c->by_key, gs_slice_str(key));
    if (!cause) {
        cause = memcpy(gs_arena_alloc(c->arena, sizeof(new)), &new, sizeof(new));
        (void)gs_map_put(&c->by_key, gs_slice_str(key), cause);
        *GS_VEC_PUSH(&c->all) = cause;
    }
    cause->count++;
    if (time_ms >= cause->last_ms) {
        cause->last_ms = time_ms;
        cause->id = tree_text_or(request, "id", "-");
    }
}

static enum harm
harm_of(const struct tree *request, bool is_last_attempt)
{
    if (is_failure(request))
        return HARM_FAILED;
    return is_last_attempt ? HARM_CALLER : HARM_RETRIED;
}

/* A server outside the mesh has no node, so that of its caller is shown, which has the key. */
static const char *
node_of(const struct tree *request, const struct tree *attempt)
{
    return tree_text_or(attempt, "node",
                        tree_text(attempt, "endpoint") ? tree_text_or(request, "at", "-") : "-");
}

static void
add_attempt(struct causes *c, const struct tree *request, const struct tree *attempt, bool is_last)
{
    /* For the last attempt, we usually read the outcome from the request and not from the attempt.
     * For example, if another node refuses a request with a 4xx, that status is recorded only in
     * the request. */
    bool explains_itself =
        !is_last || (tree_text(attempt, "reason") && tree_number(request, "status") >= 500);
    const struct tree *outcome = explains_itself ? attempt : request;
    const char *reason = tree_text_or(outcome, "why", tree_text(attempt, "reason"));
    struct cause new = {
        .service = causes_service_of(c->arena, request),
        .instance = tree_text_or(attempt, "endpoint", "-"),
        .node = node_of(request, attempt),
        .harm = harm_of(request, is_last),
    };

    if (tree_text(attempt, "code"))
        reason = gs_arena_printf(c->arena, "%s (%s)", reason ?: "the provider sent this status",
                                 tree_text(attempt, "code"));
    if (reason || has_flag(outcome) || tree_number(outcome, "status") >= 400) {
        new.text = outcome_text(c->arena, outcome, reason ? reason : "the service sent this status",
                                sequel_of(request, new.harm));
    } else {
        return;
    }
    place(c, &new, tree_is(outcome, "flag", "DC"));
    count_cause(c, new, request, attempt, end_of(request, attempt, is_last));
}

static void
add_request(struct causes *c, const struct tree *request)
{
    const struct tree *tries = tree_list(request, "tries");

    if (tries->count == 0) /* no instance was chosen */
        add_attempt(c, request, request, true);
    for (size_t i = 0; i < tries->count; i++)
        add_attempt(c, request, tries->items[i], i + 1 == tries->count);
}

static void
add_overdue(struct causes *c, const struct tree *request)
{
    const struct tree *tries = tree_list(request, "tries");
    const struct tree *attempt = tries->count > 0 ? tries->items[tries->count - 1] : request;
    struct cause new = {
        .service = causes_service_of(c->arena, request),
        .instance = tree_text_or(attempt, "endpoint", "-"),
        .node = node_of(request, attempt),
        .text = gs_arena_printf(c->arena, "overdue: the call still waits for %s",
                                tree_text_or(request, "waits_for", "?")),
        .harm = HARM_FAILED,
    };

    place(c, &new, false);
    count_cause(c, new, request, attempt, end_of(request, attempt, true));
}

/* Both the calling and the called node record a request. Returns a key that is the same for these
 * two records. The request id alone is not enough, because applications pass it on to their own
 * calls, so the key includes the service. A node that refuses a request may have recorded no
 * service. To match such a record, pass false for with_service. */
static struct gs_slice
hop_key(struct causes *c, const struct tree *request, bool with_service)
{
    return GS_ARENA_SLICE(c->arena, "%s %s", tree_text_or(request, "id", ""),
                          with_service ? tree_text_or(request, "service", "") : "");
}

/* Adds each request once. Both nodes of a hop record a request, and only the caller's record has
 * all attempts. So an inbound record is used only if the caller's record is missing. */
static void
add_requests(struct causes *c, const struct tree *requests)
{
    GS_VEC_EACH_POINTER(const struct tree, r, requests) {
        if (!tree_is(r, "direction", "outbound"))
            continue;
        add_request(c, r);
        (void)gs_map_put(&c->sent, hop_key(c, r, true), c);
        (void)gs_map_put(&c->sent, hop_key(c, r, false), c);
    }
    GS_VEC_EACH_POINTER(const struct tree, r, requests) {
        if (!tree_is(r, "direction", "outbound") &&
            !gs_map_find(&c->sent, hop_key(c, r, tree_text(r, "service") != NULL)))
            add_request(c, r);
    }
}

static int
compare_causes(const void *x, const void *y)
{
    const struct cause *a = *(struct cause *const *)x, *b = *(struct cause *const *)y;

    if (a->harm != b->harm)
        return a->harm < b->harm ? -1 : 1;
    if (a->is_over != b->is_over)
        return a->is_over ? 1 : -1;
    if (a->rank != b->rank)
        return GS_CMP(a->rank, b->rank);
    return GS_CMP(b->count, a->count) ?: GS_CMP(b->last_ms, a->last_ms);
}

static void
print_table(const struct causes *c)
{
    static const char *const headers[] = { "SERVICE", "INSTANCE", "NODE", "COUNT",
                                           "LAST",    "EXAMPLE",  "CAUSE" };
    struct cli_table t;
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);

    cli_table_init(&t, headers, GS_COUNT(headers));
    GS_VEC_EACH_POINTER(const struct cause, r, &c->all) {
        cli_table_row(
            &t, (const char *[]){
                    r->service, r->instance, r->node, gs_arena_printf(c->arena, "%zu", r->count),
                    list_age_text(c->arena, (double)time(NULL) - (double)r->last_ms / 1000),
                    causes_short_id(c->arena, r->id), r->text });
    }
    cli_table_render(&t, cli_colour(stdout), &out);
    cli_print(gs_buf_slice(&out));
    cli_table_fini(&t);
}

/* Someone who has written `attempts: 3`, and sees one try, will suspect the rule. */
static void
print_missing_retries(const struct tree *requests)
{
    GS_MAP_LOCAL(printed, gs_clock_ns());
    GS_VEC_EACH_POINTER(struct tree, r, requests) {
        const char *reason = tree_text(r, "not_retried");

        if (reason && !gs_map_put(&printed, gs_slice_str(reason), r))
            cli_printf("%sSome were not retried: %s.\n", printed.count == 1 ? "\n" : "", reason);
    }
}

void
causes_print(struct gs_arena *arena, const struct tree *requests, const struct tree *overdue,
             const struct tree *problems)
{
    struct causes c = { .arena = arena, .ordered = problems };
    uint64_t newest_ms[HARM_CALLER + 1] = { 0 };

    gs_map_init(&c.by_key, gs_clock_ns());
    gs_map_init(&c.sent, gs_clock_ns());
    gs_map_init(&c.problems, gs_clock_ns());
    for (size_t i = 0; i < problems->count; i++)
        (void)gs_map_put(&c.problems, gs_slice_str(causes_problem_name(arena, problems->items[i])),
                         &problems->items[i]);
    add_requests(&c, requests);
    GS_VEC_EACH_POINTER(const struct tree, r, overdue)
        add_overdue(&c, r);
    GS_VEC_EACH_POINTER(const struct cause, r, &c.all)
        newest_ms[r->harm] = GS_MAX(newest_ms[r->harm], r->last_ms);
    GS_VEC_EACH_POINTER(struct cause, r, &c.all) {
        r->is_over = r->last_ms + OVER_MS < newest_ms[r->harm] &&
                     newest_ms[r->harm] + OVER_MS > gs_clock_wall_ms();
    }
    GS_VEC_SORT(&c.all, compare_causes);
    print_table(&c);
    print_missing_retries(requests);
    gs_map_fini(&c.problems);
    gs_map_fini(&c.sent);
    gs_map_fini(&c.by_key);
    gs_free(c.all.items);
}
