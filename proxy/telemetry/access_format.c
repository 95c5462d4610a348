/* access_format.c - the formats of the access log. They avoid printf(), which would cost more than
 * the rest of a request in user space. */
#include "proxy/telemetry/access.h"

#include <gossamer/base/path.h>
#include <gossamer/base/poison.h>

#include "proxy/agents/models/llm.h"
#include "proxy/agents/inference/placement.h"

#define PUT(out, literal) (void)gs_buf_put(out, literal, sizeof(literal) - 1)
/* Forces inlining, so that the length of a literal argument becomes a constant. */
#define INLINE inline __attribute__((always_inline))

bool
access_is_secret(struct gs_slice name)
{
    static const char *const words[] = { "assertion", "auth",    "cookie", "credential",
                                         "csrf",      "saml",    "ticket", "jwt",
                                         "key",       "pass",    "pwd",    "secret",
                                         "sessid",    "session", "sig",    "token" };

    for (size_t w = 0; w < GS_COUNT(words); w++) {
        struct gs_slice word = gs_slice_str(words[w]);

        for (size_t i = 0; i + word.len <= name.len; i++) {
            if ((name.ptr[i] | 0x20) == word.ptr[0] &&
                gs_slice_eq_nocase(gs_slice(name.ptr + i, word.len), word))
                return true;
        }
    }
    return false;
}

/* Returns the length of the "=" at text[i], or 0. It may be escaped as "%3d", as in a URL that is
 * itself the value of a parameter. */
static size_t
equals_at(struct gs_slice text, size_t i)
{
    if (text.ptr[i] == '%' && i + 3 <= text.len)
        return gs_slice_eq_nocase(gs_slice(text.ptr + i, 3), GS_SLICE("%3d")) ? 3 : 0;
    return text.ptr[i] == '=';
}

struct gs_slice
access_masked_path(struct gs_slice path, char out[static ACCESS_TEXT_MAX])
{
    size_t len = path.len < ACCESS_TEXT_MAX ? path.len : ACCESS_TEXT_MAX;
    size_t name = 0;       /* start of the current name; 0: before the first parameter */
    size_t secret = len;   /* start of the current secret value; len: there is none */
    bool in_query = false; /* in the query, a value ends only at '&' */

    for (size_t i = 0; i < len; i++) {
        char c = path.ptr[i];
        size_t equals = name > 0 && secret == len ? equals_at(path, i) : 0;
        bool starts = c == '?' || c == ';' || c == '#';
        bool is_in_secret_of_query = secret != len && in_query;

        if (c == '&' || (starts && !is_in_secret_of_query) || (c == '/' && !in_query)) {
            name = c == '/' ? 0 : i + 1;
            secret = len;
            in_query = in_query || c == '?' || c == '#';
        }
        out[i] = i >= secret ? '*' : c;
        if (equals > 0) {
            char plain[ACCESS_TEXT_MAX];
            struct gs_slice key =
                path_decode(gs_slice(path.ptr + name, i - name), PATH_OF_NAME, plain);

            /* "code" is the authorization code of OAuth, and the key of an Azure function. A JWT
             * begins with "eyJ", and `fromParams` lets it have a parameter of any name. */
            if (access_is_secret(key) || gs_slice_eq(key, GS_SLICE("code")) ||
                gs_slice_starts(gs_slice_from(path, i + equals), GS_SLICE("eyJ")))
                secret = i + equals;
            name = i + 1;
        }
    }
    return gs_slice(out, len);
}

struct gs_slice
access_bare_path(struct gs_slice path, char out[static ACCESS_TEXT_MAX])
{
    size_t len = path.len < ACCESS_TEXT_MAX ? path.len : ACCESS_TEXT_MAX, at = 0;

    while (at < len && path.ptr[at] != '?' && path.ptr[at] != ';' && path.ptr[at] != '#')
        at++;
    (void)access_masked_path(path, out);
    for (size_t end; at < len; at = end) {
        size_t value = at + 1; /* a parameter without "=" is masked as a whole */

        for (end = at + 1; end < len && path.ptr[end] != '&'; end++)
            value = path.ptr[end] == '=' && value == at + 1 ? end + 1 : value;
        memset(out + value, '*', end - value);
    }
    return gs_slice(out, len);
}

static struct gs_slice
shortened(struct gs_slice s)
{
    return gs_slice_head(s, s.len < ACCESS_TEXT_MAX ? s.len : ACCESS_TEXT_MAX);
}

static const struct head *
head_of(const struct access_entry *e)
{
    static const struct head none;

    return e->head ? e->head : &none;
}

