/* scalar.c - decides whether a YAML scalar is null, a boolean, a number or text. It follows YAML
 * 1.1 as go-yaml applies it, because kubectl and the Kubernetes API server read manifests with that
 * library. It also reads and writes durations in the syntax of Go, such as "1h30m". */
#include <gossamer/base/scalar.h>

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#define NUMBER_BYTES_MAX 64 /* a longer scalar is text */

/* Parses an integer as Go's strconv.ParseInt(text, 0, 64) does: 0x1f, 0b11, 0o17, 017 or
 * decimal. */
static bool
read_int(const char *text, int64_t *out)
{
    const char *digits = text + (text[0] == '-' || text[0] == '+');
    int base = 10;
    uint64_t v;
    char *end;

    if (digits[0] == '0' && digits[1] != '\0') {
        char mark = (char)(digits[1] | 0x20);

        if (mark == 'x')
            base = 16;
        else if (mark == 'b')
            base = 2;
        else
            base = 8;
        digits += mark == 'x' || mark == 'b' || mark == 'o' ? 2 : 1;
    }
    if (*digits == '\0' || digits[strspn(digits, "0123456789abcdefABCDEF")] != '\0')
        return false;
    errno = 0;
    v = strtoull(digits, &end, base);
    if (*end != '\0' || errno != 0 || v > (uint64_t)INT64_MAX)
        return false;
    *out = text[0] == '-' ? -(int64_t)v : (int64_t)v;
    return true;
}

static void
read_number(struct gs_slice text, struct scalar *out)
{
    char plain[NUMBER_BYTES_MAX + 1];
    size_t len = 0;
    char *end;
    double v;

    if (text.len == 0 || text.len > NUMBER_BYTES_MAX || !memchr("0123456789+-.", text.ptr[0], 13))
        return;
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] == '\0')
            return;
        if (text.ptr[i] != '_')
            plain[len++] = text.ptr[i];
    }
    plain[len] = '\0';
    if (read_int(plain, &out->number)) {
        out->type = SCALAR_INT;
        out->integral = true;
        out->value = (double)out->number;
        return;
    }
    v = strtod(plain, &end);
    if (end == plain || *end != '\0' || plain[strspn(plain, "0123456789+-.eE")] != '\0')
        return;
    out->type = SCALAR_FLOAT;
    out->value = v;
    out->integral = fabs(v) < 9e15 && v == floor(v);
    out->number = out->integral ? (int64_t)v : 0;
}

struct scalar
scalar_read(const struct tree *t)
{
    static const char yes[] = "y Y yes Yes YES true True TRUE on On ON";
    static const char no[] = "n N no No NO false False FALSE off Off OFF";
    static const char floats[] =
        ".nan .NaN .NAN .inf .Inf .INF +.inf +.Inf +.INF -.inf -.Inf -.INF";
    struct scalar s = { .type = SCALAR_TEXT };

    GS_ASSERT(t->kind == TREE_SCALAR);
    if (!t->plain)
        return s;
    s.yes = gs_slice_among(t->text, yes);
    if (tree_is_null(t))
        s.type = SCALAR_NULL;
    else if (s.yes || gs_slice_among(t->text, no))
        s.type = SCALAR_BOOL;
    else if (gs_slice_among(t->text, floats))
        s = (struct scalar){ .type = SCALAR_FLOAT, .value = NAN };
    else
        read_number(t->text, &s);
    return s;
}

const char *
scalar_type_text(enum scalar_type t)
{
    static const char *const texts[] = { "null", "a boolean", "a number", "a number", "text" };

    GS_ASSERT((size_t)t < GS_COUNT(texts));
    return texts[t];
}

/* ---- durations ---- */

static const struct unit {
    const char *name;
    uint64_t ns;
} units[] = {
    { "ns", 1 },
    { "us", 1000 },
    { "\xc2\xb5s", 1000 }, /* micro sign */
    { "\xce\xbcs", 1000 }, /* Greek mu */
    { "ms", 1000 * 1000 }, /* before "m", which it begins with */
    { "s", 1000 * 1000 * 1000 },
    { "m", UINT64_C(60) * 1000 * 1000 * 1000 },
    { "h", UINT64_C(3600) * 1000 * 1000 * 1000 },
};

static const struct unit *
cut_unit(struct gs_slice *rest)
{
    for (size_t i = 0; i < GS_COUNT(units); i++) {
        struct gs_slice name = gs_slice_str(units[i].name);

        if (gs_slice_starts(*rest, name)) {
            *rest = gs_slice_from(*rest, name.len);
            return &units[i];
        }
    }
    return NULL;
}

/* Removes the digits at the start of *rest, and stores their value in *v. *scale becomes 10 to the
 * power of the number of digits. Returns false if the value overflows. */
static bool
cut_digits(struct gs_slice *rest, uint64_t *v, double *scale)
{
    *v = 0;
    *scale = 1;
    while (rest->len > 0 && rest->ptr[0] >= '0' && rest->ptr[0] <= '9') {
        if (__builtin_mul_overflow(*v, 10, v) ||
            __builtin_add_overflow(*v, (uint64_t)(rest->ptr[0] - '0'), v))
            return false;
        *scale *= 10;
        *rest = gs_slice_from(*rest, 1);
    }
    return true;
}

/* Adds one part, such as "1.5h", to *ns. */
static bool
cut_part(struct gs_slice *rest, uint64_t *ns)
{
    uint64_t whole, fraction = 0;
    double whole_scale, scale = 1;
    const struct unit *unit;

    if (!cut_digits(rest, &whole, &whole_scale))
        return false;
    if (rest->len > 0 && rest->ptr[0] == '.') {
        *rest = gs_slice_from(*rest, 1);
        if (!cut_digits(rest, &fraction, &scale))
            return false;
    }
    unit = whole_scale > 1 || scale > 1 ? cut_unit(rest) : NULL;
    if (!unit || __builtin_mul_overflow(whole, unit->ns, &whole))
        return false;
    fraction = (uint64_t)((double)fraction * ((double)unit->ns / scale));
    return !__builtin_add_overflow(whole, fraction, &whole) &&
           !__builtin_add_overflow(*ns, whole, ns) && *ns <= (uint64_t)INT64_MAX;
}

bool
scalar_duration_ns(struct gs_slice text, uint64_t *ns)
{
    struct gs_slice rest = text;

    *ns = 0;
    if (gs_slice_eq(text, GS_SLICE("0")))
        return true;
    while (rest.len > 0) {
        if (!cut_part(&rest, ns))
            return false;
    }
    return text.len > 0;
}

const char *
scalar_duration_text(uint64_t ms, char out[32])
{
    uint64_t h = ms / 3600000, m = ms / 60000 % 60, s = ms / 1000 % 60, rest = ms % 1000;
    size_t len = 0;

    if (ms < 1000) {
        (void)snprintf(out, 32, ms > 0 ? "%" PRIu64 "ms" : "%" PRIu64, ms);
        return out;
    }
    if (h > 0)
        len += (size_t)snprintf(out + len, 32 - len, "%" PRIu64 "h", h);
    if (m > 0)
        len += (size_t)snprintf(out + len, 32 - len, "%" PRIu64 "m", m);
    if (s == 0 && rest == 0)
        return out;
    len += (size_t)snprintf(out + len, 32 - len, "%" PRIu64, s);
    if (rest > 0) {
        len += (size_t)snprintf(out + len, 32 - len, ".%03" PRIu64, rest);
        while (out[len - 1] == '0')
            len--;
    }
    (void)snprintf(out + len, 32 - len, "s");
    return out;
}
