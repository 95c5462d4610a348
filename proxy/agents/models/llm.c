/* llm.c - measures the tokens and the timing of model responses. It decides which responses to
 * read, feeds them to tokens.c, and estimates what a response does not report. In the end,
 * llm_settle() charges the budgets, and llm_end() updates the metrics. */
#include "proxy/agents/models/llm.h"

#include <gossamer/limits/agents.h>
#include <gossamer/limits/spending.h>

#include "proxy/agents/budgets/background.h"
#include "proxy/agents/budgets/billing.h"
#include "proxy/agents/budgets/reservation.h"
#include "proxy/agents/budgets/unknown_paths.h"
#include "proxy/agents/models/hide.h"
#include "proxy/agents/models/outcome.h"
#include "proxy/agents/models/watch.h"
#include "proxy/agents/providers/failover.h"
#include "proxy/agents/providers/unknown_error.h"
#include "proxy/agents/read/blame.h"
#include "proxy/agents/read/form_read.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/agents/read/unframe.h"
#include "proxy/exchange/hold.h"
#include "proxy/exchange/request.h"

#define ERROR_BYTES 2048
/* A stream gets a cache for the common parts of its events (struct tokens_cache) only if the
 * events are less than this time apart, because the cache saves time but costs memory. */
#define BUSY_GAP_NS 1000000000

/* Instead of a real struct llm_watch, x->llm may point to one of the two markers below, which are
 * never written. That saves most requests the memory for a struct of their own. */
/* Marks a JSON response on a path that is not known as a model's. Its first bytes decide whether it
 * is read for tokens. */
static struct llm_watch undecided;
/* Marks a streamed response to another node. It may get a trailer with the token usages that this
 * node has already counted. */
static struct llm_watch reporting;

static bool
is_watching(const struct exchange *x)
{
    return x->llm && x->llm != &undecided && x->llm != &reporting;
}

static bool
is_measured(const struct exchange *x)
{
    return x->stat != NO_ID && exchange_is_in_charge(x) && !x->worker->root->settings.llm_ignored;
}

static struct stat_model *
stats_of(struct exchange *x, const char *model)
{
    return stat_table_model(x->worker->stats, x->token_cell ?: x->cell, model);
}

/* Should the response's tokens be read? They are if the metrics need them, or if a budget counts
 * them. */
static bool
is_wanted(const struct exchange *x)
{
    return is_measured(x) || x->route.counts_tokens;
}

static bool
is_json(const struct head *response)
{
    return gs_slice_starts_nocase(head_value(response, GS_SLICE("content-type")),
                                  GS_SLICE("application/json"));
}

/* In the mesh, a path that only resembles a provider's is usually that of another application. But
 * a service with a budget of tokens may well be a gateway that has a provider's paths. */
static bool
may_call_model(const struct exchange *x, enum llm_path path)
{
    if (path == LLM_PATH_MODEL || (path == LLM_PATH_PROVIDER && x->route.counts_tokens))
        return true;
    return !x->route.egress && (api_holds_for(x->route.service) || x->route.is_inner);
}

static void
watch_form(struct exchange *x)
{
    struct form f;

    if (form_read_init(&f, head_value(&x->head, GS_SLICE("content-type"))))
        x->llm->form = memcpy(gs_arena_alloc(&x->arena, sizeof(f)), &f, sizeof(f));
}

/* A cancellation returns the stored response too. */
void
llm_on_poll(struct exchange *x)
{
    if (!api_has_path(API_STORED_PATH, x->head.path) || billing_of(&x->head) != BILLING_FREE ||
        !exchange_is_in_charge(x))
        return;
    x->llm = gs_arena_zalloc(&x->arena, sizeof(*x->llm));
    x->llm->is_poll = true;
    request_wish(x, REQUEST_UNCOMPRESSED);
}

void
llm_on_request(struct exchange *x)
{
    const struct head *h = &x->head;
    enum llm_path path = is_wanted(x) ? api_path_of(h->path)->kind : LLM_PATH_OTHER;

    /* If a budget counts the tokens, ask for an uncompressed response whatever the path is, because
     * a caller could disguise the path of a model call. */
    if (x->route.counts_tokens)
        request_wish(x, REQUEST_UNCOMPRESSED);
    if (path == LLM_PATH_OTHER && gs_slice_ends(h->path, GS_SLICE("/cancel")))
        llm_on_poll(x);
    if (path == LLM_PATH_OTHER || !may_call_model(x, path))
        return;
    x->llm = gs_arena_zalloc(&x->arena, sizeof(*x->llm));
    /* If the path only suggests that this is a model call, llm_on_body() normally decides by the
     * body. But a caller can mislead that test. So if a budget counts the tokens, we treat the
     * request as a model call without looking at its body. */
    x->llm->is_model =
        path == LLM_PATH_MODEL || (x->route.counts_tokens && path != LLM_PATH_NO_PROMPT &&
                                   !(api_path_of(h->path)->traits & API_UPLOAD));
    x->llm->has_no_prompt = path == LLM_PATH_NO_PROMPT;
    if (api_path_of(h->path)->traits & API_UNNAMED)
        watch_form(x);
    request_wish(x, REQUEST_UNCOMPRESSED);
}

