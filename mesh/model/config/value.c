/* value.c - parses configuration values, with one parser for each type of value.h. An error
 * describes what is wrong and what to write instead, and the caller adds the position. */
#include "mesh/model/config/value.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include <gossamer/base/label.h>
#include <gossamer/base/scalar.h>
#include <gossamer/limits/shared.h>
#include <gossamer/limits/requests.h>
#include <gossamer/serving.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config.h"

#define WORDS_MAX 16
#define WORDS_BYTES 128

typedef gs_err (*parse_fn)(const struct value_type *type, struct gs_slice text,
                           struct gs_arena *arena, void *out, struct value_error *error);

/* ---- errors ---- */

GS_PRINTF(3, 4)
static gs_err
fail(struct value_error *f, const char *code, const char *fmt, ...)
{
    f->code = code;
    f->hint.text[0] = '\0';
    GS_FORMAT_ARGS(f->why.text, sizeof(f->why.text), fmt);
    return GS_E_INVALID;
}

GS_PRINTF(2, 3)
static void
hint(struct value_error *f, const char *fmt, ...)
{
    GS_FORMAT_ARGS(f->hint.text, sizeof(f->hint.text), fmt);
}

/* ---- words ---- */

/* Splits "a|b|c" into an array. The texts are stored in `copy`. */
static size_t
split_words(const char *words, char copy[WORDS_BYTES], const char *out[WORDS_MAX])
{
    struct gs_slice rest = gs_slice_str(words);
    struct gs_slice part;
    size_t count = 0;
    char *at = copy;

    GS_ASSERT(rest.len < WORDS_BYTES);
    while (gs_slice_cut(&rest, '|', &part)) {
        GS_ASSERT(count < WORDS_MAX);
        memcpy(at, part.ptr, part.len);
        at[part.len] = '\0';
        out[count++] = at;
        at += part.len + 1;
    }
    return count;
}

static void
hint_word(struct value_error *f, const char *words, struct gs_slice text)
{
    char copy[WORDS_BYTES];
    const char *list[WORDS_MAX];
    size_t count = split_words(words, copy, list);
    const char *meant = gs_did_you_mean(text.ptr, text.len, list, count);

    if (meant)
        hint(f, "did you mean \"%s\"?", meant);
}

static gs_err
parse_word(const struct value_type *type, struct gs_slice text, struct gs_arena *arena GS_UNUSED,
           void *out, struct value_error *error)
{
    char copy[WORDS_BYTES];
    const char *list[WORDS_MAX];
    size_t count = split_words(type->words, copy, list);
    GS_BUF_LOCAL(all, 2 * WORDS_BYTES);

    _Static_assert(sizeof(enum config_protocol) == sizeof(uint32_t), "an enum is a number");
    for (uint32_t i = 0; i < count; i++) {
        if (gs_slice_eq(text, gs_slice_str(list[i]))) {
            memcpy(out, &i, sizeof(i)); /* an enum of the same size */
            return GS_E_OK;
        }
    }
    for (size_t i = 0; i < count; i++) {
        const char *separator = i + 1 < count ? ", " : " or ";

        (void)gs_buf_printf(&all, "%s%s", i == 0 ? "" : separator, list[i]);
    }
    (void)fail(error, CODE_CONFIG_VALUE, "\"%.*s\" is not allowed, expected %s", GS_SLICE_FMT(text),
               gs_buf_cstr(&all));
    hint_word(error, type->words, text);
    return GS_E_INVALID;
}

static gs_err
parse_bool(const struct value_type *type GS_UNUSED, struct gs_slice text,
           struct gs_arena *arena GS_UNUSED, void *out, struct value_error *error)
{
    bool v = gs_slice_eq(text, GS_SLICE("true"));

    if (v || gs_slice_eq(text, GS_SLICE("false"))) {
        memcpy(out, &v, sizeof(v));
        return GS_E_OK;
    }
    (void)fail(error, CODE_CONFIG_VALUE, "\"%.*s\" is not allowed, expected true or false",
               GS_SLICE_FMT(text));
    return GS_E_INVALID;
}

/* ---- numbers and durations ---- */

