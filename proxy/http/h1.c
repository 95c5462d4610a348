/* h1.c - parses HTTP/1 messages. This is the only file that uses llhttp.
 *
 * Heads and chunked bodies go through the validator (h1_validator.c) first, and then through
 * llhttp. Other bodies need no parser. llhttp does not see request lines, because it rejects some
 * methods and targets. If a head arrives whole, llhttp sees only the fields for which it has rules
 * of its own. The fields of a head point into the input, and are copied once if the head is
 * incomplete.
 *
 *   HEAD ──accepted──▶ LENGTH | CHUNKS | CLOSE ──▶ DONE ──h1_next──▶ HEAD
 *     └── no body ─────────────────────────────▶
 *
 * The three middle states read a body: one with Content-Length, a chunked one, or one that ends
 * when the connection closes. After an interim response, the codec stays in HEAD. */
#include <gossamer/h1.h>

#include <assert.h>
#include <stdio.h>

#include <llhttp.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/blocks.h>
#include <gossamer/base/contain.h>

#include "proxy/http/h1_validator.h"
#include "proxy/http/h1_store.h"

enum h1_state { H1_HEAD, H1_LENGTH, H1_CHUNKS, H1_CLOSE, H1_DONE };

#define STORES_KEPT_MAX 16
#define STORE_CHUNK_BYTES 2048

struct h1_pool {
    struct h1_store *free;
    unsigned free_count;
    struct gs_block_pool *account; /* the memory limit that stored heads are charged to, or NULL */
    struct gs_buf buf;             /* A scratch buffer, which h1_pool_buf() lends out. */
    llhttp_t after_line[2]; /* by enum h1_role: a parser that has just read usual_lines[role] */
};

/* The most common first line of a request and of a response. llhttp parses each of them only once,
 * and its state after that is copied for later messages. The state after "GET /" is used for every
 * request line. */
static const char *const usual_lines[] = {
    [H1_REQUESTS] = "GET / HTTP/1.1\r\n", [H1_RESPONSES] = "HTTP/1.1 200 OK\r\n"
};

#define POOL_BUF_KEPT 16384

struct codec { /* stored in struct h1 */
    llhttp_t parser;
    struct h1_validator validator;
    struct h1_pool *pool;
    struct h1_store *store;
    const struct h1_sink_ops *ops;
    void *sink;
    struct gs_why *why; /* receives the error of the current call of h1_feed() */
    uint64_t left;      /* in H1_LENGTH, the bytes of the body that are still to come */
    uint8_t state;
    uint8_t role;
    uint8_t interim;  /* number of 1xx responses to this request */
    uint8_t rejected; /* enum reason set inside a callback */
    bool request_is_head, upgrade_allowed, connect_allowed;
    bool complete; /* llhttp has found the end of the message */
    bool started;  /* a byte of this message was received */
};

static_assert(sizeof(struct codec) <= H1_BYTES, "H1_BYTES");
static_assert(REASON_COUNT < 256, "a reason fits a byte");

static struct codec *
codec_of(struct h1 *c)
{
    return (struct codec *)(void *)c->opaque;
}

/* Each lenient flag of llhttp accepts messages that another parser may frame differently, which
 * allows request smuggling. So we clear them all, whatever the library's defaults are. */
static void
parser_init(llhttp_t *parser, size_t role, const llhttp_settings_t *callbacks)
{
    llhttp_init(parser, role == H1_REQUESTS ? HTTP_REQUEST : HTTP_RESPONSE, callbacks);
    parser->lenient_flags = 0;
}

/* ---- storage ---- */

struct h1_pool *
h1_pool_new(void)
{
    static const llhttp_settings_t no_callbacks;
    struct h1_pool *p = gs_zalloc(sizeof(*p));

    gs_buf_init(&p->buf, HEAD_WRITTEN_MAX);
    for (size_t role = 0; role < GS_COUNT(usual_lines); role++) {
        llhttp_t *parser = &p->after_line[role];
        llhttp_errno_t e;

        parser_init(parser, role, &no_callbacks);
        e = llhttp_execute(parser, usual_lines[role], strlen(usual_lines[role]));
        GS_ASSERT(e == HPE_OK);
    }
    return p;
}

