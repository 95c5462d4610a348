/* json_blocks.c - passes over the text of strings, and over unwanted containers. Nearly all
 * bytes of a large body are in those, so this file decides what it costs to read one.
 *
 * It takes a block of 64 bytes at a time, and turns each question about them into a mask with one
 * bit for each byte, the lowest for the first. So no branch depends on a single escape or
 * character. The idea is that of Langdale and Lemire, "Parsing Gigabytes of JSON per Second", 2019.
 * The last bytes of a piece are copied into a full block, and take the same way. */
#include "mesh/base/json/json_blocks.h"

#include <gossamer/base/check.h>
#include <gossamer/base/json_out.h>

#ifndef JSON_BLOCKS
#define JSON_BLOCKS json_blocks
#endif

#define BLOCK 64
#define EVEN_BITS UINT64_C(0x5555555555555555)
#define ALWAYS_INLINE static inline __attribute__((always_inline))

/* The mask of the bytes of a block for which `test` holds. The test calls them `v`. */
#define WHERE(block, test)                                                                         \
    __extension__({                                                                                \
        uint64_t mask = 0;                                                                         \
                                                                                                   \
        _Pragma("GCC unroll 4") for (unsigned at = 0; at < BLOCK; at += GS_VECTOR_BYTES)           \
        {                                                                                          \
            gs_vector v = gs_vector_load((block) + at);                                            \
                                                                                                   \
            mask |= gs_vector_bits(test) << at;                                                    \
        }                                                                                          \
        mask;                                                                                      \
    })
#define IS(byte) GS_VECTOR_IS(v, byte)
#define BELOW(byte) GS_VECTOR_BELOW(v, byte) /* in the order 0x80 ... 0xff, 0 ... 0x7f */
/* This moves the range to the beginning of that order. */
#define IS_IN(v, first, last)                                                                      \
    GS_VECTOR_BELOW(gs_vector_add(v, 0x80 - (first)), 0x81 + (last) - (first))

/* ---- masks; `len` is the number of bytes in the block, and blanks follow them ---- */

ALWAYS_INLINE uint64_t
first_bits(unsigned len)
{
    return len < BLOCK ? (UINT64_C(1) << len) - 1 : UINT64_MAX;
}

/* Returns the places that are `distance` behind those of `mask`. It adds those that lie beyond the
 * block to *due, which is a mask for the next block. */
ALWAYS_INLINE uint64_t
behind(uint64_t mask, unsigned distance, unsigned len, uint8_t *due)
{
    *due |= (uint8_t)(len >= distance ? mask >> (len - distance) : mask << (distance - len));
    return mask << distance;
}

/* Returns the places that earlier blocks have left due, and keeps those beyond this block. */
ALWAYS_INLINE uint64_t
take_due(uint8_t *due, unsigned len)
{
    uint64_t mask = *due;

    *due = len < 8 ? (uint8_t)(mask >> len) : 0;
    return mask;
}

/* Returns the bytes that follow the backslash of an escape. In a run of backslashes, every second
 * one begins an escape, counted from the run's first. Adding a run's first bit to the run clears
 * it, which tells the runs that begin at an even place from the others. */
ALWAYS_INLINE uint64_t
find_escaped(uint64_t backslashes, unsigned len, struct json_dues *d)
{
    uint64_t first = d->escaped, runs = backslashes & ~first;
    uint64_t even_runs = runs & ~(runs + (runs & ~(runs << 1) & EVEN_BITS));
    uint64_t others = ~backslashes << (BLOCK - len);

    /* The last run alone decides this, so the next block need not wait for the rest. */
    d->escaped =
        (__builtin_expect(others != 0, 1) ? (unsigned)__builtin_clzll(others) : first ^ len) & 1;
    return first | (runs & ~(even_runs ^ EVEN_BITS)) << 1;
}

/* Returns the places up to which the mask has an odd number of bits. For quotes, those are the
 * strings. */
