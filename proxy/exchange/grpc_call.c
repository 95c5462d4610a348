/* grpc_call.c - tracks the deadline of a gRPC call, and reads or writes its status. */
#include "proxy/exchange/grpc_call.h"

#include <gossamer/h2.h>

#include "proxy/agents/agents.h"
#include "proxy/exchange/exchange.h"
#include "proxy/http/grpc.h"

#define TIMEOUT_US_MAX (UINT64_C(365) * 86400 * 1000000) /* a longer timeout counts as none */
/* The most by which the timer of the caller or the server for the deadline may fire before ours. */
#define OVERDUE_NS_MAX 100000000
#define MESSAGE_BYTES_MAX 200 /* of grpc-message, in logs */

/* ---- the deadline ---- */

void
grpc_call_begin(struct exchange *x)
{
    const struct field *f = head_find(&x->head, GS_SLICE("grpc-timeout"));
    uint64_t us;

    if (f && grpc_timeout_parse(f->value, &us) && us <= TIMEOUT_US_MAX)
        x->time.deadline_ns = x->time.started_ns + us * 1000;
}

struct gs_slice
grpc_call_timeout_left(const struct exchange *x, struct gs_arena *arena)
{
    uint64_t now_ns = x->worker->loop->now_ns;

    if (x->time.deadline_ns == 0 || now_ns - x->time.started_ns < 1000000)
        return GS_SLICE_NONE;
    return grpc_timeout_text(
        now_ns < x->time.deadline_ns ? (x->time.deadline_ns - now_ns) / 1000 + 1 : 1,
        gs_arena_bytes(arena, GRPC_TIMEOUT_TEXT));
}

bool
grpc_call_is_overdue(const struct exchange *x)
{
    uint64_t margin_ns = (x->time.deadline_ns - x->time.started_ns) / 10 + 2000000;

    return x->time.deadline_ns > 0 &&
           x->worker->loop->now_ns + (margin_ns < OVERDUE_NS_MAX ? margin_ns : OVERDUE_NS_MAX) >=
               x->time.deadline_ns;
}

/* ---- the status ---- */

enum reason
grpc_call_read_status(struct exchange *x, const struct head *h)
{
    const struct field *status = head_find(h, GS_SLICE("grpc-status")), *message;
    enum reason r = status ? grpc_status_reason(status->value) : REASON_NONE;
    GS_BUF_LOCAL(text, MESSAGE_BYTES_MAX + 64);

    x->result.has_grpc_status = status != NULL;
    if (r == REASON_NONE)
        return r;
    message = head_find(h, GS_SLICE("grpc-message"));
    (void)gs_buf_put_str(&text, reason_info(r)->text);
    if (message && message->value.len > 0) {
        (void)gs_buf_put_str(&text, ": ");
        grpc_message_decode(
            &text, gs_slice_head(message->value, GS_MIN(message->value.len, MESSAGE_BYTES_MAX)));
    }
    x->result.details = gs_arena_strdup(&x->arena, gs_buf_slice(&text));
    return r;
}

void
grpc_call_on_head(struct exchange *x, struct head *h)
{
    if (h->status != 200) {
        if (x->attempt.mesh && head_find(h, GS_SLICE("gossamer-outcome")) &&
            head_find(h, GS_SLICE("grpc-status"))) {
            /* The other node has made this gRPC error, and a gRPC client expects it with the status
             * 200. See make_grpc() in local_reply.c. */
            h->status = 200;
            h->phrase = GS_SLICE("OK");
        }
    } else if (h->framing == FRAMING_LENGTH && h->length == 0 && x->result.has_grpc_status) {
        h->framing = FRAMING_NONE; /* "Trailers-Only" must end the stream with its head */
    } else if (h->framing == FRAMING_LENGTH) {
        h->framing = FRAMING_CHUNKED; /* so that trailers can follow in HTTP/1.1 */
        h->has_length = false;
    }
}