void
h1_pool_charge_to(struct h1_pool *p, struct gs_block_pool *account)
{
    p->account = account;
}

size_t
h1_held(struct h1 *c)
{
    return codec_of(c)->store ? codec_of(c)->store->charged : 0;
}

struct gs_buf *
h1_pool_buf(struct h1_pool *p)
{
    if (p->buf.cap > POOL_BUF_KEPT) { /* release the memory of an unusually large head */
        gs_buf_fini(&p->buf);
        gs_buf_init(&p->buf, HEAD_WRITTEN_MAX);
    }
    gs_buf_clear(&p->buf);
    return &p->buf;
}

void
h1_pool_free(struct h1_pool *p)
{
    if (!p)
        return;
    while (p->free) {
        struct h1_store *s = p->free;

        p->free = s->next;
        gs_free(s);
    }
    gs_buf_fini(&p->buf);
    gs_free(p);
}

static struct h1_store *
store_take(struct codec *c)
{
    struct h1_pool *p = c->pool;
    struct h1_store *s = p->free;

    GS_ASSERT(!c->store);
    if (s) {
        GS_ASSERT(p->free_count > 0);
        p->free = s->next;
        p->free_count--;
    } else {
        s = gs_alloc(sizeof(*s));
    }
    gs_arena_init(&s->arena, NULL, 0, STORE_CHUNK_BYTES);
    s->span = NULL;
    s->charged = 0;
    s->span_cap = 0;
    s->copied = s->names_copied = 0;
    s->line_copied = s->too_many_fields = false;
    s->line = s->trailers = GS_SLICE_NONE;
    memset(&s->head, 0, sizeof(s->head));
    s->head.fields = s->fields;
    c->store = s;
    return s;
}

static void
store_release(struct codec *c)
{
    struct h1_pool *p = c->pool;
    struct h1_store *s = c->store;

    if (!s)
        return;
    if (s->charged > 0)
        gs_block_pool_charge(p->account, &s->charged, 0);
    gs_arena_fini(&s->arena);
    c->store = NULL;
    if (GS_ASAN || p->free_count >= STORES_KEPT_MAX) {
        gs_free(s);
        return;
    }
    s->next = p->free;
    p->free = s;
    p->free_count++;
}

static enum reason
refuse(struct codec *c, enum reason r, const char *text)
{
    snprintf(c->why->text, sizeof(c->why->text), "%s", text);
    if (c->role != H1_RESPONSES)
        return r;
    if (r == REASON_BAD_FRAMING)
        return REASON_UPSTREAM_FRAMING;
    return r == REASON_HEAD_TOO_LARGE ? REASON_UPSTREAM_HEAD_LARGE : REASON_UPSTREAM_HEAD;
}

/* Fails the message after a GS_HOLDS() has failed. The caller of h1_feed() then ends the
 * connection. */
static enum reason
own_fault(struct codec *c)
{
    snprintf(c->why->text, sizeof(c->why->text), "%s", reason_info(REASON_OWN_FAULT)->text);
    c->rejected = REASON_OWN_FAULT;
    return REASON_OWN_FAULT;
}

static int
stop_parser(struct codec *c)
{
    (void)own_fault(c);
    return -1;
}

/* ---- llhttp callbacks ---- */

static struct codec *
codec_at(llhttp_t *p)
{
    return GS_CONTAINER(p, struct codec, parser);
}

static int
on_status(llhttp_t *p, const char *at, size_t len)
{
    struct codec *c = codec_at(p);

    h1_store_add(c->store, &c->store->head.phrase, at, len);
    return 0;
}

