/* recorder.c - samples the workers' counters every 10 s, and saves and loads the history. Files are
 * written on the thread pool, one job at a time. A job appends to the log, rewrites it, or writes a
 * late file (see recorder.h).
 *
 *     RECORDING ─ recorder_close() ─▶ CLOSING ─ no job runs ─▶ LAST_JOB ─ job is done ─▶ CLOSED
 *
 * If nothing is left to save, LAST_JOB is skipped. */
#include "mesh/node/history/recorder.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/work.h>
#include <gossamer/proxy.h>

#include "mesh/node/history/frames.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/history/seen_history.h"

#define STEP_MS (HISTORY_FINE_S * UINT64_C(1000))
/* Just after a take-over, the replaced process writes its counts to "late" files this often, and
 * the new process reads them as often. */
#define LATE_MS 250
/* After a take-over, the replaced processes write their counts to "late" files when a step begins.
 * We read those files again this long afterwards. */
#define AGAIN_MS 1000
#define PATH_BYTES_MAX 4096
#define FILE_BYTES_MAX (1u << 30)
/* The log is rewritten when it exceeds twice its size after the last rewrite, plus this many
 * bytes. */
#define LOG_SLACK_BYTES (4u << 20)
/* The pause after a failed write. On a full disk, frequent rewrites of the log would keep taking
 * the space that mesh.state needs. */
#define RETRY_MS 300000
#define LATE_PREFIX "late."
/* The prefix for a late file (see recorder.h) whose counts have never appeared in /metrics. The
 * process that reads such a file adds the counts to its own /metrics. */
#define UNSEEN_PREFIX LATE_PREFIX "unseen."

struct job {
    struct gs_work work;
    struct recorder *recorder; /* the pool's thread must not use this */
    const char *dir;
    enum { JOB_APPEND, JOB_REWRITE, JOB_LATE } kind;
    struct gs_buf out;
    uint64_t id; /* JOB_LATE: the number in the file's name */
    /* For JOB_LATE, the file's name gets UNSEEN_PREFIX. This is true for all but the first late
     * file that this process writes. */
    bool is_unseen;
    bool takes_late; /* the job also reads late files into `in`, and deletes them */
    /* The late files that were read. For each, it has a flag that is set if the file's name has
     * UNSEEN_PREFIX, then the file's length, and then its bytes. */
    struct gs_buf in;
    struct gs_why error;
};

struct recorder {
    struct recorder_options o;
    char *dir;
    struct history *history;
    struct history *unsaved; /* the part of `history` that is not on disk */
    struct examples *examples;
    uint64_t began_ms;
    uint64_t sampled_ms; /* when the counters were last sampled; since 1970, like began_ms */
    uint64_t stepped_s;  /* the start of the 10-second history step in which the timer last fired */
    /* Until this monotonic time, replaced processes may still write their counts to "late"
     * files. */
    uint64_t late_until_ms;
    uint64_t quick_until_ms; /* monotonic: until then, the timer fires every LATE_MS */
    struct gs_timer timer;
    size_t log_bytes, rewritten_bytes;
    bool must_rewrite; /* the log is missing, or may end with half a frame */
    uint64_t retry_ms; /* monotonic: after a failure, the log is not written before that */
    bool is_loading;
    bool is_inheriting, has_written_late;
    struct inheritance inheritance;
    GS_VEC(struct carried *) carriers; /* those of replaced processes that have `seen` */
    struct job *job;
    struct gs_why error;
    enum { RECORDING, CLOSING, LAST_JOB, CLOSED } phase;
    void (*closed)(void *arg);
    void *closed_arg;
};

/* ---- adding ---- */

static void
add_entry(void *arg, uint64_t time_s, const struct history_key *key, const struct tally *t)
{
    struct recorder *r = arg;

    history_add(r->history, time_s, key, t);
    if (!r->is_loading)
        history_add(r->unsaved, time_s, key, t);
    if (r->is_inheriting)
        sampler_inherit(&r->o.from, &r->inheritance, key, t);
}

