/* codec.c - encodes and decodes the values of records as msgpack. It is the only user of msgpack-c
 * in mesh/model, and bytes must pass gs_pack_check() before that library parses them.
 *
 * A policy object is stored as its manifest: nested maps whose keys are the numbers of fields.def.
 * The functions that read other records continue after an error and set decoder.bad. */
#include "mesh/model/records/codec.h"

#include <msgpack.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/base/pack.h>
#include <gossamer/policy.h>

#include "mesh/model/records/codec_numbers.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/model/records/kinds.h"

/* ---- writing ---- */

static int
on_bytes(void *out, const char *bytes, size_t len)
{
    return gs_buf_put(out, bytes, len) == GS_E_OK ? 0 : -1;
}

static void
put_text(msgpack_packer *p, struct gs_slice s)
{
    (void)msgpack_pack_str(p, s.len);
    (void)msgpack_pack_str_body(p, s.len > 0 ? s.ptr : "", s.len);
}

static void
put_bin(msgpack_packer *p, unsigned field, const void *bytes, size_t len)
{
    (void)msgpack_pack_uint64(p, field);
    (void)msgpack_pack_bin(p, len);
    (void)msgpack_pack_bin_body(p, len > 0 ? bytes : "", len);
}

static void
put_text_field(msgpack_packer *p, unsigned field, struct gs_slice s)
{
    if (s.len == 0)
        return;
    (void)msgpack_pack_uint64(p, field);
    put_text(p, s);
}

static void
put_uint_field(msgpack_packer *p, unsigned field, uint64_t v)
{
    (void)msgpack_pack_uint64(p, field);
    (void)msgpack_pack_uint64(p, v);
}

/* Starts a field that holds a list. If the list is empty, it writes nothing and returns false. */
static bool
put_list_field(msgpack_packer *p, unsigned field, size_t count)
{
    if (count == 0)
        return false;
    (void)msgpack_pack_uint64(p, field);
    (void)msgpack_pack_array(p, count);
    return true;
}

/* ---- writing policy objects ---- */

static void put_message(msgpack_packer *p, enum field_type m, const void *message);

static void
put_value(msgpack_packer *p, const struct field *f, const void *value)
{
    if (field_is_message(f->type))
        put_message(p, f->type, value);
    else if (f->type == TYPE_policy_text)
        put_text(p, ((const struct policy_text *)value)->text);
    else if (f->type == TYPE_policy_bool)
        (void)msgpack_pack_uint64(p, ((const struct policy_bool *)value)->yes);
    else if (f->type == TYPE_policy_time)
        (void)msgpack_pack_uint64(p, ((const struct policy_time *)value)->ms);
    else
        (void)msgpack_pack_uint64(p, field_number(f, value));
}

static int
compare_keys(const void *a, const void *b)
{
    const struct field_key *const *x = a, *const *y = b;

    return gs_slice_cmp((*x)->name, (*y)->name);
}

/* Writes a dict as a flat list that is sorted by name: name, value, name, value and so on. */
static void
put_dict(msgpack_packer *p, const struct field *f, const struct field_list *list)
{
    const void **sorted = gs_alloc((list->count + 1) * sizeof(*sorted));

    for (size_t i = 0; i < list->count; i++)
        sorted[i] = field_item(f, list, i);
    qsort(sorted, list->count, sizeof(*sorted), compare_keys);
    (void)msgpack_pack_array(p, 2 * list->count);
    for (size_t i = 0; i < list->count; i++) {
        put_text(p, ((const struct field_key *)sorted[i])->name);
        put_value(p, f, field_item_value(f, sorted[i]));
    }
    gs_free(sorted);
}

static void
put_list(msgpack_packer *p, const struct field *f, const struct field_list *list)
{
    (void)msgpack_pack_array(p, list->count);
    for (size_t i = 0; i < list->count; i++)
        put_value(p, f, field_item(f, list, i));
}

static bool
is_stored(const struct field *f, const void *message)
{
    return f->status == FIELD_USED && f->number > 0 &&
           field_place(f, field_member(f, message))->given;
}

static void
put_message(msgpack_packer *p, enum field_type m, const void *message)
{
    struct fields fields = fields_of(m);
    size_t count = 0;

    for (size_t i = 0; i < fields.count; i++)
        count += is_stored(&fields.items[i], message);
    (void)msgpack_pack_map(p, count);
    GS_VEC_EACH(const struct field, f, &fields) {
        if (!is_stored(f, message))
            continue;
        (void)msgpack_pack_uint64(p, f->number);
        if (f->shape == SHAPE_ONE)
            put_value(p, f, field_member(f, message));
        else if (f->shape == SHAPE_LIST)
            put_list(p, f, field_member(f, message));
        else
            put_dict(p, f, field_member(f, message));
    }
}

