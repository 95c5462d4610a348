/* departure_table.c - merges departures into a table that has a share for each invite. */
#include "mesh/features/departures/departure_table.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/access.h>

#define CALL_BYTES 128   /* what a call costs, apart from its texts */
#define HEADER_BYTES 384 /* the most that a departure needs, apart from its calls */

/* A list repeats no text, so a short one can stand for many long keys. Returns what it costs to
 * read them all, or SIZE_MAX if the list is malformed. */
static size_t
size_of(struct gs_slice calls)
{
    struct seen_call c = { .open = 0 };
    size_t size = 0;

    while (departure_next_call(&calls, &c)) {
        size_t key = SEEN_FIELDS;

        for (size_t i = 0; i < SEEN_FIELDS; i++)
            key += c.texts[i].len;
        if (key > SEEN_KEY_BYTES_MAX)
            return SIZE_MAX;
        size += key + CALL_BYTES;
    }
    return calls.len > 0 ? SIZE_MAX : size;
}

struct room {
    size_t entries, bytes;
};

static size_t
left_of(size_t max, size_t used)
{
    return max - GS_MIN(max, used);
}

/* Returns the room for d, if it replaces the entry of its node. */
static struct room
room_for(const struct departure_table *t, const struct departure *d)
{
    struct room all = { 0 }, own = { 0 };

    GS_VEC_EACH_POINTER(const struct departure_entry, e, &t->entries) {
        if (gs_id_eq(&e->d.id, &d->id))
            continue;
        all = (struct room){ all.entries + 1, all.bytes + e->size };
        if (e->d.invite == d->invite)
            own = (struct room){ own.entries + 1, own.bytes + e->size };
    }
    if (d->invite == 0)
        return (struct room){ left_of(DEPARTURES_MAX, all.entries),
                              left_of(DEPARTURES_BYTES_MAX, all.bytes) };
    return (struct room){ GS_MIN(left_of(DEPARTURES_MAX / 2, all.entries),
                                 left_of(DEPARTURES_INVITE_MAX, own.entries)),
                          GS_MIN(left_of(DEPARTURES_BYTES_MAX / 2, all.bytes),
                                 left_of(DEPARTURES_INVITE_BYTES_MAX, own.bytes)) };
}

/* Nodes notice the end of a process at different times, and the earliest one is closest to it. */
static bool
is_news(const struct departure *d, const struct departure *known)
{
    if (d->boot != known->boot)
        return d->boot > known->boot;
    return !known->has_calls && (d->has_calls || d->time_ms < known->time_ms);
}

static void
append(struct departure_table *t, const struct departure *d, size_t size)
{
    struct departure_entry *e = gs_alloc(sizeof(*e) + d->name.len + d->calls.len);

    *e = (struct departure_entry){ *d, ++t->last, size };
    e->d.name = gs_slice(e->bytes, d->name.len);
    e->d.calls = gs_slice(e->bytes + d->name.len, d->calls.len);
    gs_slice_copy(gs_slice_copy(e->bytes, d->name), d->calls);
    *GS_VEC_PUSH(&t->entries) = e;
}

bool
departure_table_put(struct departure_table *t, struct departure d)
{
    size_t at = 0, size;
    struct room room;

    while (at < t->entries.count && !gs_id_eq(&t->entries.items[at]->d.id, &d.id))
        at++;
    if (at < t->entries.count && !is_news(&d, &t->entries.items[at]->d))
        return false;
    room = room_for(t, &d);
    if ((size = size_of(d.calls)) > room.bytes) {
        d.has_calls = false;
        d.calls = GS_SLICE("");
        return departure_table_put(t, d);
    }
    if (at < t->entries.count) {
        departure_table_remove(t, at);
    } else if (room.entries == 0) {
        t->lost_ms = GS_MAX(t->lost_ms, d.time_ms);
        return false;
    }
    append(t, &d, size);
    return true;
}

void
departure_table_remove(struct departure_table *t, size_t index)
{
    gs_free(t->entries.items[index]);
    GS_VEC_REMOVE(&t->entries, index);
}

void
departure_table_fini(struct departure_table *t)
{
    GS_VEC_EACH_POINTER(struct departure_entry, e, &t->entries)
        gs_free(e);
    gs_free(t->entries.items);
}

bool
departure_table_write(const struct departure_table *t, enum departure_part part, uint64_t *position,
                      size_t bytes_max, struct gs_buf *out)
{
    size_t end = out->len + bytes_max;

    GS_VEC_EACH_POINTER(const struct departure_entry, e, &t->entries) {
        struct departure d = e->d;

        if (e->position <= *position)
            continue;
        if (part == DEPARTURE_WITHOUT_CALLS) {
            d.has_calls = false;
            d.calls = GS_SLICE("");
        }
        if (out->len + HEADER_BYTES + d.calls.len > end)
            return true;
        departure_write(&d, out);
        *position = e->position;
    }
    return false;
}
