/* export.c - writes a policy object as a manifest in JSON. It walks fields.def, writes the fields
 * that were given, and adds the metadata that an API server would add, such as the generation. */
#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/scalar.h>

#include "mesh/model/records/kinds.h"

static void
write_time(struct json_out *j, const char *key, uint64_t ms)
{
    char text[GS_TIME_TEXT];

    json_kstr(j, key, gs_time_text(ms, text));
}

static void
write_number(struct json_out *j, uint64_t millionths)
{
    char text[32];
    int len = snprintf(text, sizeof(text), "%" PRIu64 ".%06" PRIu64, millionths / 1000000,
                       millionths % 1000000);

    GS_ASSERT(len > 7 && (size_t)len < sizeof(text));
    while (text[len - 1] == '0')
        len--;
    if (text[len - 1] == '.')
        len--;
    json_raw(j, gs_slice(text, (size_t)len));
}

static void write_message(struct json_out *j, enum field_type m, const void *message);

static void
write_value(struct json_out *j, const struct field *f, const void *value)
{
    char text[32];

    if (field_is_message(f->type))
        write_message(j, f->type, value);
    else if (f->type == TYPE_policy_text)
        json_slice(j, ((const struct policy_text *)value)->text);
    else if (f->type == TYPE_policy_bool)
        json_bool(j, ((const struct policy_bool *)value)->yes);
    else if (f->type == TYPE_policy_number)
        write_number(j, field_number(f, value));
    else if (f->type == TYPE_policy_time)
        json_str(j, scalar_duration_text(((const struct policy_time *)value)->ms, text));
    else
        json_u64(j, field_number(f, value));
}

static void
write_list(struct json_out *j, const struct field *f, const struct field_list *list)
{
    json_arr(j);
    for (size_t i = 0; i < list->count; i++)
        write_value(j, f, field_item(f, list, i));
    json_arr_end(j);
}

static void
write_dict(struct json_out *j, const struct field *f, const struct field_list *list)
{
    json_obj(j);
    for (size_t i = 0; i < list->count; i++) {
        const struct field_key *key = field_item(f, list, i);

        json_key(j, key->name.ptr); /* NUL-terminated */
        write_value(j, f, field_item_value(f, field_item(f, list, i)));
    }
    json_obj_end(j);
}

static void
write_fields(struct json_out *j, enum field_type m, const void *message)
{
    struct fields fields = fields_of(m);

    GS_VEC_EACH(const struct field, f, &fields) {
        void *member = f->status == FIELD_USED ? field_member(f, message) : NULL;

        if (!member || !field_place(f, member)->given)
            continue;
        json_key(j, f->name);
        if (f->shape == SHAPE_ONE)
            write_value(j, f, member);
        else if (f->shape == SHAPE_LIST)
            write_list(j, f, member);
        else
            write_dict(j, f, member);
    }
}

static void
write_message(struct json_out *j, enum field_type m, const void *message)
{
    json_obj(j);
    write_fields(j, m, message);
    json_obj_end(j);
}

void
policy_export(const struct policy_object *o, const struct gs_version *version, uint64_t born_hlc,
              struct json_out *j)
{
    struct policy_metadata metadata = o->metadata;

    GS_ASSERT(o->name.len > 0 && o->ns.len > 0);
    metadata.name = policy_text(o->name);
    metadata.ns = policy_text(o->ns);
    json_obj(j);
    json_kstr(j, "apiVersion", policy_kind_api(o->kind));
    json_kstr(j, "kind", policy_kind_name(o->kind));
    json_kobj(j, "metadata");
    write_fields(j, TYPE_policy_metadata, &metadata);
    if (version) {
        json_ku64(j, "generation", version->generation);
        json_kstr(j, "resourceVersion", GS_VERSION_TEXT_OF(version));
        write_time(j, "creationTimestamp", gs_hlc_ms(born_hlc));
    }
    json_obj_end(j);
    json_key(j, "spec");
    write_message(j, kind_get(o->kind)->spec, &o->place);
    json_obj_end(j);
}
