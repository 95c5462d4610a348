/* holder.c - writes and reads the headers between a caller's node and a holder (holder.h). */
#include "proxy/exchange/holder.h"

#include <inttypes.h>

#include <gossamer/limits/services.h>

#include "proxy/telemetry/details.h"

/* The value is "NAMESPACE,NAME=VALUE,NAME=VALUE". Streams are shared by all callers of one name and
 * version, whose other labels may differ, so each request has this header. An item that begins
 * with a colon is no label, but a note about the attempt. */
#define FIELD_FROM "gossamer-from"
#define MORE_LABELS "*" /* an item which stands for labels that are left out */
#define NOTE_LAST ":last"
#define NOTE_REROUTED ":rerouted"
#define NOTE_PAGE ":page"             /* KEY_NEVER */
#define NOTE_STRANGER ":stranger"     /* KEY_IF_NAMED */
#define NOTE_NODE_TRACE ":node-trace" /* head.has_node_trace */
#define NOTE_COMMAND ":command="      /* then caller.command */
#define NOTE_RULE ":rule="            /* then INDEX.HASH, with the hash of the rule's name */

/* ---- the caller ---- */

static bool
is_plain(struct gs_slice text)
{
    return stat_is_label(text) && gs_slice_find(text, ',') < 0 && gs_slice_find(text, '=') < 0 &&
           !gs_slice_starts(text, GS_SLICE(":"));
}

static uint64_t
hash_name(const struct route_rule *r)
{
    return r->name.len > 0 ? gs_hash(r->name.ptr, r->name.len, 0) % UINT32_MAX + 1 : 0;
}

struct field
holder_describe_call(const struct exchange *x, bool has_other, struct gs_arena *arena)
{
    const struct caller *from = x->route.from;
    GS_BUF_LOCAL(text, 2 * HOLDER_LABELS_BYTES_MAX);
    bool is_complete = true;

    (void)gs_buf_put_slice(&text, from->ns);
    GS_EACH(const struct label, l, from->labels, from->label_count) {
        bool fits = text.len + l->name.len + l->value.len < HOLDER_LABELS_BYTES_MAX;

        if (fits && is_plain(l->name) && is_plain(l->value))
            (void)gs_buf_printf(&text, ",%.*s=%.*s", GS_SLICE_FMT(l->name), GS_SLICE_FMT(l->value));
        else
            is_complete = false;
    }
    if (!is_complete)
        (void)gs_buf_put_str(&text, "," MORE_LABELS);
    if (route_is_rerouted(&x->route))
        (void)gs_buf_put_str(&text, "," NOTE_REROUTED);
    else if (x->route.rule)
        (void)gs_buf_printf(&text, "," NOTE_RULE "%u.%" PRIu64, x->route.rule_index,
                            hash_name(x->route.rule));
    if (x->route.source.key_use != KEY_ALLOWED)
        (void)gs_buf_put_str(&text, x->route.source.key_use == KEY_NEVER ? "," NOTE_PAGE
                                                                         : "," NOTE_STRANGER);
    if (x->asked->has_node_trace)
        (void)gs_buf_put_str(&text, "," NOTE_NODE_TRACE);
    if (x->command != 0)
        (void)gs_buf_printf(&text, "," NOTE_COMMAND "%" PRIu64, x->command);
    if (x->affinity.session || !has_other)
        (void)gs_buf_put_str(&text, "," NOTE_LAST);
    return (struct field){ GS_SLICE(FIELD_FROM), gs_arena_copy(arena, gs_buf_slice(&text)),
                           FIELD_GOSSAMER };
}

void
holder_read_caller(const struct head *h, struct caller *from, struct gs_arena *arena)
{
    struct gs_slice rest = head_value(h, GS_SLICE(FIELD_FROM)), item;
    struct label *labels;
    size_t most = 1;

    if (rest.len == 0 || rest.len > 2 * HOLDER_LABELS_BYTES_MAX)
        return;
    for (size_t i = 0; i < rest.len; i++)
        most += rest.ptr[i] == ',';
    from->labels = labels = gs_arena_alloc(arena, most * sizeof(*labels));
    from->has_unknown_labels = false;
    (void)gs_slice_cut(&rest, ',', &from->ns);
    while (gs_slice_cut(&rest, ',', &item)) {
        ptrdiff_t equals = gs_slice_find(item, '=');

        if (gs_slice_starts(item, GS_SLICE(":")))
            continue;
        if (equals < 0)
            from->has_unknown_labels = true;
        else
            labels[from->label_count++] = (struct label){ gs_slice_head(item, (size_t)equals),
                                                          gs_slice_from(item, (size_t)equals + 1) };
    }
}

/* Finds the note that begins with `name`, and sets *value to the rest of it. */
static bool
find_note(const struct head *h, struct gs_slice name, struct gs_slice *value)
{
    struct gs_slice rest = head_value(h, GS_SLICE(FIELD_FROM)), item;

    while (gs_slice_cut(&rest, ',', &item)) {
        if (gs_slice_starts(item, name)) {
            *value = gs_slice_from(item, name.len);
            return true;
        }
    }
    return false;
}