static int
on_field(llhttp_t *p, const char *at, size_t len)
{
    struct codec *c = codec_at(p);
    struct h1_store *s = c->store;
    struct head *h = &s->head;

    /* The first name, and each name after a value, begins a field. */
    if (h->count == 0 || h->fields[h->count - 1].value.ptr) {
        if (h->count == HEAD_FIELDS_MAX) {
            s->too_many_fields = true;
            return -1;
        }
        h->fields[h->count++] = (struct field){ 0 };
    }
    h1_store_add(s, &h->fields[h->count - 1].name, at, len);
    return 0;
}

static int
on_value(llhttp_t *p, const char *at, size_t len)
{
    struct codec *c = codec_at(p);
    struct h1_store *s = c->store;

    if (!GS_HOLDS(s->head.count > 0))
        return stop_parser(c);
    h1_store_add(s, &s->head.fields[s->head.count - 1].value, at, len);
    return 0;
}

static int
on_value_complete(llhttp_t *p)
{
    struct codec *c = codec_at(p);
    struct field *f;

    if (!GS_HOLDS(c->store->head.count > 0))
        return stop_parser(c);
    f = &c->store->head.fields[c->store->head.count - 1];
    if (!f->value.ptr)
        f->value = GS_SLICE(""); /* empty, but present */
    f->value = gs_slice_trim(f->value);
    f->id = field_id_of(f->name);
    c->store->span = NULL;
    return 0;
}

static int
on_head(llhttp_t *p)
{
    struct codec *c = codec_at(p);
    struct head *h = &c->store->head;
    struct head_context ctx = { .request_is_head = c->request_is_head,
                                .upgrade_allowed = c->upgrade_allowed };

    GS_ASSERT(h->count <= HEAD_FIELDS_MAX);
    if (!GS_HOLDS(c->state == H1_HEAD))
        return stop_parser(c);
    h->minor = c->validator.minor == 0 ? 0 : 1;
    if (c->role == H1_REQUESTS) {
        c->rejected = (uint8_t)head_check_request(h, c->why);
        if (h->is_connect && c->rejected == REASON_NONE && !c->connect_allowed)
            c->rejected = (uint8_t)refuse(c, REASON_NOT_OFFERED, "CONNECT is not supported here");
    } else {
        h->status = (unsigned)p->status_code;
        c->rejected = (uint8_t)head_check_response(h, &ctx, c->why);
    }
    if (c->rejected != REASON_NONE)
        return -1;
    return h->framing == FRAMING_CHUNKED ? 0 : 1; /* the result 1 makes llhttp expect no body */
}

static int
on_body(llhttp_t *p, const char *at, size_t len)
{
    struct codec *c = codec_at(p);

    if (!GS_HOLDS(c->state == H1_CHUNKS)) /* llhttp gets no other bodies */
        return stop_parser(c);
    c->ops->data(c->sink, gs_slice(at, len));
    return 0;
}

static int
on_complete(llhttp_t *p)
{
    codec_at(p)->complete = true;
    return 0;
}

static const llhttp_settings_t settings = {
    .on_status = on_status,
    .on_header_field = on_field,
    .on_header_value = on_value,
    .on_header_value_complete = on_value_complete,
    .on_headers_complete = on_head,
    .on_body = on_body,
    .on_message_complete = on_complete,
};

/* ---- start and end ---- */

/* llhttp's callbacks without those for header names and values. parse_framing() uses them when the
 * validator (h1_validator.c) has already stored the fields, so that llhttp does not
 * store them again. */
static const llhttp_settings_t settings_without_fields = {
    .on_status = on_status,
    .on_headers_complete = on_head,
    .on_body = on_body,
    .on_message_complete = on_complete,
};

static void
message_start(struct codec *c)
{
    parser_init(&c->parser, c->role, &settings);
    h1_validator_init(&c->validator, c->role == H1_RESPONSES);
    c->state = H1_HEAD;
    c->complete = false;
    c->started = false;
    c->rejected = REASON_NONE;
}