static gs_err
check_range(const struct value_type *type, struct gs_slice text, uint64_t v,
            struct value_error *error)
{
    GS_BUF_LOCAL(allowed, 256);

    if (v >= type->min && v <= type->max)
        return GS_E_OK;
    value_describe(type, &allowed);
    (void)fail(error, CODE_CONFIG_RANGE, "%.*s is out of range, expected %s", GS_SLICE_FMT(text),
               gs_buf_cstr(&allowed));
    return GS_E_INVALID;
}

static gs_err
parse_uint(const struct value_type *type, struct gs_slice text, struct gs_arena *arena GS_UNUSED,
           void *out, struct value_error *error)
{
    uint64_t v = 0;
    uint32_t narrow;

    if (type->words && gs_slice_eq(text, gs_slice_str(type->words))) {
        memset(out, 0, sizeof(narrow));
        return GS_E_OK;
    }
    if (text.len > 1 && text.ptr[0] == '0' && text.ptr[1] != '.') {
        (void)fail(error, CODE_CONFIG_VALUE, "\"%.*s\" is not a decimal number",
                   GS_SLICE_FMT(text));
        hint(error, "write it without the leading 0");
        return GS_E_INVALID;
    }
    if (!gs_slice_to_u64(text, &v)) {
        (void)fail(error, CODE_CONFIG_VALUE, "\"%.*s\" is not a whole number%s%s",
                   GS_SLICE_FMT(text), type->words ? ", nor " : "", type->words ? type->words : "");
        if (type->words)
            hint_word(error, type->words, text);
        return GS_E_INVALID;
    }
    if (check_range(type, text, v, error) != GS_E_OK)
        return GS_E_INVALID;
    narrow = (uint32_t)v;
    GS_ASSERT(narrow == v);
    memcpy(out, &narrow, sizeof(narrow));
    return GS_E_OK;
}

/* Parses a number of days, such as "30d". scalar_duration_ns() does not accept that unit, because
 * manifests do not have it. */
static bool
parse_days(struct gs_slice text, uint64_t *ns)
{
    uint64_t days;

    return gs_slice_ends(text, GS_SLICE("d")) &&
           gs_slice_to_u64(gs_slice_head(text, text.len - 1), &days) &&
           !__builtin_mul_overflow(days, UINT64_C(86400000000000), ns);
}

static gs_err
parse_duration(const struct value_type *type, struct gs_slice text,
               struct gs_arena *arena GS_UNUSED, void *out, struct value_error *error)
{
    uint64_t ns, number;

    if (!(parse_days(text, &ns) || scalar_duration_ns(text, &ns)) || ns % 1000000 != 0) {
        (void)fail(error, CODE_CONFIG_VALUE, "\"%.*s\" is not a duration", GS_SLICE_FMT(text));
        if (gs_slice_to_u64(text, &number))
            hint(error, "add a unit: %.*ss or %.*sms", GS_SLICE_FMT(text), GS_SLICE_FMT(text));
        else
            hint(error, "write 500ms, 1s, 1m30s, 2h or 0");
        return GS_E_INVALID;
    }
    ns /= 1000000;
    if (check_range(type, text, ns, error) != GS_E_OK)
        return GS_E_INVALID;
    memcpy(out, &ns, sizeof(ns));
    return GS_E_OK;
}

/* ---- texts ---- */

static bool
is_host(struct gs_slice s)
{
    struct gs_slice rest = s;
    struct gs_slice part;

    while (gs_slice_cut(&rest, '.', &part)) {
        if (!name_is_label(part))
            return false;
    }
    return s.len > 0;
}

/* Like is_host(), but it also accepts '_', because the name of a Compose service may have that.
 * This is the grammar of every name that the node only looks up. */
static bool
is_dns_name(struct gs_slice s)
{
    char name[HOST_BYTES_MAX] = "";

    if (s.len > 253)
        return false;
    for (size_t i = 0; i < s.len; i++)
        name[i] = s.ptr[i] == '_' ? 'x' : s.ptr[i];
    return is_host(gs_slice(name, s.len));
}

/* Are all bytes between low and high? */
static bool
bytes_within(struct gs_slice s, unsigned char low, unsigned char high)
{
    for (size_t i = 0; i < s.len; i++) {
        unsigned char c = (unsigned char)s.ptr[i];

        if (c < low || c > high)
            return false;
    }
    return true;
}

