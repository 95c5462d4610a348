/* hidden.h - the instances of this node that are no endpoints of their service.
 *
 * Suppose that this node runs an instance of `llm`, and that another node begins to share a
 * provider of that name. Calls to `llm` then go to the provider, and the instance is *hidden*. But
 * it still listens, so it must keep its protection. The snapshot therefore has it in `unlisted`,
 * with its ruleset, without a tracker, and with the service_id NO_ID. If it has a ruleset, the
 * proxy refuses all calls to its address. Capture guards its port like that of any other instance.
 * */
#pragma once

#include <gossamer/snapshot.h>

#define HIDDEN_WHY "this instance has a policy, and a provider of the same name hides it"

static inline bool
hidden_is(const struct unlisted_endpoint *item)
{
    return item->service_id == NO_ID;
}

/* Returns the next hidden instance, or NULL after the last one. *at starts at 0. */
static inline const struct endpoint *
hidden_next(const struct snapshot *root, uint32_t *at)
{
    while (root->unlisted && *at < root->unlisted->count) {
        const struct unlisted_endpoint *item = &root->unlisted->items[(*at)++];

        if (hidden_is(item))
            return &item->endpoint;
    }
    return NULL;
}
