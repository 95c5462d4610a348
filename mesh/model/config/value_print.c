/* value_print.c - prints configuration values in a form that value.c reads back, and describes
 * their types for the help. */
#include "mesh/model/config/value.h"

#include <inttypes.h>

#include <gossamer/base/json_out.h>
#include <gossamer/base/scalar.h>
#include <gossamer/serving.h>

#include "mesh/model/config/config.h"

bool
value_present(const struct value_type *type, const void *value)
{
    const char *text;
    uint32_t number;

    switch (type->kind) {
    case VALUE_STRING:
    case VALUE_LABEL:
    case VALUE_HOST:
    case VALUE_DNS_NAME:
    case VALUE_PATH:
    case VALUE_URLPATH:
    case VALUE_MODELS:
    case VALUE_STATUSES:
        memcpy(&text, value, sizeof(text));
        return text != NULL;
    case VALUE_UINT:
        memcpy(&number, value, sizeof(number));
        return number != CONFIG_UINT_NONE;
    case VALUE_BOOL:
    case VALUE_DURATION:
    case VALUE_WORD:
        return true;
    case VALUE_ADDRESS:
        return ((const struct gs_addr *)value)->family != 0;
    case VALUE_INSTANCE:
        return ((const struct config_addr *)value)->address.port != 0;
    case VALUE_RANGE:
        return ((const struct config_range *)value)->base.family != 0;
    case VALUE_ADDRESSES:
        return ((const struct config_addrs *)value)->count > 0;
    case VALUE_NAMES:
    case VALUE_USERS:
        return ((const struct config_names *)value)->count > 0;
    case VALUE_TARGETS:
        return ((const struct config_targets *)value)->count > 0;
    case VALUE_LABELS:
        return ((const struct config_labels *)value)->count > 0;
    case VALUE_LIST:
        return ((const struct config_services *)value)->count > 0; /* all lists have this layout */
    }
    GS_UNREACHABLE("kind of a value");
}

static void
print_quoted(const char *text, struct gs_buf *out)
{
    struct json_out j = { out };
    json_str(&j, text); /* JSON strings are also YAML strings in double quotes */
}

static void
print_word(const char *words, uint32_t number, struct gs_buf *out)
{
    struct gs_slice rest = gs_slice_str(words);
    struct gs_slice part = GS_SLICE("");

    for (uint32_t i = 0; i <= number; i++)
        GS_ASSERT(gs_slice_cut(&rest, '|', &part));
    (void)gs_buf_put_slice(out, part);
}

static void
print_host_port(const struct config_addr *a, struct gs_buf *out)
{
    char text[GS_ADDR_TEXT];

    if (!a->name)
        text[gs_slice_rfind(gs_slice_str(gs_addr_text(&a->address, text)), ':')] = '\0';
    (void)gs_buf_printf(out, "\"%s", a->is_localhost ? "localhost" : a->name ?: text);
    if (a->address.port != 0)
        (void)gs_buf_printf(out, ":%u", a->address.port);
    (void)gs_buf_put_str(out, "\"");
}

static void
print_addresses(const struct config_addrs *list, struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "[");
    for (size_t i = 0; i < list->count; i++) {
        (void)gs_buf_put_str(out, i > 0 ? ", " : "");
        print_host_port(&list->items[i], out);
    }
    (void)gs_buf_put_str(out, "]");
}

static void
print_models(struct gs_slice rest, struct gs_buf *out)
{
    const char *before = ", \"models\": {";
    struct gs_slice from, to;

    for (; gs_slice_cut(&rest, '\0', &from) && gs_slice_cut(&rest, '\0', &to); before = ", ")
        (void)gs_buf_printf(out, "%s\"%s\": \"%s\"", before, from.ptr, to.ptr);
    (void)gs_buf_put_str(out, "}");
}

static void
print_served(struct gs_slice rest, struct gs_buf *out)
{
    const char *before = ", \"serves\": [";

    for (struct gs_slice name; rest.len > 0 && gs_slice_cut(&rest, '\0', &name); before = ", ")
        (void)gs_buf_printf(out, "%s\"%s\"", before, name.ptr);
    (void)gs_buf_put_str(out, "]");
}

