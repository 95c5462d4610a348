/* placement.c - reads the model and the prompt of a request on the caller's node, and passes what
 * it has found to the instance's node.
 *
 * This reading only chooses an instance, so it is lenient: if it finds nothing, the request goes to
 * any instance. Policies and budgets have their own, strict reader (agents/read/model_read.h). */
#include "proxy/agents/inference/placement.h"

#include <gossamer/limits/agents.h>
#include <gossamer/limits/http.h>

#include "proxy/agents/read/api_paths.h"
#include "proxy/agents/read/mcp_read.h"
#include "proxy/agents/read/model_read.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/exchange/body.h"
#include "proxy/exchange/hold.h"

/* ---- reading the request ---- */

static bool
is_form(const struct head *h)
{
    return gs_slice_starts_nocase(head_value(h, GS_SLICE("content-type")),
                                  GS_SLICE("multipart/form-data"));
}

/* Besides calls to a model, requests such as /tokenize and Ollama's /api/show name a model. Those
 * are read only if they declare their length, because a body without one may be a stream whose
 * sender waits for the response. The content type is ignored, because `curl -d` sends a wrong
 * one. */
static bool
needs_body(const struct exchange *x)
{
    const struct head *h = &x->head;
    bool has_models = x->route.service->has_models;

    if (!head_has_body(h) || h->is_grpc || h->is_connect)
        return false;
    if (h->has_length && h->length > REPLAY_LARGE_BYTES_MAX)
        return false;
    if (placement_is_model_call(h))
        return has_models || !is_form(h);
    return has_models && h->has_length && !is_form(h);
}

/* Returns what follows the first occurrence of the word; its ptr is NULL if there is none. */
static struct gs_slice
after(struct gs_slice text, const char *word)
{
    const char *at = text.len > 0 ? memmem(text.ptr, text.len, word, strlen(word)) : NULL;

    return at ? gs_slice_from(text, (size_t)(at - text.ptr) + strlen(word)) : GS_SLICE_NONE;
}

/* Finds the field "model" in a form, such as that of a call for a transcription (RFC 7578). .NET
 * writes its name without quotes. */
static struct gs_slice
model_of_form(struct gs_slice body)
{
    struct gs_slice part = after(body, "; name=\"model\"\r");

    part = after(part.ptr ? part : after(body, "; name=model\r"), "\n\r\n");
    return part.len > 0 ? gs_slice_before(part, '\r') : GS_SLICE_NONE;
}

/* No list has a name such as "my model", but a pattern may match it, and an instance with an
 * incomplete list may have it. So the name is kept, with a "?" for each byte that no list can have,
 * which also makes it safe for an error response. */
static struct gs_slice
plain_name(struct gs_slice name, struct gs_arena *arena)
{
    size_t len = name.len < MODEL_NAME_MAX ? name.len : MODEL_NAME_MAX;
    char *out = gs_arena_zalloc(arena, len + 1);

    for (size_t i = 0; i < len; i++)
        out[i] = serving_is_model_name(gs_slice(name.ptr + i, 1)) ? name.ptr[i] : '?';
    return gs_slice(out, len);
}

