/* machine.c - one run: time, randomness, and the event queue. */
#include "tests/sim/path/machine.h"

#include <string.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/rng.h>

#include "tests/sim/path/end.h"

#define BEGIN_NS UINT64_C(1000000000000) /* of the monotonic clock */
#define WALL_NS UINT64_C(1732000000000000000)

struct machines machines = { .now_ns = BEGIN_NS, .system = { { 1, 2, 3, 4 } } };

uint64_t
gs_clock_ns(void)
{
    return machines.now_ns;
}

uint64_t
gs_clock_wall_ns(void)
{
    return WALL_NS + machines.now_ns - BEGIN_NS +
           (uint64_t)(machines.here ? machines.here->clock_ns : 0);
}

void
gs_random_bytes(void *p, size_t len)
{
    unsigned char *at = p;

    for (size_t i = 0; i < len; i++)
        at[i] = (unsigned char)gs_rng_next(&machines.system);
}

void
machines_start(uint64_t seed, uint32_t count)
{
    struct machines *m = &machines;

    GS_ASSERT(count <= MACHINES_MAX);
    GS_ASSERT(m->count == 0);
    *m = (struct machines){ .now_ns = BEGIN_NS, .count = count, .delay_ns = 100000 };
    queue_start(&m->queue);
    disk_serve_databases();
    trace_init(&m->trace, TRACE_NONE, NULL);
    gs_rng_init(&m->links, seed ^ 1);
    gs_rng_init(&m->system, seed ^ 2);
    gs_list_init(&m->connections);
    gs_list_init(&m->loops);
    gs_list_init(&m->listeners);
    gs_list_init(&m->sockets);
    for (uint32_t i = 0; i < count; i++) {
        m->at[i] =
            (struct machine){ .index = i,
                              .address = { .family = 4, .ip = { 10, 0, 0, (uint8_t)(i + 1) } } };
        gs_list_init(&m->at[i].files);
    }
}

void
machines_stop(void)
{
    GS_ASSERT(gs_list_empty(&machines.listeners));
    ends_forget();
    loops_forget();
    for (uint32_t i = 0; i < machines.count; i++)
        disk_lose(&machines.at[i]);
    queue_stop(&machines.queue);
    machines.count = 0;
}

bool
machines_step(void)
{
    struct event *e = queue_pop(&machines.queue);

    if (!e)
        return false;
    GS_ASSERT(e->type == EVENT_ACT);
    GS_ASSERT(e->at_ns >= machines.now_ns);
    machines.now_ns = e->at_ns;
    machines.events++;
    e->act(e->subject, e->a);
    queue_drop(&machines.queue, e);
    return true;
}

double
machines_seconds(void)
{
    return (double)(machines.now_ns - BEGIN_NS) / 1e9;
}

void
machines_at(uint64_t at_ns, act_cb act, void *subject, uint64_t a)
{
    struct event *e = queue_event(&machines.queue, EVENT_ACT);

    e->act = act;
    e->subject = subject;
    e->a = a;
    queue_put(&machines.queue, e, at_ns);
}

void
machine_move(struct machine *m)
{
    m->address.ip[2]++;
    machine_trace(m, NULL, "moves", m->address.ip[2], 0);
    udp_follow(m);
    listeners_follow(m);
}

struct machine *
machine_at(const struct gs_addr *address)
{
    uint32_t index = address->ip[3] - 1u;

    return index < machines.count && memcmp(address->ip, machines.at[index].address.ip, 4) == 0
               ? &machines.at[index]
               : NULL;
}

void
machine_trace(const struct machine *m, const struct machine *about, const char *what, uint64_t a,
              uint64_t b)
{
    trace_event(&machines.trace,
                &(struct trace_line){ .at_ns = machines.now_ns - BEGIN_NS,
                                      .host = m ? m->index : TRACE_NOBODY,
                                      .subject = about ? about->index : TRACE_NOBODY,
                                      .what = what,
                                      .a = a,
                                      .b = b });
}

void
machines_cut(struct machine *from, struct machine *to, bool cut)
{
    if (!from->cut[to->index])
        from->cut_ns[to->index] = machines.now_ns;
    from->cut[to->index] = cut;
    machine_trace(from, to, cut ? "cut" : "joined", 0, 0);
    if (cut)
        ends_on_cut(from, to);
    else
        ends_on_joined(from, to);
}
