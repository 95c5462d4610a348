/* mcp_list.c - filters the results of tools/list and of MCP's other list methods. A list is
 * recognized by its JSON key, such as "tools", and not by its request, because the list may arrive
 * on another stream than the request's own. All other bytes stay as they are, so that clients find
 * the same schemas and cursors. */
#include "proxy/agents/calls/mcp_list.h"

#include "proxy/agents/providers/model_list.h"
#include "proxy/agents/read/mcp_read.h"

/* The lists of MCP that are filtered. Source: MCP 2026-07-28, "Server Features". A resource
 * template is checked against the policy as if it were a URI. */
static const struct kind {
    const char *method, *key; /* the method that asks for the list; its key in the result */
    const char *name, *use;   /* the key of an item's name, and the method that takes that name */
} kinds[] = {
    { "tools/list", "tools", "name", "tools/call" },
    { "prompts/list", "prompts", "name", "prompts/get" },
    { "resources/list", "resources", "uri", "resources/read" },
    { "resources/templates/list", "resourceTemplates", "uriTemplate", "resources/read" },
    /* The extension Skills (SEP-2640). A skill has the URI of its main file, a resource. */
    { "resources/directory/read", "resources", "uri", "resources/read" },
    { "skills/list", "skills", "uri", "resources/read" },
};

bool
mcp_list_is_method(struct gs_slice method)
{
    return GS_ANY(i, GS_COUNT(kinds), gs_slice_eq(method, gs_slice_str(kinds[i].method)));
}

/* Clients in Go ignore the case of a key. */
static bool
has_key(const struct json_part *p, const char *key)
{
    return p->key.len > 0 &&
           gs_slice_eq_nocase(gs_slice(p->key.ptr + 1, p->key.len - 2), gs_slice_str(key));
}

/* Like json_part_next(), but it sets a flaw if the JSON is invalid or a key has an escape, because
 * such a key could hide a list from the filter. It is used only for the objects that lead to an
 * item's name. */
static bool
next(struct mcp_list *l, struct json_part *p)
{
    bool found = json_part_next(p);

    if (!l->flaw && p->is_broken)
        l->flaw = "it is not valid JSON";
    if (!l->flaw && found && gs_slice_find(p->key, '\\') >= 0)
        l->flaw = "a key has an escape";
    return found;
}

/* Copies the message up to this value, and writes `with` in place of the value. */
static void
replace(struct mcp_list *l, struct gs_slice value, const char *with)
{
    GS_ASSERT(value.ptr >= l->copied); /* values are replaced in their order */
    (void)gs_buf_put(l->out, l->copied, (size_t)(value.ptr - l->copied));
    (void)gs_buf_put_str(l->out, with);
    l->copied = value.ptr + value.len;
}

/* Returns true if the caller may use this item, so that it stays in the list. An item that does not
 * have exactly one readable name is judged like a call whose name is unreadable. */
static bool
is_offered(struct mcp_list *l, const struct kind *k, struct gs_slice item)
{
    struct mcp_call c = { .values[MCP_METHOD] = gs_slice_str(k->use), .unread = READS_MODEL };
    char text[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;
    unsigned names = 0;

    for (struct json_part p = { item }; item.ptr[0] == '{' && next(l, &p);) {
        if (has_key(&p, k->name) && names++ == 0)
            c.unreadable = mcp_read_name(p.value, text, &c.values[MCP_NAME]);
    }
    if (names != 1)
        c.unreadable = "it has no name, or several";
    return l->allows(l, &c);
}

/* For a list of models, k->name holds the keys in which model_list_name() looks for the name. */
static bool
is_model_offered(struct mcp_list *l, const struct kind *k, struct gs_slice item)
{
    char text[MCP_NAME_BYTES_MAX] GS_UNINITIALIZED;
    struct named_model m = model_list_name(item, k->name, text);

    return l->allows(
        l, &(struct mcp_call){ .values[MCP_MODEL] = m.name, .model_unreadable = m.unreadable });
}

static void
filter_items(struct mcp_list *l, const struct kind *k, struct gs_slice list)
{
    size_t kept = 0;

    replace(l, list, "[");
    for (struct json_part p = { list }; !l->flaw && next(l, &p);) {
        if (++l->items > MCP_LIST_ITEMS_MAX) {
            l->flaw = "it has too many items";
        } else if ((l->of_models ? is_model_offered : is_offered)(l, k, p.value)) {
            (void)gs_buf_put_str(l->out, kept++ > 0 ? "," : "");
            (void)gs_buf_put_slice(l->out, p.value);
        } else {
            l->hidden++;
        }
    }
    (void)gs_buf_put_str(l->out, "]");
}

static const struct kind *
kind_of(const struct json_part *p)
{
    for (const struct kind *k = kinds; k < kinds + GS_COUNT(kinds); k++) {
        if (has_key(p, k->key) && gs_slice_starts(p->value, GS_SLICE("[")))
            return k;
    }
    return NULL;
}

/* Filters the lists in a result, and sets its cacheScope to "private". A server may let caches
 * share its list between users, but with a policy each caller has its own list. That also holds for
 * a list from which nothing is hidden. */
static void
filter_result(struct mcp_list *l, struct gs_slice result)
{
    for (struct json_part p = { result }; next(l, &p);) {
        const struct kind *k = kind_of(&p);

        l->is_found |= k != NULL;
        if (k)
            filter_items(l, k, p.value);
        else if (has_key(&p, "cacheScope"))
            replace(l, p.value, "\"private\"");
    }
}

static void
filter_message(struct mcp_list *l, struct gs_slice message, bool may_be_batch)
{
    for (struct json_part p = { message }; next(l, &p);) {
        bool is_object = gs_slice_starts(p.value, GS_SLICE("{"));

        if (p.closer == ']' && may_be_batch && is_object)
            filter_message(l, p.value, false);
        else if (has_key(&p, "result") && is_object)
            filter_result(l, p.value);
        /* If the id is very long, assume that the message has a list. The server repeats the id
         * that the caller has chosen, so a caller could use a long id to push the list beyond the
         * part of the message that the node buffers and examines. */
        else if (has_key(&p, "id") && p.value.len > MCP_ID_BYTES_MAX)
            l->is_found = true;
        /* Use the id only if more text follows it, because otherwise it may be cut off. */
        else if (has_key(&p, "id") && !p.is_broken && p.rest.len > 0 &&
                 strchr("\"-0123456789", p.value.ptr[0]))
            l->id = p.value;
    }
}

static void
filter_models(struct mcp_list *l, struct gs_slice message)
{
    for (struct json_part p = { message }; next(l, &p);) {
        const struct kind k = { .name = model_list_name_keys(p.key) };

        if (!k.name || !gs_slice_starts(p.value, GS_SLICE("[")))
            continue;
        l->is_found = true;
        filter_items(l, &k, p.value);
    }
}

void
mcp_list_filter(struct mcp_list *l, struct gs_slice message)
{
    l->copied = message.ptr;
    if (l->of_models)
        filter_models(l, message);
    else
        filter_message(l, message, true);
    if (l->is_found && !l->flaw)
        replace(l, gs_slice_from(message, message.len), "");
    if (!l->flaw && l->out->failed)
        l->flaw = "it is too large";
}