gs_err
policy_encode(const struct policy_object *o, struct gs_buf *out)
{
    msgpack_packer p;
    size_t before = out->len;

    msgpack_packer_init(&p, out, on_bytes);
    (void)msgpack_pack_map(&p, 2);
    (void)msgpack_pack_uint64(&p, CODEC_OBJECT_METADATA);
    put_message(&p, TYPE_policy_metadata, &o->metadata);
    (void)msgpack_pack_uint64(&p, CODEC_OBJECT_SPEC);
    put_message(&p, kind_get(o->kind)->spec, &o->place);
    if (out->failed || out->len - before > OBJECT_BYTES_MAX)
        return GS_E_LIMIT;
    GS_DEBUG_ASSERT(gs_pack_check(gs_slice_from(gs_buf_slice(out), before), PACK_DEPTH_MAX,
                                  PACK_OBJECTS_MAX) == GS_E_OK);
    return GS_E_OK;
}

/* ---- reading ---- */

struct decoder {
    struct gs_arena *arena;
    bool bad;
};

static const msgpack_object *
field(const msgpack_object *map, unsigned number)
{
    GS_ASSERT(map->type == MSGPACK_OBJECT_MAP);
    for (uint32_t i = 0; i < map->via.map.size; i++) {
        /* All keys are unsigned numbers, because gs_pack_check() accepts no others. */
        if (map->via.map.ptr[i].key.via.u64 == number)
            return &map->via.map.ptr[i].val;
    }
    return NULL;
}

/* Copies a text into the arena. False: it is not one, or has a NUL byte. */
static bool
copy_text(const msgpack_object *o, struct gs_arena *arena, struct gs_slice *out)
{
    if (o->type != MSGPACK_OBJECT_STR ||
        (o->via.str.size > 0 && memchr(o->via.str.ptr, '\0', o->via.str.size)))
        return false;
    *out = gs_arena_copy(arena, gs_slice(o->via.str.ptr, o->via.str.size));
    return true;
}

static struct gs_slice
get_text(struct decoder *d, const msgpack_object *o)
{
    struct gs_slice s = GS_SLICE("");

    d->bad = !copy_text(o, d->arena, &s) || d->bad;
    return s;
}

static struct gs_slice
get_text_field(struct decoder *d, const msgpack_object *map, unsigned number)
{
    const msgpack_object *o = field(map, number);

    return o ? get_text(d, o) : GS_SLICE(""); /* an absent field is an empty text, not NULL */
}

/* Returns the value of an unsigned field, or 0 if the field is absent. Sets d->bad if the value has
 * another type or exceeds `most`. */
static uint64_t
get_uint_field(struct decoder *d, const msgpack_object *map, unsigned number, uint64_t most)
{
    const msgpack_object *o = field(map, number);

    if (!o)
        return 0;
    if (o->type != MSGPACK_OBJECT_POSITIVE_INTEGER || o->via.u64 > most) {
        d->bad = true;
        return 0;
    }
    return o->via.u64;
}

/* Returns the encoded items of a list, and sets *items to zeroed memory for *count decoded items.
 * If the field is absent, *count is 0. */
static const msgpack_object *
get_list(struct decoder *d, const msgpack_object *map, unsigned number, size_t item_bytes,
         void **items, size_t *count)
{
    const msgpack_object *o = field(map, number);

    *count = 0;
    *items = NULL;
    if (!o)
        return NULL;
    if (o->type != MSGPACK_OBJECT_ARRAY) {
        d->bad = true;
        return NULL;
    }
    *count = o->via.array.size;
    *items = gs_arena_zalloc(d->arena, (*count + 1) * item_bytes);
    return o->via.array.ptr;
}

static void
get_pairs(struct decoder *d, const msgpack_object *map, unsigned number, struct policy_pair **out,
          size_t *count)
{
    void *items;
    const msgpack_object *list =
        get_list(d, map, number, sizeof(struct policy_pair), &items, count);

    d->bad = d->bad || *count % 2 != 0;
    *count /= 2;
    *out = items;
    for (size_t i = 0; i < *count; i++) {
        (*out)[i].name = get_text(d, &list[2 * i]);
        (*out)[i].value = get_text(d, &list[2 * i + 1]);
    }
}

