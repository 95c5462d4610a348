/* blame.h - classifies the error of a model provider by its cause, such as the request, the server
 * or the key. Failover and ejection depend on that. blame.def lists the known errors. */
#pragma once

#include <gossamer/base/slice.h>

enum blame {
    BLAME_NOBODY,  /* the response is not an error */
    BLAME_REQUEST, /* the caller must change its request */
    BLAME_STORED,  /* the request names a stored object that this target does not have */
    BLAME_MODEL,   /* this target cannot serve this request, but may serve others */
    BLAME_SERVER,  /* the server is overloaded or broken */
    BLAME_KEY,
    BLAME_CREDIT,
    BLAME_ACCOUNT, /* the account is disabled, or its region is refused */
};

/* Decides who is to blame for a response. `body` may be any bytes, such as a JSON document, the
 * beginning of one, or server-sent events. */
enum blame blame_error(unsigned status, struct gs_slice body);
