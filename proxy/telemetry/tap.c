/* tap.c - collects requests for `gossamer tap`. Workers add each request that matches an open tap's
 * filter to that tap's buffer. Each proxy_tap() empties the buffer and keeps the tap open for
 * TAP_LEASE_MS more. Inbound requests are left out, because the caller's node shows them. */
#include "proxy/telemetry/tap.h"

#include <stdio.h>

#include <gossamer/base/path.h>
#include <gossamer/limits/services.h>

#include "proxy/telemetry/access.h"

#define HEADERS_BYTES_MAX 8192 /* of one request; further headers are left out */

/* ---- filters ---- */

/* Is `name` the host of "HOST:PORT", or its first labels? */
static bool
is_host(struct gs_slice authority, struct gs_slice name)
{
    return gs_slice_starts(authority, name) &&
           (authority.len == name.len || authority.ptr[name.len] == '.' ||
            authority.ptr[name.len] == ':');
}

/* Does `name`, given as NAME, NAME.NS or NS/NAME, refer to `service`, which is "NS/NAME[:PORT]"? */
static bool
is_service(const char *service, const char *name)
{
    struct gs_slice rest = gs_slice_str(service), ns, own;
    char host[CALLER_NAME_MAX + 1];

    if (!service || !gs_slice_cut(&rest, '/', &ns) || !gs_slice_cut(&rest, ':', &own))
        return false;
    (void)snprintf(host, sizeof(host), "%.*s.%.*s", GS_SLICE_FMT(own), GS_SLICE_FMT(ns));
    return is_host(gs_slice_str(host), gs_slice_str(name)) ||
           is_host(gs_slice_str(service), gs_slice_str(name));
}

/* The namespace of the endpoint, else the one in the host, else that of the caller. */
static struct gs_slice
namespace_of(const struct access_entry *e, struct gs_slice authority)
{
    const char *service = access_service_of(e);
    struct gs_slice owner = gs_slice_str(service ?: e->caller);
    struct gs_slice host = GS_SLICE_NONE, ns = GS_SLICE_NONE;

    if (!service && gs_slice_cut(&authority, ':', &host) && gs_slice_cut(&host, '.', &ns) &&
        gs_slice_cut(&host, '.', &ns) && !gs_slice_eq(ns, GS_SLICE("mesh")))
        return ns;
    (void)gs_slice_cut(&owner, '/', &ns);
    return !service && gs_slice_eq(ns, GS_SLICE("node")) ? e->node_ns : ns;
}

static bool
has_status(unsigned status, const char *pattern)
{
    for (int i = 2; i >= 0; i--, status /= 10) {
        if (pattern[i] != 'x' && pattern[i] != (char)('0' + status % 10))
            return false;
    }
    return true;
}

/* As for requests that have ended, a short beginning is not taken for that of a trace id. */
static bool
has_id(const struct access_entry *e, const struct head *h, struct gs_slice id)
{
    return gs_slice_starts(e->id, id) ||
           (id.len >= TRACE_PREFIX_MIN && gs_slice_starts(access_trace_of(h), id));
}

bool
tap_matches(const struct tap_filter *f, const struct access_entry *e)
{
    static const struct head none;
    const struct head *h = e->head ? e->head : &none;

    if (f->id[0] && !has_id(e, h, gs_slice_str(f->id)))
        return false;
    if (f->status[0] && !has_status(e->status, f->status))
        return false;
    if (f->method[0] && !gs_slice_eq_nocase(h->method, gs_slice_str(f->method)))
        return false;
    if (f->path[0] && !gs_slice_starts(h->path, gs_slice_str(f->path)))
        return false;
    if (f->ns[0] && !gs_slice_eq(namespace_of(e, h->authority), gs_slice_str(f->ns)))
        return false;
    if (f->caller[0] && !is_service(e->caller, f->caller))
        return false;
    return !f->service[0] || is_host(h->authority, gs_slice_str(f->service)) ||
           is_service(access_service_of(e), f->service);
}

/* ---- writing and reading ---- */

/* Does any word in `text` begin with `start`? Upper and lower case count as equal. */
static bool
has_word(struct gs_slice text, struct gs_slice start)
{
    for (size_t i = 0; i + start.len <= text.len; i++) {
        bool follows_letter =
            i > 0 && (text.ptr[i - 1] | 32) >= 'a' && (text.ptr[i - 1] | 32) <= 'z';

        if (!follows_letter && gs_slice_eq_nocase(gs_slice(text.ptr + i, start.len), start))
            return true;
    }
    return false;
}

/* Returns the header's value with credentials masked. The value is examined as well as the name,
 * because a header with any name may hold a credential, or a URL that has one. */