void
h1_init(struct h1 *h, enum h1_role role, struct h1_pool *pool, const struct h1_sink_ops *ops,
        void *sink)
{
    struct codec *c = codec_of(h);

    memset(c, 0, sizeof(*c));
    c->role = (uint8_t)role;
    c->pool = pool;
    c->ops = ops;
    c->sink = sink;
    message_start(c);
}

void
h1_fini(struct h1 *h)
{
    store_release(codec_of(h));
}

void
h1_allow_connect(struct h1 *h)
{
    GS_ASSERT(codec_of(h)->role == H1_REQUESTS);
    codec_of(h)->connect_allowed = true;
}

void
h1_forbid_connect(struct h1 *h)
{
    codec_of(h)->connect_allowed = false;
}

void
h1_expect(struct h1 *h, bool request_is_head)
{
    struct codec *c = codec_of(h);

    GS_ASSERT(c->role == H1_RESPONSES);
    c->request_is_head = request_is_head;
    c->upgrade_allowed = false;
    c->interim = 0;
}

void
h1_allow_upgrade(struct h1 *h)
{
    GS_ASSERT(codec_of(h)->role == H1_RESPONSES);
    codec_of(h)->upgrade_allowed = true;
}

void
h1_switch(struct h1 *h)
{
    struct codec *c = codec_of(h);

    GS_ASSERT(c->state == H1_DONE || (c->state == H1_HEAD && !c->started));
    c->state = H1_CLOSE;
}

void
h1_next(struct h1 *h)
{
    struct codec *c = codec_of(h);

    GS_ASSERT(c->state == H1_DONE);
    store_release(c);
    message_start(c);
}

bool
h1_done(const struct h1 *h)
{
    return ((const struct codec *)(const void *)h->opaque)->state == H1_DONE;
}

/* ---- feeding ---- */

/* Parse bytes that the validator has accepted. */
static enum reason
parse(struct codec *c, const char *p, size_t len)
{
    llhttp_errno_t e;

    if (len == 0)
        return REASON_NONE;
    e = llhttp_execute(&c->parser, p, len);
    /* llhttp pauses at the end of a message with Upgrade, which is no error. */
    if (e == HPE_OK || e == HPE_PAUSED_UPGRADE)
        return REASON_NONE;
    if (c->rejected != REASON_NONE)
        return (enum reason)c->rejected;
    if (c->store && c->store->too_many_fields)
        return refuse(c, REASON_HEAD_TOO_LARGE, "too many fields");
    return refuse(c, c->state == H1_CHUNKS ? REASON_BAD_FRAMING : REASON_BAD_HEAD,
                  llhttp_get_error_reason(&c->parser) ? llhttp_get_error_reason(&c->parser)
                                                      : "refused by the parser");
}

/* Like parse(), but replaces tabs in a Content-Length with spaces, because llhttp refuses tabs
 * there. If the bytes are known to belong to a Content-Length field, `length` points to that field.
 * Otherwise it is NULL. */
static enum reason
parse_tabs(struct codec *c, struct gs_slice rest, const struct field *length)
{
    const struct head *h = &c->store->head;
    enum reason r = REASON_NONE;

    for (ptrdiff_t tab; r == REASON_NONE && (tab = gs_slice_find(rest, '\t')) >= 0;) {
        r = parse(c, rest.ptr, (size_t)tab);
        if (r == REASON_NONE)
            r = parse(c,
                      length || (h->count > 0 &&
                                 field_id_of(h->fields[h->count - 1].name) == FIELD_CONTENT_LENGTH)
                          ? " "
                          : rest.ptr + tab,
                      1);
        rest = gs_slice_from(rest, (size_t)tab + 1);
    }
    return r == REASON_NONE ? parse(c, rest.ptr, rest.len) : r;
}

