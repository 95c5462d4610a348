/* selection.c - a policy has one key for each service that it targets, or else one for a label of
 * its selector, or else that of its namespace. A key is a hash, so a collision only adds a
 * candidate. */
#include "mesh/model/catalog/selection.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/base/vec.h>
#include <gossamer/site.h>
#include <gossamer/snapshot.h>

#include "mesh/model/records/security.h"

#define ANY GS_SLICE("")

static uint64_t
key_of(struct gs_slice ns, struct gs_slice name, struct gs_slice value)
{
    const struct gs_slice texts[] = { ns, name, value };
    uint64_t key = 0;

    GS_EACH(const struct gs_slice, text, texts, GS_COUNT(texts))
        key = gs_hash(text->len > 0 ? text->ptr : "", text->len, key);
    return key;
}

/* Many workloads share a label such as `version`, so the one with the longest value is the best
 * guess. */
static const struct policy_pair *
telling_label(const struct az_selector *selector)
{
    const struct policy_pair *best = NULL;

    GS_VEC_EACH(const struct policy_pair, l, &selector->labels) {
        if (!gs_slice_eq(l->name, GS_SLICE(SITE_LABEL)) &&
            (!best || l->value.len > best->value.len))
            best = l;
    }
    return best;
}

void
selection_of_policy(const struct policy_object *o, struct gs_slice root_ns,
                    struct selection_keys *out)
{
    struct gs_slice ns = !o || gs_slice_eq(o->ns, root_ns) ? ANY : o->ns;
    const struct policy_pair *label = o ? telling_label(security_selector(o)) : NULL;
    const struct az_target *targets = NULL;
    size_t count = 0;

    if (o && o->kind != POLICY_PEER_AUTHENTICATION)
        targets = security_targets(&o->authz, &count);
    for (size_t i = 0; i < count; i++)
        *GS_VEC_PUSH(out) = key_of(o->ns, ANY, targets[i].name.text);
    if (count == 0)
        *GS_VEC_PUSH(out) = label ? key_of(ns, label->name, label->value) : key_of(ns, ANY, ANY);
}

void
selection_of_guesses(const struct policy_object *o, struct gs_slice root_ns,
                     struct selection_keys *out)
{
    GS_VEC_EACH(const struct policy_pair, l, &security_selector(o)->labels)
        *GS_VEC_PUSH(out) = key_of(gs_slice_eq(o->ns, root_ns) ? ANY : o->ns, ANY, l->value);
}

void
selection_of_name(struct gs_slice ns, struct gs_slice name, struct selection_keys *out)
{
    *GS_VEC_PUSH(out) = key_of(ANY, ANY, ANY);
    *GS_VEC_PUSH(out) = key_of(ns, ANY, ANY);
    *GS_VEC_PUSH(out) = key_of(ANY, ANY, name);
    *GS_VEC_PUSH(out) = key_of(ns, ANY, name);
}

void
selection_of_labels(struct gs_slice ns, const struct label *labels, uint32_t count,
                    struct selection_keys *out)
{
    GS_EACH(const struct label, l, labels, count) {
        *GS_VEC_PUSH(out) = key_of(ANY, l->name, l->value);
        *GS_VEC_PUSH(out) = key_of(ns, l->name, l->value);
    }
}

void
selection_of_service(const struct service *s, struct selection_keys *out)
{
    const struct label *before = NULL; /* endpoints with equal labels mostly share them */

    selection_of_name(s->ns, s->name, out);
    GS_EACH(const struct endpoint, e, s->endpoints, s->endpoint_count) {
        if (e->labels != before)
            selection_of_labels(s->ns, before = e->labels, e->label_count, out);
    }
}

static int
compare_keys(const void *x, const void *y)
{
    return GS_CMP(*(const uint64_t *)x, *(const uint64_t *)y);
}

static int
compare_numbers(const void *x, const void *y)
{
    return GS_CMP(*(const uint32_t *)x, *(const uint32_t *)y);
}

void
selection_add(struct selection_index *index, struct selection_keys *keys, uint32_t number)
{
    GS_VEC_SORT(keys, compare_keys);
    for (size_t i = 0; i < keys->count; i++) {
        if (i == 0 || keys->items[i] != keys->items[i - 1])
            *GS_VEC_PUSH(index) = (struct selection_entry){ keys->items[i], number };
    }
    keys->count = 0;
}

void
selection_sort(struct selection_index *index)
{
    GS_VEC_SORT(index, compare_keys); /* an entry begins with its key */
}

struct selection
selection_find(const struct selection_index *index, struct selection_keys *keys)
{
    struct selection found = { 0 };
    size_t kept = 0;

    GS_VEC_SORT(keys, compare_keys);
    for (size_t i = 0; i < keys->count; i++) {
        uint64_t key = keys->items[i];
        size_t at = GS_VEC_LOWER_BOUND(index, e, e->key < key);

        if (i > 0 && key == keys->items[i - 1])
            continue;
        for (; at < index->count && index->items[at].key == key; at++)
            *GS_VEC_PUSH(&found) = index->items[at].number;
    }
    keys->count = 0;
    GS_VEC_SORT(&found, compare_numbers);
    for (size_t i = 0; i < found.count; i++) {
        if (kept == 0 || found.items[i] != found.items[kept - 1])
            found.items[kept++] = found.items[i];
    }
    found.count = kept;
    return found;
}