/* Is s a valid text of this kind? *expected gets a description of valid ones, for the error. */
static bool
text_valid(enum value_kind kind, struct gs_slice s, const char **expected)
{
    switch ((int)kind) {
    case VALUE_STRING:
        *expected = "printable ASCII without blanks";
        return bytes_within(s, 0x21, 0x7e);
    case VALUE_LABEL:
        *expected = "lower-case letters, digits and '-', at most 63 bytes, '-' not at an end";
        return name_is_label(s);
    case VALUE_HOST:
        *expected = "names of lower-case letters, digits and '-', joined by '.'";
        return is_host(s);
    case VALUE_DNS_NAME:
        *expected = "a host name in lower case, without a port";
        return is_dns_name(s);
    case VALUE_PATH:
        *expected = "a path that starts with /";
        return gs_slice_starts(s, GS_SLICE("/")) && bytes_within(s, 0x20, 0xff);
    case VALUE_URLPATH:
        *expected = "a path such as /healthz";
        return gs_slice_starts(s, GS_SLICE("/")) && bytes_within(s, 0x21, 0x7e) &&
               gs_slice_find(s, '#') < 0;
    default:
        GS_UNREACHABLE("not a text");
    }
}

static gs_err
parse_text(const struct value_type *type, struct gs_slice text, struct gs_arena *arena, void *out,
           struct value_error *error)
{
    const char *copy, *expected;

    if (text.len < type->min || text.len > type->max)
        return fail(error, CODE_CONFIG_RANGE, "%zu bytes, expected %" PRIu64 " to %" PRIu64,
                    text.len, type->min, type->max);
    if (type->kind == VALUE_PATH && config_is_secret(text))
        return fail(error, CODE_CONFIG_VALUE,
                    "this is a key or an invite; expected the path of a file that contains it");
    if (!text_valid(type->kind, text, &expected))
        return fail(error, CODE_CONFIG_VALUE, "\"%.*s\" is not allowed, expected %s",
                    GS_SLICE_FMT(text), expected);
    copy = gs_arena_strdup(arena, text);
    memcpy(out, &copy, sizeof(copy));
    return GS_E_OK;
}

/* ---- addresses ---- */

static gs_err
parse_address(const struct value_type *type, struct gs_slice text, struct gs_arena *arena GS_UNUSED,
              void *out, struct value_error *error)
{
    struct gs_addr a;
    struct gs_why why;
    uint64_t number;

    if (gs_slice_contains(text, "://"))
        return fail(error, CODE_CONFIG_VALUE, "this is a URL, expected ADDRESS:PORT");
    if (gs_addr_parse(&a, text, &why) != GS_E_OK) {
        (void)fail(error, CODE_CONFIG_VALUE, "%s", why.text);
        if (gs_slice_starts(text, GS_SLICE("localhost:")))
            hint(error, "did you mean 127.0.0.1:%.*s?", (int)text.len - 10, text.ptr + 10);
        else if (gs_slice_to_u64(text, &number) || gs_slice_starts(text, GS_SLICE(":")))
            hint(error, "write 127.0.0.1:PORT for this machine only, or 0.0.0.0:PORT for all");
        return GS_E_INVALID;
    }
    if (a.port < type->min || a.port > type->max)
        return fail(error, CODE_CONFIG_RANGE,
                    "port %u is out of range, expected %" PRIu64 " to %" PRIu64, a.port, type->min,
                    type->max);
    memcpy(out, &a, sizeof(a));
    return GS_E_OK;
}

/* Are all bits after the prefix 0? */
static bool
host_bits_clear(const struct gs_addr *a, unsigned bits)
{
    for (unsigned i = bits; i < 32; i++) {
        if (a->ip[i / 8] & (0x80u >> (i % 8)))
            return false;
    }
    return true;
}