/* A traceparent header is VERSION-TRACE-SPAN-FLAGS (W3C Trace Context). */
struct gs_slice
access_trace_of(const struct head *h)
{
    struct gs_slice value = head_value(h, GS_SLICE("traceparent"));

    return value.len >= 36 && value.ptr[2] == '-' ? gs_slice(value.ptr + 3, 32) : GS_SLICE_NONE;
}

/* Formats n / 10^decimals, with that many decimals. */
static struct gs_slice
number_text(char out[static 24], uint64_t n, unsigned decimals)
{
    char *at = out + 24;

    for (unsigned i = 0; n > 0 || i <= decimals; i++, n /= 10) {
        if (i == decimals && i > 0)
            *--at = '.';
        *--at = (char)('0' + n % 10);
    }
    return gs_slice(at, (size_t)(out + 24 - at));
}

static INLINE void
put_both(struct gs_buf *out, const char *before, struct gs_slice s)
{
    size_t len = strlen(before) + s.len;
    char *at = out->cap - out->len > len ? out->ptr + out->len : gs_buf_reserve(out, len);

    if (!at)
        return;
    GS_UNPOISON(at, len); /* as gs_buf_reserve() does */
    memcpy(mempcpy(at, before, strlen(before)), s.ptr, s.len);
    out->len += len;
}

static INLINE void
put_number(struct gs_buf *out, const char *before, uint64_t n, unsigned decimals)
{
    char text[24];

    put_both(out, before, number_text(text, n, decimals));
}

static void
put_cost(struct gs_buf *out, const char *before, const struct llm_usage *u)
{
    char text[MONEY_TEXT];

    if (!u->is_unpriced)
        put_both(out, before, gs_slice_str(prices_text(u->nanos, text)));
}

/* Printable ASCII without quotes and backslashes needs no escapes in any format. */
static bool
is_plain(struct gs_slice s)
{
    static const unsigned char special[256] = {
        [0 ... 0x1f] = 1, ['"'] = 1, ['\\'] = 1, [0x7f ... 0xff] = 1
    };
    const unsigned char *p = (const unsigned char *)s.ptr;
    unsigned any = 0;
    size_t i = 0;

    for (; i + 4 <= s.len; i += 4)
        any |= special[p[i]] | special[p[i + 1]] | special[p[i + 2]] | special[p[i + 3]];
    for (; i < s.len; i++)
        any |= special[p[i]];
    return !any;
}

static void
put_escaped(struct gs_buf *out, const char *before, struct gs_slice s)
{
    size_t from = 0;

    (void)gs_buf_put_str(out, before);
    for (size_t i = 0; i < s.len; i++) {
        unsigned char c = (unsigned char)s.ptr[i];

        if (c >= 0x20 && c != 0x7f && c != '"' && c != '\\')
            continue;
        (void)gs_buf_printf(out, "%.*s\\x%02x", (int)(i - from), s.ptr + from, c);
        from = i + 1;
    }
    (void)gs_buf_put_slice(out, gs_slice_from(s, from));
}

/* Writes a text from a client, shortened, and with escapes for whatever could end the line or the
 * quotes around it. */
static INLINE void
put_text(struct gs_buf *out, const char *before, struct gs_slice s)
{
    s = s.len > 0 ? shortened(s) : GS_SLICE("-");
    if (is_plain(s))
        put_both(out, before, s);
    else
        put_escaped(out, before, s);
}

static struct gs_slice
endpoint_text(const struct access_entry *e, char out[GS_ADDR_TEXT])
{
    return e->to ? gs_slice_str(access_target_text(e->to, out)) : GS_SLICE_NONE;
}

