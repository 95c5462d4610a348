/* departure.c - writes and reads departures, and the calls in them. */
#include "mesh/node/history/departure.h"

#include <gossamer/limits/access.h>

#include "mesh/node/history/tally.h"
#include "mesh/model/records/host.h"

#define NUMBER_MAX (UINT64_C(1) << 48) /* of a time or a count, so that no sum overflows */

enum { IN_OTHER_SITE = 1, HAS_CALLS = 2 };

void
departure_write(const struct departure *d, struct gs_buf *out)
{
    tally_put_bytes(out, gs_slice(&d->id, sizeof(d->id)));
    tally_put_bytes(out, d->name);
    tally_put_number(out, d->boot);
    tally_put_number(out, d->time_ms);
    tally_put_number(out, d->invite);
    tally_put_number(out,
                     (d->is_in_other_site ? IN_OTHER_SITE : 0) | (d->has_calls ? HAS_CALLS : 0));
    tally_put_number(out, d->since_ms);
    tally_put_bytes(out, d->calls);
}

static bool
take_bounded(struct gs_slice *rest, uint64_t *n)
{
    return tally_take_number(rest, n) && *n < NUMBER_MAX;
}

bool
departure_read(struct gs_slice *rest, struct departure *out)
{
    struct departure d = { .boot = 0 };
    struct gs_slice id;
    uint64_t flags;

    if (!tally_take_bytes(rest, &id) || !tally_take_bytes(rest, &d.name) ||
        !tally_take_number(rest, &d.boot) || !take_bounded(rest, &d.time_ms) ||
        !tally_take_number(rest, &d.invite) || !tally_take_number(rest, &flags) ||
        !take_bounded(rest, &d.since_ms) || !tally_take_bytes(rest, &d.calls))
        return false;
    if (id.len != sizeof(d.id) || !name_is_subdomain(d.name) ||
        d.calls.len > (flags & HAS_CALLS ? DEPARTURE_CALLS_BYTES_MAX : 0))
        return false;
    memcpy(&d.id, id.ptr, id.len);
    d.is_in_other_site = flags & IN_OTHER_SITE;
    d.has_calls = flags & HAS_CALLS;
    *out = d;
    return true;
}

void
departure_put_call(const struct seen_call *c, const struct seen_call *previous, struct gs_buf *out)
{
    uint64_t changed = 0;

    for (size_t i = 0; i < SEEN_FIELDS; i++)
        changed |= (uint64_t)!gs_slice_eq(c->texts[i], previous->texts[i]) << i;
    tally_put_number(out, changed);
    for (size_t i = 0; i < SEEN_FIELDS; i++) {
        if (changed >> i & 1)
            tally_put_bytes(out, c->texts[i]);
    }
    tally_put_number(out, c->allowed);
    tally_put_number(out, c->refused);
    tally_put_number(out, c->last_s);
}

bool
departure_next_call(struct gs_slice *rest, struct seen_call *c)
{
    struct gs_slice in = *rest;
    uint64_t changed;

    if (!tally_take_number(&in, &changed))
        return false;
    for (size_t i = 0; i < SEEN_FIELDS; i++) {
        if ((changed >> i & 1) &&
            (!tally_take_bytes(&in, &c->texts[i]) || !stat_is_label(c->texts[i])))
            return false;
    }
    if (!take_bounded(&in, &c->allowed) || !take_bounded(&in, &c->refused) ||
        !take_bounded(&in, &c->last_s))
        return false;
    *rest = in;
    return true;
}