ALWAYS_INLINE uint64_t
after_odd_count(uint64_t mask)
{
#if GS_VECTOR_BYTES > 16
    return (uint64_t)_mm_cvtsi128_si64(
        _mm_clmulepi64_si128(_mm_cvtsi64_si128((long long)mask), _mm_set1_epi8(-1), 0));
#else
#pragma GCC unroll 6
    for (unsigned distance = 1; distance < BLOCK; distance *= 2)
        mask ^= mask << distance;
    return mask;
#endif
}

/* ---- validation; these return the bytes that are wrong ---- */

/* `unusual` has the escaped bytes that are neither a quote, a backslash nor an n. */
ALWAYS_INLINE uint64_t
check_escapes(const char *block, unsigned len, uint64_t unusual, struct json_dues *d)
{
    uint64_t units = unusual & WHERE(block, IS('u')), others = unusual & ~units;
    uint64_t digits = take_due(&d->hex, len);

    digits |= behind(units, 1, len, &d->hex) | behind(units, 2, len, &d->hex);
    digits |= behind(units, 3, len, &d->hex) | behind(units, 4, len, &d->hex);
    if (others != 0)
        others &= ~WHERE(block, IS('/') | IS('b') | IS('f') | IS('r') | IS('t'));
    if (digits != 0)
        digits &= ~WHERE(block, IS_IN(v, '0', '9') | IS_IN(v | 0x20, 'a', 'f'));
    return others | digits;
}

static bool
may_follow(uint8_t lead, char next)
{
    return json_utf8_len((const unsigned char[]){ lead, (uint8_t)next, 0x80, 0x80 }, 4) > 0;
}

/* Each character of UTF-8 must have as many further bytes as its first one announces. A few first
 * bytes also limit the second, or are not allowed at all (Unicode 15, table 3-7). */
ALWAYS_INLINE uint64_t
check_utf8(const char *block, unsigned len, uint64_t high, struct json_dues *d)
{
    uint64_t tails = WHERE(block, BELOW(0xc0)), leads = high & ~tails;
    uint64_t long_leads = high & ~WHERE(block, BELOW(0xe0));
    uint64_t rare = leads & WHERE(block, ~IS_IN(v, 0xc2, 0xef) | IS(0xe0) | IS(0xed));
    uint64_t due = take_due(&d->tail, len), wrong = d->lead != 0 && !may_follow(d->lead, block[0]);

    due |= behind(leads, 1, len, &d->tail) | behind(long_leads, 2, len, &d->tail);
    for (d->lead = 0; rare != 0; rare &= rare - 1) {
        unsigned at = (unsigned)__builtin_ctzll(rare);

        if ((uint8_t)block[at] >= 0xf0)
            due |= behind(UINT64_C(1) << at, 3, len, &d->tail);
        if (at + 1 == len)
            d->lead = (uint8_t)block[at];
        else if (!may_follow((uint8_t)block[at], block[at + 1]))
            wrong |= UINT64_C(1) << at;
    }
    return wrong | (due ^ tails);
}

ALWAYS_INLINE uint64_t
check_text(const char *block, unsigned len, uint64_t escaped, uint64_t odd, struct json_dues *d)
{
    uint64_t wrong = 0;

    escaped &= ~WHERE(block, IS('n'));
    if ((escaped | d->hex) != 0)
        wrong = check_escapes(block, len, escaped, d);
    if ((odd | d->tail) != 0) {
        uint64_t high = WHERE(block, BELOW(0));

        wrong |= (odd & ~high) | check_utf8(block, len, high, d);
    }
    return wrong;
}

/* ---- blocks; these return where the string or the container ends, or else len ---- */

ALWAYS_INLINE unsigned
end_text(struct json_lexer *l, uint64_t ends, unsigned len)
{
    if (ends == 0)
        return len;
    l->dues = (struct json_dues){ 0 };
    return (unsigned)__builtin_ctzll(ends);
}

ALWAYS_INLINE unsigned
read_text(struct json_lexer *l, const char *block, unsigned len)
{
    uint64_t escaped = find_escaped(WHERE(block, IS('\\')), len, &l->dues);

    return end_text(l, WHERE(block, IS('"')) & ~escaped, len);
}

