/* blame.h - classifies the error of a model provider by its cause, such as the request, the server
 * or the key. Failover and ejection depend on that. blame.def lists the known errors. */
#pragma once

#include <gossamer/base/slice.h>

enum blame {
    BLAME_NOBODY,  /* the response is not an error */
    BLAME_REQUEST, /* the caller must change its request */
    BLAME_REFUSED, /* the provider refuses this prompt, or its payer; no other one may get it */
    BLAME_UNKNOWN, /* blame.def lacks the code, and the status has no meaning of its own */
    BLAME_STORED,  /* the request names a stored object that this target does not have */
    BLAME_MODEL,   /* this target cannot serve this request, but may serve others */
    BLAME_SERVER,  /* the server is overloaded or broken */
    BLAME_KEY,
    BLAME_CREDIT,
    BLAME_ACCOUNT, /* the account is disabled, or its region is refused */
};

struct blamed {
    enum blame blame;
    uint32_t code;        /* a hash of the error's most specific code; never 0 */
    uint32_t delay_ms;    /* how long the body asks the caller to wait; 0: it does not say */
    struct gs_slice name; /* that code as the body has it; may be empty */
};

/* Decides who is to blame for a response. `body` may be any bytes, such as a JSON document, the
 * beginning of one, or server-sent events. */
struct blamed blame_error(unsigned status, struct gs_slice body);
/* The same for the body of a 200 that is known to report an error, perhaps only by the name of an
 * event. The result is never BLAME_NOBODY. */
struct blamed blame_stream_error(struct gs_slice body);

/* May the request have caused such an error, so that it says nothing about other requests? */
static inline bool
blame_may_be_callers(enum blame b)
{
    return b >= BLAME_REQUEST && b <= BLAME_MODEL;
}
