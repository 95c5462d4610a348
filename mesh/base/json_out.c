/* json_out.c - writes JSON into a buffer, one value at a time. It escapes strings, and keeps track
 * of nesting so that it can insert the commas. It builds no tree. */
#include <gossamer/base/json_out.h>

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include <gossamer/base/tree.h>

#define JSON_DEPTH_MAX 64 /* one bit per level in has_items */

void
json_init(struct json_out *j, struct gs_buf *out)
{
    *j = (struct json_out){ .out = out };
}

static void
put(struct json_out *j, const char *text, size_t len)
{
    (void)gs_buf_put(j->out, text, len); /* on failure, the buffer's `failed` is set */
}

static uint64_t
depth_bit(const struct json_out *j)
{
    GS_ASSERT(j->depth > 0 && j->depth <= JSON_DEPTH_MAX);
    return UINT64_C(1) << (j->depth - 1);
}

/* Write the comma before a key or value, if it is not the first item. */
static void
separate(struct json_out *j)
{
    if (j->after_key) {
        j->after_key = false;
        return;
    }
    if (j->depth == 0)
        return;
    if (j->has_items & depth_bit(j))
        put(j, ",", 1);
    j->has_items |= depth_bit(j);
}

static void
open_level(struct json_out *j, char bracket)
{
    separate(j);
    put(j, &bracket, 1);
    GS_ASSERT(j->depth < JSON_DEPTH_MAX);
    j->depth++;
    j->has_items &= ~depth_bit(j);
}

static void
close_level(struct json_out *j, char bracket)
{
    GS_ASSERT(j->depth > 0);
    GS_ASSERT(!j->after_key);
    j->depth--;
    put(j, &bracket, 1);
}

void
json_obj(struct json_out *j)
{
    open_level(j, '{');
}

void
json_obj_end(struct json_out *j)
{
    close_level(j, '}');
}

void
json_arr(struct json_out *j)
{
    open_level(j, '[');
}

void
json_arr_end(struct json_out *j)
{
    close_level(j, ']');
}

/* The ranges of valid UTF-8 bytes are from Unicode 15, table 3-7. */
size_t
json_utf8_len(const unsigned char *s, size_t left)
{
    unsigned char low = 0x80, high = 0xbf;
    size_t len;

    if (s[0] < 0x80)
        return 1;
    if (s[0] < 0xc2 || s[0] > 0xf4)
        return 0;
    if (s[0] < 0xe0)
        len = 2;
    else if (s[0] < 0xf0)
        len = 3;
    else
        len = 4;
    if (left < len)
        return 0;
    if (s[0] == 0xe0)
        low = 0xa0;
    else if (s[0] == 0xed)
        high = 0x9f;
    else if (s[0] == 0xf0)
        low = 0x90;
    else if (s[0] == 0xf4)
        high = 0x8f;
    if (s[1] < low || s[1] > high)
        return 0;
    for (size_t i = 2; i < len; i++) {
        if (s[i] < 0x80 || s[i] > 0xbf)
            return 0;
    }
    return len;
}

static void
put_escape(struct json_out *j, uint16_t c)
{
    static const char from[] = "\"\\\b\f\n\r\t";
    static const char to[] = "\"\\bfnrt";
    const char *at = c > 0 && c < 0x80 ? strchr(from, c) : NULL;
    char text[8];

    if (at) {
        text[0] = '\\';
        text[1] = to[at - from];
        put(j, text, 2);
        return;
    }
    (void)snprintf(text, sizeof(text), "\\u%04x", c);
    put(j, text, 6);
}

static void
put_quoted(struct json_out *j, struct gs_slice s)
{
    size_t done = 0; /* bytes of s already written */

    put(j, "\"", 1);
    for (size_t i = 0; i < s.len;) {
        const unsigned char *at = (const unsigned char *)s.ptr + i;
        size_t n = json_utf8_len(at, s.len - i);

        size_t control = gs_slice_control(gs_slice_from(s, i));

        if (n > 0 && control == 0 && *at != '"' && *at != '\\') {
            i += n;
            continue;
        }
        if (i > done)
            put(j, s.ptr + done, i - done);
        if (control == 3)
            put_escape(j, at[2] == 0xa8 ? 0x2028 : 0x2029);
        else if (n > 0)
            /* C1 control characters have two bytes; the second one is the code. */
            put_escape(j, at[n - 1]);
        else
            put(j, "\xef\xbf\xbd", 3);
        i += n > 0 ? n : 1;
        done = i;
    }
    if (s.len > done)
        put(j, s.ptr + done, s.len - done);
    put(j, "\"", 1);
}

