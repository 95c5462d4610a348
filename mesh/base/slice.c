/* slice.c - compares, cuts, parses and hashes slices. A slice is a pointer and a length, and does
 * not own its bytes. */
#include <gossamer/base/slice.h>

#include <endian.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/base/cursor.h>

#if defined(__x86_64__)
#include <nmmintrin.h>
#endif

/* gs_slice_distance() looks for typing errors, so it gives up on words that are longer than
 * this. */
#define SLICE_DISTANCE_MAX 128

static char
lower(char c)
{
    return c >= 'A' && c <= 'Z' ? (char)(c - 'A' + 'a') : c;
}

#define EACH_BYTE(c) (UINT64_C(0x0101010101010101) * (c))

/* Compares eight bytes at once, ignoring case. The words may differ only in the case bit (0x20),
 * and only where `a` has a letter. To find the letters, we add constants that carry into the top
 * bit of a byte if that byte is at least 'a', or above 'z'. */
static bool
words_eq_nocase(uint64_t a, uint64_t b)
{
    uint64_t small = (a & EACH_BYTE(0x7f)) | EACH_BYTE(0x20);
    uint64_t letters =
        (small + EACH_BYTE(0x80 - 'a')) & ~(small + EACH_BYTE(0x7f - 'z')) & ~a & EACH_BYTE(0x80);

    return ((a ^ b) & ~(letters >> 2)) == 0;
}

static uint64_t
load(const char *p, size_t bytes)
{
    uint64_t w = 0;

    memcpy(&w, p, bytes);
    return le64toh(w);
}

/* Compares a word at a time. If len is not a multiple of the word size, the last word overlaps the
 * one before it, so no byte beyond len is read. */
bool
gs_mem_eq_nocase(const char *a, const char *b, size_t len)
{
    size_t i = 0;

    if (len < 4) {
        while (i < len && lower(a[i]) == lower(b[i]))
            i++;
        return i == len;
    }
    if (len < 8)
        return words_eq_nocase(load(a, 4) << 32 | load(a + len - 4, 4),
                               load(b, 4) << 32 | load(b + len - 4, 4));
    for (; i + 8 < len; i += 8) {
        if (!words_eq_nocase(load(a + i, 8), load(b + i, 8)))
            return false;
    }
    return words_eq_nocase(load(a + len - 8, 8), load(b + len - 8, 8));
}

bool
gs_slice_starts(struct gs_slice s, struct gs_slice prefix)
{
    return s.len >= prefix.len && gs_slice_eq(gs_slice_head(s, prefix.len), prefix);
}

bool
gs_slice_ends_among_nocase(struct gs_slice s, const char *words)
{
    for (struct gs_slice rest = gs_slice_str(words), end; gs_slice_cut(&rest, ' ', &end);) {
        if (s.len >= end.len && gs_slice_eq_nocase(gs_slice_from(s, s.len - end.len), end))
            return true;
    }
    return false;
}

bool
gs_slice_starts_nocase(struct gs_slice s, struct gs_slice prefix)
{
    return s.len >= prefix.len && gs_mem_eq_nocase(s.ptr, prefix.ptr, prefix.len);
}

struct gs_slice
gs_slice_lower(struct gs_slice s, char *out)
{
    for (size_t i = 0; i < s.len; i++)
        out[i] = lower(s.ptr[i]);
    return gs_slice(out, s.len);
}

bool
gs_slice_matches(struct gs_slice s, struct gs_slice pattern)
{
    struct gs_slice part;

    if (!gs_slice_cut(&pattern, '*', &part) || !gs_slice_starts(s, part))
        return false;
    if (!pattern.ptr)
        return s.len == part.len;
    s = s.ptr ? gs_slice_from(s, part.len) : GS_SLICE(""); /* memmem() takes no NULL */
    while (gs_slice_cut(&pattern, '*', &part) && pattern.ptr) {
        const char *at = memmem(s.ptr, s.len, part.ptr, part.len);

        if (!at)
            return false;
        s = gs_slice_from(s, (size_t)(at - s.ptr) + part.len);
    }
    return gs_slice_ends(s, part);
}

bool
gs_slice_contains(struct gs_slice s, const char *part)
{
    return s.len > 0 && memmem(s.ptr, s.len, part, strlen(part));
}

static bool
among(struct gs_slice s, const char *words, bool (*eq)(struct gs_slice, struct gs_slice))
{
    for (struct gs_slice rest = gs_slice_str(words), word; gs_slice_cut(&rest, ' ', &word);) {
        if (eq(s, word))
            return true;
    }
    return false;
}