static void
add_request(void *arg, const struct proxy_request *request)
{
    struct recorder *r = arg;

    examples_add(r->examples, request, r->is_loading);
}

static void
add_event(void *arg, uint64_t time_ms, struct gs_slice json)
{
    struct recorder *r = arg;

    journal_restore(r->o.journal, time_ms, json, r->is_loading);
}

static void
set_began(void *arg, uint64_t time_ms)
{
    struct recorder *r = arg;

    r->began_ms = time_ms < r->began_ms ? time_ms : r->began_ms;
}

static void
add_feature(void *arg, struct gs_slice name, struct gs_slice bytes)
{
    struct recorder *r = arg;

    r->o.load(r->o.arg, name, bytes, r->is_loading);
}

static bool
read_frames(struct recorder *r, struct gs_slice bytes)
{
    static const struct frames_sink sink = { add_entry, add_request, add_event, set_began,
                                             add_feature };

    if (frames_read(bytes, &sink, r))
        return true;
    LOG_WARN("history.damaged", "dir=%s why=\"the end of a file is unreadable\"", r->dir);
    return false;
}

static void
add_sample(void *arg, const struct sample *s)
{
    add_entry(arg, ((struct recorder *)arg)->sampled_ms / 1000, &s->key, s->tally);
}

/* No view shows these series over time, so they go straight into the long steps, and take less
 * memory. */
static void
add_seen_series(void *arg, const struct history_key *key, const struct tally *t)
{
    uint64_t time_s = ((struct recorder *)arg)->sampled_ms / 1000;

    add_entry(arg, time_s - time_s % HISTORY_COARSE_S, key, t);
}

static void
add_seen(void *arg, const struct seen_call *c)
{
    seen_history_write(c, add_seen_series, arg);
}

/* Adds what the workers have counted since the previous sample to the history. The timer fires just
 * after a step ends, so these counts belong to the step in which the previous sample was taken. */
static void
sample(struct recorder *r)
{
    uint64_t wall_ms = gs_clock_wall_ms();

    if (wall_ms - r->sampled_ms > 2 * STEP_MS) /* the clock has jumped */
        r->sampled_ms = wall_ms;
    set_began(r, wall_ms);
    sampler_changes(&r->o.from, r->o.loop->now_ms, add_sample, r);
    r->sampled_ms = wall_ms;
    seen_take_counts(r->o.from.proxy, r->o.loop->now_ms, add_seen, r);
}

const struct history *
recorder_history(struct recorder *r)
{
    sample(r);
    return r->history;
}

const struct examples *
recorder_examples(struct recorder *r)
{
    proxy_take_requests(r->o.from.proxy, add_request, r);
    examples_tick(r->examples, gs_clock_wall_ms());
    return r->examples;
}

void
recorder_follow_open(struct recorder *r, struct carried *all, struct gs_slice report)
{
    for (size_t i = r->carriers.count; i-- > 0;) {
        if (r->carriers.items[i] == all)
            GS_VEC_REMOVE(&r->carriers, i);
    }
    sampler_follow_open(&r->o.from, &r->inheritance, all, report);
    if (all->seen)
        *GS_VEC_PUSH(&r->carriers) = all;
}

/* The open calls are read first, so that one which ends meanwhile is not missed. */
uint64_t
recorder_each_seen(struct recorder *r, uint64_t since_ms, seen_call_cb each, void *arg)
{
    uint64_t since_s = since_ms / 1000 - since_ms / 1000 % HISTORY_COARSE_S, oldest_s;

    seen_each_open(r->o.from.proxy, each, arg);
    GS_VEC_EACH_POINTER(const struct carried, c, &r->carriers)
        (void)seen_history_each(c->seen, 0, each, arg);
    oldest_s = seen_history_each(recorder_history(r), since_s, each, arg);
    if (history_usage(r->history).dropped_s > since_s)
        since_s = GS_MIN(oldest_s, r->sampled_ms / 1000);
    return GS_MAX(since_s * 1000, r->began_ms);
}