static gs_err
parse_range(const struct value_type *type, struct gs_slice text, struct gs_arena *arena GS_UNUSED,
            void *out, struct value_error *error)
{
    struct gs_slice rest = text;
    struct gs_slice ip = GS_SLICE("");
    struct config_range r = { .bits = 0 };
    uint64_t bits = 0;
    char with_port[32];
    bool has_bits;

    (void)gs_slice_cut(&rest, '/', &ip);
    (void)snprintf(with_port, sizeof(with_port), "%.*s:0", GS_SLICE_FMT(ip));
    has_bits = rest.ptr && rest.len <= 2 && gs_slice_to_u64(rest, &bits);
    if (!has_bits || ip.len > 15 ||
        gs_addr_parse(&r.base, gs_slice_str(with_port), NULL) != GS_E_OK || r.base.family != 4)
        return fail(error, CODE_CONFIG_VALUE,
                    "\"%.*s\" is not a range, expected one such as 127.66.0.0/16",
                    GS_SLICE_FMT(text));
    if (bits < type->min || bits > type->max)
        return fail(error, CODE_CONFIG_RANGE,
                    "/%" PRIu64 " is out of range, expected /%" PRIu64 " to /%" PRIu64, bits,
                    type->min, type->max);
    if (!host_bits_clear(&r.base, (unsigned)bits))
        return fail(error, CODE_CONFIG_VALUE, "%.*s has bits after its first %" PRIu64,
                    GS_SLICE_FMT(ip), bits);
    r.bits = (uint8_t)bits;
    memcpy(out, &r, sizeof(r));
    return GS_E_OK;
}

static bool
is_base_path(const char *path)
{
    for (const char *at = path; *at; at++) {
        if (*at <= ' ' || *at > '~' || strchr("?#\"\\", *at))
            return false;
    }
    return strlen(path) <= 1024 && !strstr(path, "..");
}

/* Does a query look as if it had a credential? "code" is the key of an Azure function. The proxy
 * removes more names from requests (secrets.c). But here a false match, such as "auth_type", would
 * keep the node from starting. */
static bool
has_credential(struct gs_slice query)
{
    for (struct gs_slice name; gs_slice_cut(&query, '&', &name);) {
        name = gs_slice_before(name, '=');
        if (gs_slice_among_nocase(name, "code sig auth") ||
            gs_slice_ends_among_nocase(name, "key token secret password signature"))
            return true;
    }
    return false;
}

/* Moves the query and the path from *rest to t. Returns what is wrong with them, or NULL. */
static const char *
cut_path(struct gs_slice *rest, struct gs_arena *arena, struct config_target *t)
{
    ptrdiff_t at = gs_slice_find(*rest, '?');

    if (at >= 0) {
        t->query = gs_arena_strdup(arena, gs_slice_from(*rest, (size_t)at + 1));
        rest->len = (size_t)at;
    }
    rest->len -= gs_slice_ends(*rest, GS_SLICE("/"));
    if ((at = gs_slice_find(*rest, '/')) >= 0) {
        t->path = gs_arena_strdup(arena, gs_slice_from(*rest, (size_t)at));
        rest->len = (size_t)at;
    }
    if (t->bytes && (t->path || t->query))
        return "a path, which a TCP target cannot have";
    if (t->path && !is_base_path(t->path))
        return "no valid path: spaces, \"#\" and \"..\" are not allowed";
    if (t->query && (!t->query[0] || !is_base_path(t->query)))
        return "no valid query, such as ?api-version=2024-10-21";
    return NULL;
}

static gs_err
parse_target(struct gs_slice text, struct gs_arena *arena, struct config_target *out,
             struct value_error *error)
{
    static const struct scheme {
        const char *prefix;
        bool tls;
        uint16_t port; /* the default port; 0: the URL must have a port */
    } schemes[] = {
        { "http://", false, 80 },
        { "https://", true, 443 },
        { "tcp://", false, 0 },
        { "tls://", true, 0 },
    };
    const struct scheme *is = schemes;
    struct config_target t;
    struct gs_slice host, labels;
    uint64_t port;
    struct gs_addr v6;
    char with_port[64];
    const char *problem;
    ptrdiff_t colon;
    bool bracketed;

