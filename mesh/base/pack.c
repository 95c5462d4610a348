/* pack.c - checks that untrusted bytes are canonical msgpack, before a library decodes them. It
 * makes one pass, without recursion or allocation. For each open array or map (a "level"), it
 * counts the values still to come. A map of n pairs counts as 2n values, and the even ones are
 * keys. */
#include <gossamer/base/pack.h>
#include <gossamer/base/cursor.h>

#define PACK_LEVELS 32

struct level {
    uint64_t due;  /* values still to come in this level */
    uint64_t last; /* map: the last key; keys must ascend */
    bool map, any_key;
};

struct scan {
    const uint8_t *at, *end;
    struct level levels[PACK_LEVELS];
    unsigned depth; /* open levels */
    unsigned depth_max;
    size_t objects;
};

static size_t
left(const struct scan *s)
{
    return (size_t)(s->end - s->at);
}

/* A big-endian number of 1, 2, 4 or 8 bytes. */
static bool
number(struct scan *s, unsigned bytes, uint64_t *out)
{
    if (left(s) < bytes)
        return false;
    *out = gs_get_be(s->at, bytes);
    s->at += bytes;
    return true;
}

/* The smallest value that needs an encoding of this length. */
static uint64_t
unsigned_least(unsigned bytes)
{
    return bytes == 1 ? 0x80 : UINT64_C(1) << (bytes * 4);
}

static bool
unsigned_fits(unsigned bytes, uint64_t v)
{
    return v >= unsigned_least(bytes);
}

/* Returns true if a signed encoding of this length is the canonical one for the value. The value
 * must be too negative for a shorter encoding. Values of 0 and above must use an unsigned
 * encoding. */
static bool
signed_fits(unsigned bytes, uint64_t raw)
{
    unsigned shift = 64 - bytes * 8;
    int64_t v = (int64_t)(raw << shift) >> shift;

    switch (bytes) {
    case 1:
        return v < -32;
    case 2:
        return v < INT8_MIN;
    case 4:
        return v < INT16_MIN;
    default:
        return v < INT32_MIN;
    }
}

static bool
skip(struct scan *s, uint64_t bytes)
{
    if (bytes > left(s))
        return false;
    s->at += bytes;
    return true;
}

/* Skips a value of the type str or bin, whose length field has `bytes` bytes. A length below
 * `least` is refused, because it has a shorter encoding. */
static bool
text(struct scan *s, unsigned bytes, uint64_t least)
{
    uint64_t len;

    return number(s, bytes, &len) && len >= least && skip(s, len);
}

static gs_err
open_level(struct scan *s, uint64_t values, bool map)
{
    if (values > left(s)) /* each value takes at least one byte */
        return GS_E_MALFORMED;
    if (s->depth >= s->depth_max)
        return GS_E_LIMIT;
    s->levels[s->depth++] = (struct level){ .due = values, .map = map };
    return GS_E_OK;
}

static gs_err
container(struct scan *s, unsigned bytes, bool map)
{
    uint64_t count;

    if (!number(s, bytes, &count) || count < (bytes == 2 ? 16 : 65536))
        return GS_E_MALFORMED;
    return open_level(s, map ? 2 * count : count, map);
}

static gs_err
to_err(bool ok)
{
    return ok ? GS_E_OK : GS_E_MALFORMED;
}

/* Checks a value whose first byte is 0xc0 to 0xdf. That byte is only the type, and any length or
 * content follows it. */
static gs_err
typed(struct scan *s, uint8_t type)
{
    static const uint64_t text_least[] = { 0, 256, 65536 };
    uint64_t v;

    switch (type) {
    case 0xc0: /* nil */
    case 0xc2: /* false */
    case 0xc3: /* true */
        return GS_E_OK;
    case 0xc4: /* bin 8, 16, 32 */
    case 0xc5:
    case 0xc6:
        return to_err(text(s, 1u << (type - 0xc4), text_least[type - 0xc4]));
    case 0xcc: /* uint 8, 16, 32, 64 */
    case 0xcd:
    case 0xce:
    case 0xcf:
        return to_err(number(s, 1u << (type - 0xcc), &v) && unsigned_fits(1u << (type - 0xcc), v));
    case 0xd0: /* int 8, 16, 32, 64 */
    case 0xd1:
    case 0xd2:
    case 0xd3:
        return to_err(number(s, 1u << (type - 0xd0), &v) && signed_fits(1u << (type - 0xd0), v));
    case 0xd9: /* str 8, 16, 32; up to 31 bytes must be a fixstr */
        return to_err(text(s, 1, 32));
    case 0xda:
    case 0xdb:
        return to_err(text(s, 1u << (type - 0xd9), text_least[type - 0xd9]));
    case 0xdc: /* array 16, 32 */
    case 0xdd:
        return container(s, type == 0xdc ? 2 : 4, false);
    case 0xde: /* map 16, 32 */
    case 0xdf:
        return container(s, type == 0xde ? 2 : 4, true);
    default: /* the unused type 0xc1, extensions and floats are not allowed */
        return GS_E_MALFORMED;
    }
}

static gs_err
value(struct scan *s)
{
    uint8_t type = *s->at++;

    if (type < 0x80 || type >= 0xe0) /* a small integer */
        return GS_E_OK;
    if (type < 0x90)
        return open_level(s, 2 * (uint64_t)(type & 15), true);
    if (type < 0xa0)
        return open_level(s, type & 15, false);
    if (type < 0xc0)
        return to_err(skip(s, type & 31));
    return typed(s, type);
}

/* A map key: an unsigned integer greater than the previous one. */
static gs_err
key(struct scan *s, struct level *l)
{
    const uint8_t *start = s->at;
    uint64_t v = *start;

    if (*start >= 0x80 && (*start < 0xcc || *start > 0xcf))
        return GS_E_MALFORMED;
    if (value(s) != GS_E_OK)
        return GS_E_MALFORMED;
    if (*start >= 0x80)
        v = gs_get_be(start + 1, (size_t)(s->at - start) - 1);
    if (l->any_key && v <= l->last)
        return GS_E_MALFORMED;
    l->any_key = true;
    l->last = v;
    return GS_E_OK;
}

static void
close_levels(struct scan *s)
{
    while (s->depth > 0 && s->levels[s->depth - 1].due == 0)
        s->depth--;
}

gs_err
gs_pack_check(struct gs_slice bytes, unsigned depth_max, size_t objects_max)
{
    struct scan s = {
        .at = (const uint8_t *)bytes.ptr,
        /* The length is added below, after the check for empty input, because arithmetic on a NULL
         * pointer is undefined. */
        .end = (const uint8_t *)bytes.ptr,
        .depth_max = depth_max,
    };

    GS_ASSERT(depth_max <= PACK_LEVELS);
    if (bytes.len == 0)
        return GS_E_MALFORMED;
    s.end += bytes.len;
    do {
        struct level *l = s.depth > 0 ? &s.levels[s.depth - 1] : NULL;
        bool is_key = l && l->map && l->due % 2 == 0;
        gs_err e;

        if (s.at >= s.end)
            return GS_E_MALFORMED;
        if (++s.objects > objects_max)
            return GS_E_LIMIT;
        if (l) {
            GS_ASSERT(l->due > 0);
            l->due--;
        }
        e = is_key ? key(&s, l) : value(&s);
        if (e != GS_E_OK)
            return e;
        close_levels(&s);
    } while (s.depth > 0);
    return s.at == s.end ? GS_E_OK : GS_E_MALFORMED;
}
