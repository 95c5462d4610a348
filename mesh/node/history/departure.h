/* departure.h - a node that has stopped or left, with the calls that it had seen (gossamer/seen.h)
 * if it has handed them over. Nodes send departures to each other and save them in this format, so
 * it must not change. Numbers and texts are written as in tally.h. The functions are pure.
 *
 *     departure:  id | name | boot | time_ms | invite | flags | since_ms | calls
 *     each call:  a bit for each text that differs from the previous call's | those texts |
 *                 allowed | refused | last_s */
#pragma once

#include <gossamer/base/version.h>
#include <gossamer/seen.h>

struct departure { /* the slices are borrowed */
    struct gs_id id;
    struct gs_slice name;
    uint64_t boot;    /* of its last process */
    uint64_t time_ms; /* when it stopped, since 1970 */
    uint64_t invite;  /* terms_share() of a limited node, and otherwise 0 */
    bool is_in_other_site;
    bool has_calls;    /* `calls` has all that it had seen, which may be nothing */
    uint64_t since_ms; /* from when on it had recorded calls, since 1970 */
    struct gs_slice calls;
    /* Only in what a node reports about another one: the mesh still lists that node as dead, so it
     * may return. */
    bool is_member;
};

void departure_write(const struct departure *d, struct gs_buf *out);
/* Reads a departure from the beginning of *rest, and removes it there. Returns false if it is
 * malformed. The calls are not checked. */
bool departure_read(struct gs_slice *rest, struct departure *out) GS_MUST_CHECK;

/* Appends c to a list of calls. `previous` is the last call of that list, or zeroed. */
void departure_put_call(const struct seen_call *c, const struct seen_call *previous,
                        struct gs_buf *out);
/* Replaces *c, which is the previous call or zeroed, by the next one of the list. Returns false at
 * the end, or if the list is malformed; *rest is then not empty. */
bool departure_next_call(struct gs_slice *rest, struct seen_call *c) GS_MUST_CHECK;

/* Returns why the node cannot be asked, in words that follow its name. */
static inline const char *
departure_why(const struct departure *d)
{
    return d->is_member ? "is not running" : "has left";
}