/* llhttp does not accept minor versions above 1: replace the digit at index `patch` by "1". */
static enum reason
parse_patched(struct codec *c, struct gs_slice bytes, size_t patch)
{
    enum reason r;

    if (patch == SIZE_MAX)
        return parse_tabs(c, bytes, NULL);
    if (!GS_HOLDS(patch < bytes.len))
        return own_fault(c);
    r = parse(c, bytes.ptr, patch);
    if (r == REASON_NONE)
        r = parse(c, "1", 1);
    if (r == REASON_NONE)
        r = parse_tabs(c, gs_slice_from(bytes, patch + 1), NULL);
    return r;
}

static void
message_end(struct codec *c)
{
    GS_ASSERT(c->state != H1_DONE);
    c->state = H1_DONE;
    store_release(c);
    c->ops->end(c->sink);
}

/* Does the input have extra bytes after the response? If they arrive together with the head, the
 * whole response is rejected. If they arrive later, only the connection is closed. */
static bool
has_extra_bytes(const struct codec *c, const struct head *h, size_t rest)
{
    if (c->role != H1_RESPONSES || head_is_interim(h))
        return false;
    if (h->status == 204 && !h->keep_alive && rest <= strlen("0\r\n\r\n"))
        return false; /* tolerate an empty last chunk; see head_check_response() */
    return (h->framing == FRAMING_NONE && rest > 0) ||
           (h->framing == FRAMING_LENGTH && rest > h->length);
}

/* Report an accepted head, and prepare for the body. rest: bytes of input after the head. */
static enum reason
head_done(struct codec *c, size_t rest)
{
    struct head *h = &c->store->head;
    enum framing framing = h->framing;
    uint64_t length = h->length;

    if (!GS_HOLDS(c->state == H1_HEAD && (framing != FRAMING_CLOSE || c->role == H1_RESPONSES)))
        return own_fault(c);
    if (c->role == H1_RESPONSES && head_is_interim(h)) {
        if (++c->interim > INTERIM_MAX)
            return refuse(c, REASON_BAD_HEAD, "too many interim responses");
        c->ops->head(c->sink, h);
        store_release(c);
        message_start(c);
        return REASON_NONE;
    }
    if (has_extra_bytes(c, h, rest))
        return refuse(c, REASON_BAD_FRAMING, "bytes after the end of the response");
    c->ops->head(c->sink, h);
    store_release(c);
    if (framing == FRAMING_LENGTH && length > 0) {
        c->state = H1_LENGTH;
        c->left = length;
    } else if (framing == FRAMING_CHUNKED) {
        c->state = H1_CHUNKS;
        h1_validator_start_chunks(&c->validator);
    } else if (framing == FRAMING_CLOSE) {
        c->state = H1_CLOSE;
    } else {
        message_end(c);
    }
    return REASON_NONE;
}

/* Puts llhttp into the state that it has after the usual first line, without parsing that line. */
static enum reason
skip_usual_line(struct codec *c)
{
    c->parser = c->pool->after_line[c->role];
    c->parser.settings = (void *)(uintptr_t)&settings;
    return REASON_NONE;
}

/* Collects bytes of a request line, which the validator has accepted. Once the line is complete, it
 * splits off the method and the target itself, because llhttp never sees request lines. */
static enum reason
feed_request_line(struct codec *c, struct gs_slice bytes)
{
    struct h1_store *s = c->store;
    struct gs_slice rest;

    h1_store_add(s, &s->line, bytes.ptr, bytes.len);
    if (h1_validator_in_first_line(&c->validator))
        return REASON_NONE;
    rest = s->line;
    /* Skip blank lines before the request line. */
    while (rest.ptr[0] == '\r' || rest.ptr[0] == '\n')
        rest = gs_slice_from(rest, 1);
    (void)gs_slice_cut(&rest, ' ', &s->head.method);
    (void)gs_slice_cut(&rest, ' ', &s->head.target);
    s->line = GS_SLICE_NONE;
    return skip_usual_line(c);
}

