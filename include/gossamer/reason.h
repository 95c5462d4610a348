/* reason.h - why connections and requests end: the rows of reasons.def. */
#pragma once

enum reason {
#define X(name, text, status, error, flag, help) REASON_##name,
#include <gossamer/reasons.def>
#undef X
    REASON_COUNT
};

struct reason_info {
    const char *name;
    unsigned status;   /* 0: no response is sent */
    const char *error; /* error type in Proxy-Status; NULL if none */
    const char *flag;  /* Envoy's response flag; "-" if none */
    const char *text;
};

const struct reason_info *reason_info(enum reason r);
const char *status_phrase(unsigned status); /* "Not Found"; NULL: not a registered status */

/* The HTTP status that means the same as a REASON_GRPC_*; 0 for other reasons. Only the statuses
 * that are failures of the service give 5xx. */
unsigned reason_grpc_equivalent(enum reason r);

/* How a request has ended. Statistics, `why`, `check` and ejection all use this one judgment. */
enum request_result {
    RESULT_SUCCESS,      /* also if the caller has left during a good response */
    RESULT_CLIENT_ERROR, /* 4xx */
    RESULT_CANCELLED,    /* before any response, the caller gave up or the request moved on */
    RESULT_FAILURE,      /* 5xx, no response, a cut one, or an error that its status hides */
};
/* status: of the response; 0: there was none. r: why the exchange has ended, or what was wrong with
 * the response. */
enum request_result result_classify(unsigned status, enum reason r);
