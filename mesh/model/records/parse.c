/* parse.c - reads YAML trees into structs, by the table fields.def. Start reading at read_map().
 *
 * An unsupported field is reported once; the types of the values below it are not checked. Unknown
 * fields below it are reported, so that the file will be right once the field is supported. */
#include "mesh/model/records/parse.h"

#include <inttypes.h>
#include <math.h>

#include <gossamer/base/scalar.h>

#include "mesh/model/records/codes.h"

#define LEAVE_OUT "leave the field out to get its default" /* the hint for a duration of 0 */

/* At most this many field names of a message are considered for a suggestion. */
#define NAMES_MAX 32

/* Hints for common mistakes */
static const struct {
    enum field_type message;
    const char *name;
    const char *hint;
} mistakes[] = {
    { TYPE_vs_target, "name", "the name of a service goes into `host`" },
    { TYPE_vs_target, "weight", "write `weight` beside `destination`, not in it" },
    { TYPE_vs_target, "labels", "labels go into a subset of a DestinationRule" },
    { TYPE_vs_destination, "host", "write `host` inside `destination`" },
    { TYPE_vs_destination, "subset", "write `subset` inside `destination`" },
    { TYPE_vs_rule, "websocketUpgrade", "remove it: upgrades need no switch" },
    { TYPE_vs_rule, "uri", "write `uri` inside an item of `match`" },
    { TYPE_vs_rule, "destination", "write `destination` inside an item of `route`" },
    { TYPE_vs_text_match, "present", "write {} to match any value" },
    { TYPE_port_selector, "name", "write the port as `number`" },
    { TYPE_vs_abort, "percent", "write `percentage: { value: N }`" },
    { TYPE_virtual_service, "host", "`hosts` is a list" },
    { TYPE_destination_rule, "hosts", "a DestinationRule has one `host`" },
    { TYPE_dr_tls, "credentialName",
      "name files instead: clientCertificate, privateKey, caCertificates" },
    { TYPE_az_from, "principals", "write `principals` inside `source`" },
    { TYPE_az_to, "paths", "write `paths` inside `operation`" },
    { TYPE_rl_per, "caller", "write true; to count only one caller, write `caller` beside `per`" },
    { TYPE_maintenance, "host", "write service: { name: NAME }" },
    { TYPE_maintenance, "address", "the address of an instance goes into `instance`" },
    { TYPE_maintenance, "port", "write `port` inside `service`: that which callers use" },
    { TYPE_maintenance, "name", "write `name` inside `service`, or `node`" },
    { TYPE_maintenance, "namespace", "write `namespace` inside `service`" },
    { TYPE_dr_outliers, "consecutive5xxErrors", "0 is off" },
    { TYPE_dr_outliers, "consecutiveGatewayErrors", "0 is off" },
    { TYPE_dr_outliers, "consecutiveLocalOriginFailures", "0 is off" },
    { TYPE_maintenance, "weight", "100 is normal, 0 means no new requests" },
};

static void read_map(struct reader *r, const struct tree *map, enum field_type m, void *out,
                     bool reported);

/* ---- unknown fields ---- */

/* The hint for a common mistake with this key, or NULL. */
static const char *
find_mistake(enum field_type m, struct gs_slice key)
{
    for (size_t i = 0; i < GS_COUNT(mistakes); i++) {
        if (mistakes[i].message == m && gs_slice_eq(gs_slice_str(mistakes[i].name), key))
            return mistakes[i].hint;
    }
    return NULL;
}

static void
report_unknown(struct reader *r, const struct tree_pair *p, enum field_type m)
{
    size_t mark = reader_enter(r, p->key);
    struct policy_place at = { .line = p->line, .column = p->column };
    struct fields fields = fields_of(m);
    const char *hint = find_mistake(m, p->key);
    const char *names[NAMES_MAX];
    size_t count = 0;

    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_UNKNOWN, at, "unknown field \"%.*s\"",
                   GS_SLICE_FMT(p->key));
    reader_leave(r, mark);
    for (size_t i = 0; i < fields.count && count < NAMES_MAX; i++) {
        if (fields.items[i].status != FIELD_DROPPED)
            names[count++] = fields.items[i].name;
    }
    if (hint)
        gs_problem_hint(r->problems, "%s", hint);
    else
        (void)gs_problem_suggest(r->problems, p->key, names, count, "fields");
}

/* ---- scalars ---- */

static const char *
type_text(enum field_type t)
{
    static const char *const texts[] = {
        [TYPE_policy_text] = "text",
        [TYPE_policy_int] = "a whole number",
        [TYPE_policy_port] = "a port",
        [TYPE_policy_number] = "a number",
        [TYPE_policy_bool] = "a boolean",
        [TYPE_policy_time] = "a duration",
        [TYPE_policy_count] = "a whole number",
    };

    return t < GS_COUNT(texts) ? texts[t] : "a map";
}

