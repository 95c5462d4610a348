/* config_reload.c - compares a new configuration, `fresh`, with the configuration c of the running
 * node, and adopts it.
 *
 * config_check_reload() first checks that no value has changed that needs a restart. c keeps those
 * values from the start of the node. config_adopt() then sets c.adopted to `fresh`, and makes all
 * remaining values of c point into `fresh`.
 *
 * Values are compared as printed text, so it does not matter where and how they are written. */
#include <stdio.h>
#include <string.h>

#include <gossamer/base/buf.h>

#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"

#define VALUE_BYTES_MAX (1u << 20)

static void
print(const struct schema_row *row, const void *object, struct gs_buf *out)
{
    const void *value = config_member_const(object, row);

    if (value_present(&row->value, value))
        value_print(&row->value, value, out);
    else
        (void)gs_buf_put_str(out, "none");
    GS_ASSERT(!out->failed);
}

static bool
same_value(const struct schema_row *row, const void *a, const void *b)
{
    GS_BUF_LOCAL(x, VALUE_BYTES_MAX);
    GS_BUF_LOCAL(y, VALUE_BYTES_MAX);

    GS_ASSERT(row->value.kind != VALUE_LIST);
    print(row, a, &x);
    print(row, b, &y);
    return gs_slice_eq(gs_buf_slice(&x), gs_buf_slice(&y));
}

/* Compares all values except lists of objects. */
static bool
same_object(enum schema_object kind, const void *a, const void *b)
{
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        if (row->object == kind && row->value.kind != VALUE_LIST && !same_value(row, a, b))
            return false;
    }
    return true;
}

bool
config_same_headers(const struct config_target *a, const struct config_target *b)
{
    if (a->header_count != b->header_count)
        return false;
    for (size_t i = 0; i < a->header_count; i++) {
        if (!gs_slice_eq(a->headers[i].name, b->headers[i].name) ||
            !gs_slice_eq(a->headers[i].value, b->headers[i].value))
            return false;
    }
    return true;
}

static bool
same_externals(const struct config_externals *a, const struct config_externals *b)
{
    bool same = a->count == b->count;

    for (size_t i = 0; same && i < a->count; i++) {
        same = same_object(SCHEMA_EXTERNAL, &a->items[i], &b->items[i]);
        for (size_t k = 0; same && k < a->items[i].targets.count; k++)
            same =
                config_same_headers(&a->items[i].targets.items[k], &b->items[i].targets.items[k]);
    }
    return same;
}

/* Returns true if this top-level setting is the same in a and b. Setting a key explicitly to its
 * default counts as a change, because that can have an effect. For example, timeouts.body_idle
 * covers responses only if it is set explicitly. `services` always counts as the same, because the
 * node compares the services later. */
static bool
same_setting(const struct schema_row *row, const struct config *a, const struct config *b)
{
    if (row->value.kind != VALUE_LIST)
        return same_value(row, a, b) && config_is_given(a, row) == config_is_given(b, row);
    if (schema_items(row) == SCHEMA_SERVICE)
        return true;
    GS_ASSERT(schema_items(row) == SCHEMA_EXTERNAL);
    return same_externals(&a->external, &b->external);
}

void
config_changed_keys(const struct config *a, const struct config *b, struct gs_buf *out)
{
    for (const struct schema_row *row = schema_rows; row < schema_rows + schema_count; row++) {
        if (row->object == SCHEMA_CONFIG && !row->restart && !same_setting(row, a, b))
            (void)gs_buf_printf(out, "%s%s", out->len > 0 ? "," : "", row->path);
    }
}

const struct config_service *
config_find_service(const struct config_services *all, const struct config_service *like)
{
    GS_VEC_EACH(const struct config_service, s, all) {
        if (s->port == like->port && strcmp(s->name, like->name) == 0 &&
            strcmp(s->ns, like->ns) == 0)
            return s;
    }
    return NULL;
}

struct config_place
config_place_of(const struct config *c, const struct config_service *s)
{
    const struct config_origin *o = config_origin_of(s, schema_get("services[].name"));
    struct config_place p = { .file = c->file, .line = o->line, .column = o->column };

    GS_ASSERT(s >= c->services.items);
    GS_ASSERT(s < c->services.items + c->services.count);
    (void)snprintf(p.field, sizeof(p.field), "services[%zu]", (size_t)(s - c->services.items));
    return p;
}

/* Reports a change that needs a restart. If the new value is a default, the key was removed from
 * the file, so the error names the file but no line. */
static void
refuse(const struct config *fresh, const struct schema_row *row, const void *former,
       const void *present, const char *field, struct gs_problems *problems)
{
    const struct config_origin *o = config_origin_of(present, row);
    const char *file =
        o->source == CONFIG_FILE || o->source == CONFIG_DEFAULT ? fresh->file : o->name;
    GS_BUF_LOCAL(was, VALUE_BYTES_MAX);
    GS_BUF_LOCAL(is, VALUE_BYTES_MAX);

    print(row, former, &was);
    print(row, present, &is);
    gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_RESTART, file, o->line, o->column, field,
                    "SIGHUP cannot change it: the node runs with %s, not with %s",
                    gs_buf_cstr(&was), gs_buf_cstr(&is));
    if (value_present(&row->value, config_member_const(former, row)))
        gs_problem_hint(problems,
                        "use systemctl reload or run --take-over, or change it back to %s",
                        gs_buf_cstr(&was));
    else
        gs_problem_hint(problems, "use systemctl reload or run --take-over, or remove it again");
}