static void
print_statuses(struct gs_slice rest, struct gs_buf *out)
{
    const char *before = "[";

    for (struct gs_slice status; gs_slice_cut(&rest, ' ', &status); before = ", ")
        (void)gs_buf_printf(out, "%s%.*s", before, GS_SLICE_FMT(status));
    (void)gs_buf_put_str(out, "]");
}

static void
print_model_list(const char *models, struct gs_buf *out)
{
    struct gs_slice rest = gs_slice_str(models), name;

    if (strcmp(models, MODELS_UNREAD) == 0) {
        print_quoted(models, out);
        return;
    }
    for (const char *before = "["; serving_next_model(&rest, &name); before = ", ")
        (void)gs_buf_printf(out, "%s\"%.*s\"", before, GS_SLICE_FMT(name));
    (void)gs_buf_put_str(out, "]");
}

static void
print_names(const struct config_names *names, struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "[");
    for (size_t i = 0; i < names->count; i++) {
        (void)gs_buf_put_str(out, i > 0 ? ", " : "");
        print_quoted(names->items[i], out);
    }
    (void)gs_buf_put_str(out, "]");
}

static const char *
scheme_of(const struct config_target *t)
{
    if (t->bytes)
        return t->tls ? "tls" : "tcp";
    return t->tls ? "https" : "http";
}

static void
print_target_url(const struct config_target *t, struct gs_buf *out)
{
    bool v6 = strchr(t->host, ':') != NULL;

    (void)gs_buf_printf(out, "\"%s://%s%s%s:%u", scheme_of(t), v6 ? "[" : "", t->host,
                        v6 ? "]" : "", t->port);
    if (t->path)
        (void)gs_buf_put_str(out, t->path);
    if (t->query)
        (void)gs_buf_printf(out, "?%s", t->query);
    (void)gs_buf_put_str(out, "\"");
}

static void
print_targets(const struct config_targets *list, struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "[");
    for (size_t i = 0; i < list->count; i++) {
        const struct config_target *t = &list->items[i];
        bool is_map = t->name || t->headers_file || t->models.len + t->serves.len > 0;

        (void)gs_buf_printf(out, "%s%s", i ? ", " : "", is_map ? "{\"url\": " : "");
        print_target_url(t, out);
        if (t->name)
            (void)gs_buf_printf(out, ", \"name\": \"%s\"", t->name);
        if (t->headers_file) {
            (void)gs_buf_put_str(out, ", \"headers_file\": ");
            print_quoted(t->headers_file, out);
        }
        if (t->serves.len > 0)
            print_served(t->serves, out);
        if (t->models.len > 0)
            print_models(t->models, out);
        (void)gs_buf_put_str(out, is_map ? "}" : "");
    }
    (void)gs_buf_put_str(out, "]");
}

static void
print_labels(const struct config_labels *list, struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "{");
    for (size_t i = 0; i < list->count; i++) {
        (void)gs_buf_put_str(out, i ? ", " : "");
        print_quoted(list->items[i].name, out);
        (void)gs_buf_put_str(out, ": ");
        print_quoted(list->items[i].value, out);
    }
    (void)gs_buf_put_str(out, "}");
}

static void
print_address(const struct gs_addr *a, struct gs_buf *out)
{
    /* YAML would read a bracket as the start of a list. */
    (void)gs_buf_printf(out, a->family == 6 ? "\"%s\"" : "%s", GS_ADDR_TEXT_OF(a));
}

static void
print_range(const struct config_range *r, struct gs_buf *out)
{
    (void)gs_buf_printf(out, "%u.%u.%u.%u/%u", r->base.ip[0], r->base.ip[1], r->base.ip[2],
                        r->base.ip[3], r->bits);
}