static const char *
found_text(const struct tree *t)
{
    if (t->kind == TREE_MAP)
        return "a map";
    if (t->kind == TREE_SEQ)
        return "a list";
    if (scalar_read(t).type == SCALAR_FLOAT && !scalar_read(t).integral)
        return "a number with a fraction";
    return scalar_type_text(scalar_read(t).type);
}

/* Does the scalar have the type of the field? */
static bool
is_written_as(const struct tree *t, enum field_type type)
{
    struct scalar s;

    if (t->kind != TREE_SCALAR)
        return false;
    s = scalar_read(t);
    switch (type) {
    case TYPE_policy_text:
    case TYPE_policy_time:
        return s.type == SCALAR_TEXT;
    case TYPE_policy_int:
    case TYPE_policy_count:
    case TYPE_policy_port:
        return (s.type == SCALAR_INT || s.type == SCALAR_FLOAT) && s.integral;
    case TYPE_policy_number:
        return s.type == SCALAR_INT || s.type == SCALAR_FLOAT;
    case TYPE_policy_bool:
        return s.type == SCALAR_BOOL;
    default:
        GS_UNREACHABLE("type of a scalar");
    }
}

/* Shows how to write a value that was given instead of a map. */
static void
hint_map(struct reader *r, const struct tree *t, enum field_type m)
{
    if (m == TYPE_port_selector)
        gs_problem_hint(r->problems, "write { number: %.*s }", GS_SLICE_FMT(t->text));
    else if (m == TYPE_vs_target)
        gs_problem_hint(r->problems, "write { host: %.*s }", GS_SLICE_FMT(t->text));
    else if (m == TYPE_maint_service)
        gs_problem_hint(r->problems, "write { name: %.*s }", GS_SLICE_FMT(t->text));
    else if (m == TYPE_rl_per)
        gs_problem_hint(r->problems,
                        "`per` divides an allowance: write { caller: true }, { header: NAME } or { "
                        "baggage: KEY }");
    else if (m == TYPE_vs_text_match)
        gs_problem_hint(r->problems, "write { exact: \"%.*s\" }, or {} for any value",
                        GS_SLICE_FMT(t->text));
}

/* Is this a duration? Those of the Gateway API have a format of their own, so their type is
 * text. */
static bool
is_duration(const struct field *f)
{
    return f->type == TYPE_policy_time || f == field_find(TYPE_hr_retry, GS_SLICE("backoff")) ||
           f == field_find(TYPE_hr_timeouts, gs_slice_str(f->name));
}

/* Is 0 a valid value of this duration? It is for a cookie's ttl, TCP's idleTimeout, and the
 * durations of the Gateway API. */
static bool
may_be_zero(const struct field *f)
{
    return f->type == TYPE_policy_text || f == field_find(TYPE_dr_cookie, GS_SLICE("ttl")) ||
           f == field_find(TYPE_dr_pool_tcp, GS_SLICE("idleTimeout"));
}

/* Shows how to write a number that was given instead of a duration. The hint offers two units,
 * because someone who writes `maxLatency: 500` does not mean 500 seconds. */
static void
hint_duration(struct reader *r, const struct tree *t, const struct field *f)
{
    if (scalar_read(t).value == 0 && !may_be_zero(f))
        gs_problem_hint(r->problems, LEAVE_OUT);
    else
        gs_problem_hint(r->problems, "add a unit: %.*ss or %.*sms", GS_SLICE_FMT(t->text),
                        GS_SLICE_FMT(t->text));
}

/* Shows how to write a scalar of the wrong type. A hint must not lead to a value that is valid but
 * wrong. For example, if it only said to remove the unit, `tokens: 2M` would become two tokens. */
static void
hint_scalar(struct reader *r, const struct tree *t, const struct field *f)
{
    struct tree unquoted = *t;

    unquoted.plain = true;
    if (f == field_find(TYPE_vs_abort, GS_SLICE("grpcStatus")))
        gs_problem_hint(r->problems, "write the name of the status, such as UNAVAILABLE");
    else if (f->type == TYPE_policy_text)
        gs_problem_hint(r->problems, "put it in quotes: \"%.*s\"", GS_SLICE_FMT(t->text));
    else if (f->type == TYPE_policy_time)
        return;
    else if (is_written_as(&unquoted, f->type))
        gs_problem_hint(r->problems, "remove the quotes");
    else if (f == field_find(TYPE_rl_limit, GS_SLICE("requests")) &&
             gs_slice_find(t->text, '/') > 0)
        gs_problem_hint(r->problems, "for 100 a minute, write requests: 100 and period: 1m");
    else if (f == field_find(TYPE_hr_cors, GS_SLICE("maxAge")))
        gs_problem_hint(r->problems, "write the number of seconds, such as 3600");
    else if (f->type != TYPE_policy_bool && scalar_read(&unquoted).type == SCALAR_TEXT)
        gs_problem_hint(r->problems,
                        "write it in digits, such as 2000000 for 2M, without %% or a currency");
}