static void
write_text(struct gs_buf *out, const struct access_entry *e)
{
    const struct head *h = head_of(e);
    char addr[GS_ADDR_TEXT];

    (void)gs_buf_put_str(out, e->time);
    put_text(out, " ", h->method);
    if (h->is_connect) {
        put_text(out, " tcp://", h->authority);
    } else {
        put_text(out, " http://", h->authority);
        put_text(out, "", h->path);
    }
    put_number(out, " ", e->status, 0);
    put_text(out, " ", gs_slice_str(e->flag));
    put_number(out, " ", e->total_us / 100, 1);
    put_number(out, "ms attempts=", e->attempts, 0);
    put_text(out, " to=", endpoint_text(e, addr));
    put_text(out, " node=", gs_slice_str(e->to ? e->to->node : NULL));
    put_text(out, " from=", gs_slice_str(e->caller));
    put_text(out, " id=", e->id);
    put_text(out, " trace=", access_trace_of(h));
    put_text(out, " service=", gs_slice_str(e->to ? e->to->service : NULL));
    put_text(out, " direction=", gs_slice_str(e->direction));
    if (e->responded_ns > 0)
        put_number(out, " first_ms=", e->first_us / 100, 1);
    if (h->is_connect) {
        put_number(out, " received=", e->received, 0);
        put_number(out, " sent=", e->sent, 0);
    }
    if (e->state != ACCESS_ENDED)
        PUT(out, " open=true");
    if (e->usage) {
        put_text(out, " model=", gs_slice_str(e->usage->model));
        put_number(out, " input_tokens=", e->usage->input, 0);
        put_number(out, " output_tokens=", e->usage->output, 0);
        put_cost(out, " cost=", e->usage);
        if (e->usage->is_estimated)
            put_text(out, " usage=", GS_SLICE("estimated"));
    }
    if (e->account) { /* a name with a space must not look like further fields */
        bool is_quoted = strchr(e->account, ' ');

        put_text(out, is_quoted ? " account=\"" : " account=", gs_slice_str(e->account));
        (void)gs_buf_put_str(out, is_quoted ? "\"" : "");
    }
    if (e->run)
        put_text(out, " run=", gs_slice_str(e->run));
    if (e->tool)
        put_text(out, " tool=", gs_slice_str(e->tool));
    if (e->details) {
        put_text(out, " why=\"", gs_slice_str(e->details));
        PUT(out, "\"");
    }
}

/* The default format of Envoy. */
static void
write_envoy(struct gs_buf *out, const struct access_entry *e)
{
    const struct head *h = head_of(e);
    char addr[GS_ADDR_TEXT];

    put_text(out, "[", gs_slice_str(e->time));
    put_text(out, "] \"", h->method);
    put_text(out, " ", h->path);
    put_number(out, h->http2 ? " HTTP/2\" " : " HTTP/1.1\" ", e->status, 0);
    put_text(out, " ", gs_slice_str(e->flag));
    put_number(out, " ", e->received, 0);
    put_number(out, " ", e->sent, 0);
    put_number(out, " ", e->total_us / 1000, 0);
    if (e->responded_ns > 0)
        put_number(out, " ", e->first_us / 1000, 0);
    else
        PUT(out, " -");
    put_text(out, " \"", head_value(h, GS_SLICE("x-forwarded-for")));
    put_text(out, "\" \"", head_value(h, GS_SLICE("user-agent")));
    put_text(out, "\" \"", e->id);
    put_text(out, "\" \"", h->authority);
    put_text(out, "\" \"", endpoint_text(e, addr));
    PUT(out, "\"");
}

/* KEY() is the text of a JSON key with the comma before it, so it cannot be used for an object's
 * first member. Keys need no escapes, and most values do not either. */
#define KEY(name) ",\"" name "\":"

static INLINE void
put_member(struct gs_buf *out, const char *key, struct gs_slice s)
{
    s = shortened(s);
    if (!is_plain(s)) {
        (void)gs_buf_put_str(out, key);
        struct json_out value = { out };
        json_slice(&value, s);
    } else if (s.len > 0) {
        put_both(out, key, GS_SLICE("\""));
        put_both(out, "", s);
        put_both(out, "", GS_SLICE("\""));
    }
}

static void
put_try(struct gs_buf *out, const struct access_entry *e, const struct access_try *t)
{
    /* Another node may have appended ", endpoint ..." to the text. Cut that off, because this JSON
     * object has a separate member for the endpoint. */
    const char *repeated = t->text ? strstr(t->text, ", endpoint ") : NULL;
    size_t len = repeated ? (size_t)(repeated - t->text) : gs_slice_str(t->text).len;
    char addr[GS_ADDR_TEXT];

    put_number(out, "{\"start_ms\":", (t->started_ns - e->started_ns) / 1000, 3);
    put_number(out, KEY("duration_ms"), (t->ended_ns - t->started_ns) / 1000, 3);
    put_member(out, KEY("endpoint"), gs_slice_str(access_target_text(t->to, addr)));
    put_member(out, KEY("node"), gs_slice_str(t->to->node));
    put_member(out, KEY("version"), gs_slice_str(t->to->version));
    put_number(out, KEY("status"), t->status, 0);
    put_member(out, KEY("flag"), t->flag.len > 0 ? t->flag : GS_SLICE("-"));
    put_member(out, KEY("reason"), gs_slice(t->text, len < 240 ? len : 240));
    put_member(out, KEY("code"), gs_slice_str(t->code));
    PUT(out, "}");
}