/* Call msgpack_unpacked_destroy() afterwards, also after an error. */
static gs_err
unpack(struct gs_slice bytes, msgpack_unpacked *u)
{
    gs_err e = gs_pack_check(bytes, PACK_DEPTH_MAX, PACK_OBJECTS_MAX);

    msgpack_unpacked_init(u);
    if (e == GS_E_OK &&
        (msgpack_unpack_next(u, bytes.ptr, bytes.len, NULL) != MSGPACK_UNPACK_SUCCESS ||
         u->data.type != MSGPACK_OBJECT_MAP))
        e = GS_E_MALFORMED;
    return e;
}

/* ---- reading policy objects ---- */

static bool get_message(struct reader *r, const msgpack_object *map, enum field_type m, void *out);

static bool
refuse_type(struct reader *r)
{
    reader_problem(r, GS_SEV_ERROR, CODE_POLICY_TYPE, (struct policy_place){ .line = 0 },
                   "has a type that this version does not know");
    return false;
}

static bool
get_number(struct reader *r, const struct field *f, const msgpack_object *o, void *out)
{
    uint64_t most = INT64_MAX;

    if (f->type == TYPE_policy_bool)
        most = 1;
    else if (f->type == TYPE_policy_time)
        most = INT64_MAX / 1000000; /* must fit in ns */
    if (o->type != MSGPACK_OBJECT_POSITIVE_INTEGER || o->via.u64 > most)
        return refuse_type(r);
    if (f->type == TYPE_policy_bool)
        ((struct policy_bool *)out)->yes = o->via.u64 > 0;
    else if (f->type == TYPE_policy_time)
        ((struct policy_time *)out)->ms = o->via.u64;
    else
        return field_check_number(r, f, (struct policy_place){ .line = 0 }, o->via.i64) &&
               field_set_number(f, out, o->via.i64);
    return true;
}

static bool
get_value(struct reader *r, const struct field *f, const msgpack_object *o, void *out)
{
    bool good;

    if (field_is_message(f->type))
        good = get_message(r, o, f->type, out);
    else if (f->type == TYPE_policy_text)
        good = copy_text(o, r->arena, &((struct policy_text *)out)->text) || refuse_type(r);
    else
        good = get_number(r, f, o, out);
    field_value_place(f->type, out)->given = good;
    return good;
}

/* Reads the name of a dict's item. It must sort after the name of the item `before`, if there is
 * one. That ensures that equal content has equal bytes, and that no name appears twice. */
static bool
get_key(struct reader *r, const msgpack_object *o, struct field_key *out,
        const struct field_key *before)
{
    if (!copy_text(o, r->arena, &out->name))
        return refuse_type(r);
    out->place.given = true;
    return !before || gs_slice_cmp(before->name, out->name) < 0 || refuse_type(r);
}

static bool
get_items(struct reader *r, const struct field *f, const msgpack_object *o, struct field_list *out)
{
    size_t each = f->shape == SHAPE_DICT ? 2 : 1;
    const void *before = NULL;

    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size % each != 0)
        return refuse_type(r);
    if (!field_check_count(r, f, out->place, o->via.array.size / each))
        return false;
    field_make_items(f, out, o->via.array.size / each, r->arena);
    for (size_t i = 0; i < out->count; i++) {
        const msgpack_object *value = &o->via.array.ptr[i * each + each - 1];
        void *item = field_item(f, out, i);
        size_t mark = reader_enter_index(r, i);

        if ((each == 2 && !get_key(r, value - 1, item, before)) ||
            !get_value(r, f, value, field_item_value(f, item)))
            return false;
        reader_leave(r, mark);
        before = item;
    }
    out->place.given = true;
    return true;
}

/* Decodes a map into the struct of its message. Unknown fields are skipped, so that nodes of
 * different versions can share a mesh. If r->strict is set, they are an error instead. */
static bool
get_message(struct reader *r, const msgpack_object *map, enum field_type m, void *out)
{
    struct fields fields = fields_of(m);
    uint32_t known = 0;

    if (map->type != MSGPACK_OBJECT_MAP)
        return refuse_type(r);
    field_clear(m, out, (struct policy_place){ .line = 0 });
    GS_VEC_EACH(const struct field, f, &fields) {
        const msgpack_object *o =
            f->status == FIELD_USED && f->number > 0 ? field(map, f->number) : NULL;
        size_t mark;

        if (!o)
            continue;
        mark = reader_enter(r, gs_slice_str(f->name));
        if (!(f->shape == SHAPE_ONE ? get_value(r, f, o, field_member(f, out))
                                    : get_items(r, f, o, field_member(f, out))))
            return false;
        reader_leave(r, mark);
        known++;
    }
    if (!r->strict || known == map->via.map.size)
        return true;
    reader_error(r, NULL, CODE_POLICY_UNKNOWN, (struct policy_place){ .line = 0 },
                 "has a field that this version does not know");
    return false;
}

