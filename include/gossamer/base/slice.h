/* slice.h - a borrowed range of bytes, passed by value. The owner defines how long it is valid. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct gs_slice {
    const char *ptr;
    size_t len;
};

#define GS_SLICE_NONE ((struct gs_slice){ NULL, 0 })
#define GS_SLICE(lit) ((struct gs_slice){ "" lit, sizeof(lit) - 1 })
#define GS_SLICE_FMT(s) (int)(s).len, (s).ptr /* for "%.*s" */

static inline struct gs_slice
gs_slice(const void *ptr, size_t len)
{
    return (struct gs_slice){ ptr, len };
}

static inline struct gs_slice
gs_slice_str(const char *s)
{
    return (struct gs_slice){ s, s ? strlen(s) : 0 };
}

static inline bool
gs_slice_eq(struct gs_slice a, struct gs_slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.ptr, b.ptr, a.len) == 0);
}

static inline struct gs_slice
gs_slice_from(struct gs_slice s, size_t at) /* at <= s.len */
{
    /* An empty slice may have a null pointer, to which C does not even allow adding 0. The compiler
     * removes this test. */
    return (struct gs_slice){ at > 0 ? s.ptr + at : s.ptr, s.len - at };
}

/* Length of the control character at the start of s: 1 for C0 and DEL, 2 for C1 in UTF-8, 0 if it
 * is none. Terminals interpret all of them. It is 3 for the separators U+2028 and U+2029, which
 * look like nothing in a terminal, but end a line in YAML. s must not be empty. */
static inline size_t
gs_slice_control(struct gs_slice s)
{
    unsigned char c = (unsigned char)s.ptr[0];

    if (c == 0xe2)
        return s.len > 2 && s.ptr[1] == '\x80' && (s.ptr[2] == '\xa8' || s.ptr[2] == '\xa9') ? 3
                                                                                             : 0;
    if (c != 0xc2)
        return c < 0x20 || c == 0x7f;
    return s.len > 1 && (unsigned char)s.ptr[1] >= 0x80 && (unsigned char)s.ptr[1] <= 0x9f ? 2 : 0;
}

static inline struct gs_slice
gs_slice_head(struct gs_slice s, size_t n) /* n <= s.len */
{
    return (struct gs_slice){ s.ptr, n };
}

/* The start of s, up to its first byte that is not printable ASCII. Use it to quote a peer within a
 * line of our own. */
static inline struct gs_slice
gs_slice_printable(struct gs_slice s)
{
    size_t len = 0;

    while (len < s.len && s.ptr[len] >= ' ' && s.ptr[len] <= '~')
        len++;
    return gs_slice_head(s, len);
}

static inline int
gs_hex_value(char c) /* -1: not a hex digit */
{
    if (c >= '0' && c <= '9')
        return c - '0';
    c |= 32;
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* Classes of ASCII characters. Those of the C library depend on the locale. */
static inline bool
gs_is_alnum(char c)
{
    return (c >= '0' && c <= '9') || ((c | 32) >= 'a' && (c | 32) <= 'z');
}

static inline bool
gs_is_tchar(char c) /* may c occur in a method or a header name? RFC 9110 5.6.2 */
{
    return gs_is_alnum(c) || (c != '\0' && strchr("!#$%&'*+-.^_`|~", c));
}

bool gs_mem_eq_nocase(const char *a, const char *b, size_t len);

static inline bool
gs_slice_eq_nocase(struct gs_slice a, struct gs_slice b) /* ASCII letters only */
{
    return a.len == b.len && gs_mem_eq_nocase(a.ptr, b.ptr, a.len);
}

static inline struct gs_slice
gs_slice_trim(struct gs_slice s) /* removes spaces and tabs from both ends */
{
    while (s.len > 0 && (s.ptr[0] == ' ' || s.ptr[0] == '\t'))
        s = gs_slice_from(s, 1);
    while (s.len > 0 && (s.ptr[s.len - 1] == ' ' || s.ptr[s.len - 1] == '\t'))
        s.len--;
    return s;
}

bool gs_slice_starts(struct gs_slice s, struct gs_slice prefix);
bool gs_slice_starts_nocase(struct gs_slice s, struct gs_slice prefix);
bool gs_slice_ends(struct gs_slice s, struct gs_slice suffix);
/* Does s end with one of the words, which are separated by spaces? Ignores the case. */
bool gs_slice_ends_among_nocase(struct gs_slice s, const char *words);
bool gs_slice_contains(struct gs_slice s, const char *part);
/* Does s match the pattern? Each "*" in the pattern stands for any bytes, or none. */
bool gs_slice_matches(struct gs_slice s, struct gs_slice pattern);
/* Is s one of the words in `words`, which are separated by single blanks? */
bool gs_slice_among(struct gs_slice s, const char *words);
bool gs_slice_among_nocase(struct gs_slice s, const char *words);
struct gs_slice gs_slice_before(struct gs_slice s, char c); /* all of s if it has no c */
int gs_slice_cmp(struct gs_slice a, struct gs_slice b);     /* memcmp order, shorter first */
ptrdiff_t gs_slice_find(struct gs_slice s, char c);         /* index or -1 */
ptrdiff_t gs_slice_rfind(struct gs_slice s, char c);        /* index or -1 */
/* Get the text before the first `sep` and remove it from *rest; without a `sep`, take all of it.
 * False when nothing is left (*rest has a NULL ptr). */
bool gs_slice_cut(struct gs_slice *rest, char sep, struct gs_slice *part);
bool gs_slice_to_u64(struct gs_slice s, uint64_t *out); /* only digits, no overflow */
/* Edit distance (insert, delete, replace, swap neighbours), or `cap` + 1 if it is greater. */
unsigned gs_slice_distance(struct gs_slice a, struct gs_slice b, unsigned cap);
struct gs_slice gs_slice_lower(struct gs_slice s, char *out); /* ASCII; out: room for s.len bytes */
/* Copies the bytes of s to `out`, and returns the end of the copy. Unlike memcpy(), it accepts
 * an empty slice that has no pointer. */
char *gs_slice_copy(void *out, struct gs_slice s);
char *gs_slice_dup(struct gs_slice s); /* allocates a copy with a NUL at the end */
uint64_t gs_hash(const void *p, size_t len, uint64_t seed);  /* SipHash-1-3 keyed by the seed */
uint32_t gs_crc32c(uint32_t crc, const void *p, size_t len); /* Castagnoli; start with 0 */
