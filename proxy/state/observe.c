/* observe.c - passes what the workers observe about endpoints to the control thread, which shares
 * it with other nodes, and applies the reports of those nodes. Each worker has a ring buffer for
 * its observations, and drops a new one if that is full. */
#include <gossamer/observe.h>

#include <gossamer/base/ring.h>

#include "proxy/state/local.h"

void
observe_put(struct worker *w, const struct endpoint *e, struct observation o)
{
    if (!w->opts->observations)
        return;
    o.tracker = e->tracker;
    o.endpoint = trackers_evidence(w->root->trackers, e->tracker)->id;
    o.at_ms = o.at_ms ?: (int64_t)w->loop->now_ms;
    if (gs_ring_put(w->observations, &o) && !atomic_exchange(&w->observed, true))
        gs_wake_send(w->opts->observations);
}

bool
observe_next(struct proxy *p, uint32_t worker, struct observation *out)
{
    return gs_ring_take(p->workers[worker]->observations, out);
}

void
observe_listen(struct proxy *p)
{
    for (uint32_t i = 0; i < p->opts.workers; i++)
        (void)atomic_exchange(&p->workers[i]->observed, false);
}

static struct trackers *
trackers_of(const struct proxy *p)
{
    return snapshot_current(p->opts.hub)->trackers;
}

static bool
subset_has(const struct subset *s, const struct endpoint *e)
{
    return GS_ANY(i, s->count, s->endpoints[i]->tracker == e->tracker);
}

bool
observe_failures(struct proxy *p, const struct service *s, const struct endpoint *e,
                 uint32_t subset, const struct reported *r, uint64_t now_ms)
{
    struct balancer c = { trackers_of(p), NULL, &p->outlier_lock, now_ms,
                          snapshot_current(p->opts.hub)->settings.is_unprotected };
    struct tracker *tracker = trackers_at(c.trackers, e->tracker);

    if (outlier_is_ejected(tracker) || tracker_is_unreachable(tracker))
        return false;
    for (uint32_t i = 0; i < s->subset_count; i++) {
        if ((subset != NO_ID && s->subsets[i].stat_out != subset) || !subset_has(&s->subsets[i], e))
            continue;
        c.subset = &s->subsets[i];
        if (!outlier_agrees(&c, tracker, r))
            return false;
    }
    if (!c.subset || outlier_eject(&c, e) != OUTLIER_EJECTED)
        return false;
    proxy_ejections_changed(p);
    return true;
}

void
observe_cooling(struct proxy *p, uint32_t tracker, uint64_t credential, uint64_t until_ms)
{
    (void)cooling_put(&p->coolings, trackers_of(p), tracker, credential, until_ms);
}