static bool
get_object(struct reader *r, const msgpack_object *map, struct policy_object *out)
{
    const msgpack_object *metadata = field(map, CODEC_OBJECT_METADATA);
    const msgpack_object *spec = field(map, CODEC_OBJECT_SPEC);

    if (!metadata || !spec) {
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_MISSING, (struct policy_place){ .line = 0 },
                       "the record is incomplete; apply the object again");
        return false;
    }
    if (!get_message(r, metadata, TYPE_policy_metadata, &out->metadata))
        return false;
    (void)reader_enter(r, GS_SLICE("spec"));
    /* In security policy an unknown field is an error, because skipping a condition could grant
     * access. */
    r->strict = policy_kind_is_security(out->kind);
    if (!get_message(r, spec, kind_get(out->kind)->spec, &out->place))
        return false;
    out->metadata.place.given = out->place.given = true;
    return true;
}

gs_err
policy_decode(struct gs_slice key, struct gs_slice value, struct gs_arena *arena,
              struct policy_object **out, struct gs_why *why)
{
    struct policy_object *o = gs_arena_zalloc(arena, sizeof(*o));
    GS_PROBLEMS_LOCAL(problems);
    struct reader r = { .problems = &problems, .arena = arena };
    msgpack_unpacked u;
    gs_err e = policy_key_parse(key, &o->kind, &o->ns, &o->name);
    const struct gs_subject subject = { key, NULL, gs_subject_content(value) };

    GS_WORK_ON(subject);
    if (e != GS_E_OK)
        return gs_refuse(why, e, "\"%.*s\" is not the key of a policy object", GS_SLICE_FMT(key));
    if (gs_quarantined(subject))
        return gs_refuse(why, GS_E_MALFORMED, QUARANTINE_WHY);
    e = unpack(value, &u);
    if (e != GS_E_OK)
        e = gs_refuse(why, GS_E_MALFORMED, "the value of %.*s cannot be read", GS_SLICE_FMT(key));
    else if (!get_object(&r, &u.data, o))
        e = gs_refuse(why, GS_E_MALFORMED, "%s%s%s", r.path, r.path_len > 0 ? ": " : "",
                      problems.items[0].message);
    msgpack_unpacked_destroy(&u);
    if (e != GS_E_OK)
        return e;
    o->ns = gs_arena_copy(arena, o->ns);
    o->name = gs_arena_copy(arena, o->name);
    *out = o;
    return GS_E_OK;
}

struct policy_object *
policy_copy(const struct policy_object *o, struct gs_arena *arena)
{
    char key[POLICY_KEY_TEXT];
    struct policy_object *copy = NULL;
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    GS_ASSERT(policy_encode(o, &value) == GS_E_OK); /* valid objects fit */
    GS_ASSERT(policy_decode(gs_slice_str(policy_key(o->kind, o->ns, o->name, key)),
                            gs_buf_slice(&value), arena, &copy, NULL) == GS_E_OK);
    return copy;
}

/* ---- what a node publishes about itself ---- */

gs_err
codec_put_meta(const struct codec_meta *a, struct gs_buf *out)
{
    size_t count = (a->version.len > 0) + (a->commit.len > 0) + (a->features > 0);
    msgpack_packer p;

    for (unsigned i = 0; i < META_IDENTITY_FIELDS; i++)
        count += a->identity[i] > 0;
    msgpack_packer_init(&p, out, on_bytes);
    (void)msgpack_pack_map(&p, count + (a->zone.len > 0) + (a->inbound.len > 0) +
                                   (a->services > 0) + (a->cluster.len > 0) + (a->site.len > 0));
    put_text_field(&p, CODEC_ABOUT_VERSION, a->version);
    put_text_field(&p, CODEC_ABOUT_ZONE, a->zone);
    put_text_field(&p, CODEC_ABOUT_INBOUND, a->inbound);
    if (a->services > 0)
        put_uint_field(&p, CODEC_ABOUT_SERVICES, a->services);
    for (unsigned i = 0; i < META_IDENTITY_FIELDS; i++) {
        if (a->identity[i] > 0)
            put_uint_field(&p, CODEC_ABOUT_IDENTITY + i, a->identity[i]);
    }
    put_text_field(&p, CODEC_ABOUT_COMMIT, a->commit);
    put_text_field(&p, CODEC_ABOUT_CLUSTER, a->cluster);
    put_text_field(&p, CODEC_ABOUT_SITE, a->site);
    if (a->features > 0)
        put_uint_field(&p, CODEC_ABOUT_FEATURES, a->features);
    return out->failed ? GS_E_LIMIT : GS_E_OK;
}

