/* overdue.c - decides which open calls are overdue.
 *
 * The difficulty is that a long poll, or a task that always takes minutes, looks just like a call
 * that hangs. So a call is compared only with the recent calls of its own kind. And it is not
 * overdue if its path shows that it waits for events, or if its endpoint answers similar calls. */
#include "proxy/telemetry/overdue.h"

#include "proxy/agents/calls/call.h"
#include "proxy/agents/inference/placement.h"
#include "proxy/agents/models/llm.h"

/* ---- the longest answers ---- */

/* An item of proxy.long_answers. Two workers that write at once can lose one answer, and two kinds
 * can displace each other. That only changes when a call is shown as overdue. */
union long_answer {
    struct {
        uint16_t kind; /* the upper bits of overdue_kind() */
        uint16_t took_s;
        uint32_t until_s; /* when it is forgotten */
    };
    uint64_t word;
};

static bool
has_digit(struct gs_slice text)
{
    return GS_ANY(i, text.len, text.ptr[i] >= '0' && text.ptr[i] <= '9');
}

uint64_t
overdue_kind(const struct exchange *x, uint64_t seed)
{
    const char *const names[] = { call_tool(x), x->to.model };
    struct gs_slice rest = gs_slice_before(x->head.path, '?'), part;
    uint64_t kind = gs_hash(x->head.method.ptr, x->head.method.len, seed);

    rest.len = GS_MIN(rest.len, (size_t)ACCESS_TEXT_MAX);
    while (gs_slice_cut(&rest, '/', &part))
        kind = has_digit(part) ? kind : gs_hash(part.ptr, part.len, kind);
    for (size_t i = 0; i < GS_COUNT(names); i++)
        kind = names[i] ? gs_hash(names[i], strlen(names[i]), kind) : kind;
    return kind;
}

/* The key stays the same in a process that takes over, in which services have other ids. */
static uint64_t
key_of(const struct exchange *x)
{
    const struct worker *w = x->worker;

    return overdue_kind(x, w->proxy->names_seed + call_traits_tag(w->root, x->service_id));
}

/* Returns the longest recent answer to a call of this kind, rounded up to a second, or 0 if there
 * was none. */
static uint64_t
longest_ms(const struct worker *w, uint64_t kind)
{
    union long_answer a = { .word = w->proxy->long_answers[kind % OVERDUE_KINDS_MAX] };

    return a.kind == kind >> 48 && a.until_s > w->loop->now_ms / 1000 ? a.took_s * 1000ULL : 0;
}

uint64_t
overdue_longest_ms(const struct exchange *x)
{
    return GS_MAX(longest_ms(x->worker, key_of(x)), UINT64_C(1000)) - 1000;
}

/* An answer that is nearly as long as the longest one keeps that from being forgotten. */
static void
remember(struct worker *w, uint64_t kind, uint64_t took_ms)
{
    uint64_t known_ms = longest_ms(w, kind);
    union long_answer a = {
        .kind = (uint16_t)(kind >> 48),
        .took_s =
            (uint16_t)GS_MIN(GS_MAX(took_ms / 1000 + 1, known_ms / 1000), (uint64_t)UINT16_MAX),
        .until_s = (uint32_t)((w->loop->now_ms + OVERDUE_REMEMBERED_MS) / 1000),
    };

    w->proxy->last_answers_ms[kind % OVERDUE_KINDS_MAX] = w->loop->now_ms;
    if ((took_ms + 1000) * OVERDUE_RATIO >= known_ms)
        w->proxy->long_answers[kind % OVERDUE_KINDS_MAX] = a.word;
}

/* ---- open calls ---- */

static bool
is_lower(char c)
{
    return c >= 'a' && c <= 'z';
}

/* `lower` is the path in lower case. "PollTask" and "polling" have the word "poll", but "polls" and
 * "pollution" do not. */
static bool
has_word(struct gs_slice path, const char *lower, struct gs_slice word)
{
    for (const char *at = lower;
         (at = memmem(at, (size_t)(lower + path.len - at), word.ptr, word.len)); at++) {
        struct gs_slice rest = gs_slice_from(path, (size_t)(at - lower) + word.len);

        if (rest.len == 0 || !is_lower(rest.ptr[0]) || gs_slice_starts(rest, GS_SLICE("ing")))
            return true;
    }
    return false;
}