    while (!gs_slice_starts(text, gs_slice_str(is->prefix))) {
        if (++is == schemes + GS_COUNT(schemes))
            return fail(
                error, CODE_CONFIG_VALUE,
                "\"%.*s\" is not a target, expected http[s]://HOST[:PORT][/PATH], tcp://HOST:PORT "
                "or tls://HOST:PORT",
                GS_SLICE_FMT(text));
    }
    t = (struct config_target){ .tls = is->tls, .bytes = is->port == 0 };
    port = is->port;
    host = gs_slice_from(text, strlen(is->prefix));
    if ((problem = cut_path(&host, arena, &t)))
        return fail(error, CODE_CONFIG_VALUE, "\"%.*s\" has %s", GS_SLICE_FMT(text), problem);
    if (has_credential(gs_slice_str(t.query)))
        return fail(error, CODE_CONFIG_VALUE,
                    "the query has a key, which a caller could get back in an error or a redirect; "
                    "send it as a header, with headers_file");
    bracketed = gs_slice_starts(host, GS_SLICE("["));
    colon = gs_slice_rfind(host, ':');
    if (colon >= 0 && !gs_slice_ends(host, GS_SLICE("]"))) {
        if (!gs_slice_to_u64(gs_slice_from(host, (size_t)colon + 1), &port))
            port = 0;
        host = gs_slice_head(host, (size_t)colon);
    }
    if (port < 1 || port > UINT16_MAX)
        return fail(error, CODE_CONFIG_VALUE, "\"%.*s\" has no valid port", GS_SLICE_FMT(text));
    (void)snprintf(with_port, sizeof(with_port), "%.*s:0", GS_SLICE_FMT(host));
    labels = gs_slice_head(host, host.len - gs_slice_ends(host, GS_SLICE(".")));
    if (bracketed ? gs_addr_parse(&v6, gs_slice_str(with_port), NULL) != GS_E_OK
                  : !is_dns_name(labels))
        return fail(error, CODE_CONFIG_VALUE, "\"%.*s\" has no valid host", GS_SLICE_FMT(text));
    if (bracketed)
        host = gs_slice(host.ptr + 1, host.len - 2);
    else if (t.tls)
        host = labels; /* the name in a certificate has no final dot */
    t.host = gs_arena_strdup(arena, host);
    t.port = (uint16_t)port;
    *out = t;
    return GS_E_OK;
}

/* ---- lists ---- */

/* Parses an item of gossip.join: a host name or an address, with an optional port. */
static gs_err
parse_peer(struct gs_slice text, struct gs_arena *arena, struct config_addr *out,
           struct value_error *error)
{
    const struct value_type one = { .kind = VALUE_ADDRESS, .min = 1, .max = UINT16_MAX };
    ptrdiff_t colon = gs_slice_rfind(text, ':');
    struct gs_slice name = colon < 0 ? text : gs_slice_head(text, (size_t)colon), labels = name;
    bool bracketed = gs_slice_starts(text, GS_SLICE("[")) && gs_slice_ends(text, GS_SLICE("]"));
    uint64_t port = 0, number;

    *out = (struct config_addr){ .name = NULL };
    if (gs_addr_parse_ip(&out->address, bracketed ? gs_slice(text.ptr + 1, text.len - 2) : text))
        return GS_E_OK;
    labels.len -= gs_slice_ends(name, GS_SLICE("."));
    /* No name ends with a number: that is an address, or a mistyped one. */
    if (gs_slice_starts(text, GS_SLICE("[")) ||
        gs_slice_to_u64(gs_slice_from(labels, (size_t)(gs_slice_rfind(labels, '.') + 1)), &number))
        return parse_address(&one, text, arena, &out->address, error);
    if (!is_dns_name(labels))
        return fail(error, CODE_CONFIG_VALUE,
                    "\"%.*s\" is not an address or a host name in lower case", GS_SLICE_FMT(text));
    if (colon >= 0 && (!gs_slice_to_u64(gs_slice_from(text, (size_t)colon + 1), &port) ||
                       port < 1 || port > UINT16_MAX))
        return fail(error, CODE_CONFIG_RANGE, "\"%.*s\" has no valid port", GS_SLICE_FMT(text));
    *out = (struct config_addr){ gs_arena_strdup(arena, name), { .port = (uint16_t)port } };
    return GS_E_OK;
}

