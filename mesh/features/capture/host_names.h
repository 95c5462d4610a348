/* host_names.h - lists the names under which applications can call services without a proxy
 * setting, such as web.default.mesh and web. A name is listed only if the proxy would route it to
 * the service that it is listed for. Pure. */
#pragma once

#include <gossamer/snapshot.h>

#include "mesh/features/capture/process/plan.h"

struct named_host { /* a service with all its ports, or a virtual host without a service */
    struct gs_slice ns, name;
    const char *ports; /* for display, such as "80,9090" */
    /* The first name is unique and identifies the host. If the host has a bare name, such as "web"
     * without a dot, that name comes last. */
    struct gs_slice names[PLAN_NAMES_MAX];
    size_t name_count;
};

struct named_hosts { /* sorted by name and namespace */
    struct named_host *items;
    size_t count, cap;
};

/* Lists the hosts of a snapshot. ns is the node's own namespace. All texts are in the arena, and
 * the caller frees out->items. */
void host_names_list(const struct snapshot *root, struct gs_slice ns, struct gs_arena *a,
                     struct named_hosts *out);
