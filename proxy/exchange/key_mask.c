/* key_mask.c - finds keys in a response. A piece without a key costs one pass of memchr() for each
 * key, and is not copied. Start reading at key_mask_feed(). */
#include "proxy/exchange/key_mask.h"

#include <stdio.h>

#include <gossamer/base/check.h>

/* A message of a stream may happen to end like the start of a key, and its client may wait for that
 * end before it sends more. So a stream holds back no start that is shorter than this. The rest of
 * such a key is still masked. */
#define STREAM_HELD_BYTES_MIN 8

struct masked_key {
    struct masked_key *next;
    struct gs_slice text;
    size_t rare_at; /* the index of the byte that is searched for */
    enum key_scope scope;
};

/* ---- the keys ---- */

static size_t
find_rare_byte(struct gs_slice key)
{
    for (const char *rare = "QZXJVKYqzjx79865"; *rare; rare++) {
        if (gs_slice_find(key, *rare) >= 0)
            return (size_t)gs_slice_find(key, *rare);
    }
    return 0;
}

static void
add_text(struct key_mask *m, struct gs_slice text, enum key_scope scope)
{
    struct masked_key *k = gs_arena_alloc(m->arena, sizeof(*k));

    *k = (struct masked_key){ .next = m->keys,
                              .text = gs_arena_copy_secret(m->arena, text),
                              .rare_at = find_rare_byte(text),
                              .scope = scope };
    m->keys = k;
    if (text.len > m->longest.len)
        m->longest = k->text;
}

enum escape { ESCAPE_JSON, ESCAPE_URL };

static void
add_escaped(struct key_mask *m, struct gs_slice key, enum key_scope scope, enum escape escape)
{
    const char *special = escape == ESCAPE_JSON ? "/" : "/+=:";
    struct gs_buf text;

    if (!GS_ANY(i, strlen(special), gs_slice_find(key, special[i]) >= 0))
        return;
    gs_buf_init_secret(&text, (3 * key.len) + 1);
    GS_EACH(const char, c, key.ptr, key.len) {
        if (!strchr(special, *c))
            (void)gs_buf_put_slice(&text, gs_slice(c, 1));
        else if (escape == ESCAPE_JSON)
            (void)gs_buf_printf(&text, "\\%c", *c);
        else
            (void)gs_buf_printf(&text, "%%%02X", (unsigned)*c);
    }
    add_text(m, gs_buf_slice(&text), scope);
    gs_buf_fini(&text);
}

void
key_mask_add(struct key_mask *m, struct gs_slice key, enum key_scope scope)
{
    GS_ASSERT(!m->tail);
    if (key.len == 0)
        return;
    add_text(m, key, scope);
    add_escaped(m, key, scope, ESCAPE_JSON);
    add_escaped(m, key, scope, ESCAPE_URL);
}

/* ---- whole keys ---- */

/* `scope` is KEY_IN_ERRORS in an error, where all keys count. */
static bool
counts(const struct masked_key *k, enum key_scope scope)
{
    return scope == KEY_IN_ERRORS || k->scope == KEY_EVERYWHERE;
}

/* Returns the index of the key in the text, or -1. */
static ptrdiff_t
find_key(const struct masked_key *k, struct gs_slice text)
{
    for (size_t at = 0; at + k->text.len <= text.len; at++) {
        const char *from = text.ptr + k->rare_at;
        const char *rare =
            memchr(from + at, k->text.ptr[k->rare_at], text.len - k->text.len - at + 1);

        if (!rare)
            break;
        at = (size_t)(rare - from);
        if (memcmp(text.ptr + at, k->text.ptr, k->text.len) == 0)
            return (ptrdiff_t)at;
    }
    return -1;
}

static bool
has_key(const struct key_mask *m, struct gs_slice text, enum key_scope scope)
{
    for (const struct masked_key *k = m->keys; k; k = k->next) {
        if (counts(k, scope) && find_key(k, text) >= 0)
            return true;
    }
    return false;
}

static void
overwrite(const struct key_mask *m, char *text, size_t len, enum key_scope scope)
{
    for (const struct masked_key *k = m->keys; k; k = k->next) {
        ptrdiff_t found;

        for (size_t at = 0;
             counts(k, scope) && (found = find_key(k, gs_slice(text + at, len - at))) >= 0;
             at += (size_t)found + k->text.len)
            memset(text + at + found, '*', k->text.len);
    }
}

void
key_mask_error(const struct key_mask *m, char *text, size_t len)
{
    if (len > 0)
        overwrite(m, text, len, KEY_IN_ERRORS);
}

/* ---- heads ---- */