void
llm_on_upload(struct exchange *x, struct gs_slice bytes)
{
    if (x->llm->form)
        form_read_feed(x->llm->form, bytes);
}

void
llm_on_body(struct exchange *x, struct gs_slice first)
{
    if (!is_wanted(x) || x->result.status != 0)
        return;
    /* The path has already shown what kind of request this is, so the body does not matter. */
    if (is_watching(x) && (x->llm->is_model || x->llm->has_no_prompt || x->llm->is_poll))
        return;
    x->body.has_prompt = llm_is_prompt(first);
    if (is_watching(x))
        x->llm->is_model = x->body.has_prompt;
}

/* ---- what an endpoint has done before ---- */

static uint64_t
habit_of(const struct exchange *x, struct gs_slice what)
{
    return gs_hash(what.ptr, what.len, x->attempt.endpoint->hash ^ x->worker->opts->seed);
}

static bool
has_habit(const struct exchange *x, uint64_t habit)
{
    return habits_have(&x->worker->proxy->habits, habit);
}

static void
learn_habit(const struct exchange *x, uint64_t habit)
{
    habits_put(&x->worker->proxy->habits, habit, &x->worker->loop->rng);
}

/* Counts a response with the status 200 as a failure. */
static void
fail(struct exchange *x, enum reason r, enum blame blame)
{
    x->result.reason = r;
    x->attempt.caller_erred = blame != BLAME_SERVER;
}

/* If its runner dies, a server may end the stream like a complete one, and the caller has half an
 * answer. But some servers never mark the end, so a stream has failed only if its endpoint has
 * marked one before. That ejects nothing, because a caller can cause it: Gemini lets a request
 * select the fields of its response. */
static void
check_end(struct exchange *x)
{
    const struct llm_watch *l = x->llm;

    if (l->marks_end == 0 || tokens_has_ended(&l->tokens) || x->result.reason != REASON_NONE ||
        !has_habit(x, l->marks_end))
        return;
    fail(x, REASON_UPSTREAM_CUT, BLAME_REQUEST);
}

/* ---- hiding the usage ---- */

void
llm_hide_usage(struct exchange *x, struct head *h)
{
    if (!is_watching(x) || x->llm->is_unreadable || h->framing == FRAMING_NONE)
        return;
    x->llm->hides_usage = true;
    h->framing = h->framing == FRAMING_LENGTH ? FRAMING_CHUNKED : h->framing;
    h->has_length = false;
}

/* ---- on the node of an instance: see relayed.h ---- */

static struct relayed_list
counted_here(const struct exchange *x)
{
    return relayed_since(&x->worker->proxy->relayed,
                         snapshot_service(x->worker->root, x->service_id), x->attempt.started_ns);
}

/* Builds the field gossamer-counted. It lists the token usages of model calls that this node has
 * counted since the attempt began, so that the caller's node does not count them again if the
 * instance passes them on. Returns false if there are none. */
static bool
report_counted(struct exchange *x, struct field *out)
{
    struct relayed_list l;

    if (!relayed_is_possible(&x->worker->proxy->relayed, x->attempt.started_ns))
        return false;
    l = counted_here(x);
    *out = relayed_write(&l, &x->arena);
    return l.count > 0;
}

static void
begin_report(struct exchange *x, struct head *h)
{
    struct field counted;

    if (h->framing >= FRAMING_CHUNKED) {
        x->llm = &reporting;
    } else if (report_counted(x, &counted)) {
        head_keep(h, &x->arena);
        h->fields[h->count++] = counted;
    }
}

void
llm_before_end(struct exchange *x)
{
    struct field counted;

    if (is_watching(x)) {
        check_end(x);
        x->llm->is_complete = x->result.reason != REASON_UPSTREAM_CUT;
        hide_release(x);
    } else if (x->llm == &reporting && report_counted(x, &counted)) {
        side_trailers(x->downstream, &(struct head){ .fields = &counted, .count = 1 });
    }
}

/* ---- on the node of the caller ---- */

static void
watch(struct exchange *x)
{
    if (!is_watching(x))
        x->llm = gs_arena_zalloc(&x->arena, sizeof(*x->llm));
}

static bool
read_report(struct exchange *x, const struct head *h)
{
    struct relayed_list l;

    if (!x->attempt.mesh || !relayed_read(h, &l))
        return false;
    watch(x);
    x->llm->counted = memcpy(gs_arena_alloc(&x->arena, sizeof(l)), &l, sizeof(l));
    return true;
}

bool
llm_on_trailers(struct exchange *x, const struct head *t)
{
    /* The response has trailers of its own, and a message can have only one set, so this node
     * cannot add its trailer gossamer-counted. */
    if (x->llm == &reporting)
        x->llm = NULL;
    else if (is_watching(x))
        hide_release(x);
    return !read_report(x, t);
}

/* Does the request fetch a stored response? That repeats the usage of the call that created it, so
 * it must not be counted again. */
