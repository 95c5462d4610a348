/* socket.c - reads the messages in both directions of a model's WebSocket. It counts the responses
 * that the caller has requested in `asked`, and those that are running in `open`:
 *
 *     caller: a message ─▶ model: response.created ─▶ deltas ─▶ response.completed
 *             `asked`             `open`                         its usage is charged
 *
 * The socket has a single reservation in its budgets (its charge), which covers all responses in
 * flight. renew() replaces that charge at the end of each message of the caller, and at the start
 * of each response, because the model may also begin one by itself. So the budgets of that moment
 * apply, however long the socket stays busy. */
#include "proxy/agents/models/socket.h"

#include <gossamer/base/cursor.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/poison.h>
#include <gossamer/spending.h>

#include "proxy/agents/budgets/billing.h"
#include "proxy/agents/budgets/reservation.h"
#include "proxy/agents/models/llm.h"
#include "proxy/agents/read/prompt_read.h"
#include "proxy/agents/read/unframe.h"
#include "proxy/exchange/request.h"
#include "proxy/route/rate.h"

struct model_socket { /* in the arena of the exchange */
    struct direction {
        struct unframe_socket frames;
        struct tokens message; /* the current one */
    } caller, model;
    struct estimate estimate; /* estimates the tokens of the caller's current message */
    uint64_t message_bytes;   /* the size of that message so far */
    struct billing_parties parties;
    bool was_limited; /* the parties had limits when they were last looked up */
    /* The socket is one of the Realtime API, in which most messages of the caller do not start a
     * response. */
    bool is_realtime;
    /* A message was refused, so it and all later bytes of the caller are discarded. */
    bool is_dropping;
    enum reason refusal; /* unless REASON_NONE, the socket ends once no response is open */
    uint32_t asked;      /* messages to which the model has not reacted yet */
    uint32_t open;       /* responses that were created, and have not ended */
    /* If the model reports no usage for a response, these three are used to estimate it. `context`
     * is the number of tokens of the last response, which the next response probably gets as input
     * again. `prompt` is the number of tokens that the caller has sent since that last response,
     * and `texts` is the number of events with text that the model has sent since then. */
    uint64_t context, prompt, texts;
    uint64_t created_ns;
    /* The tier of the caller's last message, and the audio that the socket has carried so far. */
    struct prompt_rates rates;
    struct llm_usage total; /* of all responses */
    char model_name[STAT_MODEL_BYTES];
};

/* ---- the handshake ---- */

void
socket_on_request(struct exchange *x)
{
    struct model_socket *s;

    if (!x->route.from || x->route.egress || billing_of(&x->head) != BILLING_SOCKET ||
        !billing_is_exempt(&x->head, x->route.service))
        return;
    if (exchange_is_to_holder(x) && !x->route.called_host) /* this node has nothing to charge */
        return;
    x->socket = s = gs_arena_zalloc(&x->arena, sizeof(*s));
    s->is_realtime = api_has_path(API_REALTIME_PATH, x->head.path);
    s->total.model = s->model_name;
    s->created_ns = x->time.started_ns;
    s->parties = billing_keep_parties(x);
    /* If the caller has used an alias, the host's main name may lead elsewhere even now. */
    s->was_limited =
        rate_traits(x->route.called_host, x->route.from) ||
        (!s->parties.is_held &&
         rate_traits(rate_destination(x->worker->root, x->route.service).vhost, x->route.from));
    request_wish(x, REQUEST_NO_EXTENSIONS); /* so that the node can read the provider's messages */
    exchange_charge(x);
}

void
socket_on_response(struct exchange *x, const struct head *h)
{
    if (h->status != 101) {
        x->socket = NULL;
    } else if (x->route.charge) {
        spending_settle(x->route.charge, (struct spending_cost){ .requests = 1 });
        x->route.charge = NULL;
    }
}

/* ---- budgets ---- */

static void
release(struct exchange *x)
{
    if (x->route.charge)
        spending_settle(x->route.charge, (struct spending_cost){ .requests = 0 });
    x->route.charge = NULL;
}

/* Releases what the socket has reserved in its budgets (its charge), and reserves again for what is
 * in flight now. Sets `refusal` if the budgets have no room for that. After a refusal this function
 * does nothing, so the last charge stays, and pays for the responses that are still running. */