static void
print_number(const struct value_type *type, const void *value, struct gs_buf *out)
{
    uint32_t number;

    memcpy(&number, value, sizeof(number));
    if (type->kind == VALUE_WORD)
        print_word(type->words, number, out);
    else if (number == 0 && type->words)
        (void)gs_buf_put_str(out, type->words);
    else
        (void)gs_buf_printf(out, "%" PRIu32, number);
}

void
value_print(const struct value_type *type, const void *value, struct gs_buf *out)
{
    const char *text;
    char duration[32];
    uint64_t ms;

    GS_ASSERT(value_present(type, value));
    switch (type->kind) {
    case VALUE_STRING:
    case VALUE_LABEL:
    case VALUE_HOST:
    case VALUE_DNS_NAME:
    case VALUE_PATH:
    case VALUE_URLPATH:
        memcpy(&text, value, sizeof(text));
        print_quoted(text, out);
        return;
    case VALUE_BOOL:
        (void)gs_buf_put_str(out, *(const bool *)value ? "true" : "false");
        return;
    case VALUE_UINT:
    case VALUE_WORD:
        print_number(type, value, out);
        return;
    case VALUE_DURATION:
        memcpy(&ms, value, sizeof(ms));
        (void)gs_buf_put_str(out, scalar_duration_text(ms, duration));
        return;
    case VALUE_ADDRESS:
        print_address(value, out);
        return;
    case VALUE_INSTANCE:
        if (((const struct config_addr *)value)->name ||
            ((const struct config_addr *)value)->is_localhost)
            print_host_port(value, out);
        else
            print_address(&((const struct config_addr *)value)->address, out);
        return;
    case VALUE_RANGE:
        print_range(value, out);
        return;
    case VALUE_ADDRESSES:
        print_addresses(value, out);
        return;
    case VALUE_NAMES:
    case VALUE_USERS:
        print_names(value, out);
        return;
    case VALUE_TARGETS:
        print_targets(value, out);
        return;
    case VALUE_LABELS:
        print_labels(value, out);
        return;
    case VALUE_MODELS:
        memcpy(&text, value, sizeof(text));
        print_model_list(text, out);
        return;
    case VALUE_STATUSES:
        memcpy(&text, value, sizeof(text));
        print_statuses(gs_slice_str(text), out);
        return;
    case VALUE_LIST:
        break;
    }
    GS_UNREACHABLE("a list of objects has no text of its own");
}

void
value_describe(const struct value_type *type, struct gs_buf *out)
{
    static const char *const texts[] = {
        [VALUE_STRING] = "NAME",
        [VALUE_LABEL] = "NAME",
        [VALUE_HOST] = "NAME",
        [VALUE_DNS_NAME] = "HOST",
        [VALUE_PATH] = "/PATH",
        [VALUE_URLPATH] = "/path",
        [VALUE_BOOL] = "true|false",
        [VALUE_ADDRESS] = "ADDRESS:PORT",
        [VALUE_INSTANCE] = "HOST:PORT",
        [VALUE_ADDRESSES] = "[HOST[:PORT], ...]",
        [VALUE_NAMES] = "[NAME, ...]",
        [VALUE_USERS] = "[USER, ...]",
        [VALUE_RANGE] = "ADDRESS/BITS",
        [VALUE_TARGETS] = "[http|https|tcp|tls://HOST[:PORT], ...]",
        [VALUE_LABELS] = "{NAME: \"VALUE\", ...}",
        [VALUE_STATUSES] = "[STATUS, ...]",
        [VALUE_MODELS] = "auto|[NAME, ...]",
        [VALUE_LIST] = "list",
    };
    char min[32], max[32];

    if (type->kind == VALUE_WORD)
        (void)gs_buf_put_str(out, type->words);
    else if (type->kind == VALUE_UINT)
        (void)gs_buf_printf(out, "%" PRIu64 " to %" PRIu64 "%s%s", type->min, type->max,
                            type->words ? " or " : "", type->words ? type->words : "");
    else if (type->kind == VALUE_DURATION)
        (void)gs_buf_printf(out, "%s to %s", scalar_duration_text(type->min, min),
                            scalar_duration_text(type->max, max));
    else
        (void)gs_buf_put_str(out, texts[type->kind]);
}
