/* fuzz_kube.c - a response of the API server. Each of its objects is decoded as every kind. The
 * kept fields must decode to themselves, and a refused security policy must close something. */
#include <gossamer/limits/api.h>

#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/model/config/json.h"
#include "tests/fuzz/fuzz.h"

static void
translate(enum policy_kind kind, const struct tree *t)
{
    struct gs_buf value, refusal;

    gs_buf_init(&value, OBJECT_BYTES_MAX);
    gs_buf_init(&refusal, 1000);
    if (kube_translate(kind, t, NULL, &value, &refusal) == GS_E_INVALID) {
        GS_ASSERT(refusal.len > 0);
        GS_ASSERT(value.len > 0 || !policy_kind_is_security(kind));
    }
    gs_buf_fini(&value);
    gs_buf_fini(&refusal);
}

static void
decode(enum kube_kind kind, const struct tree *t, struct gs_arena *a)
{
    struct kube_object *o = kube_object_new(kind, t), *again;
    const struct tree *kept = o ? tree_from_json(o->text, a) : NULL;

    if (kept) {
        again = kube_object_new(kind, kept);
        GS_ASSERT(!again || gs_slice_eq(again->text, o->text));
        if (again && kind >= KUBE_POLICY)
            translate(kube_resources[kind].policy, kept);
        kube_object_free(again);
    }
    kube_object_free(o);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice bytes = gs_slice(data, size);
    enum items_result what;
    struct gs_arena arena;
    struct items s;

    items_init(&s);
    gs_arena_init(&arena, NULL, 0, 4096);
    while ((what = items_feed(&s, &bytes)) != ITEMS_MORE && what != ITEMS_INVALID) {
        const struct tree *t = what == ITEMS_ITEM ? kube_parse_item(&s, &arena) : NULL;

        for (enum kube_kind kind = 0; t && kind < KUBE_KINDS; kind++)
            decode(kind, t, &arena);
        gs_arena_reset(&arena);
    }
    gs_arena_fini(&arena);
    items_fini(&s);
    return 0;
}
