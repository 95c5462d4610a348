/* failover.c - sends a model call to the next target if one target fails. What happens depends on
 * the cause of the error (blame.h), as the table shows. A *fallback* is a target that gets calls
 * only when a preferred one cannot serve. If all targets fail, the caller gets the error that helps
 * it most. Start reading at failover_on_response().
 *
 *     cause of the error        is the next target tried?    does it count towards ejection?
 *     the request               only if a fallback sent it   no
 *     a refused prompt          no                           no
 *     unknown                   no                           if several callers get only that
 *     a missing stored object   yes                          no
 *     the model                 yes                          no
 *     the server                yes                          yes, unless it is a 429
 *     the account               yes                          yes, unless the caller chose it
 *
 * A request for something that a provider stores, such as a file, follows the same table. So if it
 * names an id, it finds the target that has the object. But a target that lacks the objects would
 * not refuse to list them, so a list comes only from the *home*, which is the first target. */
#include "proxy/agents/providers/failover.h"

#include "proxy/agents/models/llm.h"
#include "proxy/agents/providers/preview.h"
#include "proxy/agents/providers/targets.h"
#include "proxy/agents/read/lexer.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/hang.h"
#include "proxy/exchange/inner.h"
#include "proxy/exchange/origin.h"
#include "proxy/exchange/request.h"

/* How much an error helps the caller, from least to most. If all targets fail, the caller gets the
 * error with the highest rank, and among errors of that rank the one that came first. */
enum rank { RANK_NONE, RANK_NOT_STORED, RANK_NO_MODEL, RANK_FINAL, RANK_RETRYABLE };

struct kept_error {
    enum rank rank;
    struct preview *response; /* NULL: the node makes a response from `reason` */
    enum reason reason;
    const char *target;
};

struct failover { /* in the arena of the exchange */
    /* Reads the response of the current attempt. It is NULL until the request is sent. */
    struct preview *preview;
    bool tracks_silence; /* the node records which targets send this caller no content */
    /* A hash of the caller and the current target; the key of their record in silence.h. */
    uint64_t key;
    enum api_storage storage;
    bool has_left_home;    /* see stays_at_home() */
    uint32_t others_asked; /* how far ask_drained() has got in subset.others */
    struct kept_error kept;
};

/* ---- which requests ---- */

/* Is this a call to a model's API? Only such calls fail over by the table at the top of this file,
 * because other APIs use the same statuses differently. For example, a request that a payment
 * service has refused with 402 must not be sent again. The header anthropic-version counts only if
 * the path contains "/messages", because any caller can add a header. */
static bool
is_for_model(const struct head *h)
{
    return api_path_of(h->path)->kind >= LLM_PATH_NO_PROMPT ||
           api_has_path(API_STORED_PATH, h->path) ||
           (api_of(h)->id == API_ANTHROPIC &&
            gs_slice_contains(gs_slice_before(h->path, '?'), "/messages"));
}

/* Is it a JSON object with a model? A prompt will do as well, unless needs_model is set. */
static bool
names_model(struct gs_slice body, bool needs_model)
{
    enum { MODEL = 1, PROMPT };
    static const struct lexer_field fields[] = {
        LEXER_FIELD(".model", MODEL),
        LEXER_FIELD(".messages", PROMPT),
        LEXER_FIELD(".prompt", PROMPT),
        { .id = 0 },
    };
    struct lexer_token t;
    struct lexer l;

    lexer_init(&l, fields, "", LEXER_DOCUMENTS);
    while (lexer_next(&l, &body, &t) && t.kind != LEXER_END) {
        if (t.id == MODEL ? t.kind == LEXER_STRING : t.id == PROMPT && !needs_model)
            return true;
    }
    return false;
}

/* Other APIs have many of the endings of models too, such as /payments/7/completions, or
 * /v1/messages for sending a text. So for most of them, the targets, the SDK, the path or the body
 * must also point to a model. A request that only counts its tokens changes nothing either. */