/* Does any value come from the file? */
static bool
has_file_values(const struct config *c)
{
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        if (row->object == SCHEMA_CONFIG && config_origin_of(c, row)->source == CONFIG_FILE)
            return true;
    }
    return false;
}

/* Refuses a reload if the file has disappeared or become empty. It is probably being replaced. */
static void
check_file(const struct config *c, const struct config *fresh, struct gs_problems *problems)
{
    if (c->file && !fresh->file) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_FILE, c->file, 0, 0, NULL,
                        "the file has disappeared; the node still uses its former content");
        gs_problem_hint(problems, "restore the file");
    } else if (fresh->file && has_file_values(c) && !has_file_values(fresh)) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_FILE, fresh->file, 0, 0, NULL,
                        "the file has become empty; the node still uses its former content");
        gs_problem_hint(problems, "to remove all services, write services: []");
    }
}

/* Reports the changes of one service that need a restart. `former` is NULL if the service was
 * added, and `present` is NULL if it was removed. */
static void
check_service(const struct config *fresh, const struct config_service *former,
              const struct config_service *present, struct gs_problems *problems)
{
    const struct config_service *either = former ?: present;
    struct config_place at = { .file = fresh->file, .field = "services" };

    GS_ASSERT(former || present);
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        const char *key = row->path + strlen("services[].");
        char field[CONFIG_FIELD_MAX];

        if (row->object != SCHEMA_SERVICE || !row->restart)
            continue;
        if (present)
            at = config_place_of(fresh, present);
        if (former && present) {
            (void)snprintf(field, sizeof(field), "%s.%s", at.field, key);
            if (!same_value(row, former, present))
                refuse(fresh, row, former, present, field, problems);
            continue;
        }
        if (!value_present(&row->value, config_member_const(either, row)))
            continue;
        (void)snprintf(field, sizeof(field), "%s%s%s", at.field, present ? "." : "",
                       present ? key : "");
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_RESTART, at.file, at.line, at.column,
                        field, "SIGHUP cannot change it: service %s.%s has %s, and would %s",
                        either->name, either->ns, key, former ? "be removed" : "be added");
        gs_problem_hint(problems, "use systemctl reload or run --take-over%s",
                        former ? ", or restore the service" : "");
    }
}

static void
check_services(const struct config *c, const struct config *fresh, struct gs_problems *problems)
{
    GS_VEC_EACH(const struct config_service, s, &fresh->services)
        check_service(fresh, config_find_service(&c->services, s), s, problems);
    GS_VEC_EACH(const struct config_service, s, &c->services) {
        if (!config_find_service(&fresh->services, s))
            check_service(fresh, s, NULL, problems);
    }
}

static void
check_forwards(const struct config *c, const struct config *fresh, struct gs_problems *problems)
{
    const struct config_origin *o = config_origin_of(fresh, schema_get("proxy.forward"));
    const struct config_forwards *a = &c->proxy.forward, *b = &fresh->proxy.forward;
    bool same = a->count == b->count &&
                GS_ALL(i, a->count, same_object(SCHEMA_FORWARD, &a->items[i], &b->items[i]));

    if (!same) {
        gs_problems_add(problems, GS_SEV_ERROR, CODE_CONFIG_RESTART, fresh->file, o->line,
                        o->column, "proxy.forward",
                        "SIGHUP cannot change it: the node runs with other ports");
        gs_problem_hint(problems, "use systemctl reload or run --take-over, or change it back");
    }
}

gs_err
config_check_reload(const struct config *c, const struct config *fresh,
                    struct gs_problems *problems)
{
    size_t before = problems->errors;

    check_file(c, fresh, problems);
    if (problems->errors > before) /* all other errors would have the same cause */
        return GS_E_INVALID;
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        if (schema_in_list(row) || !row->restart)
            continue;
        if (!same_value(row, c, fresh))
            refuse(fresh, row, c, fresh, row->path, problems);
    }
    check_services(c, fresh, problems);
    check_forwards(c, fresh, problems);
    return problems->errors > before ? GS_E_INVALID : GS_E_OK;
}

struct config *
config_adopt(struct config *c, struct config *fresh)
{
    struct config *former = c->adopted;

    GS_ASSERT(!fresh->adopted);
    GS_EACH(const struct schema_row, row, schema_rows, schema_count) {
        if (row->object == SCHEMA_CONFIG && !row->restart)
            memcpy(config_member(c, row), config_member_const(fresh, row), row->bytes);
    }
    /* Copy all of `tracing`, because some of its members are not in the schema, so the loop above
     * misses them. */
    c->tracing = fresh->tracing;
    c->origin = fresh->origin;
    c->file = fresh->file;
    c->file_hash = fresh->file_hash;
    c->adopted = fresh;
    return former;
}