/* Parses the address of an instance: an IP address or a host name, with a port. */
static gs_err
parse_instance(const struct value_type *type, struct gs_slice text, struct gs_arena *arena,
               void *out, struct value_error *error)
{
    struct config_addr a = { .name = NULL };
    gs_err e = parse_address(type, text, arena, &a.address, error);
    /* For a URL, the error of parse_address() is the one that helps. */
    bool may_be_name = gs_slice_find(text, ':') > 0 && !gs_slice_contains(text, "://");

    if (e != GS_E_OK && may_be_name && !gs_addr_parse_ip(&(struct gs_addr){ 0 }, text))
        e = parse_peer(text, arena, &a, error);
    if (e == GS_E_OK && a.address.port == 0)
        e = fail(error, CODE_CONFIG_VALUE, "\"%.*s\" has no port", GS_SLICE_FMT(text));
    /* A lookup would make two instances of it, of which one is at ::1. */
    if (a.name && gs_slice_among(gs_slice_str(a.name), "localhost localhost."))
        a = (struct config_addr){ .address = { 4, a.address.port, { 127, 0, 0, 1 } },
                                  .is_localhost = true };
    if (e == GS_E_OK)
        memcpy(out, &a, sizeof(a));
    return e;
}

static gs_err
parse_addresses(const struct value_type *type GS_UNUSED, const struct gs_slice *texts, size_t count,
                struct gs_arena *arena, void *out, struct value_error *error)
{
    struct config_addr *items = gs_arena_alloc(arena, count * sizeof(*items));
    struct config_addrs list = { items, count };

    for (size_t i = 0; i < count; i++) {
        error->item = i;
        if (parse_peer(texts[i], arena, &items[i], error) != GS_E_OK)
            return GS_E_INVALID;
        for (size_t k = 0; k < i; k++) {
            if (items[i].name ? gs_slice_eq(texts[i], texts[k])
                              : gs_addr_eq(&items[i].address, &items[k].address))
                return fail(error, CODE_CONFIG_DUPLICATE, "\"%.*s\" is already in this list",
                            GS_SLICE_FMT(texts[i]));
        }
    }
    memcpy(out, &list, sizeof(list));
    return GS_E_OK;
}

static gs_err
parse_targets(const struct gs_slice *texts, size_t count, struct gs_arena *arena, void *out,
              struct value_error *error)
{
    struct config_target *items = gs_arena_alloc(arena, count * sizeof(*items));
    struct config_targets list = { items, count };

    for (size_t i = 0; i < count; i++) {
        error->item = i;
        if (parse_target(texts[i], arena, &items[i], error) != GS_E_OK)
            return GS_E_INVALID;
    }
    memcpy(out, &list, sizeof(list));
    return GS_E_OK;
}

static gs_err
parse_names(enum value_kind kind, const struct gs_slice *texts, size_t count,
            struct gs_arena *arena, void *out, struct value_error *error)
{
    const char **items = gs_arena_alloc(arena, count * sizeof(*items));
    struct config_names list = { items, count };

    for (size_t i = 0; i < count; i++) {
        items[i] = "*";
        if (!gs_slice_eq(texts[i], GS_SLICE("*")) &&
            value_parse(&(struct value_type){ kind, NULL, 1, 63 }, texts[i], arena, &items[i],
                        error) != GS_E_OK) {
            error->item = i;
            return GS_E_INVALID;
        }
    }
    memcpy(out, &list, sizeof(list));
    return GS_E_OK;
}

static gs_err
parse_models(const struct gs_slice *texts, size_t count, struct gs_arena *arena, const char **out,
             struct value_error *error)
{
    const char *all = "";
    struct gs_why why;

    for (error->item = 0; error->item < count; error->item++) {
        struct gs_slice name = texts[error->item];

        if (!serving_is_model_name(name))
            return fail(error, CODE_CONFIG_VALUE,
                        "not the name of a model: at most %d characters of ASCII, without blanks, "
                        "commas and quotes",
                        MODEL_NAME_MAX);
        all = gs_arena_printf(arena, "%s%s%.*s", all, all[0] ? "," : "", GS_SLICE_FMT(name));
        if (serving_check_models(gs_slice_str(all), &why) != GS_E_OK)
            return fail(error, CODE_CONFIG_VALUE, "%s", why.text);
    }
    *out = all;
    return GS_E_OK;
}