static bool
is_replay(const struct head *h)
{
    return h->idempotent && api_has_path(API_STORED_PATH, h->path);
}

static bool
is_stream(const struct llm_watch *l)
{
    return l->tokens.events || l->tokens.is_list;
}

enum framing_of_model { AS_DOCUMENT, AS_EVENTS, AS_LIST, AS_AWS_FRAMES };

/* How the body of the response is divided into documents. This runs for most responses, so the rare
 * formats are tested only if the call looks like a prompt. */
static enum framing_of_model
framing_of(const struct exchange *x, const struct head *h)
{
    struct gs_slice type;

    if (head_is_event_stream(h))
        return AS_EVENTS;
    if (!x->llm && !x->body.has_prompt && !x->route.counts_tokens)
        return AS_DOCUMENT;
    type = head_value(h, GS_SLICE("content-type"));
    if (gs_slice_starts_nocase(type, GS_SLICE("application/json")))
        return api_path_of(x->head.path)->traits & API_ARRAY ? AS_LIST : AS_DOCUMENT;
    if (gs_slice_starts_nocase(type, GS_SLICE("application/x-ndjson")))
        return api_path_of(x->head.path)->kind != LLM_PATH_OTHER ? AS_LIST : AS_DOCUMENT;
    if (gs_slice_starts_nocase(type, GS_SLICE(UNFRAME_AWS_TYPE)))
        return api_path_of(x->head.path)->kind != LLM_PATH_OTHER ? AS_AWS_FRAMES : AS_DOCUMENT;
    return AS_DOCUMENT;
}

/* Most models of Bedrock's InvokeModel have their count only in these headers. */
static void
read_count_headers(struct tokens *t, const struct head *h)
{
    uint64_t input = UINT64_MAX, output = 0;

    GS_VEC_EACH(const struct gs_slice, name, api_words(API_INPUT_HEADER))
        (void)gs_slice_to_u64(head_value(h, *name), &input);
    GS_VEC_EACH(const struct gs_slice, name, api_words(API_OUTPUT_HEADER))
        (void)gs_slice_to_u64(head_value(h, *name), &output);
    GS_VEC_EACH(const struct gs_slice, name, api_words(API_TIER_HEADER)) {
        if (head_find(h, *name))
            tokens_assume_tier(t, head_value(h, *name));
    }
    if ((input | output) <= UINT32_MAX)
        tokens_assume(t, (uint32_t)input, (uint32_t)output);
}

static void
use_framing(struct exchange *x, enum framing_of_model framing)
{
    struct llm_watch *l = x->llm;

    l->tokens.events = framing == AS_EVENTS;
    l->tokens.is_list = framing >= AS_LIST;
    if (framing == AS_AWS_FRAMES) {
        l->aws = gs_arena_zalloc(&x->arena, sizeof(*l->aws));
        l->aws->is_wrapped = api_path_of(x->head.path)->traits & API_BASE64;
    }
}

static bool
is_stream_of_provider(const struct exchange *x)
{
    const struct service *s = x->route.service;
    bool serves_models;

    if (service_is_external(s))
        return true;
    serves_models = s->has_models || (x->body.has_prompt && x->llm->tokens.is_list);
    return serves_models && api_path_of(x->head.path)->operation;
}

/* Notices a successful POST to a provider on a path that is in no block of apis.def, which may be a
 * new API. A target may just as well be a payment service. So it counts as a provider only if its
 * configuration or the request suggests that, or if it has answered a call to a model before. */
static void
notice_unknown(struct exchange *x)
{
    const struct api_path *p = api_path_of(x->head.path);
    const struct origin *o = x->attempt.endpoint->origin;
    uint64_t has_models = habit_of(x, GS_SLICE("has models"));
    bool suggests_provider;

    if (p->kind >= LLM_PATH_PROVIDER && is_watching(x) && x->llm->is_model)
        learn_habit(x, has_models);
    if (p->end.len > 0 || x->call || x->attempt.is_inner ||
        !gs_slice_eq(x->head.method, GS_SLICE("POST")))
        return;
    suggests_provider = !o || o->apis || x->body.has_prompt || x->route.counts_tokens;
    if (!suggests_provider && !has_habit(x, has_models))
        return;
    cost_count_unknown(x);
    watch(x);
    x->llm->is_unknown = x->llm->has_no_prompt = true;
}

