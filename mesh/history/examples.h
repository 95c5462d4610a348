/* examples.h - requests that failed, were retried, got a 4xx response or were cancelled, for
 * `gossamer why`. It uses no clock and no disk.
 *
 * Beyond EXAMPLES_BYTES_MAX, older requests of the same kind are thinned out, in proportion to
 * their age. So a flood of one failure does not displace another. If that is not enough, the oldest
 * requests are dropped, failures last. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/stats.h>

#define EXAMPLES_NEWEST 256
#define EXAMPLES_BYTES_MAX (1u << 20)

struct examples_filter {
    uint64_t since_ms, until_ms;     /* since 1970; until_ms is not included */
    struct gs_slice id, ns, service; /* empty: any. The beginning of an id is enough. */
};

struct examples;

struct examples *examples_new(void);
void examples_free(struct examples *e); /* accepts NULL */
/* Copies the request. is_saved: it is on disk already. */
void examples_add(struct examples *e, const struct proxy_request *r, bool is_saved);
void examples_tick(struct examples *e, uint64_t now_ms); /* drops old ones, and applies the cap */

/* Writes JSON objects: the newest EXAMPLES_NEWEST failures that match, and as many others. */
void examples_write(const struct examples *e, const struct examples_filter *f, struct json_out *j);

enum examples_choice {
    EXAMPLES_ALL,
    EXAMPLES_UNSAVED,
    EXAMPLES_SAMPLE, /* of those added since the last call: the first few of each kind */
};
/* Calls each() for the chosen requests, and marks them as saved. */
void examples_save(struct examples *e, enum examples_choice which, proxy_request_cb each,
                   void *arg);
