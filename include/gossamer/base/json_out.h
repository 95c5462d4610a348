/* json_out.h - a streaming JSON writer. It handles commas, nesting and escapes. Some functions have
 * short names, such as json_obj(), because the library jansson exports json_object, json_array and
 * json_null. If we defined those names too, jansson would call our functions instead of its own. */
#pragma once

#include <gossamer/base/buf.h>

struct json_out {
    struct gs_buf *out;
    uint32_t depth;
    uint64_t has_items; /* one bit per depth: that object or array already has an item */
    bool after_key;
};

void json_init(struct json_out *j, struct gs_buf *out);
void json_obj(struct json_out *j);
void json_obj_end(struct json_out *j);
void json_arr(struct json_out *j);
void json_arr_end(struct json_out *j);
void json_key(struct json_out *j, const char *key);
void json_str(struct json_out *j, const char *s);       /* NULL writes null */
void json_slice(struct json_out *j, struct gs_slice s); /* invalid UTF-8 becomes U+FFFD */
void json_u64(struct json_out *j, uint64_t v);
/* At most 3 decimals; infinity and NaN become null. */
void json_double(struct json_out *j, double v);
void json_bool(struct json_out *j, bool v);
void json_nil(struct json_out *j);
void json_raw(struct json_out *j, struct gs_slice text); /* must be valid JSON */
struct tree;
void json_tree(struct json_out *j, const struct tree *t); /* t must have been parsed from JSON */
/* Length of the valid UTF-8 sequence at the start of s, or 0. left: at least 1. */
size_t json_utf8_len(const unsigned char *s, size_t left);
/* Each of these writes a key and its value in one call. */
void json_kstr(struct json_out *j, const char *key, const char *v);
void json_kslice(struct json_out *j, const char *key, struct gs_slice v);
void json_ku64(struct json_out *j, const char *key, uint64_t v);
void json_kdouble(struct json_out *j, const char *key, double v);
void json_kbool(struct json_out *j, const char *key, bool v);
/* These leave out the member if the string is NULL, or if the slice is empty. */
void json_kstr_optional(struct json_out *j, const char *key, const char *v);
void json_kslice_optional(struct json_out *j, const char *key, struct gs_slice v);
/* Write a key, and open an object or an array as its value. */
void json_kobj(struct json_out *j, const char *key);
void json_karr(struct json_out *j, const char *key);
