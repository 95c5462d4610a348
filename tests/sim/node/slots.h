/* slots.h - what the scenarios of slots.c and bids.c share: they fill slots, and watch queues. */
#pragma once

#include <gossamer/limits/inference.h>
#include <gossamer/mux.h>

#include "proxy/exchange/hold.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"
#include "tests/sim/path/trouble.h"

#define OBJECT(group, kind, spec)                                                                  \
    "{ apiVersion: " group ".istio.io/v1, kind: " kind                                             \
    ", metadata: { name: tools }, spec: { " spec " } }"
#define RULE(fields)                                                                               \
    OBJECT("networking", "VirtualService",                                                         \
           "hosts: [tools], http: [{ route: [{ destination: { host: tools } }], " fields " }]")
#define POLICY(spec) OBJECT("security", "AuthorizationPolicy", spec)
#define POST .method = "POST", .body = 100

static inline void
use_slots(struct mesh *m, uint32_t slots)
{
    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].slots = slots;
    whole_publish(m);
}

static inline struct instance_load
load_at(const struct instance *i)
{
    return proxy_instance_load(i->mesh->nodes[i->machine->index].proxy, &i->address);
}

/* The requests that wait for any instance. */
static inline uint32_t
waiting(const struct mesh *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->instance_count; i++)
        count += load_at(&m->instances[i]).waiting;
    return count;
}

/* Takes a slot until instance_release(), and returns its instance. */
static inline struct instance *
occupy(struct mesh *m)
{
    struct call *c = ask_start(m, &(struct ask){ POST, .how = "hold" });

    mesh_until(m, c->arrivals[0].complete);
    return c->arrivals[0].at ?: &m->instances[0];
}

/* Sends a request, and returns when it waits for a slot. */
static inline struct call *
enqueue(struct mesh *m, const struct ask *a)
{
    uint32_t before = waiting(m);
    struct call *c = ask_start(m, a);

    mesh_until(m, waiting(m) > before);
    return c;
}

static inline bool
has_succeeded(const struct call *c)
{
    return c->status == 200 && !c->cut && c->arrived == 1;
}

static inline bool
blames_nobody(const struct mesh *m)
{
    struct stat_sum s = node_stat(&m->nodes[0]);

    for (uint32_t i = 0; i < m->instance_count; i++) {
        if (m->instances[i].listed && node_ejects(&m->nodes[0], &m->instances[i]))
            return false;
    }
    return retries_in(&s) == 0;
}