/* ---- files: on a thread of the pool, or before the node starts ---- */

static const char *
path_of(const char *dir, const char *name, char out[static PATH_BYTES_MAX])
{
    (void)snprintf(out, PATH_BYTES_MAX, "%s/%s", dir, name);
    return out;
}

static void
take_late_file(void *arg, const char *name)
{
    struct job *job = arg;
    char path[PATH_BYTES_MAX];
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
    struct gs_why why;

    if (!gs_slice_starts(gs_slice_str(name), GS_SLICE(LATE_PREFIX)) ||
        gs_slice_ends(gs_slice_str(name), GS_SLICE(".tmp")))
        return;
    if (gs_file_read(path_of(job->dir, name, path), GS_FILE_REGULAR, &bytes, &why) == GS_E_OK &&
        gs_file_delete(path, &why) == GS_E_OK) {
        tally_put_number(&job->in, gs_slice_starts(gs_slice_str(name), GS_SLICE(UNSEEN_PREFIX)));
        tally_put_bytes(&job->in, gs_buf_slice(&bytes));
    }
}

static void
write_file(struct job *job)
{
    char name[32] = "log", path[PATH_BYTES_MAX];

    if (job->kind == JOB_LATE)
        (void)snprintf(name, sizeof(name), "%s%016" PRIx64,
                       job->is_unseen ? UNSEEN_PREFIX : LATE_PREFIX, job->id);
    (void)path_of(job->dir, name, path);
    if (job->kind == JOB_APPEND) {
        if (!gs_file_exists(path) || gs_file_append(path, gs_buf_slice(&job->out)) != GS_E_OK)
            (void)gs_refuse(&job->error, GS_E_IO, "cannot append to %s", path);
    } else if (gs_dir_make(job->dir, 0700, &job->error) == GS_E_OK &&
               gs_file_write(path, gs_buf_slice(&job->out), &job->error) == GS_E_OK) {
        job->error.text[0] = '\0';
    }
}

static void
run_job(struct gs_work *w)
{
    struct job *job = GS_CONTAINER(w, struct job, work);

    if (job->out.len > 0)
        write_file(job);
    if (job->takes_late)
        gs_dir_list(job->dir, take_late_file, job);
}

/* ---- saving ---- */

static void save(struct recorder *r, bool is_step_over);

static void
on_job_done(struct gs_work *w)
{
    struct job *job = GS_CONTAINER(w, struct job, work);
    struct recorder *r = job->recorder;
    struct gs_slice late = gs_buf_slice(&job->in), file;
    uint64_t is_unseen;

    if (job->error.text[0] && !r->error.text[0])
        LOG_WARN("history.not_saved", "why=\"%s\"", job->error.text);
    if (job->out.len > 0)
        r->error = job->error;
    if (job->error.text[0]) {
        r->must_rewrite = true;
        r->retry_ms = r->o.loop->now_ms + RETRY_MS;
    }
    while (tally_take_number(&late, &is_unseen) && tally_take_bytes(&late, &file)) {
        r->is_inheriting = is_unseen;
        (void)read_frames(r, file);
    }
    r->is_inheriting = false;
    gs_buf_fini(&job->in);
    gs_buf_fini(&job->out);
    gs_free(job);
    r->job = NULL;
    if (r->phase != RECORDING)
        save(r, true);
}

