/* spiffe.c - identity.mode: spiffe. Keeps one gRPC call of FetchX509SVID open; each response
 * replaces all certificates. Sources: the SPIFFE Workload API and Workload Endpoint standards. */
#include <endian.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>

#include "mesh/config/config.h"
#include "mesh/fetch/fetch.h"
#include "mesh/identity/source.h"
#include "mesh/workload.pb-c.h"

#define PREFIX_BYTES 5               /* of a gRPC message: a flag for compression, and the length */
#define MESSAGE_BYTES_MAX (4u << 20) /* the default of gRPC */
#define SVIDS_MAX 2048
#define RETRY_MIN_MS 100
#define RETRY_MAX_MS 3000 /* short, because SVIDs may live for only seconds */
#define RESPONSE_MS 10000

struct spiffe {
    struct source source;
    const char *address;
    const char *path; /* NULL: tcp */
    struct gs_addr tcp;
    struct gs_timer timer; /* with a call: the first message is due; without: connect again */
    uint64_t retry_ms;
    bool closed;
    struct fetch *call; /* NULL: there is none */
    struct gs_buf input;
    struct gs_why why; /* why the call ends; empty: it goes on */
};

gs_err
spiffe_decode(struct gs_slice message, const char *domain, const char *node,
              struct credentials **out, struct gs_why *why)
{
    Workload__Response *r =
        workload__response__unpack(NULL, message.len, (const uint8_t *)message.ptr);
    struct credentials_svid *svids;
    gs_err e;

    if (!r || r->n_svids > SVIDS_MAX) {
        workload__response__free_unpacked(r, NULL);
        return gs_refuse(why, GS_E_INVALID, "the response is malformed, or has too many SVIDs");
    }
    svids = gs_calloc(r->n_svids + 1, sizeof(*svids));
    for (size_t i = 0; i < r->n_svids; i++) {
        const Workload__Svid *s = r->svids[i];

        svids[i] = (struct credentials_svid){ gs_slice(s->chain.data, s->chain.len),
                                              gs_slice(s->key.data, s->key.len),
                                              gs_slice(s->bundle.data, s->bundle.len) };
    }
    e = credentials_parse(svids, r->n_svids, domain, node, out, why);
    for (size_t i = 0; i < r->n_svids; i++) {
        if (r->svids[i]->key.len > 0)
            explicit_bzero(r->svids[i]->key.data, r->svids[i]->key.len);
    }
    gs_free(svids);
    workload__response__free_unpacked(r, NULL);
    return e;
}

/* ---- the call ---- */

static void
end_call(struct spiffe *s, const char *why)
{
    if (!s->why.text[0])
        (void)gs_refuse(&s->why, GS_E_IO, "%s", why);
    fetch_cancel(s->call);
}

/* A response that cannot be used ends the call, so that it is fetched again. */
static void
on_message(struct spiffe *s, struct gs_slice message)
{
    const struct source_options *o = &s->source.o;
    struct credentials *c = NULL;
    struct gs_why why;

    if (spiffe_decode(message, o->config->identity.trust_domain, o->config->node, &c, &why) ==
            GS_E_OK &&
        o->received(o->arg, c, &why)) {
        s->retry_ms = RETRY_MIN_MS;
        gs_loop_disarm(o->loop, &s->timer);
    } else {
        end_call(s, why.text);
    }
    credentials_unref(c);
}

static void
on_data(void *arg, struct gs_slice bytes)
{
    struct spiffe *s = arg;

    if (gs_buf_put_slice(&s->input, bytes) != GS_E_OK)
        end_call(s, "the response is too large");
    while (!s->why.text[0] && s->input.len >= PREFIX_BYTES) {
        uint32_t length;

        memcpy(&length, s->input.ptr + 1, sizeof(length));
        length = be32toh(length);
        if (s->input.len - PREFIX_BYTES < length)
            break;
        on_message(s, gs_slice(s->input.ptr + PREFIX_BYTES, length));
        gs_buf_consume(&s->input, PREFIX_BYTES + length);
    }
}

/* An error is in the trailers, or in the head of a response without messages. */
static void
on_fields(void *arg, const struct head *h)
{
    const struct field *message = head_find(h, GS_SLICE("grpc-message"));
    struct gs_why why;

    if (message && message->value.len > 0)
        (void)gs_refuse(&why, GS_E_IO, "%.*s", GS_SLICE_FMT(message->value));
    else if (h->status > 200)
        (void)gs_refuse(&why, GS_E_IO, "the response has status %u, and is not gRPC", h->status);
    else
        return;
    end_call(arg, why.text);
}