bool
gs_slice_among(struct gs_slice s, const char *words)
{
    return among(s, words, gs_slice_eq);
}

bool
gs_slice_among_nocase(struct gs_slice s, const char *words)
{
    return among(s, words, gs_slice_eq_nocase);
}

struct gs_slice
gs_slice_before(struct gs_slice s, char c)
{
    ptrdiff_t at = gs_slice_find(s, c);

    return at < 0 ? s : gs_slice_head(s, (size_t)at);
}

bool
gs_slice_ends(struct gs_slice s, struct gs_slice suffix)
{
    return s.len >= suffix.len && gs_slice_eq(gs_slice_from(s, s.len - suffix.len), suffix);
}

int
gs_slice_cmp(struct gs_slice a, struct gs_slice b)
{
    size_t shared = a.len < b.len ? a.len : b.len;
    int order = shared > 0 ? memcmp(a.ptr, b.ptr, shared) : 0;

    return order ?: GS_CMP(a.len, b.len);
}

ptrdiff_t
gs_slice_find(struct gs_slice s, char c)
{
    const char *at = s.len > 0 ? memchr(s.ptr, c, s.len) : NULL;

    return at ? at - s.ptr : -1;
}

ptrdiff_t
gs_slice_rfind(struct gs_slice s, char c)
{
    const char *at = s.len > 0 ? memrchr(s.ptr, c, s.len) : NULL;

    return at ? at - s.ptr : -1;
}

bool
gs_slice_cut(struct gs_slice *rest, char sep, struct gs_slice *part)
{
    ptrdiff_t at;

    if (!rest->ptr)
        return false;
    at = gs_slice_find(*rest, sep);
    if (at < 0) {
        *part = *rest;
        *rest = GS_SLICE_NONE;
        return true;
    }
    GS_ASSERT((size_t)at < rest->len);
    *part = gs_slice_head(*rest, (size_t)at);
    *rest = gs_slice_from(*rest, (size_t)at + 1);
    return true;
}

bool
gs_slice_to_u64(struct gs_slice s, uint64_t *out)
{
    uint64_t v = 0;

    if (s.len == 0)
        return false;
    for (size_t i = 0; i < s.len; i++) {
        if (s.ptr[i] < '0' || s.ptr[i] > '9')
            return false;
        if (__builtin_mul_overflow(v, 10, &v) ||
            __builtin_add_overflow(v, (uint64_t)(s.ptr[i] - '0'), &v))
            return false;
    }
    *out = v;
    return true;
}

char *
gs_slice_copy(void *out, struct gs_slice s)
{
    return s.len > 0 ? mempcpy(out, s.ptr, s.len) : out;
}

char *
gs_slice_dup(struct gs_slice s)
{
    char *copy = gs_alloc(s.len + 1);

    gs_slice_copy(copy, s);
    copy[s.len] = '\0';
    return copy;
}

static unsigned
least(unsigned a, unsigned b)
{
    return a < b ? a : b;
}

/* One row of the distance table: row[j] is the distance between the first i+1 letters of a and the
 * first j letters of b. before is the previous row, before2 the one before that (valid from i = 1
 * on). Returns the smallest value. */
static unsigned
distance_row(struct gs_slice a, struct gs_slice b, size_t i, const unsigned *before2,
             const unsigned *before, unsigned *row)
{
    unsigned lowest = row[0] = (unsigned)i + 1;

    for (size_t j = 1; j <= b.len; j++) {
        unsigned d = before[j - 1] + (a.ptr[i] != b.ptr[j - 1]);

        d = least(d, least(before[j], row[j - 1]) + 1);
        if (i > 0 && j > 1 && a.ptr[i] == b.ptr[j - 2] && a.ptr[i - 1] == b.ptr[j - 1])
            d = least(d, before2[j - 2] + 1);
        row[j] = d;
        lowest = least(lowest, d);
    }
    return lowest;
}