void
llm_on_response(struct exchange *x, struct head *h)
{
    enum framing_of_model framing;
    const struct field *coding;
    bool is_streamed = h->status == 200 && h->framing >= FRAMING_CHUNKED;
    bool events, is_compressed;

    if (is_watching(x) && x->llm->is_poll) {
        x->llm->is_unreadable = h->status != 200 || billing_chooses_format(&x->head);
        x->llm->tokens.events = head_is_event_stream(h);
        return;
    }
    /* A model may send its headers at once, and then think for a minute. So for a streamed body, we
     * do not take the arrival of the headers as the time of the answer. */
    if (is_streamed && !x->head.idempotent &&
        (x->llm || api_path_of(x->head.path)->kind >= LLM_PATH_PROVIDER))
        x->time.answered_ns = 0;
    if (h->status == 200 && exchange_is_for_node(x) && !exchange_is_at_holder(x) &&
        h->tunnel == TUNNEL_NONE)
        begin_report(x, h);
    if (h->status / 100 == 2 && is_measured(x) && !x->route.egress &&
        api_holds_for(x->route.service))
        notice_unknown(x);
    if (x->route.has_turn) {
        watch(x);
        x->llm->is_unknown = x->llm->has_no_prompt = true;
    }
    /* If the node has asked for the usage (x->prompt), it must read the stream to hide that event,
     * even if a reload has turned the metrics off since. */
    if (h->status != 200 || !(is_wanted(x) || x->prompt) || is_replay(&x->head)) {
        x->llm = x->llm == &reporting ? x->llm : NULL;
        return;
    }
    framing = framing_of(x, h);
    events = framing != AS_DOCUMENT;
    if (is_watching(x) && x->llm->has_no_prompt && !events && !is_json(h)) { /* such as audio */
        x->llm = NULL;
        return;
    }
    coding =
        events || x->llm || x->body.has_prompt ? head_find(h, GS_SLICE("content-encoding")) : NULL;
    is_compressed = coding && !gs_slice_eq_nocase(coding->value, GS_SLICE("identity"));
    if (!events && !x->llm && !is_compressed) {
        if (!x->head.idempotent && is_json(h))
            x->llm = &undecided;
        if (x->llm && h->has_own_field)
            (void)read_report(x, h);
        return;
    }
    watch(x);
    x->llm->is_unreadable = is_compressed;
    x->llm->is_model = x->llm->is_model || (is_compressed && x->body.has_prompt);
    use_framing(x, framing);
    if (x->llm->form && !x->to.model)
        x->to.model = form_read_model(x->llm->form);
    if (!events && x->attempt.endpoint->origin)
        read_count_headers(&x->llm->tokens, h);
    x->llm->is_provider = x->llm->is_model || (events && is_stream_of_provider(x));
    if (events && x->llm->is_provider && !is_compressed &&
        api_path_of(x->head.path)->billing == BILLING_COUNTED)
        x->llm->marks_end = habit_of(x, api_path_of(x->head.path)->end);
    if (events && !x->attempt.endpoint->origin)
        x->llm->from = worker_endpoint(x->worker, x->attempt.endpoint);
    if (h->has_own_field)
        (void)read_report(x, h);
}

static struct relayed_usage
usage_hash(const struct tokens *t)
{
    uint64_t both = tokens_count(t, TOKENS_INPUT) << 32 ^ tokens_count(t, TOKENS_OUTPUT);
    uint32_t counts = (uint32_t)(both * UINT64_C(0x9e3779b97f4a7c15) >> 32) | 1;

    return (struct relayed_usage){ counts, t->id != 0 ? (counts ^ (uint32_t)t->id) | 1 : 0 };
}

static void
announce(struct exchange *x)
{
    struct relayed_usage usage = usage_hash(&x->llm->tokens), *last = &x->llm->announced;

    if (exchange_is_at_holder(x)) /* the caller's node does this, because only there is the agent */
        return;
    if (usage.counts != last->counts || usage.with_id != last->with_id)
        relayed_put(&x->worker->proxy->relayed, x->service_id, exchange_billed_name(x),
                    x->time.started_ns, usage);
    *last = usage;
}

void
llm_prefetch(const struct exchange *x)
{
    if (!is_watching(x))
        return;
    __builtin_prefetch(&x->time.moved_ms);
    __builtin_prefetch(&x->result.sent);
    __builtin_prefetch(&x->affinity.announcement);
    gs_cache_prefetch(x->llm, sizeof(*x->llm));
    gs_cache_prefetch(x->llm->tokens.cache, sizeof(*x->llm->tokens.cache));
}

static void
keep_piece(struct exchange *x, struct gs_slice bytes)
{
    struct llm_watch *l = x->llm;

    if (!l->error)
        l->error = gs_arena_bytes(&x->arena, ERROR_BYTES);
    if ((l->error_len += bytes.len) <= ERROR_BYTES)
        memcpy(l->error + l->error_len - bytes.len, bytes.ptr, bytes.len);
}

/* Keeps the bytes of a document that is still incomplete. The document may turn out to be an error,
 * and judge_error() then needs it from its beginning. */
static void
keep_incomplete(struct exchange *x, struct gs_slice bytes)
{
    const char *newline = x->llm->tokens.events ? memrchr(bytes.ptr, '\n', bytes.len) : NULL;
    struct gs_slice line = gs_slice_from(bytes, newline ? (size_t)(newline + 1 - bytes.ptr) : 0);
    bool is_new = newline && gs_slice_starts(line, GS_SLICE("data:"));

    if (is_new)
        x->llm->error_len = 0;
    keep_piece(x, is_new ? line : bytes);
}

/* The response has reported an error after its 200. This fails the exchange, and decides whether
 * the target is to blame. An error that is too long to keep never counts against the target,
 * because a caller can cause one if the provider repeats the request in it. */