bool
failover_calls_model(const struct exchange *x)
{
    const struct api_path *p = api_path_of(x->head.path);
    bool only_counts = p->billing == BILLING_FREE && p->end.len > 0 &&
                       (gs_slice_contains(p->end, "token") || gs_slice_contains(p->end, "Token"));
    GS_ARENA_LOCAL(arena, 512);

    if (!(p->operation || only_counts) || (x->failover && x->failover->storage != STORAGE_NONE))
        return false;
    if (p->traits & (API_COMMON | API_UNNAMED) || p->end.ptr[0] == ':' ||
        targets_are_for_models(x->route.service) ||
        head_find(&x->head, GS_SLICE("anthropic-version")))
        return true;
    return model_read_path(x->head.path, &arena).len > 0 ||
           names_model(gs_buf_slice(&x->body.kept),
                       p->kind == LLM_PATH_MAYBE || gs_slice_ends(p->end, GS_SLICE("/messages")));
}

const char *
failover_error_shape(const struct head *h)
{
    const struct api *a = api_of(h);

    return a->id != API_OPENAI || is_for_model(h) ? a->error : NULL;
}

void
failover_begin(struct exchange *x)
{
    const struct head *h = &x->head;
    enum api_storage storage;

    if (!exchange_is_balanced(x) || x->affinity.session)
        return;
    if (h->is_grpc || h->is_connect || h->upgrade.len > 0)
        return;
    storage = api_storage_of(h, targets_are_for_models(x->route.service));
    if (storage == STORAGE_NONE && !is_for_model(h))
        return;
    x->failover = gs_arena_zalloc(&x->arena, sizeof(*x->failover));
    x->failover->storage = storage;
    x->failover->tracks_silence =
        x->route.subset->count > 1 && !h->idempotent && storage == STORAGE_NONE;
    request_wish(x, REQUEST_UNCOMPRESSED);
}

/* ---- stored objects ---- */

/* Must the request go to the home, even if that is ejected or has a cool-down? It need not once the
 * home has responded that it lacks what the request names. Nor need it once a service of the mesh
 * has failed, because that is usually a model server, which stores nothing. */
static bool
stays_at_home(const struct exchange *x)
{
    const struct failover *f = x->failover;

    if (f->storage == STORAGE_NONE || f->has_left_home)
        return false;
    if (x->head.idempotent)
        return f->storage == STORAGE_COLLECTION;
    return api_has_path(API_HOME_PATH, x->head.path) ||
           (f->storage == STORAGE_COLLECTION && api_has_path(API_FILE_PATH, x->head.path));
}

/* Returns the most preferred target that speaks the request's API, or NULL if there is none. */
static const struct endpoint *
find_home(const struct exchange *x)
{
    const struct subset *s = x->route.subset;
    const struct endpoint *home = NULL;

    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];

        if (endpoint_serves(e, x->model) && (!home || e->priority < home->priority) &&
            !inner_is_barred(x, e))
            home = e;
    }
    return home;
}

/* ---- silent targets ---- */

static uint64_t
key_of(const struct exchange *x, const struct endpoint *e)
{
    return hang_key(x, trackers_evidence(x->worker->root->trackers, e->tracker));
}

static bool
is_silent(const struct exchange *x, const struct endpoint *e)
{
    return x->failover->tracks_silence &&
           silence_passes_over(&x->worker->proxy->silences, key_of(x, e), x->worker->loop->now_ms);
}

/* Returns the best untried target, or NULL if there is none. It skips silent targets, which have
 * recently sent no content (silence.h), but may return an ejected one. */
static const struct endpoint *
find_next(const struct exchange *x)
{
    const struct subset *s = x->route.subset;
    const struct endpoint *best = NULL;
    unsigned best_cost = 0;

    for (uint32_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];
        unsigned cost = e->priority + (worker_avoids(x->worker, e, &x->retries.tried) ? 256u : 0);

        if (!tried_has(&x->retries.tried, e) && !is_silent(x, e) && (!best || cost < best_cost)) {
            best = e;
            best_cost = cost;
        }
    }
    return best;
}