static void
read_request(struct exchange *x, struct placement *p)
{
    struct gs_slice body = gs_buf_slice(&x->body.kept), name = GS_SLICE_NONE, json;
    char plain[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;

    p->is_read = true;
    if (!head_has_body(&x->head)) {
        name = model_read(&x->head, NULL, &x->arena).name;
    } else if (!needs_body(x) || !x->request_ended || body.len == 0) {
        return;
    } else if (is_form(&x->head)) {
        name = model_of_form(body);
    } else {
        json = prefix_read(body, x->body.outline, &p->claim.prefix);
        if (api_path_of(x->head.path)->traits & API_NAME)
            json = body_facts(x)->model_or_name_json;
        if (json.len == 0 || mcp_read_name(json, plain, &name))
            name = model_read_path(x->head.path, &x->arena);
    }
    if (name.len > 0)
        p->model.name = plain_name(name, &x->arena);
    if (name.len > 0 && x->route.service->has_models)
        p->claim.model = serving_hash_model(p->model.name);
}

static struct step_result
on_body(struct exchange *x, enum hold_result result GS_UNUSED, void *arg GS_UNUSED)
{
    read_request(x, placement_of(x));
    if (models_is_partial_removal(x))
        return step_refuse(REASON_DENIED,
                           "several instances have this model; remove it at the address of each");
    return step_then(THEN_NEXT);
}

struct step_result
placement_read(struct exchange *x)
{
    const struct subset *s = x->route.subset;

    /* `ollama create` uploads a file, and names it in a second request, which another instance
     * might get. Instances that are down count too, so that the result does not change at
     * random. */
    if (x->route.service->has_models && s->count + s->other_count > 1 &&
        (api_path_of(x->head.path)->traits & API_ONE_INSTANCE))
        return step_refuse(REASON_DENIED,
                           "this request needs the files of one server, but the service has "
                           "several instances; send it to the address of each");
    return hold_for_body(
        x, &(struct body_wait){ WAIT_MODEL_BODY, needs_body(x) ? REPLAY_LARGE_BYTES_MAX : 0,
                                MCP_HOLD_MS, is_form(&x->head) ? NULL : hold_has_other_body,
                                on_body });
}

/* ---- attempts ---- */

void
placement_on_pick(struct exchange *x)
{
    struct placement *p = placement_of(x);

    p->queued_ns = p->dequeued_ns = 0;
    p->has_responded = p->lacks_model = false;
    p->cached_percent = -1;
    if (!exchange_is_balanced(x))
        return;
    p->claim.is_movable = false;
    p->claim.id = 0;
    if (x->time.timeout_ms > SLOT_WAIT_MS)
        p->claim.wait_s =
            (uint32_t)(x->time.timeout_ms < SLOT_WAIT_MAX_MS ? x->time.timeout_ms / 1000 + 1
                                                             : SLOT_WAIT_MAX_MS / 1000);
    if (!p->is_read) /* the instances have got their models only after STEP_MODEL */
        read_request(x, p);
    models_narrow(x);
}

/* Can the node promise to keep the whole body until the response begins? */
static bool
can_keep_body(const struct exchange *x)
{
    const struct head *h = &x->head;

    if (!head_has_body(h))
        return true;
    if (exchange_is_tight(x))
        return false;
    return x->request_ended ? x->body.kept.len <= REPLAY_LARGE_BYTES_MAX
                            : h->has_length && h->length <= REPLAY_BYTES_MAX;
}

struct field
placement_on_send(struct exchange *x, struct gs_arena *arena)
{
    const struct head *h = &x->head;
    struct claim *c = &x->placement->claim;
    /* The claim must not take the head over a limit that the request itself has kept. */
    bool has_room = h->count < HEAD_FIELDS_USUAL && head_list_bytes(h) < HEAD_BYTES_MAX / 2;

    x->placement->endpoint = x->attempt.endpoint->hash;
    x->placement->takes_slot =
        x->attempt.endpoint->serving.slots > 0 && wait_needs_slot(x, x->attempt.endpoint);
    if (!x->attempt.mesh)
        return (struct field){ .id = FIELD_OTHER };
    c->is_movable = c->is_movable && has_room && can_keep_body(x);
    x->body.is_needed = (x->prompt && x->body.is_needed) || c->is_movable;
    c->id = has_room ? c->id : 0;
    if (!has_room || (c->id == 0 && c->model == 0 && c->prefix.count + c->wait_s == 0))
        return (struct field){ .id = FIELD_OTHER };
    return (struct field){ .name = GS_SLICE(CLAIM_FIELD),
                           .value = claim_text(c, gs_arena_bytes(arena, CLAIM_TEXT)),
                           .id = FIELD_GOSSAMER };
}

void
placement_on_attempt_end(struct exchange *x, enum reason r)
{
    struct placement *p = x->placement;
    bool is_good = x->result.status / 100 == 2 && (r == REASON_NONE || r == REASON_CLIENT_LEFT);
    bool is_refused = x->result.status >= 400 || r == REASON_STREAM_ERROR ||
                      r == REASON_UPSTREAM_CLOSED || r == REASON_UPSTREAM_RESET;
    bool has_managed = is_good && placement_manages_models(&x->head);
    const struct api_path *path = has_managed ? api_path_of(x->head.path) : NULL;

    /* A server may accept a longer path for another reason, so only the exact one proves a pull. */
    if (path && (path->traits & API_ADDS_MODEL) && p->model.name.len > 0 &&
        gs_slice_eq(x->head.path, path->end))
        loads_put_pull(x->worker, p->claim.model, p->endpoint);
    /* A model may also have been added or removed directly at the server. A 404 hints at that.
     * And a caller that lists the models will expect to reach each of them. */
    if (has_managed || p->lacks_model || x->result.status == 404 || model_read_is_list(&x->head))
        loads_mark_stale(x->worker);
    if (p->auction) {
        auction_cancel(p->auction);
        if (r == REASON_CONNECT_REFUSED)
            auction_on_down(p->auction);
        else
            auction_on_result(p->auction, is_good, is_refused);
    }
    if (p->stay.load && !p->has_responded &&
        (r == REASON_CLIENT_LEFT || r == REASON_DEADLINE || r == REASON_RESPONSE_TIMEOUT))
        load_on_gave_up(&p->stay);
    if (p->stay.load && wait_is_open(x))
        load_forget_prompt(&p->stay, &p->claim.prefix);
    else if (p->stay.load && is_refused)
        load_on_refusal(&p->stay, &p->claim.prefix);
    if (is_good && p->stay.load)
        load_on_success(&p->stay);
    load_leave(&p->stay);
}