ALWAYS_INLINE unsigned
read_checked_text(struct json_lexer *l, const char *block, unsigned len)
{
    uint64_t quotes = WHERE(block, IS('"')), backslashes = WHERE(block, IS('\\'));
    uint64_t odd = WHERE(block, BELOW(' ')); /* control characters, and all from 0x80 on */
    uint64_t escaped, ends, own;

    if ((quotes | backslashes | odd | l->dues.escaped | l->dues.hex | l->dues.tail) == 0)
        return len;
    escaped = find_escaped(backslashes, len, &l->dues);
    ends = quotes & ~escaped;
    own = (ends ^ (ends - 1)) & first_bits(len); /* up to and including the first end */
    if (check_text(block, len, escaped & own & ~(quotes | backslashes), odd, &l->dues) & own)
        l->is_invalid = true;
    return end_text(l, ends, len);
}

/* Returns true if the container certainly stays open. A closing bracket that directly follows an
 * opening one cannot close it. The addition carries each opening bracket on to the next bracket. */
ALWAYS_INLINE bool
stays_open(const struct json_lexer *l, uint64_t opening, uint64_t closing)
{
    uint64_t paired = (~(opening | closing) + (opening << 1)) & closing;

    return (unsigned)__builtin_popcountll(closing & ~paired) < l->skipped;
}

ALWAYS_INLINE unsigned
read_skipped(struct json_lexer *l, const char *block, unsigned len)
{
    uint64_t escaped = find_escaped(WHERE(block, IS('\\')), len, &l->dues);
    uint64_t inside = WHERE(block, IS('"')) & ~escaped, opening, closing;

    if (inside == 0 && l->in_string)
        return len;
    inside = after_odd_count(inside) ^ (l->in_string ? UINT64_MAX : 0);
    l->in_string = inside >> (BLOCK - 1);
    opening = WHERE(block, GS_VECTOR_IS(v | 0x20, '{')) & ~inside; /* that is also true of '[' */
    closing = WHERE(block, GS_VECTOR_IS(v | 0x20, '}')) & ~inside;
    if (stays_open(l, opening, closing)) {
        l->skipped += (unsigned)(__builtin_popcountll(opening) - __builtin_popcountll(closing));
        return len;
    }
    for (uint64_t all = opening | closing; all != 0; all &= all - 1) {
        unsigned at = (unsigned)__builtin_ctzll(all);

        l->skipped += opening >> at & 1 ? 1 : UINT32_MAX;
        if (l->skipped == 0) {
            l->in_string = false;
            l->dues.escaped = 0;
            return at;
        }
    }
    return len;
}

/* The state is copied, so that the compiler can keep it in registers. */
ALWAYS_INLINE const char *
read_blocks(struct json_lexer *lexer, const char *p, const char *end,
            unsigned (*read)(struct json_lexer *l, const char *block, unsigned len))
{
    struct json_lexer l = *lexer;
    unsigned used = BLOCK;

    while (end - p >= BLOCK && (used = read(&l, p, BLOCK)) == BLOCK)
        p += BLOCK;
    if (used < BLOCK) {
        p += used;
    } else if (p != end) {
        char last[BLOCK] GS_UNINITIALIZED;

        memcpy(memset(last, ' ', BLOCK), p, (size_t)(end - p));
        p += read(&l, last, (unsigned)(end - p));
    }
    *lexer = l;
    return p;
}

static const char *
pass_text(struct json_lexer *l, const char *p, const char *end)
{
    return l->is_strict ? read_blocks(l, p, end, read_checked_text)
                        : read_blocks(l, p, end, read_text);
}

static const char *
pass_skipped(struct json_lexer *l, const char *p, const char *end)
{
    return read_blocks(l, p, end, read_skipped);
}

/* A letter also stops it, which saves a comparison. Numbers seldom have an exponent. */
static const char *
pass_words(const char *p, const char *end)
{
    uint64_t stops = 0;

    while (end - p >= BLOCK && (stops = WHERE(p, ~BELOW('9' + 1) | IS('"'))) == 0)
        p += BLOCK;
    return stops != 0 ? p + __builtin_ctzll(stops) : p;
}

const struct json_blocks JSON_BLOCKS = { pass_text, pass_skipped, pass_words };