/* While a change of the rules spreads, the two nodes have different tables. So the name comes
 * first, and the index only chooses among rules with the same name, or with none. */
const struct route_rule *
holder_read_rule(const struct head *h, const struct route_table *t)
{
    struct gs_slice rest, first;
    uint64_t index, hash;

    if (!t || !find_note(h, GS_SLICE(NOTE_RULE), &rest) || !gs_slice_cut(&rest, '.', &first) ||
        !gs_slice_to_u64(first, &index) || !gs_slice_to_u64(rest, &hash))
        return NULL;
    if (index < t->rule_count && hash_name(&t->rules[index]) == hash)
        return &t->rules[index];
    for (uint32_t i = 0; hash != 0 && i < t->rule_count; i++) {
        if (hash_name(&t->rules[i]) == hash)
            return &t->rules[i];
    }
    return NULL;
}

bool
holder_read_is_rerouted(const struct head *h)
{
    struct gs_slice value;

    return find_note(h, GS_SLICE(NOTE_REROUTED), &value);
}

void
holder_read_run(struct head *h, struct caller *from)
{
    struct gs_slice value;

    h->has_node_trace = find_note(h, GS_SLICE(NOTE_NODE_TRACE), &value);
    if (!find_note(h, GS_SLICE(NOTE_COMMAND), &value) || !gs_slice_to_u64(value, &from->command))
        from->command = 0;
}

enum key_use
holder_read_key_use(const struct head *h)
{
    struct gs_slice value;

    if (find_note(h, GS_SLICE(NOTE_PAGE), &value))
        return KEY_NEVER;
    return find_note(h, GS_SLICE(NOTE_STRANGER), &value) ? KEY_IF_NAMED : KEY_ALLOWED;
}

/* ---- handing a call back ---- */

bool
holder_read_is_last(const struct head *h)
{
    struct gs_slice value;

    return find_note(h, GS_SLICE(NOTE_LAST), &value);
}

/* A caller may have chosen the key or the account itself. Each holder would get the same refusal
 * then. */
static bool
is_own_refusal(const struct exchange *x, enum reason r)
{
    /* The last holder keeps a call that has got 429, so that it is charged exactly once. */
    bool is_limited = x->attempt.got_429 && !x->route.is_last_holder;

    return (reason_is_of_account(r) || is_limited) && !x->attempt.caller_erred;
}

bool
holder_was_accepted(const struct exchange *x, enum reason r)
{
    bool is_sent =
        x->attempt.tracker && (gs_fsm_is(&x->fsm, X_SENT) || gs_fsm_is(&x->fsm, X_RESPONDING));

    return x->retries.was_accepted || (is_sent && r != REASON_UPSTREAM_UNREAD &&
                                       !is_own_refusal(x, r) && !x->attempt.lacks_object);
}

/* A call that a provider has refused is charged by the last holder. Only a full node is trusted to
 * say which one that is, so any other peer pays at each holder. */
void
holder_on_response(struct exchange *x, struct head *h)
{
    enum reason r = x->result.reason;

    if (holder_was_accepted(x, r))
        return;
    if (x->result.is_own_response) { /* it has its outcome already */
        x->result.is_free_hand_back = h->status >= 500 && x->route.is_from_full_node;
    } else if (reason_is_of_account(r) || (h->status == 429 && !x->route.is_last_holder)) {
        x->result.is_free_hand_back = x->route.is_from_full_node && !x->route.is_last_holder;
        head_keep(h, &x->arena);
        h->fields[h->count++] =
            (struct field){ GS_SLICE("gossamer-outcome"),
                            gs_slice_str(mux_outcome_text(OUTCOME_NOT_PROCESSED)) };
        if (reason_is_of_account(r))
            h->fields[h->count++] =
                (struct field){ GS_SLICE(LOCAL_REPLY_REASON), gs_slice_str(reason_info(r)->name) };
    }
}

enum reason
holder_refused_key(const struct head *response)
{
    enum reason r = response->has_own_field ? details_read_reason(response) : REASON_NONE;

    return reason_is_of_account(r) ? r : REASON_NONE;
}

/* The holder's own 429, as for a budget, names its reason. */
bool
holder_is_rate_limited(const struct head *response)
{
    return response->status == 429 && response->has_own_field &&
           head_find(response, GS_SLICE("gossamer-outcome")) &&
           !head_find(response, GS_SLICE(LOCAL_REPLY_REASON));
}

/* ---- counters ---- */

void
holder_use_token_cell(struct exchange *x, struct stat_cell *c)
{
    if (c)
        stat_pin(c);
    if (x->token_cell)
        stat_unpin(x->token_cell);
    x->token_cell = c;
}
