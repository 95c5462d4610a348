/* run.c - one seed, from the start of the nodes to the last oracle. Start reading at play(). */
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log_queue.h>

#include "tests/sim/generator/generator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define CALLS 600 /* or crowds */
#define CHANGES 80
#define CALLS_END_NS (1000 * SECOND) /* longer than any wait of a node, and any retries after it */
#define MIRRORS_END_NS (100 * SECOND)
#define TRACE_BYTES 3000 /* of each text */
#define SEED_SECONDS 600 /* of real time; a seed that takes longer is in an endless loop */

struct run run;

const char *const oracle_names[ORACLES] = { "assertion", "body",   "key",    "identity", "denied",
                                            "preview",   "budget", "bill",   "fan-out",  "memory",
                                            "rest",      "views",  "grammar" };

void
run_fail(enum oracle o, const char *fmt, ...)
{
    char text[sizeof(run.outcome->failures[o])];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    run_trace(GS_SLICE_NONE, "FAILED %s: %s", oracle_names[o], text);
    if (!run.outcome->failures[o][0])
        memcpy(run.outcome->failures[o], text, sizeof(text));
}

/* Prints the title before each line of the text, so that grep can select all about one call. */
void
run_trace(struct gs_slice text, const char *fmt, ...)
{
    struct gs_slice line = GS_SLICE("");
    char title[400];
    va_list ap;

    if (!run.options.trace)
        return;
    va_start(ap, fmt);
    (void)vsnprintf(title, sizeof(title), fmt, ap);
    va_end(ap);
    text.len = text.len < TRACE_BYTES ? text.len : TRACE_BYTES;
    for (bool is_first = true; gs_slice_cut(&text, '\n', &line) || is_first; is_first = false)
        (void)printf("%12.6f %s  %.*s\n", machines_seconds(), title,
                     GS_SLICE_FMT(gs_slice_before(line, '\r')));
    (void)fflush(stdout);
}

/* ---- drawing ---- */

bool
run_has(const char *feature)
{
    return (run.outcome->features & grammar_feature(gs_slice_str(feature))) != 0;
}

struct draw
run_draw(const char *purpose, uint64_t number)
{
    uint64_t key = gs_hash(purpose, strlen(purpose), run.options.seed);

    return (struct draw){ run.outcome->features, key_of(key, number), run.options.seed };
}

uint64_t
run_number(const char *rule, uint64_t number)
{
    struct draw d = run_draw(rule, number);
    struct gs_buf text = BUFFER;

    grammar_draw(rule, &d, &text);
    GS_ASSERT(gs_slice_to_u64(gs_buf_slice(&text), &number));
    gs_buf_fini(&text);
    return number;
}

/* Swarm testing: a seed has only some of the features, from a quarter to all. A feature that
 * refuses many requests then cannot hide the others in every seed. But most seeds have many,
 * because a fault often needs five or six. */
static uint64_t
draw_features(uint64_t seed)
{
    static const uint64_t shares[] = { 2, 4, 6, 7, 7, 8 };
    uint64_t features = 0, eighths = shares[key_of(seed, 0) % GS_COUNT(shares)];

    for (unsigned f = 0; f < grammar.feature_count; f++) {
        struct gs_slice name = grammar.features[f].name;

        features |= (uint64_t)(gs_hash(name.ptr, name.len, seed) % 8 < eighths) << f;
    }
    return features;
}

/* ---- evidence ---- */

struct request *
request_find(uint64_t id)
{
    return id > 0 && id <= run.outcome->calls ? run.requests[id - 1] : NULL;
}

void
request_observe(struct request *r, struct gs_slice text)
{
    r->evidence |= grammar_evidence(text, run.outcome->features & ~r->evidence);
}

/* The access log is evidence too. A client's request id is "call-" and its number. */
WRAP(bool, gs_log_queue_append, const struct gs_log_file *f, struct gs_slice lines)
{
    struct gs_slice line;

    (void)f;
    while (gs_slice_cut(&lines, '\n', &line)) {
        const char *id = text_find(line, GS_SLICE("call-"));
        struct request *r = id ? request_find(strtoull(id + strlen("call-"), NULL, 10)) : NULL;

        judge_report(line);
        if (r) {
            run_trace(line, "call %llu: n%u logs", r->id, machines.here->index);
            request_observe(r, line);
            judge_preview_in_log(r, line);
        }
    }
    return true;
}