/* Reads an optional text, which must be printable ASCII without blanks, because it is shown in
 * terminals. */
static struct gs_slice
get_word_field(struct decoder *d, const msgpack_object *map, unsigned number)
{
    struct gs_slice s = get_text_field(d, map, number);

    for (size_t i = 0; i < s.len; i++)
        d->bad = d->bad || (uint8_t)(s.ptr[i] - 0x21) > 0x7e - 0x21;
    return s;
}

struct gs_subject
codec_meta_subject(struct gs_slice bytes)
{
    return (struct gs_subject){ GS_SLICE("metadata"), NULL, gs_subject_content(bytes) };
}

gs_err
codec_read_meta(struct gs_slice bytes, struct gs_arena *arena, struct codec_meta *out)
{
    struct decoder d = { .arena = arena };
    struct codec_meta a = { .services = 0 };
    const struct gs_subject subject = codec_meta_subject(bytes);
    msgpack_unpacked u;
    gs_err e;

    GS_WORK_ON(subject);
    if (gs_quarantined(subject))
        return GS_E_MALFORMED;
    e = unpack(bytes, &u);
    if (e == GS_E_OK) {
        a.version = get_word_field(&d, &u.data, CODEC_ABOUT_VERSION);
        a.commit = get_word_field(&d, &u.data, CODEC_ABOUT_COMMIT);
        a.cluster = get_word_field(&d, &u.data, CODEC_ABOUT_CLUSTER);
        a.site = get_word_field(&d, &u.data, CODEC_ABOUT_SITE);
        d.bad |= a.site.len > 0 && !site_name_is_valid(a.site);
        a.zone = get_word_field(&d, &u.data, CODEC_ABOUT_ZONE);
        a.inbound = get_word_field(&d, &u.data, CODEC_ABOUT_INBOUND);
        a.services = (uint32_t)get_uint_field(&d, &u.data, CODEC_ABOUT_SERVICES, UINT32_MAX);
        a.features = get_uint_field(&d, &u.data, CODEC_ABOUT_FEATURES, UINT64_MAX);
        for (unsigned i = 0; i < META_IDENTITY_FIELDS; i++)
            a.identity[i] = get_uint_field(&d, &u.data, CODEC_ABOUT_IDENTITY + i, UINT64_MAX);
    }
    msgpack_unpacked_destroy(&u);
    if (e != GS_E_OK || d.bad)
        return GS_E_MALFORMED;
    *out = a;
    return GS_E_OK;
}

struct site_place
codec_place(const struct codec_meta *meta, const struct terms *terms)
{
    if (terms_are_limited(terms))
        return site_place_of(terms->site, 0);
    return meta ? site_place_of(meta->site, site_cluster_of(meta->cluster))
                : (struct site_place){ .site = "" };
}

/* ---- the active version of an object, in mesh.state ---- */

gs_err
codec_put_active(const struct codec_active *a, struct gs_buf *out)
{
    msgpack_packer p;

    GS_ASSERT(a->version.generation > 0);
    GS_ASSERT(a->key.len > 0);
    msgpack_packer_init(&p, out, on_bytes);
    (void)msgpack_pack_map(&p, 7);
    put_bin(&p, CODEC_ACTIVE_KEY, a->key.ptr, a->key.len);
    put_bin(&p, CODEC_ACTIVE_VALUE, a->value.ptr, a->value.len);
    put_uint_field(&p, CODEC_ACTIVE_GENERATION, a->version.generation);
    put_uint_field(&p, CODEC_ACTIVE_HLC, a->version.hlc);
    put_bin(&p, CODEC_ACTIVE_WRITER, a->version.writer.bytes, GS_ID_BYTES);
    put_uint_field(&p, CODEC_ACTIVE_BORN, a->born_hlc);
    put_bin(&p, CODEC_ACTIVE_HASH, a->hash.bytes, sizeof(a->hash.bytes));
    return out->failed ? GS_E_LIMIT : GS_E_OK;
}