void
json_key(struct json_out *j, const char *key)
{
    GS_ASSERT(!j->after_key);
    GS_ASSERT(j->depth > 0);
    separate(j);
    put_quoted(j, gs_slice_str(key));
    put(j, ":", 1);
    j->after_key = true;
}

void
json_raw(struct json_out *j, struct gs_slice text)
{
    separate(j);
    put(j, text.ptr, text.len);
}

void
json_str(struct json_out *j, const char *s)
{
    if (!s)
        json_nil(j);
    else
        json_slice(j, gs_slice_str(s));
}

void
json_slice(struct json_out *j, struct gs_slice s)
{
    separate(j);
    put_quoted(j, s);
}

/* A sum can include what another node has invented. Our own parser, like many, refuses a whole
 * document for one integer that does not fit into 63 bits, so a larger number stops there. */
void
json_u64(struct json_out *j, uint64_t v)
{
    separate(j);
    (void)gs_buf_printf(j->out, "%" PRIu64, v < INT64_MAX ? v : (uint64_t)INT64_MAX);
}

void
json_double(struct json_out *j, double v)
{
    char text[32];
    int len;

    if (!isfinite(v)) {
        json_nil(j);
        return;
    }
    if (v > 1e15 || v < -1e15) { /* The value is too large to print with three decimals. */
        separate(j);
        (void)gs_buf_printf(j->out, "%.17g", v);
        return;
    }
    len = snprintf(text, sizeof(text), "%.3f", v);
    GS_ASSERT(len > 4 && (size_t)len < sizeof(text));
    while (text[len - 1] == '0')
        len--;
    if (text[len - 1] == '.')
        len--;
    if (len == 2 && text[0] == '-' && text[1] == '0')
        json_raw(j, GS_SLICE("0"));
    else
        json_raw(j, gs_slice(text, (size_t)len));
}

void
json_bool(struct json_out *j, bool v)
{
    json_raw(j, v ? GS_SLICE("true") : GS_SLICE("false"));
}

void
json_nil(struct json_out *j)
{
    json_raw(j, GS_SLICE("null"));
}

void
json_kstr(struct json_out *j, const char *key, const char *v)
{
    json_key(j, key);
    json_str(j, v);
}

void
json_kslice(struct json_out *j, const char *key, struct gs_slice v)
{
    json_key(j, key);
    json_slice(j, v);
}

void
json_kstr_optional(struct json_out *j, const char *key, const char *v)
{
    if (v)
        json_kstr(j, key, v);
}

void
json_kslice_optional(struct json_out *j, const char *key, struct gs_slice v)
{
    if (v.len > 0)
        json_kslice(j, key, v);
}

void
json_ku64(struct json_out *j, const char *key, uint64_t v)
{
    json_key(j, key);
    json_u64(j, v);
}

void
json_kdouble(struct json_out *j, const char *key, double v)
{
    json_key(j, key);
    json_double(j, v);
}

void
json_kbool(struct json_out *j, const char *key, bool v)
{
    json_key(j, key);
    json_bool(j, v);
}

/* A plain (unquoted) scalar is a number, a boolean or null, and is written as it is. Any other
 * scalar is a string. */
void
json_tree(struct json_out *j, const struct tree *t)
{
    if (t->kind == TREE_SCALAR && t->plain) {
        json_raw(j, t->text);
    } else if (t->kind == TREE_SCALAR) {
        json_slice(j, t->text);
    } else if (t->kind == TREE_SEQ) {
        json_arr(j);
        for (size_t i = 0; i < t->count; i++)
            json_tree(j, t->items[i]);
        json_arr_end(j);
    } else {
        json_obj(j);
        for (size_t i = 0; i < t->count; i++) {
            json_key(j, t->pairs[i].key.ptr);
            json_tree(j, t->pairs[i].value);
        }
        json_obj_end(j);
    }
}

void
json_kobj(struct json_out *j, const char *key)
{
    json_key(j, key);
    json_obj(j);
}

void
json_karr(struct json_out *j, const char *key)
{
    json_key(j, key);
    json_arr(j);
}
