/* selection.h - finds the security policies that may select a service, and the services that a
 * policy may select, without testing each against each. Both sides are indexed under the same keys:
 * a namespace, a service's name, or a label. A result may have more than is selected, so the caller
 * still asks rulesets_select(). */
#pragma once

#include <gossamer/base/slice.h>

struct label;
struct policy_object;
struct service;

struct selection_index { /* initially all zero; gs_free() its items */
    struct selection_entry {
        uint64_t key;
        uint32_t number;
    } * items;
    size_t count, cap;
};

struct selection_keys { /* likewise */
    uint64_t *items;
    size_t count, cap;
};

struct selection { /* likewise; the numbers that were found, in ascending order */
    uint32_t *items;
    size_t count, cap;
};

/* A NULL policy is one that cannot be read, and so may select anything. */
void selection_of_policy(const struct policy_object *o, struct gs_slice root_ns,
                         struct selection_keys *out);
/* Adds keys for the services that the values of its labels name, as `app: NAME` does. */
void selection_of_guesses(const struct policy_object *o, struct gs_slice root_ns,
                          struct selection_keys *out);
/* A service has the keys of its name, and those of the labels of each endpoint. */
void selection_of_name(struct gs_slice ns, struct gs_slice name, struct selection_keys *out);
void selection_of_labels(struct gs_slice ns, const struct label *labels, uint32_t count,
                         struct selection_keys *out);
void selection_of_service(const struct service *s, struct selection_keys *out);

/* These two empty `keys`. Sort the index before the first search. */
void selection_add(struct selection_index *index, struct selection_keys *keys, uint32_t number);
struct selection selection_find(const struct selection_index *index, struct selection_keys *keys);
void selection_sort(struct selection_index *index);