/* Reports a value of the wrong type, with a hint. `expected` is the right type in words. f is the
 * value's field, or NULL if the value should have been a list or a dict. */
static void
report_type(struct reader *r, const struct tree *t, const char *expected, const struct field *f)
{
    enum field_type type = f ? f->type : TYPE_any;
    struct scalar s = { .type = SCALAR_NULL };

    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_TYPE, reader_place(t), "must be %s, is %s",
                   expected, found_text(t));
    if (t->kind != TREE_SCALAR && type == TYPE_policy_text)
        gs_problem_hint(r->problems, "write one value; text that begins with [ or { needs quotes");
    if (t->kind != TREE_SCALAR)
        return;
    s = scalar_read(t);
    if (s.type == SCALAR_NULL)
        gs_problem_hint(r->problems, "leave the field out, or give it a value%s",
                        type == TYPE_policy_text ? "; text that begins with & or # needs quotes"
                                                 : "");
    else if (f && is_duration(f) && s.type != SCALAR_BOOL)
        hint_duration(r, t, f);
    else if (field_is_message(type))
        hint_map(r, t, type);
    else if (type != TYPE_any)
        hint_scalar(r, t, f);
}

/* Reads a duration, which must be whole milliseconds, as in Istio. */
static bool
read_time(struct reader *r, const struct field *f, const struct tree *t, uint64_t *ms)
{
    bool negative = gs_slice_starts(t->text, GS_SLICE("-"));
    bool sign = negative || gs_slice_starts(t->text, GS_SLICE("+"));
    const char *wrong = NULL;
    uint64_t ns;
    bool is_parsed = scalar_duration_ns(gs_slice_from(t->text, sign), &ns);

    if (!is_parsed)
        wrong = "not a duration:";
    else if (negative || (ns < 1000 * 1000 && !may_be_zero(f)))
        wrong = "a duration must be at least 1ms, not";
    else if (ns % (1000 * 1000) != 0)
        wrong = "a duration must be whole milliseconds, not";
    *ms = ns / (1000 * 1000);
    if (!wrong)
        return true;
    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, reader_place(t), "%s \"%.*s\"", wrong,
                   GS_SLICE_FMT(t->text));
    gs_problem_hint(r->problems, "%s",
                    is_parsed && ns == 0 ? LEAVE_OUT : "write it as 10s, 1.5m, 1h30m or 500ms");
    return false;
}

static bool
read_number(struct reader *r, const struct field *f, const struct tree *t, void *out)
{
    double v = scalar_read(t).value;

    if (!(v >= 0 && v <= INT32_MAX)) {
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, reader_place(t),
                       "must be from 0 to %" PRId32 ", not %.*s",
                       f->max > 0 ? (int32_t)f->max : INT32_MAX, GS_SLICE_FMT(t->text));
        return false;
    }
    /* A number that is not 0 must not become 0, which often means "nothing" or "free". */
    return !out || field_set_number(f, out, GS_MAX(llround(v * FIELD_MILLION), (long long)(v > 0)));
}

/* Stores a scalar that has the right type. False: an error was reported. */
static bool
read_scalar(struct reader *r, const struct tree *t, const struct field *f, void *out)
{
    struct policy_place at = reader_place(t);
    int64_t n = scalar_read(t).number;
    uint64_t ms = 0;

    switch (f->type) {
    case TYPE_policy_text:
        if (gs_slice_find(t->text, '\0') >= 0) {
            reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, at,
                           "text must not contain a NUL byte");
            return false;
        }
        if (out)
            ((struct policy_text *)out)->text = gs_arena_copy(r->arena, t->text);
        return true;
    case TYPE_policy_int:
    case TYPE_policy_count:
    case TYPE_policy_port:
        return field_check_number(r, f, at, n) && (!out || field_set_number(f, out, n));
    case TYPE_policy_number:
        return read_number(r, f, t, out);
    case TYPE_policy_bool:
        if (out)
            ((struct policy_bool *)out)->yes = scalar_read(t).yes;
        return true;
    case TYPE_policy_time:
        if (!read_time(r, f, t, &ms))
            return false;
        if (out)
            ((struct policy_time *)out)->ms = ms;
        return true;
    default:
        return true;
    }
}

/* ---- values ---- */

