/* mux.c - opens and accepts streams between nodes. Each is a CONNECT stream of HTTP/2, whose
 * parameters travel in gossamer-* fields:
 *
 *     calling node                                   node of the instance
 *     CONNECT ADDRESS:PORT of the instance ────────▶ events->opened()
 *       gossamer-stream: 2
 *       gossamer-service: NS/NAME:PORT
 *       gossamer-caller: NS/NAME
 *       gossamer-account: NS/ACCOUNT
 *     ◀───────────────────────────────────────────── 200, or an error with gossamer-outcome
 *     ◀══════ HTTP requests and responses, or the bytes of one TCP connection ══════▶
 *
 * gossamer-stream is the version of this protocol, and an unknown one gets 400. Version 2 has added
 * gossamer-account, and only streams with that field use it. A node that knows only version 1 thus
 * refuses them, instead of taking each account for the node and missing a DENY. A stream for a TCP
 * connection adds `gossamer-content: tcp`. gossamer-account, gossamer-client and gossamer-source
 * are optional (struct mux_request). A GET on the same session is a request to the other node's
 * admin API.
 * `POST /bid` has the fields of a CONNECT, and asks for a bid instead of opening a stream. */
#include <gossamer/mux.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/http.h>

#define FIELD_VERSION "gossamer-stream"
#define FIELD_SERVICE "gossamer-service"
#define FIELD_CALLER "gossamer-caller"
#define FIELD_ACCOUNT "gossamer-account"
#define FIELD_CONTENT "gossamer-content"
#define FIELD_CLIENT "gossamer-client"
#define FIELD_SOURCE "gossamer-source"
#define FIELD_PREFIX "gossamer-prefix"
#define FIELD_WITHDRAW "gossamer-withdraw"
#define FIELD_OUTCOME "gossamer-outcome"

static const char *const outcome_texts[] = { NULL, "not-processed", "processed", "stale",
                                             "unknown" };

const char *
mux_outcome_text(enum mux_outcome o)
{
    return outcome_texts[o];
}

enum mux_outcome
mux_outcome_parse(struct gs_slice text)
{
    for (unsigned i = OUTCOME_NOT_PROCESSED; i < OUTCOME_UNKNOWN; i++) {
        if (gs_slice_eq(text, gs_slice_str(outcome_texts[i])))
            return (enum mux_outcome)i;
    }
    return text.len > 0 ? OUTCOME_UNKNOWN : OUTCOME_NONE;
}

/* ---- clients ---- */

#define FIELDS_MAX 9

/* Returns the head that names an instance and its caller. `hashes` may be empty. */
static struct head
head_of(const struct mux_request *r, struct gs_slice hashes, struct field out[static FIELDS_MAX])
{
    const struct field fields[FIELDS_MAX] = {
        { .name = GS_SLICE(FIELD_SERVICE), .value = r->service },
        { .name = GS_SLICE(FIELD_VERSION),
          .value = r->account.len > 0 ? GS_SLICE("2") : GS_SLICE("1") },
        { .name = GS_SLICE(FIELD_CALLER), .value = r->caller },
        { .name = GS_SLICE(FIELD_ACCOUNT), .value = r->account, .dropped = r->account.len == 0 },
        { .name = GS_SLICE(FIELD_CONTENT), .value = GS_SLICE("tcp"), .dropped = !r->is_tcp },
        { .name = GS_SLICE(FIELD_CLIENT), .value = r->client, .dropped = r->client.len == 0 },
        { .name = GS_SLICE(FIELD_SOURCE), .value = r->source, .dropped = r->source.len == 0 },
        { .name = GS_SLICE(FIELD_PREFIX), .value = hashes, .dropped = hashes.len == 0 },
        { .name = GS_SLICE(FIELD_WITHDRAW), .value = r->withdraw, .dropped = r->withdraw.len == 0 },
    };

    memcpy(out, fields, sizeof(fields));
    return (struct head){ .authority = r->authority, .fields = out, .count = FIELDS_MAX };
}

struct stream *
mux_open(struct h2 *m, const struct mux_request *r, const struct stream_sink_ops *ops, void *sink)
{
    struct field fields[FIELDS_MAX];
    const struct head h = head_of(r, GS_SLICE_NONE, fields);

    return h2_tunnel(m, &h, ops, sink);
}

struct side *
mux_ask_bid(struct h2 *m, const struct mux_request *r, struct gs_slice hashes, struct side *reply)
{
    struct field fields[FIELDS_MAX];
    struct head h = head_of(r, hashes, fields);

    h.method = GS_SLICE("POST");
    h.path = GS_SLICE("/bid");
    return h2_request(m, &h, reply);
}

struct mux_refusal
mux_stream_refusal(const struct stream *s)
{
    struct h2_refusal from = h2_stream_refusal(s);
    struct mux_refusal r = { .response = from.response,
                             .timed_out = from.timed_out,
                             .tls_failure = from.tls_failure,
                             .may_reopen = from.may_reopen };

    if (from.unprocessed) {
        r.status = 503;
        r.outcome = OUTCOME_NOT_PROCESSED;
    } else if (from.response) {
        r.status = from.response->status;
        r.outcome = mux_outcome_parse(head_value(from.response, GS_SLICE(FIELD_OUTCOME)));
    }
    return r;
}