static void
judge_error(struct exchange *x, struct gs_slice bytes)
{
    struct llm_watch *l = x->llm;
    char exception[UNFRAME_ERROR_BYTES];
    bool is_of_request;
    struct blamed b;

    if (l->error_len > 0) {
        keep_piece(x, bytes);
        bytes = gs_slice(l->error, l->error_len);
    }
    if (l->error_len > ERROR_BYTES && !x->attempt.is_error_cut)
        counter_add(&x->worker->counters.llm_long_errors, 1);
    if (l->error_len > ERROR_BYTES)
        bytes = GS_SLICE("");
    b = blame_stream_error(unframe_aws_error(l->aws, bytes, exception));
    /* An instance is ejected only if it fails more often than its peers, so an unknown error may
     * count against it. */
    is_of_request = l->error_len > ERROR_BYTES ||
                    (b.blame == BLAME_UNKNOWN ? x->to.origin[0] : blame_may_be_callers(b.blame));
    if (b.blame == BLAME_UNKNOWN && x->failover && l->error_len <= ERROR_BYTES)
        unknown_error_record(x, b.code);
    fail(x, REASON_STREAM_ERROR, is_of_request ? BLAME_REQUEST : BLAME_SERVER);
}

/* Is this the response of a model? The node reads every stream, because a model may have any path,
 * but most streams are something else. */
static bool
is_of_model(const struct llm_watch *l)
{
    return l->is_model || l->tokens.has_model || l->tokens.has_usage;
}

/* Call it after tokens.c has read these bytes. `events` is the number of events with generated text
 * that have ended in them. */
static void
on_read(struct exchange *x, struct gs_slice bytes, size_t events)
{
    uint64_t now_ns = x->worker->loop->now_ns;
    struct llm_watch *l = x->llm;

    for (; events > 0; events--) {
        if (l->model) {
            gs_hist_add(&l->model->times[TIME_GAP], (now_ns - l->token_ns) / 1000);
        } else if (is_of_model(l) && is_measured(x) && !exchange_is_to_holder(x)) {
            l->model = stats_of(x, l->tokens.model);
            gs_hist_add(&l->model->times[TIME_FIRST_TOKEN], (now_ns - x->time.started_ns) / 1000);
        }
        if (!l->tokens.cache && l->text_events > 0 && now_ns - l->token_ns < BUSY_GAP_NS &&
            (l->model || exchange_is_to_holder(x)))
            l->tokens.cache = gs_arena_zalloc(&x->arena, sizeof(*l->tokens.cache));
        l->token_ns = now_ns;
        l->text_events++;
    }
    /* Record the usage before the caller gets it. The caller may be an agent that passes the
     * response on at once, and the tokens must not be counted twice (relayed.h). */
    if (l->tokens.has_usage && !l->tokens.is_first_count && !l->tokens.is_running_count)
        announce(x);
    if (!l->is_provider || x->result.reason == REASON_STREAM_ERROR)
        return;
    if (l->tokens.has_error)
        judge_error(x, bytes);
    else if (l->tokens.doc.depth == 0)
        l->error_len = 0;
    else if (bytes.len > 0)
        keep_incomplete(x, bytes);
}

/* Reads a part of the response's body for tokens and errors. Returns how many bytes it has read,
 * which may be fewer than it was given. */
static size_t
read_some(struct exchange *x, struct gs_slice bytes)
{
    struct llm_watch *l = x->llm;
    bool keeps_event = l->error_len > 0 && l->tokens.events;
    const char *next = keeps_event ? memmem(bytes.ptr, bytes.len, "\ndata:", 6) : NULL;
    uint32_t messages = l->tokens.messages;
    struct tokens_step s;

    /* The start of an event is kept in l->error. Stop before the next event, so that the kept one
     * is checked for an error on its own. */
    if (next)
        bytes.len = (size_t)(next + 1 - bytes.ptr);
    s = l->aws ? (struct tokens_step){ unframe_feed_aws(l->aws, &l->tokens, bytes), bytes.len }
               : tokens_feed_step(&l->tokens, bytes);
    bytes.len = s.used;
    if (is_stream(l) ? l->tokens.messages != messages : l->tokens.doc.depth > 0) {
        l->longest_wait_ns = llm_longest_wait_ns(x);
        l->content_ns = x->worker->loop->now_ns;
    }
    on_read(x, bytes, s.events);
    if (l->hides_usage)
        hide_pass_events(x, bytes, s);
    return s.used;
}

bool
llm_on_data(struct exchange *x, struct gs_slice bytes)
{
    if (x->llm == &undecided) {
        x->llm = NULL;
        if (memmem(bytes.ptr, bytes.len, "\"model\"", 7))
            watch(x);
    }
    if (!is_watching(x) || x->llm->is_unreadable)
        return true;
    if (x->llm->is_poll)
        (void)tokens_feed(&x->llm->tokens, bytes);
    while (bytes.len > 0 && !x->llm->is_poll)
        bytes = gs_slice_from(bytes, read_some(x, bytes));
    return !x->llm->hides_usage;
}