/* Reads the value of a field, an item of a list, or a value of a dict. `reported` is true if the
 * value is inside an unsupported field, for which an error was reported already. In that case only
 * unknown fields cause further errors. */
static void
read_value(struct reader *r, const struct tree *t, const struct field *f, void *out, bool reported)
{
    bool message = f->type >= TYPE_any;
    bool good = message ? t->kind == TREE_MAP : reported || is_written_as(t, f->type);

    if (!good && !reported)
        report_type(r, t, type_text(f->type), f);
    else if (good && field_is_message(f->type))
        read_map(r, t, f->type, out, reported);
    else if (!message && !reported)
        good = read_scalar(r, t, f, out);
    if (out) {
        struct policy_place *at = field_value_place(f->type, out);

        at->line = t->line;
        at->column = t->column;
        at->given = good;
        at->reported = at->reported || !good;
    }
}

static size_t
enter_item(struct reader *r, const struct field *f, const struct tree *t, size_t i)
{
    return f->shape == SHAPE_LIST ? reader_enter_index(r, i) : reader_enter(r, t->pairs[i].key);
}

static void
read_items(struct reader *r, const struct tree *t, const struct field *f, struct field_list *out,
           bool reported)
{
    for (size_t i = 0; i < t->count; i++) {
        void *item = out ? field_item(f, out, i) : NULL;
        size_t mark = enter_item(r, f, t, i);

        if (item && f->shape == SHAPE_DICT) {
            struct field_key *key = item;

            key->name = gs_arena_copy(r->arena, t->pairs[i].key);
            key->place = (struct policy_place){ t->pairs[i].line, t->pairs[i].column, true, false };
        }
        read_value(r, f->shape == SHAPE_LIST ? t->items[i] : t->pairs[i].value, f,
                   item ? field_item_value(f, item) : NULL, reported);
        reader_leave(r, mark);
    }
}

static void
read_list(struct reader *r, const struct tree *t, const struct field *f, struct field_list *out,
          bool reported)
{
    bool list = f->shape == SHAPE_LIST;
    bool good = t->kind == (list ? TREE_SEQ : TREE_MAP);

    if (!good && !reported)
        report_type(r, t, list ? "a list" : "a map", NULL);
    if (good && !reported)
        good = field_check_count(r, f, reader_place(t), t->count);
    if (out) {
        out->place = reader_place(t);
        out->place.given = good;
        out->place.reported = !good;
    }
    if (good && out)
        field_make_items(f, out, t->count, r->arena);
    if (good)
        read_items(r, t, f, out, reported);
}

static void
report_later(struct reader *r, const struct tree_pair *p, enum field_type m)
{
    struct policy_place at = { .line = p->line, .column = p->column };

    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_UNSUPPORTED, at,
                   "%.*s is not supported in this version", GS_SLICE_FMT(p->key));
    gs_problem_hint(r->problems, "%s",
                    find_mistake(m, p->key) ?: "remove it, or do without this object for now");
}

static void
read_field(struct reader *r, const struct tree_pair *p, enum field_type m, const struct field *f,
           void *message, bool reported)
{
    void *out = message && f->status == FIELD_USED ? field_member(f, message) : NULL;
    size_t mark = reader_enter(r, p->key), problems = r->problems->count;

    GS_ASSERT(p->value);
    if (f->status == FIELD_LATER && !reported) {
        report_later(r, p, m);
        reported = true;
        if (message)
            ((struct policy_place *)message)->reported = true;
    }
    if (f->status != FIELD_DROPPED && f->shape == SHAPE_ONE)
        read_value(r, p->value, f, out, reported);
    else if (f->status != FIELD_DROPPED)
        read_list(r, p->value, f, out, reported);
    reader_leave(r, mark);
    if (r->problems->count > problems && !r->problems->items[problems].hint)
        r->problems->items[problems].hint = find_mistake(m, p->key);
}

static void
read_map(struct reader *r, const struct tree *map, enum field_type m, void *out, bool reported)
{
    GS_ASSERT(map->kind == TREE_MAP);
    if (out)
        field_clear(m, out, reader_place(map));
    for (size_t i = 0; i < map->count; i++) {
        const struct field *f = field_find(m, map->pairs[i].key);

        if (f)
            read_field(r, &map->pairs[i], m, f, out, reported);
        else
            report_unknown(r, &map->pairs[i], m);
    }
}

void
parse_message(struct reader *r, const struct tree *map, enum field_type message, void *out)
{
    read_map(r, map, message, out, false);
    if (out)
        ((struct policy_place *)out)->given = true;
}

bool
parse_is_text(const struct tree *t)
{
    return is_written_as(t, TYPE_policy_text) && gs_slice_find(t->text, '\0') < 0;
}