static gs_err
parse_statuses(const struct gs_slice *texts, size_t count, struct gs_arena *arena, const char **out,
               struct value_error *error)
{
    const char *all = "";
    uint64_t status;

    for (error->item = 0; error->item < count; error->item++) {
        if (!gs_slice_to_u64(texts[error->item], &status) || status < 200 || status > 599)
            return fail(error, CODE_CONFIG_VALUE, "not an HTTP status from 200 to 599");
        all = gs_arena_printf(arena, "%s%s%" PRIu64, all, all[0] ? " " : "", status);
    }
    *out = all;
    return GS_E_OK;
}

gs_err
value_parse_list(const struct value_type *type, const struct gs_slice *texts, size_t count,
                 struct gs_arena *arena, void *out, struct value_error *error)
{
    if (count < type->min || count > type->max) {
        error->item = 0;
        return fail(error, CODE_CONFIG_RANGE, "%zu items, expected %" PRIu64 " to %" PRIu64, count,
                    type->min, type->max);
    }
    if (type->kind == VALUE_ADDRESSES)
        return parse_addresses(type, texts, count, arena, out, error);
    if (type->kind == VALUE_NAMES)
        return parse_names(VALUE_LABEL, texts, count, arena, out, error);
    if (type->kind == VALUE_USERS)
        return parse_names(VALUE_STRING, texts, count, arena, out, error);
    if (type->kind == VALUE_MODELS)
        return parse_models(texts, count, arena, out, error);
    if (type->kind == VALUE_STATUSES)
        return parse_statuses(texts, count, arena, out, error);
    GS_ASSERT(type->kind == VALUE_TARGETS);
    return parse_targets(texts, count, arena, out, error);
}

/* ---- labels ---- */

gs_err
value_check_label(struct gs_slice name, const struct tree *value, struct value_error *error)
{
    struct gs_why why;
    struct scalar s;

    error->item = 0;
    if (label_check_key(name, &why) != GS_E_OK)
        return fail(error, CODE_CONFIG_VALUE, "%s", why.text);
    if (value->kind != TREE_SCALAR)
        return fail(error, CODE_CONFIG_VALUE, "a label is a string, not a %s",
                    value->kind == TREE_MAP ? "map" : "list");
    s = scalar_read(value);
    if (s.type != SCALAR_TEXT) {
        (void)fail(error, CODE_CONFIG_VALUE,
                   "a label is a string, but %.*s without quotes is %s in YAML",
                   value->text.len > 0 ? (int)value->text.len : 7,
                   value->text.len > 0 ? value->text.ptr : "nothing", scalar_type_text(s.type));
        hint(error, "quote it: %.*s: \"%.*s\"", GS_SLICE_FMT(name), GS_SLICE_FMT(value->text));
        return GS_E_INVALID;
    }
    if (label_check_value(value->text, &why) != GS_E_OK)
        return fail(error, CODE_CONFIG_VALUE, "%s", why.text);
    return GS_E_OK;
}

/* ---- all scalar types ---- */

static const parse_fn parsers[] = {
    [VALUE_STRING] = parse_text,       [VALUE_LABEL] = parse_text,
    [VALUE_HOST] = parse_text,         [VALUE_PATH] = parse_text,
    [VALUE_URLPATH] = parse_text,      [VALUE_BOOL] = parse_bool,
    [VALUE_UINT] = parse_uint,         [VALUE_DURATION] = parse_duration,
    [VALUE_WORD] = parse_word,         [VALUE_ADDRESS] = parse_address,
    [VALUE_RANGE] = parse_range,       [VALUE_DNS_NAME] = parse_text,
    [VALUE_INSTANCE] = parse_instance,
};

gs_err
value_parse(const struct value_type *type, struct gs_slice text, struct gs_arena *arena, void *out,
            struct value_error *error)
{
    GS_ASSERT(type->kind < GS_COUNT(parsers));
    GS_ASSERT(parsers[type->kind]);
    error->item = 0;
    if (text.len > 0 && memchr(text.ptr, '\0', text.len))
        return fail(error, CODE_CONFIG_VALUE, "a NUL byte is not allowed");
    return parsers[type->kind](type, text, arena, out, error);
}