static void
put_tries(struct gs_buf *out, const struct access_entry *e)
{
    PUT(out, KEY("tries") "[");
    for (const struct access_try *t = e->tries; t; t = t->next) {
        put_try(out, e, t);
        if (t->next || e->last_try)
            PUT(out, ",");
    }
    if (e->last_try)
        put_try(out, e, e->last_try);
    PUT(out, "]");
}

static void
put_spent(struct gs_buf *out, const struct access_entry *e)
{
    static const char *const keys[PHASES] = {
#define X(name, key, ...) KEY(key),
#include <gossamer/phases.def>
#undef X
    };

    put_number(out, KEY("latency_ms"), access_latency_us(e), 3);
    PUT(out, KEY("spent_ms") "{");
    for (size_t i = 0; i < PHASES; i++) /* the first key has no comma before it */
        put_number(out, keys[i] + (i == 0), e->spent_ns[i] / 1000, 3);
    PUT(out, "}");
}

static void
put_members_after_time(struct gs_buf *out, const struct access_entry *e)
{
    const struct head *h = head_of(e);
    char addr[GS_ADDR_TEXT];

    put_member(out, KEY("at"), gs_slice_str(e->node));
    put_member(out, KEY("direction"), gs_slice_str(e->direction));
    put_member(out, KEY("id"), e->id);
    put_member(out, KEY("trace"), access_trace_of(h));
    put_member(out, KEY("caller"), gs_slice_str(e->caller));
    put_member(out, KEY("method"), h->method);
    put_member(out, KEY("host"), h->authority);
    put_member(out, KEY("path"), h->path);
    if (h->http2 || h->is_grpc)
        put_member(out, KEY("protocol"), h->is_grpc ? GS_SLICE("grpc") : GS_SLICE("http2"));
    put_number(out, KEY("status"), e->status, 0);
    put_member(out, KEY("flag"), gs_slice_str(e->flag));
    put_member(out, KEY("why"), gs_slice_str(e->details));
    put_member(out, KEY("retried"), gs_slice_str(e->retried));
    put_member(out, KEY("not_retried"), gs_slice_str(e->not_retried));
    put_number(out, KEY("attempts"), e->attempts, 0);
    if (e->to) {
        put_member(out, KEY("endpoint"), endpoint_text(e, addr));
        put_member(out, KEY("node"), gs_slice_str(e->to->node));
        put_member(out, KEY("service"), gs_slice_str(e->to->service));
        put_member(out, KEY("version"), gs_slice_str(e->to->version));
        put_tries(out, e);
    } else if (e->service) {
        put_member(out, KEY("service"), gs_slice_str(e->service));
    }
    put_number(out, KEY("ms"), e->total_us, 3);
    if (e->responded_ns > 0)
        put_number(out, KEY("first_byte_ms"), e->first_us, 3);
    put_number(out, KEY("received_bytes"), e->received, 0);
    put_number(out, KEY("sent_bytes"), e->sent, 0);
    if (e->state != ACCESS_ENDED)
        PUT(out, KEY("open") "true");
    if (e->account)
        put_member(out, KEY("account"), gs_slice_str(e->account));
    if (e->run)
        put_member(out, KEY("run"), gs_slice_str(e->run));
    if (e->tool)
        put_member(out, KEY("tool"), gs_slice_str(e->tool));
    if (e->placement && e->placement->queued_ns != 0)
        put_number(out, KEY("queued_ms"), wait_us(e->placement, e->started_ns + 1000 * e->total_us),
                   3);
    if (e->placement && e->placement->cached_percent >= 0)
        put_number(out, KEY("cached_percent"), (uint64_t)e->placement->cached_percent, 0);
    if (e->usage) {
        put_member(out, KEY("model"), gs_slice_str(e->usage->model));
        put_number(out, KEY("input_tokens"), e->usage->input, 0);
        put_number(out, KEY("output_tokens"), e->usage->output, 0);
        put_cost(out, KEY("cost"), e->usage);
        if (e->usage->is_estimated)
            put_member(out, KEY("usage"), GS_SLICE("estimated"));
    }
    /* This member must be the last one, as mesh/node/history/examples.c expects. */
    if (e->spent_ns)
        put_spent(out, e);
}

void
access_format_members(struct json_out *j, const struct access_entry *e)
{
    json_kstr(j, "time", e->time);
    put_members_after_time(j->out, e);
}

void
access_format_line(struct gs_buf *out, enum access_format f, const struct access_entry *e)
{
    if (f == ACCESS_TEXT) {
        write_text(out, e);
    } else if (f == ACCESS_ENVOY) {
        write_envoy(out, e);
    } else {
        put_member(out, "{\"time\":", gs_slice_str(e->time));
        put_members_after_time(out, e);
        PUT(out, "}");
    }
}
