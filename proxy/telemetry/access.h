/* access.h - describes requests that have ended: for the access log, and for operators who ask what
 * happened to one. Requests that succeed at the first attempt are kept for them only if they are
 * among the slowest. */
#pragma once

#include <gossamer/base/json_out.h>

#include "proxy/exchange/steps.h"
#include "proxy/state/local.h"

struct access_log; /* of one worker */

#define ACCESS_NODE_MAX 39 /* these three limits cut off the texts in struct access_target */
#define ACCESS_VERSION_MAX 63
#define ACCESS_NAME_MAX 95
#define ACCESS_TEXT_MAX 512 /* bytes of a path or other text from a client */

struct access_target { /* an endpoint; the texts are in the arena of the exchange */
    struct gs_addr addr;
    const char *node, *service;
    const char
        *origin; /* "HOST:PORT" of a server outside the mesh, which has no node; else empty */
    const char
        *version; /* the subset that a rule chose, or else the label `version`; may be empty */
    const char *target; /* the name of a target of `external`; else NULL */
    const char *name;   /* what users see: `target` if there is one, and otherwise `origin` */
    /* The name that this target uses for the requested model; NULL if unknown. */
    const char *model;
};

/* Only this many retried attempts are reported, followed by the last attempt. */
#define ACCESS_TRIES_MAX 16

struct access_try { /* an attempt that has ended */
    struct access_try *next;
    const struct access_target *to;
    uint32_t number; /* from 1 */
    uint64_t started_ns, ended_ns;
    unsigned status; /* of the endpoint; 0: it did not respond */
    enum reason reason;
    struct gs_slice flag; /* Envoy's response flag for the failure, such as "UC"; empty: none. */
    const char *text;     /* what went wrong; NULL: nothing, or only the status */
    const char *code;     /* of a provider's error; NULL: none */
};

static inline const char *
access_target_text(const struct access_target *t, char out[GS_ADDR_TEXT])
{
    return t->name[0] ? t->name : gs_addr_text(&t->addr, out);
}

/* The state of a request when it is reported. Only a TCP connection is also reported while it is
 * open, unless an operator asks for the open requests. */
enum access_state {
    ACCESS_ENDED,
    ACCESS_OPEN,
    /* It is open, but this report goes only to an operator, not to the log. */
    ACCESS_STILL_OPEN,
};

/* One request, as the log reports it. All pointers are borrowed. */
struct access_entry {
    uint64_t started_ns, responded_ns; /* when the request and response headers came; 0 if never */
    uint64_t received, sent;           /* bytes of the bodies */
    const struct head *head;           /* of the request; NULL: it was malformed */
    struct gs_slice id;
    const char *caller;    /* NULL: unknown */
    const char *direction; /* "outbound", "inbound", "egress"; NULL: unknown */
    unsigned status;       /* 0: no response */
    enum reason reason;
    /* `details` is the text of the error response, and `retried` is why the first attempt failed.
     * Each may be NULL. */
    const char *details, *retried;
    const char *not_retried; /* the limit that prevented a retry; NULL: none */
    bool retries_used;
    enum access_state state;
    uint32_t attempts;
    const struct access_target *to; /* of the last attempt; NULL: none */
    const char *service; /* "NS/NAME:PORT" for an open request that has no `to` yet; else NULL */
    /* `tries` has the attempts that were retried. `last_try` is the last attempt, or NULL. */
    const struct access_try *tries, *last_try;
    /* The token usage of a call to a model; NULL for any other request. */
    const struct llm_usage *usage;
    /* The user of a call, or the header value under which a budget has counted it; NULL: none. */
    const char *account;
    const char *run;                   /* of a call to a model, a tool or an agent; NULL: none */
    const struct placement *placement; /* NULL unless the instances have models or slots */
    const char *tool; /* The name of the MCP tool that the request calls, or NULL. */
    uint32_t stat;    /* The index of the counters that count the request; NO_ID: none. */
    bool is_expected; /* `gossamer why` ignores the request, whatever its status. */
    /* The latency by enum phase, if the request is kept as an example of a slow one; or
     * NULL. */
    const uint64_t *spent_ns;
    /* Set by access.c. */
    /* The service, if the client has connected and sent nothing (access_log_silent()); otherwise
     * NULL. */
    const struct service *silent_to;
    const char *time, *node;
    /* The namespace in which a tap's filter places requests of the node itself. */
    struct gs_slice node_ns;
    char flag[16];
    uint64_t total_us, first_us;
};

/* Returns the latency of an entry that is kept as an example of a slow request, and otherwise 0. */
static inline uint64_t
access_latency_us(const struct access_entry *e)
{
    uint64_t ns = 0;

    for (size_t i = 0; e->spent_ns && i < PHASES; i++)
        ns += e->spent_ns[i];
    return ns / 1000;
}

/* Returns the request's service as "NS/NAME:PORT", or NULL if that is unknown. */
static inline const char *
access_service_of(const struct access_entry *e)
{
    return e->to ? e->to->service : e->service;
}

/* Does the request only open a stream of events? */
bool access_only_listens(const struct head *h);

struct access_log *access_log_new(struct worker *w);
void access_log_close(struct access_log *l); /* passes the remaining lines to the log queue */
void access_log_free(struct access_log *l);

/* The exchange has ended. */
void access_log_add(struct access_log *l, const struct exchange *x);
void access_log_open(struct access_log *l, const struct exchange *x, enum access_state state);
/* For input that was refused before it became an exchange. to: NULL if the service is unknown. */
void access_log_refused(struct access_log *l, enum reason r, const char *details,
                        struct gs_slice id, const struct service *to);
/* A client has connected to this HTTP service, and has sent nothing. It may have waited for a
 * greeting. That is reported to operators unless the service is known to speak HTTP. */
void access_log_silent(struct access_log *l, const struct service *to, const char *destination,
                       uint64_t waited_ms);

struct access_view { /* The entry points into this struct, so do not copy it. */
    struct access_entry entry;
    struct access_try last_try;
    struct head head;
    char path[ACCESS_TEXT_MAX], service[ACCESS_NAME_MAX + 1];
};
/* Describes an exchange that is still open, masked as for a tap. It logs nothing. The result is
 * valid until the worker's next event, or the next call. */
void access_log_view(struct access_log *l, const struct exchange *x, struct access_view *out);

/* Passes the kept requests to `each`, for proxy_take_requests(). Call it on the control thread. */
void access_log_take(struct access_log *l, proxy_request_cb each, void *arg);

/* ---- access_format.c ---- */

#define ACCESS_LINE_MAX 65536 /* enough for all texts, even if each byte is escaped */

/* Does the name of this header or query parameter suggest a secret? */
bool access_is_secret(struct gs_slice name);
/* Returns a shortened copy of a path or URL, with stars for the values of parameters that may be
 * secret. */
struct gs_slice access_masked_path(struct gs_slice path, char out[static ACCESS_TEXT_MAX]);
/* Like access_masked_path(), but masks the values of all parameters, because they may be
 * prompts. */
struct gs_slice access_bare_path(struct gs_slice path, char out[static ACCESS_TEXT_MAX]);
struct gs_slice access_trace_of(const struct head *h); /* its trace id; empty if it has none */
void access_format_line(struct gs_buf *out, enum access_format f, const struct access_entry *e);
/* Adds the entry's members to a JSON object that is open. */
void access_format_members(struct json_out *j, const struct access_entry *e);
