/* examples.h - keeps examples of requests for `gossamer why`: those that failed, were retried, got
 * a 4xx response, were cancelled or were slow. It uses no clock and no disk. Requests are of the
 * same "kind" if they went wrong in the same way and place.
 *
 * When the examples exceed EXAMPLES_BYTES_MAX, each kind is thinned out: the older the requests
 * are, the further apart in time are those that stay. So a flood of one failure does not displace
 * another. If that is not enough, the oldest requests are dropped, failures last.
 *
 * Slow requests have a cap of their own, SLOW_BYTES_MAX. It is divided evenly among the services,
 * and within a service among its callers. For each caller, we keep the slowest requests of the last
 * minute, of the minute before, of the two minutes before that, and so on. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/stats.h>

#define EXAMPLES_NEWEST 256
#define EXAMPLES_BYTES_MAX (1u << 20)

struct examples_filter {
    uint64_t since_ms, until_ms;     /* since 1970; until_ms is not included */
    struct gs_slice id, ns, service; /* empty: any. The beginning of an id is enough. */
    bool is_slow;                    /* only slow requests */
};

struct examples;

struct examples *examples_new(void);
void examples_free(struct examples *e); /* accepts NULL */
/* Copies the request. is_saved: it is on disk already. */
void examples_add(struct examples *e, const struct proxy_request *r, bool is_saved);
void examples_tick(struct examples *e, uint64_t now_ms); /* drops old ones, and applies the cap */

/* Writes the requests that match the filter as JSON objects: the newest EXAMPLES_NEWEST failures,
 * and as many requests that did not fail. With f->is_slow, it writes up to EXAMPLES_NEWEST slow
 * requests instead, chosen evenly among services and callers. With f->id, it searches all three
 * groups: the failures, the requests that did not fail, and the slow ones. */
void examples_write(const struct examples *e, const struct examples_filter *f, struct json_out *j);

enum examples_choice {
    EXAMPLES_ALL,
    EXAMPLES_UNSAVED,
    /* The first few requests of each kind that were added since the last call. Slow requests are
     * left out. */
    EXAMPLES_SAMPLE,
};
/* Calls each() for the chosen requests, and marks them as saved. */
void examples_save(struct examples *e, enum examples_choice which, proxy_request_cb each,
                   void *arg);