static struct gs_slice
get_bin_field(struct decoder *d, const msgpack_object *map, unsigned number, size_t least,
              size_t most)
{
    const msgpack_object *o = field(map, number);

    if (!o || o->type != MSGPACK_OBJECT_BIN || o->via.bin.size < least || o->via.bin.size > most) {
        d->bad = true;
        return GS_SLICE_NONE;
    }
    return gs_slice(o->via.bin.ptr, o->via.bin.size);
}

static void
get_16(struct decoder *d, const msgpack_object *map, unsigned number, uint8_t out[16])
{
    struct gs_slice s = get_bin_field(d, map, number, 16, 16);

    if (s.len == 16)
        memcpy(out, s.ptr, 16);
}

gs_err
codec_read_active(struct gs_slice bytes, struct codec_active *out)
{
    struct decoder d = { .bad = false };
    struct codec_active a = { .born_hlc = 0 };
    msgpack_unpacked u;
    gs_err e = unpack(bytes, &u);

    if (e == GS_E_OK) {
        a.key = get_bin_field(&d, &u.data, CODEC_ACTIVE_KEY, 1, RECORD_KEY_MAX);
        a.value = get_bin_field(&d, &u.data, CODEC_ACTIVE_VALUE, 1, OBJECT_BYTES_MAX);
        a.version.generation = get_uint_field(&d, &u.data, CODEC_ACTIVE_GENERATION, UINT64_MAX);
        a.version.hlc = get_uint_field(&d, &u.data, CODEC_ACTIVE_HLC, UINT64_MAX);
        get_16(&d, &u.data, CODEC_ACTIVE_WRITER, a.version.writer.bytes);
        a.born_hlc = get_uint_field(&d, &u.data, CODEC_ACTIVE_BORN, UINT64_MAX);
        get_16(&d, &u.data, CODEC_ACTIVE_HASH, a.hash.bytes);
    }
    msgpack_unpacked_destroy(&u);
    if (e != GS_E_OK || d.bad || a.version.generation == 0)
        return GS_E_MALFORMED;
    *out = a;
    return GS_E_OK;
}

/* ---- the instances of a service on one node ---- */

#define PORT_BYTES 2
#define USUAL_PORT 80
/* At most this many ports in a row may reuse the labels of the previous port. That limits how much
 * a small record can expand when it is decoded. */
#define SAME_LABELS_MAX 15

static size_t
ip_bytes(const struct gs_addr *a)
{
    GS_ASSERT(a->family == 4 || a->family == 6);
    return a->family == 4 ? 4 : sizeof(a->ip);
}

static void
put_instance(msgpack_packer *p, const struct endpoints_instance *i)
{
    uint8_t bytes[sizeof(i->addr.ip) + PORT_BYTES];
    struct gs_slice models = gs_slice_str(i->serving.models);
    bool is_holder = serving_is_holder(&i->serving);
    struct gs_slice targets = gs_slice_str(is_holder ? i->serving.target_names : NULL);
    enum endpoint_tier tier = is_holder ? TIER_PENDING : i->tier;
    size_t len = ip_bytes(&i->addr);

    GS_ASSERT(i->tier != TIER_LOST);
    memcpy(bytes, i->addr.ip, len);
    gs_put_be(bytes + len, i->addr.port, PORT_BYTES);
    (void)msgpack_pack_map(
        p, (size_t)1 + (tier != TIER_HEALTHY) + (i->label_count > 0) + (i->account != 0) +
               (i->when_unhealthy != EXCLUDE_NONE) + (i->far_use != FAR_OPEN) + (models.len > 0) +
               (i->serving.slots > 0) + i->is_silent + 2 * (size_t)is_holder + (targets.len > 0));
    put_bin(p, CODEC_INSTANCE_ADDRESS, bytes, len + PORT_BYTES);
    if (tier != TIER_HEALTHY)
        put_uint_field(p, CODEC_INSTANCE_TIER, tier);
    if (put_list_field(p, CODEC_INSTANCE_LABELS, 2 * i->label_count)) {
        for (size_t l = 0; l < i->label_count; l++) {
            put_text(p, i->labels[l].name);
            put_text(p, i->labels[l].value);
        }
    }
    if (i->account != 0)
        put_uint_field(p, CODEC_INSTANCE_ACCOUNT, i->account);
    if (i->when_unhealthy != EXCLUDE_NONE)
        put_uint_field(p, CODEC_INSTANCE_WHEN_UNHEALTHY, i->when_unhealthy);
    if (i->far_use != FAR_OPEN)
        put_uint_field(p, CODEC_INSTANCE_FAR_USE, i->far_use);
    put_text_field(p, CODEC_INSTANCE_MODELS, models);
    if (i->serving.slots > 0)
        put_uint_field(p, CODEC_INSTANCE_SLOTS, i->serving.slots);
    if (i->is_silent)
        put_uint_field(p, CODEC_INSTANCE_SILENT, 1);
    if (!is_holder)
        return;
    put_uint_field(p, CODEC_INSTANCE_TARGETS_DIGEST, i->serving.targets_digest);
    put_uint_field(p, CODEC_INSTANCE_HOLDER_TIER, i->tier);
    put_text_field(p, CODEC_INSTANCE_TARGET_NAMES, targets);
}

