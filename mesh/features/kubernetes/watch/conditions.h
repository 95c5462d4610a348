/* conditions.h - the status that an object of gossamer's own kinds has in the API. No I/O. */
#pragma once

#include <gossamer/base/tree.h>

#define KUBE_UID_TEXT 40

enum kube_condition { KUBE_READY, KUBE_RECONCILING, KUBE_STALLED, KUBE_CONDITIONS };
extern const char *const kube_condition_types[KUBE_CONDITIONS];

/* What status.c needs to know about a status. Any Node can write a status, so it is no part of
 * the object's `text`: it counts against no limit, and a new one is no change of the object. */
struct kube_status {
    uint64_t hash;    /* from kube_status_hash() */
    char version[32]; /* the object's resourceVersion; "": unknown, as in a saved view */
    bool is_true[KUBE_CONDITIONS];
    uint64_t since_ms[KUBE_CONDITIONS]; /* since 1970; 0: the condition is missing */
};

struct kube_status kube_status_read(const struct tree *object);
/* A hash of a status, which may be NULL, and of the uid of its object. It ignores the times of
 * conditions, and the order of keys, because the server sorts them. */
uint64_t kube_status_hash(const struct tree *status, const char *uid);
