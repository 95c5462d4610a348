/* local_reply.c - writes the error responses that the proxy generates itself. The reason becomes
 * the status, a Proxy-Status field (RFC 9209) and a line of text. For gRPC, JSON-RPC and the SDKs
 * of model providers, that text is wrapped in the form that the client expects. Between nodes,
 * gossamer-outcome also reports whether the request was processed. */
#include <gossamer/http.h>

#include <stdio.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/json_out.h>

#include "proxy/http/grpc.h"

#define FIELD_RPC "gossamer-jsonrpc"
/* If Retry-After is longer than this, the reply also gets "x-should-retry: false". Otherwise some
 * SDKs would sleep for the whole time, even if that is a day. */
#define SDK_WAIT_MAX_S 60

static void
put_quoted(struct gs_buf *out, const char *s)
{
    for (; *s; s++) { /* RFC 8941 3.3.3: printable ASCII with two escapes */
        if (*s == '"' || *s == '\\')
            gs_buf_put(out, "\\", 1);
        if (*s >= 0x20 && *s < 0x7f)
            gs_buf_put(out, s, 1);
    }
}

static void
put_proxy_status(struct gs_buf *out, const struct local_reply *r, const struct reason_info *info)
{
    gs_buf_printf(out, "%s; error=%s; details=\"%s%s%s ", r->via, info->error, info->flag,
                  r->retries_used ? "," : "",
                  r->retries_used ? reason_info(REASON_RETRIES_USED)->flag : "");
    put_quoted(out, r->details ? r->details : info->text);
    gs_buf_put_str(out, "\"");
}

/* Writes the reply's line of text: `via`, the reason's text and the details. Some details already
 * begin with the reason's text, because the Proxy-Status header shows the details alone. In that
 * case the reason's text is not written twice. */
static void
put_text(struct gs_buf *out, const struct local_reply *r, const struct reason_info *info)
{
    const char *details = r->details ? r->details : info->text;

    if (gs_slice_starts(gs_slice_str(details), gs_slice_str(info->text)))
        gs_buf_printf(out, "%s: %s\n", r->via, details);
    else
        gs_buf_printf(out, "%s: %s: %s\n", r->via, info->text, details);
}

/* Turns the reply into a gRPC "Trailers-Only" response, with the text in grpc-message. The status
 * becomes 200, unless the reply is for another node. That node needs the real status to decide
 * about a retry, and changes it to 200 itself. */
static void
make_grpc(struct head *h, const struct local_reply *r, struct gs_buf *text)
{
    struct gs_buf line = *text;

    gs_buf_init(text, 3 * line.len + 1);
    grpc_message_encode(
        text, gs_slice_trim(gs_slice_head(gs_buf_slice(&line), line.len - (line.len > 0))));
    gs_buf_fini(&line);
    h->fields[1].value = GS_SLICE("application/grpc");
    h->fields[h->count++] = (struct field){ .name = GS_SLICE("grpc-status"), .value = r->grpc };
    h->fields[h->count++] =
        (struct field){ .name = GS_SLICE("grpc-message"), .value = gs_buf_slice(text) };
    h->status = r->outcome ? h->status : 200;
    h->framing = FRAMING_NONE;
    h->has_length = false;
    h->http2 = true; /* this makes the HTTP/1.1 server add a length of 0 */
}

/* Sources: docs.anthropic.com/en/api/errors, and google/rpc/code.proto. The first two rows also
 * stand for the other statuses of their class. */
static const struct status_names {
    unsigned status;
    const char *type, *google;
} status_names[] = {
    { 400, "invalid_request_error", "INVALID_ARGUMENT" },
    { 503, "api_error", "UNAVAILABLE" },
    { 401, "authentication_error", "UNAUTHENTICATED" },
    { 403, "permission_error", "PERMISSION_DENIED" },
    { 404, "not_found_error", "NOT_FOUND" },
    { 413, "request_too_large", "INVALID_ARGUMENT" },
    { 429, "rate_limit_error", "RESOURCE_EXHAUSTED" },
    { 504, "timeout_error", "DEADLINE_EXCEEDED" },
};

/* Turns the text into a JSON error. The top of agents/read/apis.def explains the shape. */
static void
make_json(struct head *h, const char *shape, const struct reason_info *info, struct gs_buf *text)
{
    const struct status_names *names = &status_names[h->status >= 500];
    struct gs_buf line = *text;

    GS_EACH(const struct status_names, row, status_names, GS_COUNT(status_names))
        names = row->status == h->status ? row : names;
    gs_buf_init(text, 6 * line.len + strlen(shape) + 256);
    for (const char *c = shape; *c; c++) {
        struct json_out j = { text };

        if (*c != '$')
            gs_buf_put_slice(text, gs_slice(*c == '\'' ? "\"" : c, 1));
        else if (*++c == 'M')
            json_slice(&j, gs_slice_head(gs_buf_slice(&line), line.len - (line.len > 0)));
        else if (*c == 'C')
            json_u64(&j, h->status);
        else if (*c == 'S')
            json_str(&j, names->google);
        else if (*c == 'T')
            json_str(&j, names->type);
        else
            json_str(&j, info->name);
    }
    gs_buf_fini(&line);
    h->fields[1].value = GS_SLICE("application/json");
}