static void
renew(struct exchange *x)
{
    struct model_socket *s = x->socket;
    const char *model = s->model_name[0] ? s->model_name : s->caller.message.model;
    enum parties_state now = billing_find_parties(x->worker, s->parties);

    if (s->refusal != REASON_NONE)
        return;
    /* The socket's service or route has been removed, and its budgets with it. The open socket
     * would still reach the model without being charged, so refuse it. */
    if (s->was_limited && now == PARTIES_GONE) {
        s->refusal = REASON_DENIED;
        x->result.details = "denied: the service or route of this socket was removed, or a "
                            "ServiceEntry hides its host, so its budgets cannot be charged; "
                            "connect again, or remove that entry";
        return;
    }
    s->was_limited = now == PARTIES_LIMITED;
    release(x);
    s->parties.in_flight = s->asked + s->open ?: 1;
    s->parties.output_nanos = cost_of_prompt(x, model, 0).nanos;
    s->refusal = billing_take(x, s->parties, &x->route.charge, &x->result.details);
    if (!x->route.charge)
        return;
    (void)spending_reserve(x->route.charge,
                           cost_of_prompt(x, model, s->prompt + (s->open > 0 ? s->context : 0)));
    if (s->refusal == REASON_NONE)
        s->refusal = billing_check_prices(x, &x->result.details);
    if (s->refusal == REASON_NONE)
        s->refusal = billing_check_rates(x, model, &s->rates, &x->result.details);
}

/* Sends the caller an error message and a Close frame, and returns false. A used-up budget gets the
 * status 400, because Codex prints the message of a 400. For a 429 it prints only a text of its
 * own, which would not name the budget. A refusal that will soon pass gets 503, after which Codex
 * tries again. */
static bool
refuse(struct exchange *x)
{
    enum reason r = x->socket->refusal;
    char head[4] = { '\x81', 126 };

    GS_ASSERT(r != REASON_NONE);
    GS_BUF_LOCAL(text, 6 * strlen(x->result.details) + 256);
    struct json_out j = { &text };
    json_obj(&j);
    json_kstr(&j, "type", "error");
    json_ku64(&j, "status", r == REASON_RATE_LIMITED ? 503 : 400);
    json_kobj(&j, "error");
    json_kstr(&j, "type", reason_info(r)->name);
    json_kstr(&j, "code", reason_info(r)->name);
    json_kstr(&j, "message", gs_arena_printf(&x->arena, "gossamer: %s", x->result.details));
    json_obj_end(&j);
    json_obj_end(&j);
    /* The frame header in `head` has a 16-bit length, which WebSocket allows only for a payload of
     * 126 bytes or more. */
    GS_ASSERT(text.len >= 126);
    (void)gs_put_be(head + 2, text.len, 2);
    side_data(x->downstream, gs_slice(head, sizeof(head)));
    side_data(x->downstream, gs_buf_slice(&text));
    side_data(x->downstream, GS_SLICE("\x88\x02\x03\xf0")); /* Close, 1008: policy violation */
    x->result.reason = r;
    return false;
}

/* Must the socket end now? A socket that a budget has refused stays open until its running
 * responses have ended, because each response reports its token usage only at its end. */
static bool
must_end(const struct model_socket *s)
{
    return s->refusal != REASON_NONE && s->open == 0 && unframe_is_between(&s->model.frames);
}

/* ---- the caller's messages ---- */

static void
read_from_caller(struct model_socket *s, struct gs_slice payload)
{
    char plain[1024];

    for (size_t len; (len = payload.len < sizeof(plain) ? payload.len : sizeof(plain)) > 0;) {
        GS_POISON_REST_LOCAL(plain, len);
        unframe_unmask(&s->caller.frames, gs_slice_head(payload, len), plain);
        (void)tokens_feed(&s->caller.message, gs_slice(plain, len));
        estimate_feed(&s->estimate, s->message_bytes, gs_slice(plain, len));
        s->message_bytes += len;
        payload = gs_slice_from(payload, len);
    }
}

/* Reserves for the caller's message that has just ended. Returns false if a budget refuses it. A
 * message of an unknown type counts as a request for a response, because it may be one in
 * disguise. */
static bool
admit_message(struct exchange *x)
{
    struct model_socket *s = x->socket;
    enum tokens_stage stage = s->caller.message.stage;
    bool is_recording = stage == (s->is_realtime ? STAGE_AUDIO : STAGE_UPLOAD);
    uint64_t tokens = is_recording ? 0 : estimate_tokens(&s->estimate, s->message_bytes);
    bool asks = !is_recording && !(s->is_realtime && stage == STAGE_OTHER_INPUT);

    s->rates.tier = tokens_tier(&s->caller.message);
    s->rates.extras |= (unsigned)(stage == STAGE_AUDIO) << EXTRA_AUDIO_INPUT;
    s->asked += asks;
    s->prompt += tokens;
    renew(x);
    if (s->refusal == REASON_NONE)
        return true;
    s->asked -= asks;
    s->prompt -= tokens;
    return false;
}

/* The provider does not act on a message before its last byte. So the bytes of a message are
 * forwarded as they arrive. If a budget refuses the message, it is enough not to forward its last
 * piece. */