const struct endpoint *
failover_pick(struct exchange *x, const struct endpoint *picked)
{
    bool may_skip = x->failover->others_asked == 0 && is_silent(x, picked);
    const struct endpoint *next = may_skip ? find_next(x) : NULL;
    const struct endpoint *e = next ? next : picked;
    struct failover *f = x->failover;
    char addr[GS_ADDR_TEXT];

    if (stays_at_home(x))
        e = find_home(x) ?: e;
    if (e != picked && x->attempt.trial.token != 0)
        outlier_trial_cancelled(worker_tracker(x->worker, picked), &x->attempt.trial);
    if (next && f->kept.rank == RANK_NONE)
        f->kept =
            (struct kept_error){ RANK_RETRYABLE, NULL, REASON_RESPONSE_TIMEOUT,
                                 gs_arena_printf(&x->arena, "%s", endpoint_address(picked, addr)) };
    /* When we skip a target because it has recently sent no content, we keep a made-up timeout as
     * its error. If the target that we chose instead has been just as silent, drop that error, so
     * that the caller gets the real result of this attempt. */
    if (!f->kept.response && f->kept.reason == REASON_RESPONSE_TIMEOUT && is_silent(x, e))
        f->kept.rank = RANK_NONE;
    if (f->tracks_silence) {
        f->key = key_of(x, e);
        silence_on_call(&x->worker->proxy->silences, f->key, x->worker->loop->now_ms);
    }
    return e;
}

bool
failover_has_usable(const struct exchange *x)
{
    const struct endpoint *next = find_next(x);

    return next && !worker_avoids(x->worker, next, &x->retries.tried);
}

/* Returns how long the attempt may wait for its first token, or 0 for no limit. A slow response is
 * better than none, so the limit applies only if another target could serve the request. */
static uint64_t
first_token_ms(const struct exchange *x)
{
    const struct origin *o = x->attempt.endpoint->origin;

    if (!o || o->first_token_ms == 0 || !failover_has_usable(x) ||
        x->failover->storage != STORAGE_NONE)
        return 0;
    return o->first_token_ms;
}

struct side *
failover_open(struct exchange *x)
{
    GS_ASSERT(!x->failover->preview); /* the last attempt's preview has been stopped */
    x->failover->has_left_home |= x->attempt.is_inner;
    x->attempt.has_callers_key = origin_has_callers_key(x);
    x->failover->preview = preview_new(x, first_token_ms(x));
    /* A stored object may have a field "error" of its own, which does not concern this request. */
    x->failover->preview->reads_only_errors = x->failover->storage != STORAGE_NONE;
    x->failover->preview->has_alternative =
        x->failover->kept.rank == RANK_RETRYABLE || failover_has_usable(x);
    return &x->failover->preview->side;
}

static void
record_silence(struct exchange *x, const struct preview *p, enum reason r)
{
    struct silences *all = &x->worker->proxy->silences;
    uint64_t now_ms = x->worker->loop->now_ms, waited_ms = preview_waited_ms(p);
    bool gave_up =
        r == REASON_RESPONSE_TIMEOUT || (r == REASON_CLIENT_LEFT && waited_ms >= SILENCE_MIN_MS);

    GS_ASSERT(x->failover->tracks_silence); /* otherwise `key` is not set */
    if (gave_up && !p->has_ended && waited_ms > p->longest_ms) {
        if (!body_waits_for_caller(x) && x->time.blocked_since_ms == 0)
            silence_on_nothing(all, x->failover->key, waited_ms, now_ms);
    } else if (p->has_content || p->has_ended) {
        silence_on_content(all, x->failover->key, p->longest_ms, now_ms);
    }
}

/* ---- errors ---- */

/* Returns the reason for an error about the key, the credit or the account, and REASON_NONE for any
 * other. A refused key counts only if the node has added it; otherwise it is the caller's
 * mistake. */
static enum reason
refusal_of(const struct exchange *x, enum blame b)
{
    if (b == BLAME_KEY && x->attempt.has_key)
        return REASON_KEY_REFUSED;
    if (b == BLAME_CREDIT)
        return REASON_NO_CREDIT;
    return b == BLAME_ACCOUNT ? REASON_ACCOUNT_REFUSED : REASON_NONE;
}

/* Is this error for the caller alone? No other target gets the request, and no earlier error
 * replaces this one, because the caller's SDK would then send the request again. */
static bool
ends_call(const struct preview *p)
{
    return p->blame == BLAME_REFUSED || p->blame == BLAME_UNKNOWN;
}

static enum rank
rank_of(const struct preview *p)
{
    unsigned status = p->head.status;

    if (p->blame == BLAME_STORED)
        return RANK_NOT_STORED;
    if (p->blame == BLAME_MODEL)
        return status >= 500 || status == 429 || status == 408 ? RANK_RETRYABLE : RANK_NO_MODEL;
    return p->blame == BLAME_SERVER ? RANK_RETRYABLE : RANK_FINAL;
}