/* Turns the text into a JSON-RPC error, which the client gets with the status 200. An HTTP error
 * would end the whole session of some MCP clients, so the real status becomes the error's code. If
 * the request came from another node, that node gets the real status, counts it, and changes it to
 * 200 itself. The same is done for gRPC. */
static void
make_rpc(struct head *h, const struct local_reply *r, struct gs_buf *text)
{
    struct gs_buf line = *text;

    gs_buf_init(text, 6 * line.len + r->rpc_id.len + 256);
    struct json_out j = { text };
    json_obj(&j);
    json_kstr(&j, "jsonrpc", "2.0");
    json_key(&j, "id");
    json_raw(&j, r->rpc_id);
    json_kobj(&j, "error");
    json_ku64(&j, "code", h->status);
    json_kslice(&j, "message", gs_slice_head(gs_buf_slice(&line), line.len - (line.len > 0)));
    if (r->retry_after_s > 0) {
        /* Repeat Retry-After in the body, because SDKs do not show the headers. */
        json_kobj(&j, "data");
        json_ku64(&j, "retry_after_s", r->retry_after_s);
        json_obj_end(&j);
    }
    json_obj_end(&j);
    json_obj_end(&j);
    gs_buf_fini(&line);
    h->fields[1].value = GS_SLICE("application/json");
    if (r->outcome)
        h->fields[h->count++] = (struct field){ GS_SLICE(FIELD_RPC), GS_SLICE("error") };
    else
        h->status = 200;
}

void
local_reply_pass_on(struct head *h)
{
    if (!head_find(h, GS_SLICE(FIELD_RPC)))
        return;
    h->status = 200;
    h->phrase = gs_slice_str(status_phrase(h->status));
}

static const struct reason_info *
info_of(enum reason r)
{
    return reason_info(GS_HOLDS(reason_info(r)->status > 0) ? r : REASON_OWN_FAULT);
}

static void
add_field(struct head *h, const char *name, struct gs_slice value)
{
    if (value.len > 0)
        h->fields[h->count++] = (struct field){ .name = gs_slice_str(name), .value = value };
}

void
local_reply_build(const struct local_reply *r, struct local_response *out)
{
    const struct reason_info *info = info_of(r->reason);
    struct head *h = &out->head;

    GS_ASSERT(r->via);
    *h = (struct head){ .status = r->status > 0 ? r->status : info->status,
                        .framing = FRAMING_LENGTH,
                        .has_length = true,
                        .fields = out->fields };
    gs_buf_init(&out->proxy_status, 1024);
    gs_buf_init(&out->body, 1024);
    put_text(&out->body, r, info);
    put_proxy_status(&out->proxy_status, r, info);
    add_field(h, "proxy-status", gs_buf_slice(&out->proxy_status));
    add_field(h, "content-type", GS_SLICE("text/plain; charset=utf-8"));
    add_field(h, "x-request-id", r->id);
    add_field(h, "gossamer-outcome", gs_slice_str(r->outcome));
    add_field(h, LOCAL_REPLY_REASON, gs_slice_str(r->outcome ? info->name : NULL));
    if (r->retry_after_s > 0) {
        (void)snprintf(out->retry_after, sizeof(out->retry_after), "%u", r->retry_after_s);
        add_field(h, "retry-after", gs_slice_str(out->retry_after));
    }
    if (r->retry_after_s > SDK_WAIT_MAX_S)
        add_field(h, "x-should-retry", GS_SLICE("false"));
    /* Google's SDK ignores that header, but prefers this one to Retry-After. So it uses up its few
     * retries, and then shows the error. */
    if (r->retry_after_s > SDK_WAIT_MAX_S && r->json)
        add_field(h, "retry-after-ms", GS_SLICE("1000"));
    if (r->rpc_id.len > 0 && r->grpc.len == 0)
        make_rpc(h, r, &out->body);
    else if (r->json && r->grpc.len == 0)
        make_json(h, r->json, info, &out->body);
    if (r->grpc.len > 0)
        make_grpc(h, r, &out->body);
    else
        h->length = out->body.len;
    h->phrase = gs_slice_str(status_phrase(h->status));
    if (r->to_head)
        h->framing = FRAMING_NONE;
    GS_ASSERT(h->count < GS_COUNT(out->fields));
}

void
local_reply_fini(struct local_response *r)
{
    gs_buf_fini(&r->proxy_status);
    gs_buf_fini(&r->body);
}

void
local_reply_send(struct side *response, const struct local_reply *r)
{
    struct local_response made;

    local_reply_build(r, &made);
    side_head(response, &made.head);
    if (made.head.framing != FRAMING_NONE && made.body.len > 0)
        side_data(response, gs_buf_slice(&made.body));
    side_end(response);
    local_reply_fini(&made);
}

/* A random UUID (RFC 9562 5.4). */
void
local_reply_make_id(struct gs_rng *rng, char out[REQUEST_ID_BYTES])
{
    gs_rng_hex(rng, out, REQUEST_ID_BYTES);
    out[8] = out[13] = out[18] = out[23] = '-';
    out[14] = '4'; /* version */
    out[19] = 'a'; /* variant */
}