bool
overdue_seems_to_poll(const struct head *h)
{
    struct gs_slice path = gs_slice_head(h->path, GS_MIN(h->path.len, (size_t)ACCESS_TEXT_MAX));
    char lower[ACCESS_TEXT_MAX];

    if (access_only_listens(h) || gs_slice_contains(head_value(h, GS_SLICE("prefer")), "wait"))
        return true;
    for (size_t i = 0; i < path.len; i++)
        lower[i] = path.ptr[i] >= 'A' && path.ptr[i] <= 'Z' ? path.ptr[i] - 'A' + 'a' : path.ptr[i];
    for (struct gs_slice rest = GS_SLICE("poll watch wait timeout listen subscribe"), word;
         gs_slice_cut(&rest, ' ', &word);) {
        if (has_word(path, lower, word))
            return true;
    }
    return false;
}

/* Returns the evidence of the endpoint from which the call awaits its answer, or NULL if it awaits
 * none. A download that has begun has its answer, but the stream of a model or an agent has it only
 * at its end. */
static const struct tracker_evidence *
awaited_endpoint(const struct exchange *x)
{
    const struct attempt *a = &x->attempt;

    if (!x->cell || !a->tracker || x->tunnel || x->time.answered_ns != 0 ||
        !exchange_is_balanced(x))
        return NULL;
    if (a->undecided)
        return a->undecided->evidence;
    return x->root ? worker_endpoint(x->worker, a->endpoint)->evidence : NULL;
}

static bool
is_overdue(const struct exchange *x, uint64_t waited_ms)
{
    const struct tracker_evidence *endpoint = awaited_endpoint(x);
    const struct worker *w = x->worker;
    uint64_t kind, known_ms, answered_ms;
    bool answers_others;

    if (!endpoint || waited_ms < OVERDUE_MIN_MS)
        return false;
    kind = key_of(x);
    known_ms = longest_ms(w, kind);
    /* One tool of a server can hang while its other tools work. So if we know how long this kind of
     * call takes, the answers to other kinds do not count. */
    answered_ms = endpoint->answered_ms;
    if (known_ms > 0)
        answered_ms =
            GS_MIN(answered_ms, (uint64_t)w->proxy->last_answers_ms[kind % OVERDUE_KINDS_MAX]);
    answers_others = answered_ms + waited_ms > w->loop->now_ms;
    /* A call to a model is never a long poll, and one model can hang while others respond. */
    if (!placement_is_model_call(&x->head) && (answers_others || overdue_seems_to_poll(&x->head)))
        return false;
    /* Nothing in a gRPC call shows that it opens a stream, which may be quiet for hours. */
    if (known_ms == 0 && x->head.is_grpc && x->time.deadline_ns == 0)
        return false;
    if ((known_ms == 0 || answers_others) && waited_ms < OVERDUE_UNKNOWN_MS)
        return false;
    return waited_ms > OVERDUE_RATIO * known_ms;
}

static void
set_overdue(struct exchange *x, bool is)
{
    struct stat_cell *const cells[] = { x->cell, x->attempt.cell };

    if (x->attempt.is_overdue == is)
        return;
    x->attempt.is_overdue = is;
    for (size_t i = 0; i < GS_COUNT(cells); i++) {
        if (cells[i])
            atomic_fetch_add_explicit(&cells[i]->overdue, is ? 1 : UINT32_MAX,
                                      memory_order_relaxed);
    }
}

void
overdue_update(struct exchange *x, uint64_t waited_ms)
{
    set_overdue(x, is_overdue(x, waited_ms));
}

/* Returns how long an attempt that has ended with r has waited for its answer, or UINT64_MAX if it
 * has got none. A model's stream is overdue when it stalls, so its longest pause counts, and not
 * its whole time. Its caller may leave as soon as it has read the last event. */
static uint64_t
answer_wait_ns(const struct exchange *x, enum reason r)
{
    uint64_t started_ns = x->attempt.started_ns;

    if (x->time.responded_ns < started_ns || x->result.status >= 500)
        return UINT64_MAX;
    if (x->time.answered_ns == 0 && llm_reads_content(x) &&
        (r == REASON_NONE || (r == REASON_CLIENT_LEFT && !llm_is_unfinished(x))))
        return llm_longest_wait_ns(x);
    if (r != REASON_NONE || (x->time.answered_ns == 0 && call_method(x)))
        return UINT64_MAX;
    return (x->time.answered_ns ?: x->worker->loop->now_ns) - started_ns;
}

void
overdue_record(struct exchange *x, enum reason r)
{
    struct worker *w = x->worker;
    uint64_t wait_ns = answer_wait_ns(x, r);

    set_overdue(x, false);
    if (wait_ns == UINT64_MAX || !x->attempt.tracker || !exchange_is_balanced(x))
        return;
    w->exchanges.next_sample_ms = w->loop->now_ms + OVERDUE_SAMPLE_MS;
    remember(w, key_of(x), wait_ns / 1000000);
}