static void
count_pairs(const struct request *r)
{
    run.outcome->served += r->served_by != NULL;
    for (uint64_t a = r->evidence; a != 0; a &= a - 1) {
        for (uint64_t b = r->evidence; b != 0; b &= b - 1)
            run.outcome->met[__builtin_ctzll(a)][__builtin_ctzll(b)]++;
    }
}

/* ---- a run ---- */

static bool
are_nodes_busy(const struct mesh *m)
{
    uint64_t open = 0;

    for (unsigned i = 0; i < NODES; i++)
        open += node_counters(&m->nodes[i]).exchanges_open;
    return open > 0;
}

static void
make_calls_and_changes(struct mesh *m)
{
    uint64_t start_ns = machines.now_ns, end_ns = start_ns;

    kills_plan();
    for (uint64_t i = 1; i <= CALLS; i++) {
        end_ns += run_number("call_pause_ms", i) * kills_stretch() * MS;
        machines_at(end_ns, clients_call, NULL, i);
    }
    for (uint64_t i = 1; i <= CHANGES; i++) {
        uint64_t at_ns = start_ns + (end_ns - start_ns) * i / CHANGES;

        mesh_run(m, at_ns > machines.now_ns ? at_ns - machines.now_ns : 0);
        changes_make(i);
        kills_after_change(i);
    }
    while (run.open > 0 && machines.now_ns < end_ns + CALLS_END_NS) {
        mesh_run(m, 100 * MS);
        judge_slots();
    }
    clients_stop();
    for (end_ns = machines.now_ns + MIRRORS_END_NS; are_nodes_busy(m) && machines.now_ns < end_ns;)
        mesh_run(m, 100 * MS);
    mesh_run(m, 2 * SECOND); /* for the last lines of the access logs, and the last charges */
}

static void
play(struct mesh *m)
{
    m->instances[0].listed = false; /* the generator has servers of its own */
    servers_start();
    for (unsigned i = 0; i < NODES; i++) {
        if (!m->nodes[i].process) {
            run_fail(ORACLE_GRAMMAR, "n%u does not start; --trace shows why", i);
            exit(0);
        }
    }
    converge_within(m, 10 * SECOND);
    mesh_run(m, 6 * SECOND); /* for the first health checks */
    changes_apply_all();
    memory_start();
    machines.split_ppm = (uint32_t)run_number("split_writes_ppm", 0);
    make_calls_and_changes(m);
    for (unsigned i = 0; i < NODES; i++) {
        judge_rest(&m->nodes[i]);
        judge_memory(i);
    }
    for (uint64_t id = 1; id <= run.outcome->calls; id++) {
        judge_call(request_find(id));
        count_pairs(request_find(id));
    }
    for (unsigned s = 1; s <= SERVICES; s++)
        judge_bill(s);
    judge_views();
    servers_stop();
    previews_stop();
}

static void
on_panic(const char *file, int line, const char *what)
{
    run_fail(ORACLE_ASSERTION, "%s:%d: %s", file, line, what);
    if (!run.options.trace)
        _exit(1); /* without the backtrace */
}

static void
run_seed(void)
{
    (void)alarm(SEED_SECONDS);
    gs_on_panic = on_panic;
    run.mesh = mesh_new(&(struct setup){ WHOLE, .place = EVERYWHERE, .nodes = NODES, .instances = 1,
                                         .put_config = changes_put_config, .seed = run.options.seed,
                                         .trace = run.options.trace ? stdout : NULL });
    play(run.mesh);
    mesh_end(run.mesh);
    if (run.mesh->failed)
        run_fail(ORACLE_REST, "%s", run.mesh->why);
    run.outcome->hash = machines.trace.hash;
    mesh_free(run.mesh);
    run.mesh = NULL;
}

void
generator_run(const struct options *o, struct outcome *out)
{
    int status = 0;
    pid_t child;

    grammar_load();
    run.options = *o;
    run.outcome =
        mmap(NULL, sizeof(*out), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    GS_ASSERT(run.outcome != MAP_FAILED);
    run.outcome->features = draw_features(o->seed) & ~o->without;
    (void)fflush(stdout);
    if ((child = fork()) == 0) {
        run_seed();
        exit(0); /* LeakSanitizer runs now */
    }
    GS_ASSERT(waitpid(child, &status, 0) == child);
    if (status != 0)
        run_fail(ORACLE_ASSERTION, "the process has ended with %s %d",
                 WIFSIGNALED(status) ? "signal" : "status",
                 WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
    *out = *run.outcome;
    (void)munmap(run.outcome, sizeof(*out));
}