static void
retry_later(struct spiffe *s, const char *why)
{
    const struct source_options *o = &s->source.o;
    struct gs_why hint;
    char text[320];

    if (s->path && gs_file_permitted(s->path, GS_FILE_CONNECT, &hint) != GS_E_OK)
        (void)snprintf(text, sizeof(text), "%.110s: Permission denied; %.180s", s->address,
                       hint.text);
    else
        (void)snprintf(text, sizeof(text), "%.110s: %.200s", s->address, why);
    o->failed(o->arg, text);
    gs_loop_arm(o->loop, &s->timer, s->retry_ms);
    s->retry_ms = 2 * s->retry_ms < RETRY_MAX_MS ? 2 * s->retry_ms : RETRY_MAX_MS;
}

static void
on_closed(void *arg, const struct fetch_result *r)
{
    struct spiffe *s = arg;

    s->call = NULL;
    gs_buf_wipe(&s->input);
    if (!s->closed)
        retry_later(s, s->why.text[0] ? s->why.text
                       : r->error     ? r->error
                                      : "the agent ended the call");
}

static void
start_call(struct spiffe *s)
{
    static const struct fetch_events events = { on_fields, on_data, on_fields, on_closed };
    static const char empty_message[PREFIX_BYTES];
    struct field fields[] = {
        { .name = GS_SLICE("content-type"), .value = GS_SLICE("application/grpc") },
        { .name = GS_SLICE("workload.spiffe.io"), .value = GS_SLICE("true") },
    };

    gs_buf_init(&s->input, MESSAGE_BYTES_MAX);
    s->why.text[0] = '\0';
    s->call = fetch_start(
        &(struct fetch_options){ .loop = s->source.o.loop,
                                 .protocol = FETCH_HTTP2,
                                 .address = s->tcp,
                                 .socket = s->path,
                                 .request = { .method = GS_SLICE("POST"),
                                              .authority = GS_SLICE("localhost"),
                                              .path = GS_SLICE("/SpiffeWorkloadAPI/FetchX509SVID"),
                                              .te_trailers = true,
                                              .fields = fields,
                                              .count = GS_COUNT(fields) },
                                 .body = gs_slice(empty_message, sizeof(empty_message)),
                                 .timeout_ms = RESPONSE_MS,
                                 .events = &events,
                                 .arg = s });
    if (s->call)
        gs_loop_arm(s->source.o.loop, &s->timer, RESPONSE_MS);
    else
        retry_later(s, strerror(errno));
}

static void
on_timer(struct gs_timer *t)
{
    struct spiffe *s = GS_CONTAINER(t, struct spiffe, timer);

    if (s->call)
        end_call(s, "the agent does not respond");
    else
        start_call(s);
}

static void
spiffe_close(struct source *source)
{
    struct spiffe *s = GS_CONTAINER(source, struct spiffe, source);

    s->closed = true;
    gs_loop_disarm(source->o.loop, &s->timer);
    if (s->call)
        fetch_cancel(s->call);
}

static bool
parse_address(struct spiffe *s)
{
    static const char *const prefixes[] = { "unix://", "unix:", "" };
    struct gs_slice text = gs_slice_str(s->address);
    size_t i = 0;

    if (gs_slice_starts(text, GS_SLICE("tcp://")))
        return gs_addr_parse(&s->tcp, gs_slice_from(text, strlen("tcp://")), NULL) == GS_E_OK;
    while (!gs_slice_starts(text, gs_slice_str(prefixes[i])))
        i++;
    s->path = s->address + strlen(prefixes[i]);
    return s->path[0] == '/';
}

gs_err
spiffe_start(const struct source_options *o, struct source **out, struct gs_why *why)
{
    struct spiffe *s = gs_zalloc(sizeof(*s));

    s->source = (struct source){ *o, spiffe_close };
    s->address =
        o->config->identity.socket ? o->config->identity.socket : getenv("SPIFFE_ENDPOINT_SOCKET");
    if (!s->address || !parse_address(s)) {
        gs_free(s);
        return gs_refuse(
            why, GS_E_INVALID,
            "identity.mode: spiffe needs the address of the Workload API; set identity.socket or "
            "SPIFFE_ENDPOINT_SOCKET to unix:///PATH or tcp://IP:PORT");
    }
    s->retry_ms = RETRY_MIN_MS;
    gs_timer_init(&s->timer, on_timer);
    gs_loop_arm(o->loop, &s->timer, 1);
    *out = &s->source;
    return GS_E_OK;
}
