/* buf.h - a byte buffer that grows up to a maximum. */
#pragma once

#include <stdarg.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>

struct gs_buf {
    char *ptr;
    size_t len;
    size_t cap;
    size_t max;
    bool failed; /* set once an append does not fit; later appends then do nothing */
    bool is_secret;
};

void gs_buf_init(struct gs_buf *b, size_t max_bytes); /* allocates nothing */
/* For keys and tokens: the buffer wipes all memory that it gives up, also when it grows. */
void gs_buf_init_secret(struct gs_buf *b, size_t max_bytes);
/* Frees the buffer's memory. It accepts a zeroed buffer, and the buffer may be used again
 * afterwards. */
void gs_buf_fini(struct gs_buf *b);
/* Declares an empty buffer that is freed at the end of the enclosing block. */
#define GS_BUF_LOCAL(b, max_bytes) struct gs_buf b GS_CLEANUP(gs_buf_fini) = { .max = (max_bytes) }
void gs_buf_clear(struct gs_buf *b); /* keeps the memory */
/* Like gs_buf_fini(), but first wipes the content, even if the buffer is not marked as secret. A
 * buffer without that mark may have left old copies of its content in freed memory when it grew.
 * Those copies are not wiped. */
void gs_buf_wipe(struct gs_buf *b);
/* Appending beyond the maximum returns GS_E_LIMIT and sets `failed`. So a writer can append a whole
 * document and check b->failed once. */
gs_err gs_buf_put(struct gs_buf *b, const void *p, size_t len);
gs_err gs_buf_put_slice(struct gs_buf *b, struct gs_slice s);
gs_err gs_buf_put_str(struct gs_buf *b, const char *s);
gs_err gs_buf_printf(struct gs_buf *b, const char *fmt, ...) GS_PRINTF(2, 3);
gs_err gs_buf_vprintf(struct gs_buf *b, const char *fmt, va_list ap) GS_PRINTF(2, 0);
/* Get room for `len` more bytes, or NULL. gs_buf_commit() then adds the bytes that were written.
 * Do not write after the content in any other way, because that room may be poisoned (poison.h). */
char *gs_buf_reserve(struct gs_buf *b, size_t len);
void gs_buf_commit(struct gs_buf *b, size_t len);
void gs_buf_consume(struct gs_buf *b, size_t len); /* drop from the front */
const char *gs_buf_cstr(struct gs_buf *b);         /* adds a NUL that is not counted */

static inline struct gs_slice
gs_buf_slice(const struct gs_buf *b)
{
    return (struct gs_slice){ b->ptr, b->len };
}