static void
put_frames(struct recorder *r, struct job *job, enum examples_choice examples)
{
    struct journal *j = r->o.journal;
    bool is_whole = job->kind == JOB_REWRITE;
    struct journal_line line;

    if (is_whole)
        frames_put_began(&job->out, r->began_ms);
    history_tick(r->unsaved, r->sampled_ms / 1000, r->o.state(r->o.arg).max_bytes);
    frames_put_history(&job->out, is_whole ? r->history : r->unsaved);
    history_free(r->unsaved);
    r->unsaved = history_new();
    examples_save(r->examples, is_whole ? EXAMPLES_ALL : examples, frames_put_request, &job->out);
    for (uint64_t at = 0; journal_next(j, &at, &line);) {
        if (journal_mark_saved(j, line.number) || is_whole)
            frames_put_event(&job->out, line.time_ms, line.json);
    }
    r->o.save(r->o.arg, is_whole, &job->out);
    r->log_bytes = job->out.len + (is_whole ? 0 : r->log_bytes);
    r->rewritten_bytes = is_whole ? r->log_bytes : r->rewritten_bytes;
    r->must_rewrite = r->must_rewrite && !is_whole;
}

/* Starts a job, unless there is nothing to do. */
static void
start_job(struct recorder *r, bool writes)
{
    enum recorder_role role = r->o.state(r->o.arg).role;
    bool is_last = r->phase != RECORDING || role == RECORDER_RETIRED;
    struct job *job;

    if (role == RECORDER_WAITING)
        return;
    job = gs_alloc(sizeof(*job));
    *job = (struct job){ { run_job, on_job_done }, r, r->dir, JOB_APPEND };
    gs_buf_init(&job->out, FILE_BYTES_MAX);
    gs_buf_init(&job->in, FILE_BYTES_MAX);
    if (role == RECORDER_RETIRED) {
        job->kind = JOB_LATE;
        job->is_unseen = r->has_written_late;
        r->has_written_late = true;
        job->id = gs_rng_next(&r->o.loop->rng);
    } else if (r->must_rewrite || r->log_bytes > 2 * r->rewritten_bytes + LOG_SLACK_BYTES) {
        job->kind = JOB_REWRITE;
    }
    if (writes && (is_last || r->o.loop->now_ms >= r->retry_ms))
        put_frames(r, job, is_last ? EXAMPLES_UNSAVED : EXAMPLES_SAMPLE);
    job->takes_late = !is_last && r->o.loop->now_ms < r->late_until_ms;
    if (job->out.len == 0 && !job->takes_late) {
        gs_free(job);
        return;
    }
    r->job = job;
    gs_work_start(r->o.loop, &job->work);
}

static void
save(struct recorder *r, bool is_step_over)
{
    if (r->job)
        return;
    if (r->phase != LAST_JOB) {
        sample(r);
        (void)recorder_examples(r);
        start_job(r, is_step_over || r->o.state(r->o.arg).role == RECORDER_RETIRED);
    }
    if (r->phase == RECORDING)
        return;
    r->phase = r->job ? LAST_JOB : CLOSED;
    if (r->phase == CLOSED)
        r->closed(r->closed_arg);
}

/* ---- time ---- */

static void
arm(struct recorder *r)
{
    struct recorder_state state = r->o.state(r->o.arg);
    uint64_t now_ms = r->o.loop->now_ms, age_ms = gs_clock_wall_ms() % STEP_MS;
    uint64_t wait_ms = STEP_MS - age_ms;

    if (state.has_predecessors)
        r->late_until_ms = now_ms + 2 * STEP_MS;
    /* After a take-over, the replaced processes write their counts to files at the start of each
     * step. This process reads at the same moment, and may miss those files. So it reads again a
     * little later. */
    if (state.has_predecessors && age_ms < AGAIN_MS)
        wait_ms = AGAIN_MS - age_ms;
    if (now_ms < r->quick_until_ms && wait_ms > LATE_MS)
        wait_ms = LATE_MS;
    gs_loop_arm(r->o.loop, &r->timer, wait_ms);
}