/* Writes the map of one port. If `repeats` is not 0, the instances have the same labels as in the
 * previous port, so the labels are left out. The map gets room for `more_fields` further fields,
 * which the caller writes. */
static void
put_port(msgpack_packer *p, const struct endpoints *e, unsigned repeats, size_t more_fields)
{
    bool other = !gs_slice_eq(e->protocol, GS_SLICE("http"));

    (void)msgpack_pack_map(p, more_fields + other + (e->count > 0) + (e->port != USUAL_PORT) +
                                  (repeats > 0) + e->is_exported + (e->selector != 0));
    if (other)
        put_text_field(p, CODEC_ENDPOINTS_PROTOCOL, e->protocol);
    if (put_list_field(p, CODEC_ENDPOINTS_INSTANCES, e->count)) {
        for (size_t i = 0; i < e->count; i++) {
            struct endpoints_instance instance = e->instances[i];

            instance.label_count = repeats > 0 ? 0 : instance.label_count;
            if (i > 0 && instance.account == e->instances[i - 1].account)
                instance.account = 0;
            put_instance(p, &instance);
        }
    }
    if (e->port != USUAL_PORT)
        put_uint_field(p, CODEC_ENDPOINTS_PORT, e->port);
    if (repeats > 0)
        put_uint_field(p, CODEC_ENDPOINTS_SAME_LABELS, 1);
}

/* Writes the fields that follow CODEC_ENDPOINTS_MORE, because the keys of a map must be sorted. */
static void
end_port(msgpack_packer *p, const struct endpoints *e)
{
    if (e->is_exported)
        put_uint_field(p, CODEC_ENDPOINTS_EXPORTED, 1);
    if (e->selector != 0)
        put_uint_field(p, CODEC_ENDPOINTS_SELECTOR, e->selector);
}

gs_err
codec_put_endpoints(const struct endpoints *e, struct gs_buf *out)
{
    size_t before = out->len, more = 0;
    unsigned repeats = 0;
    msgpack_packer p;

    for (const struct endpoints *at = e->next; at; at = at->next)
        more++;
    msgpack_packer_init(&p, out, on_bytes);
    put_port(&p, e, 0, more > 0);
    (void)put_list_field(&p, CODEC_ENDPOINTS_MORE, more);
    for (const struct endpoints *at = e; at->next; at = at->next) {
        repeats =
            repeats < SAME_LABELS_MAX && endpoints_same_labels(at, at->next) ? repeats + 1 : 0;
        put_port(&p, at->next, repeats, 0);
        end_port(&p, at->next);
    }
    end_port(&p, e);
    if (out->failed || out->len - before > OBJECT_BYTES_MAX)
        return GS_E_LIMIT;
    GS_DEBUG_ASSERT(gs_pack_check(gs_slice_from(gs_buf_slice(out), before), PACK_DEPTH_MAX,
                                  PACK_OBJECTS_MAX) == GS_E_OK);
    return GS_E_OK;
}

