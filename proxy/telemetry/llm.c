/* llm.c - see llm.h. */
#include "proxy/telemetry/llm.h"

#include "proxy/telemetry/tokens.h"

struct llm_watch { /* in the arena of the exchange */
    struct tokens tokens;
    struct stat_model *model; /* NULL: there was no token yet */
    bool is_provider;         /* other applications use events named "error" as they like */
    uint64_t token_ns;        /* the last one */
};

static bool
is_wanted(const struct exchange *x)
{
    return x->stat != NO_ID && !x->route.inbound && !x->worker->root->settings.llm_ignored;
}

bool
llm_is_model_path(struct gs_slice path)
{
    static const char *const ends[] = { "/completions", "/embeddings", "/v1/messages",
                                        "/v1/responses", "/openai/responses" };
    ptrdiff_t query = gs_slice_find(path, '?');

    if (query >= 0)
        path.len = (size_t)query;
    for (size_t i = 0; path.len > 0 && path.ptr[path.len - 1] == 's' && i < GS_COUNT(ends); i++) {
        if (gs_slice_ends(path, gs_slice_str(ends[i])))
            return true;
    }
    return false;
}

static bool
field_starts(const struct head *h, struct gs_slice name, struct gs_slice prefix)
{
    const struct field *f = head_find(h, name);

    return f && f->value.len >= prefix.len &&
           gs_slice_eq_nocase(gs_slice_head(f->value, prefix.len), prefix);
}

bool
llm_is_signed(const struct head *h)
{
    return field_starts(h, GS_SLICE("authorization"), GS_SLICE("AWS4-")) ||
           head_find(h, GS_SLICE("signature"));
}

void
llm_ask_uncompressed(struct head *h)
{
    for (size_t i = 0; i < h->count; i++) {
        if (gs_slice_eq_nocase(h->fields[i].name, GS_SLICE("accept-encoding")))
            h->fields[i].value = GS_SLICE("identity");
    }
}

void
llm_on_request(struct exchange *x)
{
    struct head *h = &x->head;

    if (!llm_is_model_path(h->path) || !is_wanted(x))
        return;
    x->llm = gs_arena_zalloc(&x->arena, sizeof(*x->llm));
    if (!llm_is_signed(h))
        llm_ask_uncompressed(h);
}

void
llm_on_response(struct exchange *x, const struct head *h)
{
    bool is_provider = x->llm || x->route.service->kind == SERVICE_TARGETS;
    bool events;

    if (h->status != 200 || !is_wanted(x)) {
        x->llm = NULL;
        return;
    }
    events = field_starts(h, GS_SLICE("content-type"), GS_SLICE("text/event-stream"));
    if (!events && !x->llm)
        return;
    if (head_find(h, GS_SLICE("content-encoding")) &&
        !field_starts(h, GS_SLICE("content-encoding"), GS_SLICE("identity"))) {
        counter_add(&x->worker->counters.llm_no_usage, x->llm != NULL);
        x->llm = NULL;
        return;
    }
    if (!x->llm)
        x->llm = gs_arena_zalloc(&x->arena, sizeof(*x->llm));
    x->llm->tokens.events = events;
    x->llm->is_provider = is_provider;
}

void
llm_on_data(struct exchange *x, struct gs_slice bytes)
{
    struct llm_watch *l = x->llm;
    uint64_t now_ns = x->worker->loop->now_ns;

    for (size_t events = tokens_feed(&l->tokens, bytes); events > 0; events--) {
        if (l->model) {
            gs_hist_add(&l->model->times[TIME_GAP], (now_ns - l->token_ns) / 1000);
        } else {
            l->model = stat_table_model(x->worker->stats, x->cell, l->tokens.model);
            gs_hist_add(&l->model->times[TIME_FIRST_TOKEN], (now_ns - x->started_ns) / 1000);
        }
        l->token_ns = now_ns;
    }
    if (l->tokens.has_error && l->is_provider) {
        x->reason = REASON_STREAM_ERROR;
        x->attempt.caller_erred = l->tokens.blames_request;
    }
}

void
llm_end(struct exchange *x)
{
    const struct tokens *t = &x->llm->tokens;
    struct worker *w = x->worker;
    struct stat_model *m;

    if (!t->events && !t->has_model && !t->has_usage)
        return;
    m = stat_table_model(w->stats, x->cell, t->model);
    gs_hist_add(&m->times[TIME_TOTAL], (w->loop->now_ns - x->started_ns) / 1000);
    for (enum stat_tokens kind = 0; kind < TOKENS; kind++)
        stat_add(&m->tokens[kind], tokens_count(t, kind));
    counter_add(&w->counters.llm_no_usage, t->has_model && !t->has_usage);
}

const struct tokens *
llm_tokens(const struct exchange *x)
{
    return x->llm && x->llm->tokens.has_usage ? &x->llm->tokens : NULL;
}