static void
on_timer(struct gs_timer *t)
{
    struct recorder *r = GS_CONTAINER(t, struct recorder, timer);
    uint64_t now_s = gs_clock_wall_ms() / 1000, step_s = now_s - now_s % HISTORY_FINE_S;
    bool is_step_over = step_s != r->stepped_s;

    if (is_step_over) {
        r->stepped_s = step_s;
        sample(r);
        sampler_sweep(&r->o.from, r->o.loop->now_ms);
        history_tick(r->history, now_s, r->o.state(r->o.arg).max_bytes);
        /* `unsaved` needs the memory cap too, because it keeps growing if the disk hangs. */
        history_tick(r->unsaved, now_s, r->o.state(r->o.arg).max_bytes);
    }
    save(r, is_step_over);
    arm(r);
}

/* ---- begin and end ---- */

static void
load(struct recorder *r)
{
    char path[PATH_BYTES_MAX];
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
    struct gs_why why;

    r->is_loading = true;
    r->must_rewrite =
        gs_file_read(path_of(r->dir, "log", path), GS_FILE_REGULAR, &bytes, &why) != GS_E_OK ||
        !read_frames(r, gs_buf_slice(&bytes));
    r->is_loading = false;
    r->log_bytes = bytes.len;
    history_tick(r->history, r->sampled_ms / 1000, r->o.state(r->o.arg).max_bytes);
    examples_tick(r->examples, r->sampled_ms);
    r->rewritten_bytes = history_usage(r->history).bytes;
}

struct recorder *
recorder_new(const struct recorder_options *o)
{
    struct recorder *r = gs_zalloc(sizeof(*r));
    char path[PATH_BYTES_MAX];

    r->o = *o;
    r->dir = gs_strdup(path_of(o->state_dir, "history", path));
    r->history = history_new();
    r->unsaved = history_new();
    r->examples = examples_new();
    r->began_ms = r->sampled_ms = gs_clock_wall_ms();
    r->late_until_ms = o->loop->now_ms + 2 * STEP_MS;
    load(r);
    if (r->began_ms == r->sampled_ms)
        journal_add(o->journal, r->began_ms, GS_LOG_DEBUG, "history.began", NULL, 0);
    gs_timer_init(&r->timer, on_timer);
    return r;
}

void
recorder_resume(struct recorder *r)
{
    struct recorder_state state = r->o.state(r->o.arg);

    if (state.has_predecessors || state.role == RECORDER_RETIRED)
        r->quick_until_ms = r->o.loop->now_ms + STEP_MS;
    save(r, true);
    arm(r);
}

void
recorder_close(struct recorder *r, void (*closed)(void *arg), void *arg)
{
    gs_loop_disarm(r->o.loop, &r->timer);
    r->phase = CLOSING;
    r->closed = closed;
    r->closed_arg = arg;
    save(r, true);
}

void
recorder_free(struct recorder *r)
{
    if (!r)
        return;
    GS_ASSERT(!r->job);
    history_free(r->history);
    history_free(r->unsaved);
    examples_free(r->examples);
    sampler_inheritance_fini(&r->inheritance);
    gs_free(r->carriers.items);
    gs_free(r->dir);
    gs_free(r);
}

bool
recorder_is_saving(const struct recorder *r)
{
    return r->job != NULL;
}

uint64_t
recorder_began_ms(const struct recorder *r)
{
    return r->began_ms;
}

const char *
recorder_error(const struct recorder *r)
{
    return r->error.text[0] ? r->error.text : NULL;
}

void
recorder_check(const struct recorder *r)
{
    GS_ASSERT(!r->is_loading && !r->is_inheriting);
    GS_ASSERT(r->began_ms <= r->sampled_ms);
    GS_ASSERT(r->phase == RECORDING || !gs_timer_armed(&r->timer));
    GS_ASSERT(r->phase == RECORDING || (r->phase == CLOSED) == !r->job);
    /* After a failed write, nothing is appended until a rewrite has succeeded. */
    GS_ASSERT(!r->error.text[0] || r->must_rewrite || (r->job && r->job->kind == JOB_REWRITE));
    GS_ASSERT(!r->must_rewrite || !r->job || r->job->kind != JOB_APPEND);
}
