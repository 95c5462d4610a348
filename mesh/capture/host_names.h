/* host_names.h - the names under which applications can call services without a proxy setting. A
 * name is listed only if the router leads it to the same service. Pure. */
#pragma once

#include <gossamer/snapshot.h>

#include "mesh/capture/process/plan.h"

struct named_host { /* a service with all its ports, or a virtual host without a service */
    struct gs_slice ns, name;
    const char *ports; /* "80,9090" */
    /* The first one is unique and stands for the host. A bare name is the last one. */
    struct gs_slice names[PLAN_NAMES_MAX];
    size_t name_count;
};

struct named_hosts { /* sorted by name and namespace */
    struct named_host *items;
    size_t count, cap;
};

/* ns: of the node. All texts are in the arena; the caller frees out->items. */
void host_names_list(const struct snapshot *root, struct gs_slice ns, struct gs_arena *a,
                     struct named_hosts *out);