static void
mask_value(const struct key_mask *m, struct gs_slice *value, enum key_scope scope)
{
    char *copy;

    if (!has_key(m, *value, scope))
        return;
    copy = memcpy(gs_arena_bytes(m->arena, value->len), value->ptr, value->len);
    overwrite(m, copy, value->len, scope);
    value->ptr = copy;
}

/* A short key may also be a part of a length, a type or a date, which clients and the node need. */
static void
mask_fields(const struct key_mask *m, struct head *h)
{
    GS_EACH(struct field, f, h->fields, h->count) {
        bool may_quote =
            m->is_error && !gs_slice_starts_nocase(f->name, GS_SLICE("content-")) &&
            !gs_slice_among_nocase(f->name, "connection date retry-after transfer-encoding");

        mask_value(m, &f->value, may_quote ? KEY_IN_ERRORS : KEY_EVERYWHERE);
    }
}

void
key_mask_head(struct key_mask *m, struct head *h)
{
    m->is_error = h->status >= 400;
    m->is_event_stream = head_is_event_stream(h);
    m->left_bytes = h->framing == FRAMING_LENGTH ? h->length : UINT64_MAX;
    mask_value(m, &h->phrase, m->is_error ? KEY_IN_ERRORS : KEY_EVERYWHERE);
    mask_fields(m, h);
}

void
key_mask_trailers(const struct key_mask *m, struct head *t)
{
    mask_fields(m, t);
}

/* ---- the body ---- */

static enum key_scope
scope_of(const struct key_mask *m, struct gs_slice bytes)
{
    bool has_short = false;

    for (const struct masked_key *k = m->keys; k && m->is_event_stream; k = k->next)
        has_short = has_short || k->scope == KEY_IN_ERRORS;
    if (m->is_error || (has_short && (gs_slice_contains(bytes, "\"error\":{") ||
                                      gs_slice_contains(bytes, "\"error\": {"))))
        return KEY_IN_ERRORS;
    return KEY_EVERYWHERE;
}

/* Returns the length of the longest end of the text with which a key begins. No key has a line
 * feed, so the events of a stream need no search. */
static size_t
open_end_bytes(const struct key_mask *m, struct gs_slice text, enum key_scope scope)
{
    size_t longest = 0;

    if (m->left_bytes == 0 || text.ptr[text.len - 1] == '\n')
        return 0;
    for (const struct masked_key *k = m->keys; k; k = k->next) {
        for (size_t n = GS_MIN(k->text.len - 1, text.len); counts(k, scope) && n > longest; n--) {
            const char *start = text.ptr + text.len - n;

            if (*start == k->text.ptr[0] && memcmp(start, k->text.ptr, n) == 0)
                longest = n;
        }
    }
    return longest;
}

/* The tail is searched again with the new bytes, but its first `passed` bytes have gone out. */
struct gs_slice
key_mask_feed(struct key_mask *m, struct gs_slice bytes, struct gs_buf *room)
{
    size_t passed = m->tail_bytes - m->held_bytes;
    enum key_scope scope;

    if (!m->keys || bytes.len == 0)
        return bytes;
    scope = scope_of(m, bytes);
    if (m->left_bytes != UINT64_MAX)
        m->left_bytes -= GS_MIN(m->left_bytes, bytes.len);
    if (m->tail_bytes > 0 || has_key(m, bytes, scope)) {
        (void)gs_buf_put_slice(room, gs_slice(m->tail, m->tail_bytes));
        (void)gs_buf_put_slice(room, bytes);
        overwrite(m, room->ptr, room->len, scope);
        bytes = gs_buf_slice(room);
    }
    m->tail_bytes = open_end_bytes(m, bytes, scope);
    m->held_bytes = GS_MIN(m->tail_bytes, bytes.len - passed);
    if (!m->is_error && (m->left_bytes == UINT64_MAX) && m->tail_bytes < STREAM_HELD_BYTES_MIN)
        m->held_bytes = 0;
    if (m->tail_bytes > 0) {
        if (!m->tail) /* room for any key's start, which the arena wipes */
            m->tail = (char *)(uintptr_t)gs_arena_copy_secret(m->arena, m->longest).ptr;
        memcpy(m->tail, bytes.ptr + bytes.len - m->tail_bytes, m->tail_bytes);
    }
    return gs_slice(bytes.ptr + passed, bytes.len - passed - m->held_bytes);
}

struct gs_slice
key_mask_end(struct key_mask *m)
{
    struct gs_slice held =
        gs_slice_from(gs_slice(m->tail, m->tail_bytes), m->tail_bytes - m->held_bytes);

    m->tail_bytes = m->held_bytes = 0;
    return held;
}