void
failover_on_retry(struct exchange *x, enum reason r)
{
    struct preview *p = x->failover->preview;
    bool is_judged = p && p->blame != BLAME_NOBODY;
    struct kept_error e = { is_judged ? rank_of(p) : RANK_RETRYABLE, NULL, r, x->to.name };

    if (!p && inner_is_barred(x, x->attempt.endpoint)) /* skipping a target is no error */
        return;
    if (is_judged && preview_complete_error(p))
        e.response = p;
    else if (reason_info(r)->status == 0)
        e.reason = REASON_UPSTREAM_BROKE;
    if (e.rank > x->failover->kept.rank)
        x->failover->kept = e;
}

/* Ends the last attempt with r, and sends the caller the error that was kept from an earlier
 * target. */
static void
send_kept(struct exchange *x, enum reason r)
{
    struct kept_error e = x->failover->kept;
    struct head *h = e.response ? &e.response->head : NULL;

    GS_ASSERT(e.rank != RANK_NONE);
    x->failover->kept.rank = RANK_NONE;
    attempt_cancel(x, r);
    x->to.name = e.target;
    if (!h) {
        exchange_fail(x, e.reason,
                      gs_arena_printf(&x->arena, "%s, endpoint %s, and no fallback could serve",
                                      reason_info(e.reason)->text, e.target));
        return;
    }
    if (!side_accepts(x->downstream, h)) {
        exchange_fail(x, REASON_CLIENT_HEAD_LIMIT, NULL);
        return;
    }
    x->llm = NULL; /* an error has no tokens */
    if (h->framing != FRAMING_NONE) {
        h->framing = FRAMING_LENGTH;
        h->has_length = true;
        h->length = e.response->len;
    }
    exchange_reply(x, &(struct reply){ e.reason, h, gs_slice(e.response->body, e.response->len),
                                       .is_of_endpoint = true });
}

bool
failover_on_own_error(struct exchange *x, enum reason r)
{
    const struct kept_error *e = &x->failover->kept;

    if (r == REASON_DENIED
            ? e->rank < RANK_FINAL
            : e->rank < RANK_RETRYABLE || !e->response || reason_info(r)->status < 500)
        return false;
    send_kept(x, r);
    return true;
}

void
failover_record_refusal(struct exchange *x, unsigned status, enum reason r)
{
    x->result.status = status;
    x->attempt.caller_erred = origin_has_callers_key(x);
    result_response(x, status, r);
}

static bool
is_at_fallback(const struct exchange *x)
{
    const struct subset *s = x->route.subset;

    for (size_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->endpoints[i];

        if (e->priority < x->attempt.endpoint->priority && endpoint_serves(e, x->model) &&
            !inner_is_barred(x, e))
            return true;
    }
    return false;
}

/* Should another target get the request after this error? An error that blames the request usually
 * ends the call. But a fallback may refuse what the preferred target accepts, such as a long
 * prompt. So if a fallback returns such an error, the request goes to another target, even to an
 * ejected one. That target either serves the request, or returns an error that the caller can
 * retry. */
static bool
wants_next(const struct exchange *x, const struct preview *p)
{
    /* A 403 of a service of the mesh means that a policy has refused the prompt. The prompt must
     * not go to an outside provider instead. */
    if (ends_call(p) || (x->attempt.is_inner && p->head.status == 403))
        return false;
    /* The request names a stored object that this target lacks. Try the next target even if it has
     * recently sent no content (silence.h), because it may be the only one that has the object. */
    if (p->blame == BLAME_STORED)
        return true;
    if (stays_at_home(x))
        return false;
    /* No untried target is left, except perhaps silent ones, which have recently sent no content
     * (silence.h). Try those only if the current target is a fallback that is broken. */
    if (!find_next(x))
        return is_at_fallback(x) &&
               (refusal_of(x, p->blame) != REASON_NONE ||
                (p->head.status >= 500 && outlier_is_ejected(x->attempt.tracker)));
    if (p->blame == BLAME_REQUEST || (p->blame == BLAME_KEY && !x->attempt.has_key))
        return is_at_fallback(x) && x->failover->kept.rank != RANK_NOT_STORED;
    return true;
}