/* Returns true if the instance has only passed on a model's response whose tokens are counted
 * elsewhere (relayed.h). We detect that by comparing token counts, which is impossible if the
 * stream has ended early or has no count. In that case we assume the same result as for the
 * instance's previous stream. */
static bool
is_relayed(struct exchange *x)
{
    struct relayed *here = &x->worker->proxy->relayed;
    struct llm_watch *l = x->llm;
    struct relayed_list local;
    bool found = false;

    if (l->tokens.has_usage && l->counted) {
        found = relayed_has(l->counted, usage_hash(&l->tokens));
    } else if (l->tokens.has_usage && !x->attempt.mesh && !x->to.origin[0] &&
               relayed_is_possible(here, x->attempt.started_ns)) {
        local = counted_here(x);
        found = relayed_has(&local, usage_hash(&l->tokens));
    }
    if (l->from && (found || (l->is_complete && l->tokens.has_usage)))
        l->from->relays = found;
    return l->from ? l->from->relays : found;
}

static bool
expects_usage(const struct exchange *x)
{
    const struct llm_watch *l = x->llm;

    if (!l->is_model)
        return l->tokens.has_usage || (l->tokens.has_model && is_stream(l));
    if (x->result.status == 200)
        return !l->tokens.has_error || l->text_events > 0;
    return outcome_is_abandoned(x);
}

/* Returns true if the response has ended before it had reported its complete token usage. It
 * returns false if the caller has disconnected before any usage arrived, because we cannot
 * distinguish that from an SDK that has the whole answer and does not wait for the last chunk. */
static bool
is_partial(const struct exchange *x)
{
    const struct llm_watch *l = x->llm;
    const struct tokens *t = &l->tokens;

    if (t->has_usage)
        return t->is_first_count || (t->is_running_count && (!l->is_complete || t->has_error));
    return l->text_events > 0 &&
           (t->has_error || (!l->is_complete && x->result.reason != REASON_CLIENT_LEFT));
}

/* Estimates the input or output tokens that the usage lacks. An event with text has about one
 * token. */
static uint64_t
estimate_of(const struct exchange *x, enum stat_tokens kind)
{
    const struct llm_watch *l = x->llm;
    uint64_t counted = tokens_count(&l->tokens, kind);

    /* The request is not for a model, so estimate nothing. Its events may be those of a model call
     * that an agent has made and passes on. */
    if (!l->is_model && !x->body.has_prompt)
        return 0;
    if (kind == TOKENS_INPUT)
        return counted == 0 ? estimate_tokens(&x->body.prompt, x->result.received) : 0;
    if (x->result.status != 200 && outcome_is_abandoned(x))
        return reservation_unseen_output(x);
    return l->text_events > counted ? l->text_events - counted : 0;
}

/* Does the provider go on with the response in the background? A stream that is cut shows the same
 * status as one in the background, so for a stream the request must have asked for that. */
static bool
is_pending(const struct exchange *x)
{
    const struct llm_watch *l = x->llm;
    bool has_asked = x->body.seen && x->body.seen->is_background;

    if (!(l->tokens.is_running || has_asked) || l->is_poll || x->result.status != 200 ||
        l->tokens.has_error || !(api_path_of(x->head.path)->traits & API_BACKGROUND))
        return false;
    return l->tokens.is_running ? has_asked || !is_stream(l) : !l->tokens.has_usage;
}

static bool
needs_estimate(const struct exchange *x)
{
    return is_pending(x) || (x->llm->tokens.has_usage ? is_partial(x) : expects_usage(x));
}

static struct model_use
use_of(const struct exchange *x)
{
    struct model_use u = { x->llm->tokens.model, tokens_billed(&x->llm->tokens),
                           .tier = tokens_tier(&x->llm->tokens),
                           .surcharges = x->llm->tokens.surcharges };

    if (is_pending(x))
        return (struct model_use){ u.model, .estimated = reservation_tokens(x), .tier = u.tier };
    u.is_of_images_api = api_path_of(x->head.path)->traits & API_PICTURES;
    if (u.is_of_images_api && u.exact.extras[EXTRA_IMAGE_OUTPUT] == 0)
        u.exact.extras[EXTRA_IMAGE_OUTPUT] = (uint32_t)u.exact.n[PRICE_OUTPUT];
    if (needs_estimate(x)) {
        u.estimated.n[PRICE_INPUT] = estimate_of(x, TOKENS_INPUT);
        u.estimated.n[PRICE_OUTPUT] = estimate_of(x, TOKENS_OUTPUT);
    }
    return u;
}

/* Counts a response whose token usage is missing (`mark` is TOKENS_UNKNOWN) or incomplete
 * (TOKENS_PARTIAL). */
static void
count_estimate(const struct exchange *x, struct stat_model *m, enum stat_tokens mark)
{
    stat_add(&m->tokens[mark], 1);
    counter_add(&x->worker->counters.llm_no_usage, 1);
}