struct side *
mux_call(struct h2 *m, struct gs_slice method, struct gs_slice authority, struct gs_slice path,
         struct side *reply)
{
    struct head h = { .method = method, .authority = authority, .path = path };

    h.framing = gs_slice_eq(method, GS_SLICE("POST")) ? FRAMING_CHUNKED : FRAMING_NONE;
    return h2_request(m, &h, reply);
}

void *
mux_arg_of(struct stream *s)
{
    return ((const struct mux_options *)h2_arg(h2_session_of(s)))->arg;
}

/* ---- servers ---- */

void
mux_accept(struct stream *s)
{
    h2_accept_tunnel(s);
}

void
mux_refuse(struct stream *s, unsigned status, enum mux_outcome outcome)
{
    struct field f = { .name = GS_SLICE(FIELD_OUTCOME),
                       .value = gs_slice_str(mux_outcome_text(outcome)) };

    h2_refuse(s,
              &(struct head){ .status = status, .fields = &f, .count = outcome != OUTCOME_NONE });
}

void
mux_refuse_for(struct stream *s, enum reason why)
{
    struct field f[] = {
        { GS_SLICE(FIELD_OUTCOME), gs_slice_str(mux_outcome_text(OUTCOME_NOT_PROCESSED)) },
        { GS_SLICE(LOCAL_REPLY_REASON), gs_slice_str(reason_info(why)->name) },
    };

    h2_refuse(s, &(struct head){ .status = reason_info(why)->status, .fields = f, .count = 2 });
}

void
mux_bid(struct stream *s, struct gs_slice bid)
{
    struct field f = { .name = GS_SLICE(MUX_BID_FIELD), .value = bid };

    h2_refuse(s, &(struct head){ .status = 200, .fields = &f, .count = 1 });
}

/* ---- the events of the session; arg is a copy of struct mux_options ---- */

static void
on_changed(void *arg)
{
    const struct mux_options *o = arg;

    if (o->events->changed)
        o->events->changed(o->arg);
}

static void
on_refused(void *arg, enum reason why)
{
    const struct mux_options *o = arg;

    if (o->events->refused)
        o->events->refused(o->arg, why);
}

/* Handles a CONNECT, or a request for a bid. */
static void
on_instance(struct mux_options *o, struct stream *s, const struct head *h)
{
    struct mux_request r = { .authority = h->authority,
                             .service = head_value(h, GS_SLICE(FIELD_SERVICE)),
                             .caller = head_value(h, GS_SLICE(FIELD_CALLER)),
                             .account = head_value(h, GS_SLICE(FIELD_ACCOUNT)),
                             .is_tcp = gs_slice_eq(head_value(h, GS_SLICE(FIELD_CONTENT)),
                                                   GS_SLICE("tcp")),
                             .client = head_value(h, GS_SLICE(FIELD_CLIENT)),
                             .source = head_value(h, GS_SLICE(FIELD_SOURCE)),
                             .withdraw = head_value(h, GS_SLICE(FIELD_WITHDRAW)) };

    if (!gs_slice_among(head_value(h, GS_SLICE(FIELD_VERSION)), "1 2") || r.service.len == 0 ||
        r.authority.len == 0) {
        on_refused(o, REASON_MUX_HEADERS);
        mux_refuse(s, 400, OUTCOME_NOT_PROCESSED);
    } else if (h->is_connect && o->events->opened) {
        o->events->opened(o->arg, s, &r);
    } else if (!h->is_connect && o->events->asked) {
        o->events->asked(o->arg, s, &r, head_value(h, GS_SLICE(FIELD_PREFIX)));
    } else {
        mux_refuse(s, 501, OUTCOME_NOT_PROCESSED);
    }
}

static void
on_request(void *arg, struct stream *s, struct head *h)
{
    struct mux_options *o = arg;
    bool is_post = gs_slice_eq(h->method, GS_SLICE("POST"));
    bool is_bid = is_post && gs_slice_eq(h->path, GS_SLICE("/bid"));

    if (h->is_connect || is_bid)
        on_instance(o, s, h);
    else if (o->calls && (is_post || gs_slice_eq(h->method, GS_SLICE("GET"))) && h->path.len > 0)
        h2_serve(s, h, o->calls);
    else
        mux_refuse(s, 501, OUTCOME_NOT_PROCESSED);
}

static void
on_closed(void *arg, enum reason why)
{
    struct mux_options *o = arg;

    o->events->closed(o->arg, why);
    gs_free(o);
}

struct h2 *
mux_new(const struct mux_options *o)
{
    static const struct h2_events events = {
        .request = on_request, .changed = on_changed, .refused = on_refused, .closed = on_closed
    };
    struct mux_options *copy = gs_alloc(sizeof(*copy));

    *copy = *o;
    return h2_new(&(struct h2_options){
        .loop = o->loop,
        .role = o->role,
        .events = &events,
        .arg = copy,
        .header_bytes_max = MUX_HEADER_BYTES_MAX,
        .header_fields_max = MUX_HEADER_FIELDS_MAX,
        .resets_max = o->role == H2_CLIENT && !o->internal ? MUX_RESETS_SENT_MAX : 0,
        .shared = !o->internal,
        .large_frames = true,
        .internal = o->internal });
}

void
mux_free(struct h2 *m)
{
    if (m)
        gs_free(h2_arg(m));
    h2_free(m);
}