static struct gs_slice
masked_value(const struct field *f, char out[static ACCESS_TEXT_MAX])
{
    static const char *const marks[] = { "bearer ", "basic ", "eyj" /* a JWT */, "sk-" };
    struct gs_slice value = access_masked_path(f->value, out);
    char *user = memmem(out, value.len, "://", 3), *at = memrchr(out, '@', value.len);
    char plain[ACCESS_TEXT_MAX];
    ptrdiff_t equals = gs_slice_find(value, '=');
    bool secret = access_is_secret(f->name) ||
                  gs_slice_eq_nocase(f->name, GS_SLICE("sec-websocket-protocol"));

    /* A value that is not a URL may have the form NAME=VALUE, so test it for a name that suggests a
     * secret. */
    if (!secret && equals > 0 && !user && gs_slice_find(value, '?') < 0)
        secret = access_is_secret(path_decode(value, PATH_OF_NAME, plain));
    secret = secret || GS_ANY(i, GS_COUNT(marks), has_word(value, gs_slice_str(marks[i])));
    if (user && at && at > user + 3)
        memset(user + 3, '*', (size_t)(at - user - 3));
    return secret ? GS_SLICE("***") : value;
}

static void
write_headers(struct json_out *j, const struct head *h)
{
    size_t end = j->out->len + HEADERS_BYTES_MAX;
    char line[ACCESS_TEXT_MAX], masked[ACCESS_TEXT_MAX];

    json_karr(j, "headers");
    for (size_t i = 0; i < h->count && j->out->len < end; i++) {
        const struct field *f = &h->fields[i];
        struct gs_slice value = masked_value(f, masked);

        (void)snprintf(line, sizeof(line), "%.*s: %.*s", GS_SLICE_FMT(f->name),
                       GS_SLICE_FMT(value));
        json_str(j, line);
    }
    json_arr_end(j);
}

static void
add(struct tap *t, const struct access_entry *e)
{
    struct json_out j;

    if (t->json.len >= TAP_BYTES_MAX) {
        t->dropped++;
        return;
    }
    if (t->json.len > 0)
        (void)gs_buf_put(&t->json, ",", 1);
    json_init(&j, &t->json);
    json_obj(&j);
    access_format_members(&j, e);
    if (t->filter.headers && e->head)
        write_headers(&j, e->head);
    json_obj_end(&j);
}

void
taps_put(struct taps *t, const struct access_entry *e, uint64_t now_ms)
{
    if (e->direction && strcmp(e->direction, "inbound") == 0)
        return;
    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < TAPS_MAX; i++) {
        if (t->items[i].until_ms > now_ms && tap_matches(&t->items[i].filter, e))
            add(&t->items[i], e);
    }
    pthread_mutex_unlock(&t->lock);
}

/* The tap with this id, else an expired one, else NULL. */
static struct tap *
find_tap(struct taps *t, uint64_t id, uint64_t now_ms)
{
    struct tap *expired = NULL;

    for (size_t i = 0; i < TAPS_MAX; i++) {
        if (t->items[i].id == id)
            return &t->items[i];
        if (t->items[i].until_ms <= now_ms)
            expired = &t->items[i];
    }
    return expired;
}

gs_err
proxy_tap(struct proxy *p, uint64_t id, const struct tap_filter *f, uint64_t now_ms,
          struct json_out *j)
{
    struct taps *all = &p->taps;
    /* This needs no lock, because only this thread writes the members that find_tap() reads. */
    struct tap *t = find_tap(all, id, now_ms);
    struct tap read;

    if (!t)
        return GS_E_LIMIT;
    pthread_mutex_lock(&all->lock);
    read = *t;
    *t = (struct tap){ .id = id, .until_ms = now_ms + TAP_LEASE_MS, .filter = *f };
    gs_buf_init(&t->json, TAP_BYTES_MAX + 2 * ACCESS_LINE_MAX);
    pthread_mutex_unlock(&all->lock);
    atomic_store(&all->until_ms, now_ms + TAP_LEASE_MS);
    if (read.id == id && read.json.len > 0)
        json_raw(j, gs_buf_slice(&read.json));
    if (read.id == id && read.dropped > 0) {
        json_obj(j);
        json_kstr(j, "at", p->opts.node);
        json_ku64(j, "dropped", read.dropped);
        json_obj_end(j);
    }
    gs_buf_fini(&read.json);
    return GS_E_OK;
}

void
taps_init(struct taps *t)
{
    pthread_mutex_init(&t->lock, NULL);
}

void
taps_fini(struct taps *t)
{
    for (size_t i = 0; i < TAPS_MAX; i++)
        gs_buf_fini(&t->items[i].json);
    pthread_mutex_destroy(&t->lock);
}