void
llm_count_response(struct exchange *x, const struct model_use *u, uint64_t started_ns)
{
    struct model_use timed = *u;
    struct stat_model *m;

    if (!x->cell || !is_measured(x) || x->attempt.is_inner)
        return;
    timed.started_ns = started_ns;
    m = stats_of(x, u->model);
    gs_hist_add(&m->times[TIME_TOTAL], (x->worker->loop->now_ns - started_ns) / 1000);
    cost_count(x, &timed, m);
    if (billed_sum(u->exact) == 0)
        count_estimate(x, m, TOKENS_UNKNOWN);
}

/* Returns true if a provider may bill the request. That is so if the request had a body and the
 * response reports no error, or if the request was abandoned (see outcome_is_abandoned()). */
static bool
may_be_billed(const struct exchange *x, const struct llm_watch *l)
{
    if (x->head.is_connect || x->result.status == 101 || x->result.received == 0)
        return false;
    if (x->result.status / 100 != 2 ||
        (x->result.has_grpc_status && x->result.reason != REASON_NONE))
        return outcome_is_abandoned(x);
    return !(l && l->tokens.has_error);
}

/* The prompt is charged only if it was sent completely, and the attempt then timed out, broke, or
 * was given up to try elsewhere (REASON_MOVED). The search for the instance that has a stored
 * response (x->call) also ends its attempts with REASON_MOVED, but those attempts cost nothing.
 *
 * A new policy, or `deregister --close`, can also end a call that its server has already got. But
 * if it was sent to another node, that node may never have passed it on. */
void
llm_on_failed_attempt(struct exchange *x, enum reason r)
{
    struct llm_watch *l = is_watching(x) ? x->llm : NULL;
    struct model_use u = { "", .estimated.n[PRICE_INPUT] =
                                   estimate_tokens(&x->body.prompt, x->result.received) };
    bool is_prompt = (l && l->is_model) || x->body.has_prompt;
    bool is_lost = r == REASON_RESPONSE_TIMEOUT || r == REASON_UPSTREAM_BROKE || r == REASON_MEMORY;
    bool is_moved = r == REASON_MOVED && !x->call;
    bool is_revoked = (reason_is_refusal(r) || r == REASON_EXCLUDED) && !x->attempt.mesh;

    if (!(is_lost || is_moved || is_revoked) || !outcome_was_delivered(x))
        return;
    if (x->attempt.is_charged || !is_prompt)
        return;
    x->attempt.is_charged = true;
    u.reason = r;
    if (r == REASON_RESPONSE_TIMEOUT) /* the provider works on, as when the caller leaves */
        u.estimated.n[PRICE_OUTPUT] = reservation_unseen_output(x);
    if (x->route.charge)
        spending_add(x->route.charge, cost_for_budgets(x, &u));
    llm_count_response(x, &u, x->attempt.started_ns);
    if (l)
        cost_add(x, &u, &l->usage);
}

/* Guesses the number of output tokens from the size of the response. This is for a response that
 * reports no token usage, and has no events with text that could be counted. */
static uint64_t
output_by_size(const struct exchange *x)
{
    uint64_t tokens = x->result.sent / SPENDING_BYTES_PER_TOKEN;

    if (api_path_of(x->head.path)->traits & API_NO_OUTPUT)
        return 0; /* embeddings are long, but have no output tokens */
    return tokens < SPENDING_UNREAD_TOKENS ? tokens : SPENDING_UNREAD_TOKENS;
}

static bool
lacks_usage_in_turn(const struct exchange *x)
{
    return x->route.has_turn && x->result.status / 100 == 2 &&
           !(is_watching(x) && tokens_is_whole(&x->llm->tokens));
}

/* A stream that is cut may have been about to report its usage. */
void
llm_end_turn(struct exchange *x)
{
    bool is_cut = x->result.is_event_stream && x->result.reason != REASON_NONE;

    if (lacks_usage_in_turn(x)) /* `cost` and the run show what the budgets were charged */
        llm_count_response(x, &(struct model_use){ "", .estimated = reservation_tokens(x) },
                           x->time.started_ns);
    unknown_paths_end_turn(x, lacks_usage_in_turn(x) && !is_cut ? UNKNOWN_LACKED_USAGE
                                                                : UNKNOWN_GO_ON);
}

void
llm_note_background(struct exchange *x)
{
    const struct tokens *t = &x->llm->tokens;
    struct model_use u;
    bool is_final;

    if (!is_watching(x) || t->id == 0 || !(x->llm->is_poll || is_pending(x)))
        return;
    u = use_of(x);
    /* A response that has failed without a usage has cost nothing. */
    is_final = (t->has_usage ? tokens_is_whole(t) : t->has_error && x->llm->is_complete) &&
               !t->is_running && !t->is_foreground;
    if (!x->llm->is_poll)
        background_remember(x, t->id, &u);
    else if (is_final)
        background_on_poll(x, t->id, &u);
}

/* Returns what to charge to the budgets. For a model call, that is the token usage that the
 * provider has reported, or else an estimate. But a caller can keep the node from recognizing a
 * model call, and some providers report no usage that the node can read. So even a request that is
 * not recognized as a model call is charged if it may have succeeded, by the size of its request
 * and response bodies. */