unsigned
gs_slice_distance(struct gs_slice a, struct gs_slice b, unsigned cap)
{
    unsigned rows[3][SLICE_DISTANCE_MAX + 1];
    size_t longer = a.len > b.len ? a.len : b.len;
    size_t apart = longer - (a.len > b.len ? b.len : a.len);
    unsigned lowest_before = 0;

    if (apart > cap)
        return cap + 1;
    if (longer > SLICE_DISTANCE_MAX)
        return gs_slice_eq(a, b) ? 0 : cap + 1;
    for (unsigned j = 0; j <= b.len; j++)
        /* The row before the first: the distance from an empty string to the first j letters of
         * b. */
        rows[2][j] = j;
    for (size_t i = 0; i < a.len; i++) {
        unsigned lowest = distance_row(a, b, i, rows[(i + 1) % 3], rows[(i + 2) % 3], rows[i % 3]);

        /* A swap of two letters uses the row before the previous one. So we can stop early only if
         * two consecutive rows exceed the cap. */
        if (lowest > cap && lowest_before > cap)
            return cap + 1;
        lowest_before = lowest;
    }
    return least(rows[(a.len + 2) % 3][b.len], cap + 1);
}

/* SipHash (Aumasson, Bernstein) with one compression and three finalisation rounds. */
struct sip {
    uint64_t v0, v1, v2, v3;
};

static uint64_t
rotl(uint64_t x, int k)
{
    return (x << k) | (x >> (64 - k));
}

static inline void
sip_round(struct sip *s)
{
    s->v0 += s->v1;
    s->v1 = rotl(s->v1, 13) ^ s->v0;
    s->v0 = rotl(s->v0, 32);
    s->v2 += s->v3;
    s->v3 = rotl(s->v3, 16) ^ s->v2;
    s->v0 += s->v3;
    s->v3 = rotl(s->v3, 21) ^ s->v0;
    s->v2 += s->v1;
    s->v1 = rotl(s->v1, 17) ^ s->v2;
    s->v2 = rotl(s->v2, 32);
}

static inline void
sip_word(struct sip *s, uint64_t word)
{
    s->v3 ^= word;
    sip_round(s);
    s->v0 ^= word;
}

/* The second half of the 128-bit key is derived from the first. The constant makes seed
 * 0x0706050403020100 equal to the key of the published test vectors. */
#define SIP_KEY_DIFFERENCE UINT64_C(0x0808080808080808)

uint64_t
gs_hash(const void *p, size_t len, uint64_t seed)
{
    uint64_t other = seed ^ SIP_KEY_DIFFERENCE;
    struct sip s = {
        seed ^ UINT64_C(0x736f6d6570736575),
        other ^ UINT64_C(0x646f72616e646f6d),
        seed ^ UINT64_C(0x6c7967656e657261),
        other ^ UINT64_C(0x7465646279746573),
    };
    const unsigned char *at = p;
    size_t left = len;

    GS_ASSERT(p || len == 0);
    for (uint64_t word; left >= 8; left -= 8, at += 8) {
        memcpy(&word, at, sizeof(word));
        sip_word(&s, le64toh(word));
    }
    sip_word(&s, (left > 0 ? gs_get_le(at, left) : 0) | (uint64_t)len << 56);
    s.v2 ^= 0xff;
    sip_round(&s);
    sip_round(&s);
    sip_round(&s);
    return s.v0 ^ s.v1 ^ s.v2 ^ s.v3;
}

/* CRC-32C, reflected polynomial 0x82f63b78, four bits at a time. For processors without the
 * instruction. */
static uint32_t
crc32c_table(uint32_t crc, const unsigned char *p, size_t len)
{
    static const uint32_t table[16] = {
        0x00000000, 0x105ec76f, 0x20bd8ede, 0x30e349b1, 0x417b1dbc, 0x5125dad3,
        0x61c69362, 0x7198540d, 0x82f63b78, 0x92a8fc17, 0xa24bb5a6, 0xb21572c9,
        0xc38d26c4, 0xd3d3e1ab, 0xe330a81a, 0xf36e6f75,
    };

    for (size_t i = 0; i < len; i++) {
        crc ^= p[i];
        crc = (crc >> 4) ^ table[crc & 15];
        crc = (crc >> 4) ^ table[crc & 15];
    }
    return crc;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static uint32_t
crc32c_sse42(uint32_t crc, const unsigned char *p, size_t len)
{
    uint64_t wide = crc;

    for (; len >= 8; len -= 8, p += 8) {
        uint64_t word;

        memcpy(&word, p, sizeof(word));
        wide = _mm_crc32_u64(wide, word);
    }
    crc = (uint32_t)wide;
    for (size_t i = 0; i < len; i++)
        crc = _mm_crc32_u8(crc, p[i]);
    return crc;
}
#endif

uint32_t
gs_crc32c(uint32_t crc, const void *p, size_t len)
{
    GS_ASSERT(p || len == 0);
#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2"))
        return ~crc32c_sse42(~crc, p, len);
#endif
    return ~crc32c_table(~crc, p, len);
}