static void
get_instance(struct decoder *d, const msgpack_object *map, struct endpoints_instance *out)
{
    struct gs_slice s = get_bin_field(d, map, CODEC_INSTANCE_ADDRESS, 4 + PORT_BYTES,
                                      sizeof(out->addr.ip) + PORT_BYTES);
    uint64_t digest = get_uint_field(d, map, CODEC_INSTANCE_TARGETS_DIGEST, UINT32_MAX);
    uint64_t tier = get_uint_field(
        d, map, digest != 0 ? CODEC_INSTANCE_HOLDER_TIER : CODEC_INSTANCE_TIER, UINT64_MAX);
    struct gs_slice targets = get_text_field(d, map, CODEC_INSTANCE_TARGET_NAMES);
    uint64_t exclusion = get_uint_field(d, map, CODEC_INSTANCE_WHEN_UNHEALTHY, UINT64_MAX);
    uint64_t far_use = get_uint_field(d, map, CODEC_INSTANCE_FAR_USE, UINT64_MAX);
    struct gs_slice models = get_text_field(d, map, CODEC_INSTANCE_MODELS);
    size_t len = s.len > PORT_BYTES ? s.len - PORT_BYTES : 0;

    if (len != 4 && len != sizeof(out->addr.ip)) {
        d->bad = true;
        return;
    }
    out->addr.family = len == 4 ? 4 : 6;
    memcpy(out->addr.ip, s.ptr, len);
    out->addr.port = (uint16_t)gs_get_be(s.ptr + len, PORT_BYTES);
    /* Later versions may add tiers. A tier that this version does not know counts as unhealthy. */
    out->tier =
        tier <= TIER_DRAINING || tier == TIER_PENDING ? (enum endpoint_tier)tier : TIER_UNHEALTHY;
    get_pairs(d, map, CODEC_INSTANCE_LABELS, &out->labels, &out->label_count);
    out->account = (uint32_t)get_uint_field(d, map, CODEC_INSTANCE_ACCOUNT, UINT32_MAX);
    out->when_unhealthy = exclusion <= EXCLUDE_ALL ? (enum exclusion)exclusion : EXCLUDE_NEW;
    out->far_use = far_use < FAR_CLOSED ? (enum far_use)far_use : FAR_CLOSED;
    out->serving.models = models.len > 0 ? models.ptr : NULL;
    out->serving.slots = (uint32_t)get_uint_field(d, map, CODEC_INSTANCE_SLOTS, UINT32_MAX);
    out->is_silent = get_uint_field(d, map, CODEC_INSTANCE_SILENT, UINT64_MAX) != 0;
    if (digest != 0)
        out->serving = (struct serving){ .targets_digest = (uint32_t)digest,
                                         .target_names = targets.len > 0 ? targets.ptr : NULL };
}

static void
get_port(struct decoder *d, const msgpack_object *map, struct endpoints *e)
{
    void *items = NULL;
    const msgpack_object *list =
        get_list(d, map, CODEC_ENDPOINTS_INSTANCES, sizeof(*e->instances), &items, &e->count);

    e->protocol = get_text_field(d, map, CODEC_ENDPOINTS_PROTOCOL);
    if (e->protocol.len == 0)
        e->protocol = GS_SLICE("http");
    e->port = (uint16_t)get_uint_field(d, map, CODEC_ENDPOINTS_PORT, UINT16_MAX);
    if (e->port == 0)
        e->port = USUAL_PORT;
    e->is_exported = get_uint_field(d, map, CODEC_ENDPOINTS_EXPORTED, UINT64_MAX) == 1;
    e->selector = get_uint_field(d, map, CODEC_ENDPOINTS_SELECTOR, UINT64_MAX);
    e->instances = items;
    for (size_t i = 0; i < e->count; i++) {
        if (list[i].type == MSGPACK_OBJECT_MAP)
            get_instance(d, &list[i], &e->instances[i]);
        else
            d->bad = true;
    }
}

static void
get_more_ports(struct decoder *d, const msgpack_object *map, struct endpoints *e)
{
    unsigned repeats = 0;
    void *items = NULL;
    size_t count;
    const msgpack_object *list = get_list(d, map, CODEC_ENDPOINTS_MORE, sizeof(*e), &items, &count);

    for (size_t k = 0; k < count && !d->bad; k++, e = e->next) {
        e->next = (struct endpoints *)items + k;
        if ((d->bad = list[k].type != MSGPACK_OBJECT_MAP))
            return;
        get_port(d, &list[k], e->next);
        repeats = get_uint_field(d, &list[k], CODEC_ENDPOINTS_SAME_LABELS, 1) ? repeats + 1 : 0;
        d->bad |= repeats > SAME_LABELS_MAX || (repeats > 0 && e->next->count != e->count);
        for (size_t i = 0; repeats > 0 && !d->bad && i < e->count; i++) {
            e->next->instances[i].labels = e->instances[i].labels;
            e->next->instances[i].label_count = e->instances[i].label_count;
        }
    }
}

gs_err
codec_read_endpoints(struct gs_slice bytes, struct gs_arena *arena, struct endpoints *out)
{
    struct decoder d = { .arena = arena };
    struct endpoints e = { .count = 0 };
    msgpack_unpacked u;
    gs_err failed = unpack(bytes, &u);

    if (failed == GS_E_OK) {
        get_port(&d, &u.data, &e);
        get_more_ports(&d, &u.data, &e);
    }
    msgpack_unpacked_destroy(&u);
    if (failed != GS_E_OK || d.bad)
        return GS_E_MALFORMED;
    *out = e;
    return GS_E_OK;
}