/* Feeds llhttp bytes of any line except a request line. The validator has already accepted them. */
static enum reason
feed_line(struct codec *c, struct gs_slice bytes, size_t patch)
{
    if (c->role != H1_RESPONSES || c->validator.head_bytes != bytes.len ||
        !gs_slice_eq(bytes, gs_slice_str(usual_lines[H1_RESPONSES])))
        return parse_patched(c, bytes, patch);
    h1_store_add(c->store, &c->store->head.phrase, bytes.ptr + strlen("HTTP/1.1 200 "),
                 strlen("OK"));
    return skip_usual_line(c);
}

/* After the validator has split all fields, passes llhttp those that affect the framing. For any
 * other field, llhttp would only repeat the validator's checks. */
static enum reason
parse_framing(struct codec *c)
{
    struct head *h = &c->store->head;
    enum reason r = REASON_NONE;

    c->parser.settings = (void *)(uintptr_t)&settings_without_fields;
    for (struct field *f = h->fields; f < h->fields + h->count && r == REASON_NONE; f++) {
        f->id = field_id_of(f->name);
        if (f->id == FIELD_CONTENT_LENGTH && f->value.len > 0 &&
            f->value.ptr[f->value.len - 1] < '0')
            r = parse_tabs(c, gs_slice(f->name.ptr, f->name.len + 1 + f->value.len + 2), f);
        else if (f->id == FIELD_CONTENT_LENGTH || f->id == FIELD_TRANSFER_ENCODING ||
                 f->id == FIELD_CONNECTION || f->id == FIELD_PROXY_CONNECTION ||
                 f->id == FIELD_UPGRADE)
            r = parse(c, f->name.ptr, f->name.len + 1 + f->value.len + 2);
        f->value = gs_slice_trim(f->value);
    }
    return r == REASON_NONE ? parse(c, "\r\n", 2) : r;
}

static enum reason
feed_head(struct codec *c, struct gs_slice bytes, size_t *used)
{
    bool request_line = c->role == H1_REQUESTS && h1_validator_in_first_line(&c->validator);
    bool done = false;
    size_t patch = SIZE_MAX;
    enum reason r;

    if (!c->store)
        store_take(c);
    c->started = true;
    if (c->store->head.count == 0 &&
        (*used = h1_validator_fields(&c->validator, bytes, c->store->fields,
                                     &c->store->head.count)) > 0) {
        done = true;
        r = parse_framing(c);
    } else if ((r = h1_validator_head(&c->validator, bytes, used, &done, &patch, c->why)) ==
               REASON_NONE) {
        r = request_line ? feed_request_line(c, gs_slice_head(bytes, *used))
                         : feed_line(c, gs_slice_head(bytes, *used), patch);
    }
    if (r != REASON_NONE)
        return r;
    if (!done) {
        if (*used == bytes.len)
            h1_store_copy(c->store);
        return REASON_NONE;
    }
    /* The only bodies that llhttp parses are chunked ones. So for any other message, llhttp must
     * agree that the message ends with its head. */
    if (!c->complete && c->store->head.framing != FRAMING_CHUNKED)
        return refuse(c, REASON_BAD_HEAD, "the parsers disagree about the head");
    return head_done(c, bytes.len - *used);
}

/* Add a field line of the trailers. The validator has checked its syntax. */
static gs_err
add_trailer(struct h1_store *s, struct gs_slice line)
{
    ptrdiff_t colon = gs_slice_find(line, ':');
    struct field *f;

    if (!GS_HOLDS(colon > 0) || s->head.count == HEAD_FIELDS_MAX)
        return GS_E_LIMIT;
    f = &s->fields[s->head.count++];
    f->name = gs_slice_head(line, (size_t)colon);
    f->value = gs_slice_trim(gs_slice_from(line, (size_t)colon + 1));
    f->id = field_id_of(f->name);
    f->dropped = false;
    return GS_E_OK;
}

static enum reason
report_trailers(struct codec *c)
{
    struct h1_store *s = c->store;
    struct gs_slice rest = s->trailers;
    struct gs_slice line;

    while (gs_slice_cut(&rest, '\n', &line)) {
        if (line.len > 1 && add_trailer(s, gs_slice_head(line, line.len - 1)) != GS_E_OK)
            return refuse(c, REASON_BAD_FRAMING, "too many trailers");
    }
    head_check_trailers(&s->head);
    if (s->head.count > 0 && c->ops->trailers)
        c->ops->trailers(c->sink, &s->head);
    return REASON_NONE;
}

