/* fields.c - expands fields.def into a table, and gives generic access to the structs that it
 * describes. Static assertions verify that each row has the type of its struct member. The
 * functions at the end check values against the limits in the table. */
#include "mesh/model/records/fields.h"

#include <inttypes.h>

#include "mesh/model/records/codes.h"

/* STRUCT(x) is the C struct of the type or message x. The sample_ variables exist only for
 * typeof and sizeof, so they are never defined. */
#define STRUCT(type) typeof(sample_##type)
#define MESSAGE(message) extern struct message sample_##message;
#define VARIANT(message, base) extern struct base sample_##message;
#include "mesh/model/records/fields.def"
extern struct policy_text sample_policy_text;
extern struct policy_int sample_policy_int;
extern struct policy_count sample_policy_count;
extern struct policy_port sample_policy_port;
extern struct policy_number sample_policy_number;
extern struct policy_bool sample_policy_bool;
extern struct policy_time sample_policy_time;

/* Does the member have the type of its row? */
#define IS(value, type) __builtin_types_compatible_p(typeof(value), STRUCT(type))
#define IS_ONE(message, member, type) IS(sample_##message.member, type)
#define IS_LIST(message, member, type) IS(*sample_##message.member.items, type)
#define IS_DICT(message, member, type)                                                             \
    (sizeof(*sample_##message.member.items) == sizeof(struct field_key) + sizeof(STRUCT(type)))

#define MESSAGE(message)                                                                           \
    _Static_assert(offsetof(STRUCT(message), place) == 0, "a message begins with its place");
#define FIELD(message, number, name, shape, type, member, limit)                                   \
    _Static_assert(IS_##shape(message, member, type), #message "." #member " is no " #type);
#include "mesh/model/records/fields.def"

static const struct field rows[] = {
#define FIELD(message, number, name, shape, type, member, limit)                                   \
    { #name,                                                                                       \
      FIELD_USED,                                                                                  \
      SHAPE_##shape,                                                                               \
      TYPE_##type,                                                                                 \
      number,                                                                                      \
      limit,                                                                                       \
      offsetof(STRUCT(message), member) },
#define LATER(message, number, name, shape, type)                                                  \
    { #name, FIELD_LATER, SHAPE_##shape, TYPE_##type, number, 0, 0 },
#define KNOWN(message, name, shape, type)                                                          \
    { #name, FIELD_KNOWN, SHAPE_##shape, TYPE_##type, 0, 0, 0 },
#define DROPPED(message, name, shape, type)                                                        \
    { #name, FIELD_DROPPED, SHAPE_##shape, TYPE_##type, 0, 0, 0 },
#include "mesh/model/records/fields.def"
};

/* AT_x is the index in rows[] of the first row of message x. BEFORE_x sets the counter of the enum
 * back by one, so that the first ROW_ of the message gets that same index. */
enum {
#define MESSAGE(message) AT_##message, BEFORE_##message = AT_##message - 1,
#define PLANNED(message) AT_##message, BEFORE_##message = AT_##message - 1,
#define FIELD(message, number, name, shape, type, member, limit) ROW_##message##_##name,
#define LATER(message, number, name, shape, type) ROW_##message##_##name,
#define KNOWN(message, name, shape, type) ROW_##message##_##name,
#define DROPPED(message, name, shape, type) ROW_##message##_##name,
#include "mesh/model/records/fields.def"
    ROW_COUNT,
};
_Static_assert(ROW_COUNT == GS_COUNT(rows), "both lists have the same rows");

static const uint16_t first_rows[] = {
#define MESSAGE(message) AT_##message,
#define PLANNED(message) AT_##message,
#include "mesh/model/records/fields.def"
    ROW_COUNT,
};

static const size_t bytes[] = {
    [TYPE_policy_text] = sizeof(struct policy_text),
    [TYPE_policy_int] = sizeof(struct policy_int),
    [TYPE_policy_count] = sizeof(struct policy_count),
    [TYPE_policy_port] = sizeof(struct policy_port),
    [TYPE_policy_number] = sizeof(struct policy_number),
    [TYPE_policy_bool] = sizeof(struct policy_bool),
    [TYPE_policy_time] = sizeof(struct policy_time),
#define MESSAGE(message) [TYPE_##message] = sizeof(STRUCT(message)),
#include "mesh/model/records/fields.def"
};

enum field_type
field_base(enum field_type message)
{
    static const uint16_t bases[TYPE_COUNT] = {
#define VARIANT(message, base) [TYPE_##message] = TYPE_##base,
#include "mesh/model/records/fields.def"
    };

    return bases[message] != 0 ? bases[message] : message;
}

struct fields
fields_of(enum field_type message)
{
    size_t at = (size_t)message - TYPE_any - 1;

    GS_ASSERT(field_is_message(message));
    GS_ASSERT(message < TYPE_COUNT);
    return (struct fields){ &rows[first_rows[at]], (size_t)first_rows[at + 1] - first_rows[at] };
}

const struct field *
field_find(enum field_type message, struct gs_slice name)
{
    struct fields fields = fields_of(message);

    for (size_t i = 0; i < fields.count; i++) {
        if (gs_slice_eq(gs_slice_str(fields.items[i].name), name))
            return &fields.items[i];
    }
    return NULL;
}

void *
field_member(const struct field *f, const void *message)
{
    GS_ASSERT(f->status == FIELD_USED);
    return (char *)(uintptr_t)message + f->member;
}

struct policy_place *
field_value_place(enum field_type t, void *value)
{
    return t == TYPE_policy_text ? &((struct policy_text *)value)->place : value;
}

struct policy_place *
field_place(const struct field *f, void *member)
{
    return f->shape == SHAPE_ONE ? field_value_place(f->type, member) : member;
}

static void
clear_value(enum field_type t, void *value, struct policy_place place)
{
    if (field_is_message(t))
        field_clear(t, value, place);
    else if (t == TYPE_policy_text)
        ((struct policy_text *)value)->text = GS_SLICE("");
    *field_value_place(t, value) = place;
}

void
field_clear(enum field_type message, void *out, struct policy_place place)
{
    struct fields fields = fields_of(message);

    GS_ASSERT(bytes[message] > 0);
    if (field_base(message) != message)
        field_clear(field_base(message), out, place);
    else
        memset(out, 0, bytes[message]);
    place.given = place.reported = false;
    *(struct policy_place *)out = place;
    GS_VEC_EACH(const struct field, f, &fields) {
        if (f->status != FIELD_USED)
            continue;
        if (f->shape == SHAPE_ONE)
            clear_value(f->type, field_member(f, out), place);
        else
            *field_place(f, field_member(f, out)) = place;
    }
}

static size_t
item_bytes(const struct field *f)
{
    GS_ASSERT(f->shape != SHAPE_ONE);
    GS_ASSERT(bytes[f->type] > 0);
    return bytes[f->type] + (f->shape == SHAPE_DICT ? sizeof(struct field_key) : 0);
}

void *
field_item(const struct field *f, const struct field_list *list, size_t i)
{
    GS_ASSERT(i < list->count);
    return (char *)list->items + i * item_bytes(f);
}

void *
field_item_value(const struct field *f, const void *item)
{
    return (char *)(uintptr_t)item + (f->shape == SHAPE_DICT ? sizeof(struct field_key) : 0);
}

void
field_make_items(const struct field *f, struct field_list *list, size_t count,
                 struct gs_arena *arena)
{
    list->items = gs_arena_zalloc(arena, (count > 0 ? count : 1) * item_bytes(f));
    list->count = count;
    for (size_t i = 0; i < count; i++)
        clear_value(f->type, field_item_value(f, field_item(f, list, i)), list->place);
}

bool
field_set_number(const struct field *f, void *value, int64_t n)
{
    if (f->type == TYPE_policy_port)
        ((struct policy_port *)value)->n = (uint16_t)n;
    else if (f->type == TYPE_policy_number)
        ((struct policy_number *)value)->millionths = (uint64_t)n;
    else if (f->type == TYPE_policy_count)
        ((struct policy_count *)value)->n = (uint64_t)n;
    else
        ((struct policy_int *)value)->n = (uint32_t)n;
    return true;
}

uint64_t
field_number(const struct field *f, const void *value)
{
    if (f->type == TYPE_policy_port)
        return ((const struct policy_port *)value)->n;
    if (f->type == TYPE_policy_number)
        return ((const struct policy_number *)value)->millionths;
    if (f->type == TYPE_policy_count)
        return ((const struct policy_count *)value)->n;
    return ((const struct policy_int *)value)->n;
}

void
field_visit(struct reader *r, enum field_type type, const void *message, field_visitor visit,
            void *arg)
{
    struct fields fields = fields_of(type);

    if (!((const struct policy_place *)message)->given)
        return;
    visit(r, type, message, arg);
    for (const struct field *f = fields.items; f < fields.items + fields.count; f++) {
        const void *member;
        size_t count;

        if (f->status != FIELD_USED || !field_is_message(f->type))
            continue;
        member = field_member(f, message);
        count = f->shape == SHAPE_ONE ? 0 : ((const struct field_list *)member)->count;
        READER_IN(r, gs_slice_str(f->name));
        if (f->shape == SHAPE_ONE)
            field_visit(r, f->type, member, visit, arg);
        for (size_t i = 0; i < count; i++) {
            const struct field_key *key = field_item(f, member, i);
            size_t inner =
                f->shape == SHAPE_DICT ? reader_enter(r, key->name) : reader_enter_index(r, i);

            field_visit(r, f->type, field_item_value(f, key), visit, arg);
            reader_leave(r, inner);
        }
    }
}

bool
field_check_count(struct reader *r, const struct field *f, struct policy_place at, size_t count)
{
    if (f->max == 0 || count <= f->max)
        return true;
    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_LIMIT, at,
                   "has %zu items, at most %" PRIu32 " are allowed", count, f->max);
    return false;
}

bool
field_check_number(struct reader *r, const struct field *f, struct policy_place at, int64_t n)
{
    bool port = f->type == TYPE_policy_port;
    int64_t whole = f->type == TYPE_policy_count ? POLICY_COUNT_MAX : INT32_MAX;
    int64_t most = f->type == TYPE_policy_number ? whole * FIELD_MILLION : whole;

    if (n >= port && n <= (port ? UINT16_MAX : most))
        return true;
    if (port)
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, at,
                       "a port is a number from 1 to 65535, not %" PRId64, n);
    else
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, at,
                       "must be from 0 to %" PRId64 ", not %" PRId64, f->max > 0 ? f->max : whole,
                       n);
    return false;
}

static void
check_most(struct reader *r, const struct field *f, const void *value, struct policy_place at)
{
    double n = (double)field_number(f, value);

    if (f->type == TYPE_policy_number)
        n /= FIELD_MILLION;
    if (n > f->max)
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_VALUE, at,
                       "must be from 0 to %" PRIu32 ", not %.12g", f->max, n);
}

static void
check_value(struct reader *r, const struct field *f, void *value)
{
    struct policy_place at = *field_value_place(f->type, value);

    if (field_is_message(f->type)) {
        field_check_limits(r, f->type, value);
    } else if (f->shape == SHAPE_ONE && f->max > 0 && f->type == TYPE_policy_text) {
        size_t len = ((struct policy_text *)value)->text.len;

        if (len > f->max)
            reader_problem(r, GS_SEV_ERROR, CODE_POLICY_LIMIT, at,
                           "has %zu bytes, at most %" PRIu32 " are allowed", len, f->max);
    } else if (f->shape == SHAPE_ONE && f->max > 0) {
        check_most(r, f, value, at);
    }
}

static void
check_items(struct reader *r, const struct field *f, const struct field_list *list)
{
    if (!field_check_count(r, f, list->place, list->count))
        return;
    for (size_t i = 0; i < list->count; i++) {
        const struct field_key *key = field_item(f, list, i);
        size_t mark =
            f->shape == SHAPE_DICT ? reader_enter(r, key->name) : reader_enter_index(r, i);

        check_value(r, f, field_item_value(f, key));
        reader_leave(r, mark);
    }
}

void
field_check_limits(struct reader *r, enum field_type message, const void *in)
{
    struct fields fields = fields_of(message);

    GS_VEC_EACH(const struct field, f, &fields) {
        void *member = f->status == FIELD_USED ? field_member(f, in) : NULL;

        if (!member || !field_place(f, member)->given)
            continue;
        READER_IN(r, gs_slice_str(f->name));
        if (f->shape == SHAPE_ONE)
            check_value(r, f, member);
        else
            check_items(r, f, member);
    }
}