/* Records the error response for the target that has sent it. Returns the reason with which the
 * attempt ends. */
static enum reason
record_error(struct exchange *x, const struct preview *p)
{
    enum reason r = refusal_of(x, p->blame);

    if (r != REASON_NONE) {
        failover_record_refusal(x, p->head.status, r);
        return r;
    }
    r = p->head.status < 400 ? REASON_STREAM_ERROR : REASON_NONE;
    x->result.status = p->head.status;
    x->attempt.caller_erred = p->blame != BLAME_SERVER;
    result_response(x, x->result.status, REASON_NONE);
    if (p->blame == BLAME_SERVER && !x->attempt.is_inner &&
        (x->result.status == 429 || x->result.status == 503))
        cooling_on_response(x->worker, x->attempt.endpoint, &x->retries.tried, &p->head,
                            x->attempt.asked_delay_ms, true);
    return r;
}

/* A target that is drained or has weight 0 gets no new work, but still has what it has stored. So
 * those targets are asked when all others lack the object. That is no retry, because a service
 * with one target left has none. Returns true if the request has gone to such a target. */
static bool
ask_drained(struct exchange *x, enum reason r)
{
    const struct subset *s = x->route.subset;

    while (x->failover->others_asked < s->other_count && x->body.state == BODY_KEPT) {
        const struct endpoint *e = s->others[x->failover->others_asked++];

        if (!endpoint_serves(e, x->model) || !affinity_endpoint(x->root, s, e->hash))
            continue;
        failover_on_retry(x, r);
        retries_undo_attempt(x);
        attempt_cancel(x, r);
        x->result.status = 0;
        x->affinity.session = e->hash;
        steps_restart(x, STEP_PICK);
        return true;
    }
    return false;
}

bool
failover_on_response(struct exchange *x, const struct head *h)
{
    struct preview *p = x->failover->preview;
    enum reason r = REASON_NONE;
    bool is_ordinary;

    if (p->blame == BLAME_NOBODY)
        return attempt_judge_status(x, h);
    if (h->status == 404 && x->failover->storage != STORAGE_NONE) {
        p->blame = BLAME_STORED;
        x->attempt.unknown_code = 0;
    }
    x->attempt.lacks_object = p->blame == BLAME_STORED;
    x->failover->has_left_home |= x->attempt.lacks_object;
    is_ordinary = h->status >= 400 && (p->blame == BLAME_SERVER || p->blame == BLAME_REQUEST ||
                                       p->blame == BLAME_UNKNOWN);
    if (is_ordinary && (exchange_retries(x) != x->route.subset->failover || h->status == 508)) {
        if (attempt_judge_status(x, h)) /* `retries` of the rule decides */
            return true;
    } else {
        r = record_error(x, p);
        if (wants_next(x, p) && attempt_fail_over(x, r))
            return true;
        if (p->blame == BLAME_STORED && ask_drained(x, r))
            return true;
    }
    x->result.status = h->status;
    x->result.reason = r;
    if (ends_call(p) || x->failover->kept.rank < rank_of(p) ||
        (rank_of(p) == RANK_RETRYABLE && !x->failover->kept.response))
        return false;
    send_kept(x, r);
    return true;
}

void
failover_on_attempt_end(struct exchange *x, enum reason r)
{
    struct failover *f = x->failover;
    struct preview *p = f->preview;

    if (!p)
        return;
    f->preview = NULL;
    preview_stop(p);
    if (r == REASON_STREAM_ERROR && p->blame != BLAME_NOBODY && p->blame != BLAME_SERVER)
        x->attempt.caller_erred =
            refusal_of(x, p->blame) == REASON_NONE || x->attempt.has_callers_key;
    if (r == REASON_STREAM_ERROR && p->blame == BLAME_MODEL && f->tracks_silence &&
        x->time.responded_ns)
        silence_on_error(&x->worker->proxy->silences, f->key, preview_waited_ms(p),
                         x->worker->loop->now_ms);
    if (p->head.status >= 300 || p->blame != BLAME_NOBODY)
        return;
    if (f->tracks_silence)
        record_silence(x, p, r);
    if (r == REASON_CLIENT_LEFT && !p->has_content && !p->has_ended)
        /* The caller has left after the headers but before any content, so the status must not
         * count as a success. */
        x->result.status = 0;
}
