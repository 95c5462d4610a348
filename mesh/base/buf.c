/* buf.c - a buffer of bytes that grows as needed, up to a maximum. It allocates one byte more than
 * `cap`, so gs_buf_cstr() always has room for the NUL.
 *
 * Under AddressSanitizer, the room after the content is poisoned (poison.h). The exceptions are
 * what gs_buf_reserve() has handed out, and a NUL that was written after the content. */
#include <gossamer/base/buf.h>

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/poison.h>

#define BUF_FIRST_BYTES 64
#define BUF_LARGE_BYTES (256 * 1024)

static void
check(const struct gs_buf *b)
{
    GS_ASSERT(b->len <= b->cap);
    GS_ASSERT(b->cap <= b->max);
    GS_ASSERT(b->ptr || b->cap == 0);
}

void
gs_buf_init(struct gs_buf *b, size_t max_bytes)
{
    *b = (struct gs_buf){ .max = max_bytes };
}

void
gs_buf_init_secret(struct gs_buf *b, size_t max_bytes)
{
    *b = (struct gs_buf){ .max = max_bytes, .is_secret = true };
}

void
gs_buf_fini(struct gs_buf *b)
{
    if (!b)
        return;
    if (b->is_secret && b->ptr) {
        GS_UNPOISON(b->ptr, b->cap);
        explicit_bzero(b->ptr, b->cap);
    }
    gs_free(b->ptr);
    *b = (struct gs_buf){ .max = b->max, .is_secret = b->is_secret };
}

void
gs_buf_wipe(struct gs_buf *b)
{
    b->is_secret = true;
    gs_buf_fini(b);
}

void
gs_buf_clear(struct gs_buf *b)
{
    if (b->ptr)
        GS_POISON(b->ptr, b->len + 1);
    b->len = 0;
    b->failed = false;
}

/* Returns the next larger capacity. A small buffer doubles, but a large one grows by only a
 * quarter. The buffers of many bodies can grow at the same moment, and the proxy's memory limit
 * has no reserve for all of them to double. */
static size_t
next_cap(size_t cap, size_t max)
{
    size_t step = cap < BUF_LARGE_BYTES ? cap : cap / 4;

    return cap < max && step < max - cap ? cap + step : max;
}

/* Grows a buffer that holds a secret, and wipes the old bytes. realloc() is not suitable, because
 * it may move the bytes and leave a copy of the secret in the heap. */
static char *
move_secret(const struct gs_buf *b, size_t cap)
{
    char *moved = gs_alloc(cap + 1);

    GS_UNPOISON(b->ptr, b->cap);
    memcpy(moved, b->ptr, b->cap);
    explicit_bzero(b->ptr, b->cap);
    gs_free(b->ptr);
    return moved;
}

char *
gs_buf_reserve(struct gs_buf *b, size_t len)
{
    size_t cap;

    check(b);
    if (b->failed || len > b->max - b->len) {
        b->failed = true;
        return NULL;
    }
    if (!b->ptr || len > b->cap - b->len) {
        cap = b->cap < BUF_FIRST_BYTES / 2 ? BUF_FIRST_BYTES / 2 : b->cap;
        while (cap < b->len + len || cap == b->cap)
            cap = next_cap(cap, b->max);
        cap = GS_MIN(cap, b->max);
        b->ptr = b->is_secret && b->ptr ? move_secret(b, cap) : gs_realloc(b->ptr, cap + 1);
        b->cap = cap;
        GS_POISON(b->ptr + b->len, cap + 1 - b->len);
    }
    GS_ASSERT(b->cap - b->len >= len);
    GS_UNPOISON(b->ptr + b->len, len);
    return b->ptr + b->len;
}

void
gs_buf_commit(struct gs_buf *b, size_t len)
{
    GS_ASSERT(len <= b->cap - b->len);
    b->len += len;
    if (b->ptr)
        GS_POISON(b->ptr + b->len, b->cap + 1 - b->len);
}

gs_err
gs_buf_put(struct gs_buf *b, const void *p, size_t len)
{
    char *at = gs_buf_reserve(b, len);

    if (!at)
        return GS_E_LIMIT;
    if (len > 0)
        memcpy(at, p, len);
    b->len += len;
    return GS_E_OK;
}

gs_err
gs_buf_put_slice(struct gs_buf *b, struct gs_slice s)
{
    return gs_buf_put(b, s.ptr, s.len);
}

gs_err
gs_buf_put_str(struct gs_buf *b, const char *s)
{
    return gs_buf_put(b, s, strlen(s));
}

gs_err
gs_buf_printf(struct gs_buf *b, const char *fmt, ...)
{
    va_list ap;
    gs_err e;

    va_start(ap, fmt);
    e = gs_buf_vprintf(b, fmt, ap);
    va_end(ap);
    return e;
}

gs_err
gs_buf_vprintf(struct gs_buf *b, const char *fmt, va_list ap)
{
    char text[256] GS_UNINITIALIZED, *at; /* most texts fit, and so are formatted only once */
    size_t size = b->is_secret ? 0 : sizeof(text);
    va_list again;
    int n;

    va_copy(again, ap);
    n = vsnprintf(text, size, fmt, again);
    va_end(again);
    /* Fails only for an invalid format or multibyte characters, which are not used. */
    GS_ASSERT(n >= 0);
    at = gs_buf_reserve(b, (size_t)n);
    if (!at)
        return GS_E_LIMIT;
    GS_UNPOISON(at, (size_t)n + 1);
    if ((size_t)n < size)
        memcpy(at, text, (size_t)n + 1);
    else
        (void)vsnprintf(at, (size_t)n + 1, fmt, ap);
    b->len += (size_t)n;
    return GS_E_OK;
}

void
gs_buf_consume(struct gs_buf *b, size_t len)
{
    GS_ASSERT(len <= b->len);
    if (len == 0)
        return;
    b->len -= len;
    memmove(b->ptr, b->ptr + len, b->len);
    if (b->is_secret)
        explicit_bzero(b->ptr + b->len, len);
    GS_POISON(b->ptr + b->len, len + 1);
}

const char *
gs_buf_cstr(struct gs_buf *b)
{
    if (!b->ptr)
        b->ptr = gs_alloc(b->cap + 1);
    GS_UNPOISON(b->ptr + b->len, 1);
    b->ptr[b->len] = '\0';
    return b->ptr;
}