bool
grpc_call_on_trailers(struct exchange *x, const struct head *t)
{
    const struct field *outcome =
        x->attempt.mesh ? head_find(t, GS_SLICE("gossamer-outcome")) : NULL;

    /* gossamer-outcome in the trailers means that the other node has cut the response short (see
     * grpc_call_end_with()). An HTTP/1 client must get a reset instead, because it may ignore
     * trailers, and would then take the response for complete. */
    if (outcome && !x->head.http2)
        return false;
    if (x->result.status != 200 || x->result.reason != REASON_NONE)
        return true;
    x->result.reason = grpc_call_read_status(x, t);
    /* OUTCOME_UNKNOWN from the other node means that its instance has reset the stream. That is a
     * failure, whichever grpc-status the node has derived from the reset. */
    if (outcome && mux_outcome_parse(outcome->value) == OUTCOME_UNKNOWN)
        x->result.reason = REASON_UPSTREAM_CUT;
    else if (outcome && (x->result.reason == REASON_GRPC_PERMISSION_DENIED ||
                         x->result.reason == REASON_GRPC_UNAUTHENTICATED))
        x->result.reason = REASON_DENIED; /* a policy on that node has ended the call */
    return true;
}

void
grpc_call_on_end(struct exchange *x)
{
    if (x->result.has_grpc_status || x->result.status != 200 || x->result.reason != REASON_NONE)
        return;
    x->result.reason = REASON_GRPC_UNKNOWN; /* the client reports a missing status as UNKNOWN */
    x->result.details = "the response has no grpc-status";
}

/* Saves the code with which the server has reset the stream. A reset from another node has no such
 * code, because that node reports the resets of its instance as a grpc-status. */
void
grpc_call_on_reset(struct exchange *x)
{
    struct attempt *a = &x->attempt;

    a->reset_code = a->upstream && a->protocol == &upstream_http2 && !a->mesh
                        ? h2_reset_code(agents_connection_side(x))
                        : 0;
}

static bool
is_servers_reset(const struct exchange *x, enum reason r)
{
    return x->attempt.reset_code > 0 && (r == REASON_UPSTREAM_RESET || r == REASON_UPSTREAM_CUT);
}

struct gs_slice
grpc_call_status_for(const struct exchange *x, enum reason r, unsigned http_status)
{
    return is_servers_reset(x, r) ? grpc_status_of_reset(x->attempt.reset_code - 1u)
                                  : grpc_status_for(r, http_status);
}

/* Trailers are better than a reset here. After a reset, the client would report INTERNAL or
 * CANCELLED, and clients do not retry those. */
bool
grpc_call_end_with(struct exchange *x, enum reason r)
{
    enum mux_outcome outcome = is_servers_reset(x, r) ? OUTCOME_UNKNOWN : OUTCOME_PROCESSED;
    struct field fields[] = { { .name = GS_SLICE("grpc-status"),
                                .value = grpc_call_status_for(x, r, reason_info(r)->status) },
                              { .name = GS_SLICE("grpc-message") },
                              { .name = GS_SLICE("gossamer-outcome"),
                                .value = gs_slice_str(mux_outcome_text(outcome)),
                                .dropped = !exchange_is_for_node(x) } };
    GS_BUF_LOCAL(text, 2048);

    if (!x->head.http2 || x->result.status != 200 || x->result.has_grpc_status || x->response_ended)
        return false;
    (void)gs_buf_put_str(&text, "gossamer: ");
    grpc_message_encode(&text,
                        gs_slice_str(x->result.details ? x->result.details : reason_info(r)->text));
    fields[1].value = gs_slice_trim(gs_buf_slice(&text));
    side_reset(x->downstream, REASON_NONE);
    side_trailers(x->downstream, &(struct head){ .fields = fields, .count = GS_COUNT(fields) });
    side_end(x->downstream);
    return true;
}
