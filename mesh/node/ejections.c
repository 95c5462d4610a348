/* ejections.c - logs ejections and re-admissions. A worker only changes the endpoint's tracker and
 * wakes the control thread. scan() then compares the trackers of all endpoints with the list of
 * those that it has already logged as ejected. */
#include "mesh/node/ejections.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/clock.h>

#include "mesh/node/history/journal.h"
#include "mesh/node/identity/identity.h"

struct ejected { /* an endpoint that was reported as ejected */
    uint32_t tracker, generation;
    uint32_t times; /* consecutive ejections, as reported */
    bool seen;      /* found by the current scan */
};

struct ejections {
    struct ejections_options o;
    struct gs_wake *wake;
    struct ejected *items; /* the endpoints that are ejected now; usually few */
    size_t count, cap;
};

static struct ejected *
find(struct ejections *e, const struct endpoint *of)
{
    for (size_t i = 0; i < e->count; i++) {
        if (e->items[i].tracker == of->tracker && e->items[i].generation == of->generation)
            return &e->items[i];
    }
    return NULL;
}

static struct ejected *
add(struct ejections *e, const struct endpoint *of)
{
    struct ejected *new = GS_VEC_PUSH(e);

    *new = (struct ejected){ .tracker = of->tracker, .generation = of->generation };
    return new;
}

static void
log_event(struct ejections *e, const struct service *s, const struct endpoint *of,
          uint64_t until_ms, uint32_t times, const char *why)
{
    uint64_t now_ms = e->o.loop->now_ms;
    const struct terms *invite = identity_terms(e->o.identity, &of->owner);
    char address[GS_ADDR_TEXT];
    struct journal_field fields[9] = {
        journal_text("service", s->name),
        journal_text("ns", s->ns),
        journal_number("port", s->port),
        journal_text("address", gs_slice_str(endpoint_address(of, address))),
        journal_text("node", of->origin ? GS_SLICE("") : of->node),
    };
    size_t count = 5;

    if (times > 0) {
        fields[count++] = journal_number("times", times);
        fields[count++] = journal_number("for_ms", until_ms > now_ms ? until_ms - now_ms : 0);
    }
    if (why)
        fields[count++] = journal_text("why", gs_slice_str(why));
    /* If the endpoint is on a limited node, add the invite with which that node has joined. The
     * journal keeps separate room for the events of each invite, so they cannot displace other
     * events. */
    if (invite && of->is_limited && !of->local)
        fields[count++] = journal_text("invite", invite->name);
    GS_ASSERT(count <= GS_COUNT(fields));
    journal_add(e->o.journal, gs_clock_wall_ms(), times > 0 ? GS_LOG_WARN : GS_LOG_INFO,
                times > 0 ? "endpoint.ejected" : "endpoint.readmitted", fields, count);
}

static void
scan_endpoint(struct ejections *e, const struct service *s, const struct endpoint *of)
{
    const struct tracker *tracker = trackers_at(e->o.trackers, of->tracker);
    uint64_t word = atomic_load_explicit(&tracker->ejection, memory_order_acquire);
    uint32_t times = atomic_load_explicit(&tracker->ejections, memory_order_relaxed);
    struct ejected *known = word != 0 || e->count > 0 ? find(e, of) : NULL;

    if (word != 0 && !known)
        known = add(e, of);
    if (!known)
        return;
    known->seen = word != 0;
    if (word != 0 && known->times != times) {
        known->times = times;
        log_event(e, s, of, ejection_until_ms(word), times, NULL);
    } else if (word == 0) {
        /* A successful trial keeps the count of ejections, and outlier_review() clears it. */
        log_event(e, s, of, 0, 0, times == 0 ? "the other instances fail too" : NULL);
    }
}

static void
remove_unseen(struct ejections *e)
{
    size_t kept = 0;

    for (size_t i = 0; i < e->count; i++) {
        if (e->items[i].seen)
            e->items[kept++] = e->items[i];
    }
    GS_ASSERT(kept <= e->count);
    e->count = kept;
}

static void
scan(void *arg)
{
    struct ejections *e = arg;
    const struct snapshot *root = snapshot_current(e->o.hub);

    for (size_t i = 0; i < e->count; i++)
        e->items[i].seen = false;
    SNAPSHOT_EACH_ENDPOINT(s, endpoint, root)
        scan_endpoint(e, s, endpoint);
    remove_unseen(e);
}

struct ejections *
ejections_new(const struct ejections_options *o)
{
    struct ejections *e = gs_zalloc(sizeof(*e));

    GS_ASSERT(o->journal);
    e->o = *o;
    e->wake = gs_wake_new(o->loop, scan, e);
    return e;
}

struct gs_wake *
ejections_wake(struct ejections *e)
{
    GS_ASSERT(e->wake);
    return e->wake;
}

void
ejections_close(struct ejections *e)
{
    if (!e)
        return;
    gs_wake_close(e->wake);
    e->wake = NULL;
}

void
ejections_free(struct ejections *e)
{
    if (!e)
        return;
    GS_ASSERT(!e->wake);
    gs_free(e->items);
    gs_free(e);
}