/* Ends a chunked body, after the validator (h1_validator.c) has read the last chunk
 * and the trailers. llhttp never sees trailers, so it gets only the empty line that ends the
 * body. */
static enum reason
chunks_end(struct codec *c)
{
    enum reason r = parse(c, "\r\n", 2);

    if (r == REASON_NONE && !c->complete)
        r = refuse(c, REASON_BAD_FRAMING, "the parsers disagree about the end of the body");
    if (r == REASON_NONE)
        r = report_trailers(c);
    if (r == REASON_NONE)
        message_end(c);
    return r;
}

static enum reason
feed_chunks(struct codec *c, struct gs_slice bytes, size_t *used)
{
    bool done = false;
    enum h1_run run;
    enum reason r = h1_validator_chunks(&c->validator, bytes, used, &run, &done, c->why);

    if (r != REASON_NONE)
        return r;
    if (run == H1_RUN_FRAMING) {
        r = parse(c, bytes.ptr, *used);
        if (r == REASON_NONE && c->complete)
            r = refuse(c, REASON_BAD_FRAMING, "the parsers disagree about a chunk");
        return r;
    }
    if (run == H1_RUN_EXTENSION)
        return REASON_NONE;
    if (!c->store)
        store_take(c);
    h1_store_add(c->store, &c->store->trailers, bytes.ptr, *used);
    if (done)
        return chunks_end(c);
    h1_store_keep(c->store, &c->store->trailers);
    return REASON_NONE;
}

static void
feed_length(struct codec *c, struct gs_slice bytes, size_t *used)
{
    size_t n = bytes.len;

    GS_ASSERT(c->left > 0);
    if (n > c->left)
        n = (size_t)c->left;
    c->left -= n;
    *used = n;
    c->ops->data(c->sink, gs_slice_head(bytes, n));
    if (c->left == 0)
        message_end(c);
}

enum reason
h1_feed(struct h1 *h, struct gs_slice bytes, size_t *used, struct gs_why *why)
{
    struct codec *c = codec_of(h);
    enum reason r = REASON_NONE;

    c->why = why;
    *used = 0;
    while (*used < bytes.len && c->state != H1_DONE && r == REASON_NONE) {
        struct gs_slice rest = gs_slice_from(bytes, *used);
        size_t n = 0;

        switch ((enum h1_state)c->state) {
        case H1_HEAD:
            r = feed_head(c, rest, &n);
            break;
        case H1_LENGTH:
            feed_length(c, rest, &n);
            break;
        case H1_CHUNKS:
            r = feed_chunks(c, rest, &n);
            break;
        case H1_CLOSE:
            n = rest.len;
            c->ops->data(c->sink, rest);
            break;
        case H1_DONE:
            GS_UNREACHABLE("h1_feed after the end");
        }
        *used += n;
        GS_ASSERT(*used <= bytes.len);
    }
    if (r != REASON_NONE)
        store_release(c);
    else if (c->store && c->pool->account)
        gs_block_pool_charge(c->pool->account, &c->store->charged,
                             sizeof(*c->store) + STORE_CHUNK_BYTES + c->store->arena.total);
    return r;
}

enum reason
h1_feed_eof(struct h1 *h, struct gs_why *why)
{
    struct codec *c = codec_of(h);

    c->why = why;
    if (c->state == H1_DONE || (c->state == H1_HEAD && !c->started))
        return REASON_NONE;
    if (c->state == H1_CLOSE) {
        message_end(c);
        return REASON_NONE;
    }
    snprintf(why->text, sizeof(why->text), "the connection ended inside a message");
    return c->role == H1_RESPONSES ? REASON_UPSTREAM_CUT : REASON_CLIENT_LEFT;
}