static struct spending_cost
cost_of_exchange(struct exchange *x, bool is_free)
{
    const struct llm_watch *l = is_watching(x) && !x->llm->is_poll ? x->llm : NULL;
    struct model_use u = l ? use_of(x) : (struct model_use){ "" };

    if (lacks_usage_in_turn(x)) /* a part of a usage is charged on top */
        u.estimated = reservation_tokens(x);
    if (lacks_usage_in_turn(x) || (l && is_pending(x)))
        return cost_for_budgets(x, &u);
    if (l && l->is_unknown && u.exact.n[PRICE_OUTPUT] == 0)
        u.estimated.n[PRICE_OUTPUT] = l->text_events ?: output_by_size(x);
    if (l && l->tokens.has_usage)
        return cost_for_budgets(x, &u);
    if (l && (l->is_model || x->body.has_prompt) && expects_usage(x)) {
        u.estimated.n[PRICE_OUTPUT] =
            GS_MAX(u.estimated.n[PRICE_OUTPUT], l->text_events ?: output_by_size(x));
        return cost_for_budgets(x, &u);
    }
    if (!may_be_billed(x, l) || is_free)
        return (struct spending_cost){ 0 };
    u.estimated.n[PRICE_INPUT] = estimate_tokens(&x->body.prompt, x->result.received);
    u.estimated.n[PRICE_OUTPUT] = output_by_size(x);
    return (struct spending_cost){ .guessed = cost_for_budgets(x, &u).estimated };
}

void
llm_settle(struct exchange *x, bool is_free)
{
    struct spending_cost cost = { 0 };

    is_free = (is_free || api_path_of(x->head.path)->kind == LLM_PATH_NO_PROMPT) && !x->call &&
              !x->head.is_grpc;
    if (!outcome_is_refused(x) && !x->result.is_free_hand_back) {
        cost = cost_of_exchange(x, is_free);
        cost.requests = 1;
    }
    cost.is_undecided = outcome_is_undecided(x);
    spending_settle(x->route.charge, cost);
}

bool
llm_is_answered(const struct exchange *x)
{
    return x->llm->tokens.is_answered;
}

bool
llm_has_text(const struct exchange *x)
{
    return is_watching(x) && x->llm->text_events > 0;
}

bool
llm_reads_content(const struct exchange *x)
{
    return is_watching(x) && x->llm->is_model && !x->llm->is_unreadable && x->result.status == 200;
}

uint64_t
llm_content_ns(const struct exchange *x)
{
    return x->llm->content_ns;
}

uint64_t
llm_longest_wait_ns(const struct exchange *x)
{
    uint64_t since_ns = GS_MAX(x->llm->content_ns, x->attempt.started_ns);

    return GS_MAX(x->llm->longest_wait_ns, x->worker->loop->now_ns - since_ns);
}

bool
llm_is_unfinished(const struct exchange *x)
{
    return x->llm->is_model && !tokens_has_ended(&x->llm->tokens);
}

static void
set_usage(struct exchange *x, const struct model_use *use)
{
    struct llm_usage *u = &x->llm->usage;

    u->model = use->model;
    u->is_estimated |= needs_estimate(x);
    if (x->llm->tokens.has_usage || billed_sum(use->estimated) > 0)
        cost_add(x, use, u);
    x->usage = x->llm->tokens.has_usage || u->input + u->output > 0 ? u : NULL;
}

void
llm_end(struct exchange *x)
{
    const struct tokens *t = &x->llm->tokens;
    struct worker *w = x->worker;
    struct stat_model *m;
    struct model_use u;

    if (!is_watching(x) || x->llm->is_poll || x->is_recorded)
        return;
    if (x->llm->marks_end != 0 && tokens_has_ended(t))
        learn_habit(x, x->llm->marks_end);
    /* The holder counts the tokens. But the caller may pass their usage on, and its own caller must
     * not count that again. */
    if (exchange_is_to_holder(x)) {
        if (t->has_usage)
            announce(x);
        return;
    }
    u = use_of(x);
    set_usage(x, &u);
    if (!x->cell || !(is_stream(x->llm) ? is_of_model(x->llm) : expects_usage(x)) ||
        (x->route.counts_tokens && !is_measured(x)))
        return;
    m = stats_of(x, t->model);
    gs_hist_add(&m->times[TIME_TOTAL], (w->loop->now_ns - x->time.started_ns) / 1000);
    if (x->attempt.is_inner || is_relayed(x)) {
        stat_add(&m->tokens[TOKENS_RELAYED], billed_sum(u.exact));
    } else if (x->llm->is_unknown && t->has_usage && !tokens_is_whole(t)) {
        /* The node has probably understood only a part of the usage, which would look cheap. */
        count_estimate(x, m, TOKENS_UNKNOWN);
    } else {
        cost_count(x, &u, m);
        if (is_pending(x))
            background_on_counted(x, t->id, &u);
        if (needs_estimate(x))
            count_estimate(x, m, is_partial(x) ? TOKENS_PARTIAL : TOKENS_UNKNOWN);
    }
    if (t->has_usage)
        announce(x);
}
