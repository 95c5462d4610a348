/* conditions.c - reads the status of an object, so that status.c can find out whether it is up to
 * date. */
#include "mesh/features/kubernetes/watch/conditions.h"

#include "mesh/features/kubernetes/watch/client.h"

const char *const kube_condition_types[KUBE_CONDITIONS] = { "Ready", "Reconciling", "Stalled" };

/* A sum, so that the order of the members does not matter. */
static uint64_t
hash_members(const struct tree *map, uint64_t seed)
{
    uint64_t sum = seed;

    for (size_t i = 0; map && map->kind == TREE_MAP && i < map->count; i++) {
        const struct tree_pair *p = &map->pairs[i];

        if (p->value->kind == TREE_SCALAR && strcmp(p->key.ptr, "lastTransitionTime") != 0)
            sum += gs_hash(p->value->text.ptr, p->value->text.len,
                           gs_hash(p->key.ptr, p->key.len, seed));
    }
    return sum;
}

uint64_t
kube_status_hash(const struct tree *status, const char *uid)
{
    uint64_t hash = hash_members(status, gs_hash(uid, strnlen(uid, KUBE_UID_TEXT - 1), 0));

    KUBE_EACH(condition, status, "conditions")
        hash = hash_members(*condition, hash);
    return hash;
}

struct kube_status
kube_status_read(const struct tree *t)
{
    const char *version = kube_text(t, "metadata.resourceVersion");
    struct kube_status s = { kube_status_hash(tree_find(t, "status"),
                                              kube_text(t, "metadata.uid")) };

    if (strlen(version) < sizeof(s.version) && !strpbrk(version, "\"\\"))
        memcpy(s.version, version, strlen(version));
    KUBE_EACH(condition, t, "status.conditions") {
        for (enum kube_condition c = 0; c < KUBE_CONDITIONS; c++) {
            if (!kube_is(*condition, "type", kube_condition_types[c]))
                continue;
            s.is_true[c] = kube_is(*condition, "status", "True");
            s.since_ms[c] = kube_time_ms(*condition, "lastTransitionTime");
        }
    }
    return s;
}
