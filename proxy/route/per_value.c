/* per_value.c - finds the value of a header, or of a member of `baggage`. */
#include "proxy/route/per_value.h"

#include <gossamer/base/path.h>
#include <gossamer/mcp_call.h>
#include <gossamer/spending.h>

#include "proxy/route/secrets.h"

/* Stores `value` in *found. Returns false if a different value was found before. */
static bool
agrees(struct gs_slice *found, struct gs_slice value)
{
    if (found->ptr && !gs_slice_eq(*found, value))
        return false;
    *found = value.ptr ? value : GS_SLICE("");
    return true;
}

static bool
members_agree(struct gs_slice *found, struct gs_slice list, struct gs_slice wanted)
{
    struct gs_slice member, key;

    while (gs_slice_cut(&list, ',', &member)) {
        if (gs_slice_cut(&member, '=', &key) && gs_slice_eq(gs_slice_trim(key), wanted) &&
            !agrees(found, gs_slice_trim(gs_slice_before(member, ';'))))
            return false;
    }
    return true;
}

struct gs_slice
per_value_find(const struct head *h, struct gs_slice header, struct gs_slice member)
{
    enum mcp_key key = mcp_key_of(header);
    struct gs_slice found = GS_SLICE_NONE;

    if (key == MCP_MODEL && h->mcp && h->mcp->model_id.ptr)
        return h->mcp->model_id;
    if (key != MCP_KEYS)
        return h->mcp ? h->mcp->values[key] : GS_SLICE_NONE;
    GS_EACH(const struct field, f, h->fields, h->count) {
        if (field_names_alike(f->name, header) && !field_is_void(f) &&
            !(member.len > 0 ? members_agree(&found, f->value, member) : agrees(&found, f->value)))
            return GS_SLICE_NONE;
    }
    if (found.len == 0 && h->mcp && h->mcp->user.ptr && gs_slice_eq(member, GS_SLICE(USER_MEMBER)))
        return h->mcp->user;
    return found;
}

/* A value from `baggage` is decoded first. SDKs differ in what they escape, and "a%40b" must be the
 * same user as "a@b". */
const char *
per_value_name(const struct head *h, struct gs_slice header, struct gs_slice member,
               char out[static SPENDING_VALUE_MAX + 1])
{
    struct gs_slice value = per_value_find(h, header, member);
    bool is_secret = secrets_is_in_header(header, value);
    char plain[3 * SPENDING_VALUE_MAX];

    if (value.len == 0)
        return NULL;
    if (member.len > 0 && value.len <= sizeof(plain))
        value = path_decode(value, PATH_DECODE_SEPARATORS, plain);
    if (is_secret || !spending_is_name(value))
        return spending_value_id(value, is_secret, out);
    *gs_slice_copy(out, value) = '\0';
    return out;
}
