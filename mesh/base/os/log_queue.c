/* log_queue.c - queues log lines, and writes them on separate threads, so that a slow destination
 * cannot delay the node. There is one queue and thread for standard error, and one for the file of
 * the access log. The threads run until the process exits, because a thread that is blocked in
 * write() cannot be stopped. */
#include <gossamer/base/log_queue.h>

#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/pulse.h>
#include <gossamer/base/thread.h>

/* The access log leaves this much of a queue free, so that the program log has room if both go to
 * standard error. */
#define RESERVED_BYTES (256u << 10)
#define FLUSH_MS 1000
/* The longest that a thread waits for its log line to be written; see wait_for_file(). */
#define FILE_WAIT_MS 100
/* After a wait for the log file has timed out (FILE_WAIT_MS), threads do not wait for that file for
 * this long. */
#define FILE_PAUSE_MS 10000

struct queue {
    pthread_mutex_t lock;
    pthread_cond_t filled, written; /* initialised when the thread starts */
    bool has_thread;
    struct gs_pulse *pulse; /* the thread's counter for the watchdog; NULL until it runs */
    struct gs_log_file file;
    struct gs_buf waiting, writing; /* `writing` belongs to the thread */
    uint64_t queued_bytes, done_bytes;
    uint64_t failures, lost_lines;
    uint64_t pause_until_ns;
};

static struct queue to_stderr = { .lock = PTHREAD_MUTEX_INITIALIZER };
static struct queue to_file = { .lock = PTHREAD_MUTEX_INITIALIZER };
static _Atomic enum { DIRECT, QUEUED, QUEUED_TO_FILE } program_log = DIRECT;

/* ---- the thread ---- */

static void *
run(void *arg)
{
    struct queue *q = arg;

    pthread_mutex_lock(&q->lock);
    for (;;) {
        struct gs_log_file file;
        struct gs_buf lines;
        bool good;

        gs_pulse_set("log", GS_PULSE_IDLE);
        q->pulse = gs_pulse_own;
        while (q->waiting.len == 0)
            pthread_cond_wait(&q->filled, &q->lock);
        gs_pulse_set("log", GS_PULSE_WORK);
        lines = q->waiting;
        q->waiting = q->writing;
        q->writing = lines;
        file = q->file;
        pthread_mutex_unlock(&q->lock);
        good = gs_log_file_write(&file, gs_buf_slice(&lines));
        pthread_mutex_lock(&q->lock);
        for (size_t i = 0; !good && i < lines.len; i++)
            q->lost_lines += lines.ptr[i] == '\n';
        q->failures += !good;
        q->done_bytes += lines.len;
        gs_buf_clear(&q->writing);
        pthread_cond_broadcast(&q->written);
    }
    return NULL;
}

/* ---- with the lock held ---- */

static void
start(struct queue *q, const char *path)
{
    pthread_condattr_t monotonic;
    pthread_t thread;

    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&q->filled, NULL);
    pthread_cond_init(&q->written, &monotonic);
    gs_buf_init(&q->waiting, LOG_QUEUE_BYTES);
    gs_buf_init(&q->writing, LOG_QUEUE_BYTES);
    q->file.path = path ? gs_strdup(path) : NULL;
    q->has_thread = true;
    gs_thread_start(&thread, run, q);
    pthread_detach(thread);
}

static bool
put(struct queue *q, const char *path, struct gs_slice lines, size_t max_bytes)
{
    if (!q->has_thread)
        start(q, path);
    if (q->waiting.len + lines.len > max_bytes)
        return false;
    GS_ASSERT(gs_buf_put_slice(&q->waiting, lines) == GS_E_OK);
    q->queued_bytes += lines.len;
    /* Mark the thread as busy already, so that the watchdog also detects if it never wakes up. */
    if (q->pulse && lines.len > 0)
        q->pulse->duty = GS_PULSE_WORK;
    pthread_cond_signal(&q->filled);
    return true;
}

/* Waits until all lines that are queued now have been written. Returns false if that takes longer
 * than `ms`. */
static bool
wait_until_written(struct queue *q, long ms)
{
    uint64_t bytes = q->queued_bytes;
    struct timespec until;

    (void)clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_nsec += ms * 1000000;
    until.tv_sec += until.tv_nsec / 1000000000;
    until.tv_nsec %= 1000000000;
    while (q->done_bytes < bytes && pthread_cond_timedwait(&q->written, &q->lock, &until) == 0)
        ;
    return q->done_bytes >= bytes;
}

/* If standard error is a regular file, a thread that logs waits here until its line is written. So
 * the line is not lost if the process is killed right afterwards. The wait takes microseconds,
 * unless the file system hangs. We never wait for a pipe, whose reader may be slow. */
static void
wait_for_file(struct queue *q)
{
    if (gs_clock_ns() >= q->pause_until_ns && !wait_until_written(q, FILE_WAIT_MS))
        q->pause_until_ns = gs_clock_ns() + FILE_PAUSE_MS * UINT64_C(1000000);
    gs_pulse_beat();
}

/* ---- public ---- */

void
gs_log_queue_start(void)
{
    struct stat st;

    program_log = fstat(STDERR_FILENO, &st) == 0 && S_ISREG(st.st_mode) ? QUEUED_TO_FILE : QUEUED;
}

void
gs_log_queue_line(struct gs_slice line)
{
    struct queue *q = &to_stderr;

    if (program_log == DIRECT) {
        (void)!write(STDERR_FILENO, line.ptr, line.len);
        return;
    }
    pthread_mutex_lock(&q->lock);
    if (!put(q, NULL, line, LOG_QUEUE_BYTES))
        q->lost_lines++;
    pthread_mutex_unlock(&q->lock);
}

void
gs_log_queue_settle(void)
{
    if (program_log != QUEUED_TO_FILE)
        return;
    pthread_mutex_lock(&to_stderr.lock);
    wait_for_file(&to_stderr);
    pthread_mutex_unlock(&to_stderr.lock);
}

bool
gs_log_queue_append(const struct gs_log_file *f, struct gs_slice lines)
{
    struct queue *q = f->path ? &to_file : &to_stderr;
    bool queued;

    pthread_mutex_lock(&q->lock);
    q->file.max_bytes = f->max_bytes;
    q->file.keep = f->keep;
    queued = put(q, f->path, lines, LOG_QUEUE_BYTES - RESERVED_BYTES);
    pthread_mutex_unlock(&q->lock);
    return queued;
}

uint64_t
gs_log_queue_take_failures(const char *path)
{
    struct queue *q = path ? &to_file : &to_stderr;
    uint64_t failures;

    pthread_mutex_lock(&q->lock);
    failures = q->failures;
    q->failures = 0;
    pthread_mutex_unlock(&q->lock);
    return failures;
}

uint64_t
gs_log_queue_lost(void)
{
    uint64_t lines;

    pthread_mutex_lock(&to_stderr.lock);
    lines = to_stderr.lost_lines;
    pthread_mutex_unlock(&to_stderr.lock);
    return lines;
}

void
gs_log_queue_flush(void)
{
    struct queue *const queues[] = { &to_file, &to_stderr };

    for (size_t i = 0; i < GS_COUNT(queues); i++) {
        pthread_mutex_lock(&queues[i]->lock);
        (void)wait_until_written(queues[i], FLUSH_MS);
        pthread_mutex_unlock(&queues[i]->lock);
    }
}