bool
socket_from_caller(struct exchange *x, struct gs_slice bytes)
{
    struct model_socket *s = x->socket;
    struct gs_slice rest = bytes, payload;
    size_t admitted = 0;
    enum unframe_piece p;

    while (!s->is_dropping &&
           (p = unframe_next(&s->caller.frames, &rest, &payload)) != UNFRAME_MORE) {
        if (p == UNFRAME_BEGIN) {
            s->caller.message = (struct tokens){ .is_list = true };
            s->estimate = (struct estimate){ 0 };
            s->message_bytes = 0;
        } else if (p == UNFRAME_DATA) {
            read_from_caller(s, payload);
        } else if (admit_message(x)) {
            admitted = bytes.len - rest.len;
        } else {
            s->is_dropping = true;
        }
    }
    bytes.len = s->is_dropping ? admitted : bytes.len;
    if (x->attempt.upstream && bytes.len > 0)
        side_data(x->attempt.upstream, bytes);
    return !must_end(s) || refuse(x);
}

/* ---- the model's messages ---- */

/* Charges one response to the budgets and adds it to the metrics, with the token usage in t. If t
 * is NULL, it estimates the tokens of all responses that are still in flight. */
static void
count(struct exchange *x, const struct tokens *t)
{
    struct model_socket *s = x->socket;
    uint64_t input = s->prompt + (s->open > 0 || s->texts > 0 ? s->context : 0);
    struct model_use u = { s->model_name, .tier = t ? tokens_tier(t) : s->rates.tier,
                           .surcharges = t ? t->surcharges : 0 };

    if (t)
        u.exact = tokens_billed(t);
    else
        u.estimated =
            (struct billed_tokens){ .n = { [PRICE_INPUT] = input, [PRICE_OUTPUT] = s->texts } };
    s->rates.extras |= billed_extras(&u.exact) & EXTRAS_OF_AUDIO;
    llm_count_response(x, &u, s->created_ns);
    if (!x->route.charge)
        renew(x);
    if (x->route.charge)
        spending_add(x->route.charge, cost_for_budgets(x, &u));
    cost_add(x, &u, &s->total);
    if (!t || t->stage == STAGE_ENDED) {
        s->context = billed_sum(u.exact) + billed_sum(u.estimated);
        s->prompt = s->texts = 0;
    }
}

static void
end_responses(struct exchange *x, uint32_t count)
{
    GS_ASSERT(count <= x->socket->open);
    x->socket->open -= count;
    if (x->route.charge)
        spending_add(x->route.charge, (struct spending_cost){ .requests = count });
}

/* Handles a complete message of the model. In the Realtime API, a transcription has a usage of its
 * own, and an error concerns only one message of the caller, while the response goes on. In the
 * Responses API, an error may end a response. */
static void
on_message(struct exchange *x)
{
    struct model_socket *s = x->socket;
    const struct tokens *t = &s->model.message;
    bool has_usage = t->has_usage && (t->stage == STAGE_ENDED || s->is_realtime);

    if (t->model[0])
        memcpy(s->model_name, t->model, sizeof(s->model_name));
    /* The Realtime API has many kinds of reply, so we do not match replies to messages. After any
     * reply, we assume that the model has reacted to all of the caller's messages. */
    if (s->is_realtime)
        s->asked = 0;
    if (t->stage == STAGE_CREATED) {
        s->asked -= s->asked > 0;
        s->open++;
        s->created_ns = x->worker->loop->now_ns;
        renew(x);
    }
    if (has_usage || (t->stage == STAGE_ENDED && s->texts > 0))
        count(x, has_usage ? t : NULL);
    if (s->open == 0 && (t->stage == STAGE_ENDED || t->stage == STAGE_ERROR))
        s->asked -= s->asked > 0;
    else if (t->stage == STAGE_ENDED || (t->stage == STAGE_ERROR && !s->is_realtime))
        end_responses(x, 1);
    if (s->open + s->asked == 0 && s->refusal == REASON_NONE)
        release(x);
}

bool
socket_from_model(struct exchange *x, struct gs_slice bytes)
{
    struct model_socket *s = x->socket;
    struct gs_slice rest = bytes, payload;
    enum unframe_piece p;

    while (!must_end(s) && (p = unframe_next(&s->model.frames, &rest, &payload)) != UNFRAME_MORE) {
        size_t texts = p == UNFRAME_DATA ? tokens_feed(&s->model.message, payload) : 0;

        /* Outside a response, the Realtime API sends only transcripts of the caller's speech. */
        if (s->open > 0 || !s->is_realtime)
            s->texts += texts;
        if (p == UNFRAME_BEGIN)
            s->model.message = (struct tokens){ .is_list = true };
        else if (p == UNFRAME_END)
            on_message(x);
    }
    side_data(x->downstream, gs_slice_head(bytes, bytes.len - rest.len));
    return !must_end(s) || refuse(x);
}

/* Responses that are still in flight get an estimate, because a provider bills them although their
 * caller has left. */
void
socket_end(struct exchange *x)
{
    struct model_socket *s = x->socket;

    if (s->open > 0 || s->texts > 0 || (s->asked > 0 && !s->is_realtime))
        count(x, NULL);
    end_responses(x, s->open);
    if (s->total.input + s->total.output > 0 && !exchange_is_to_holder(x))
        x->usage = &s->total;
    release(x);
}
