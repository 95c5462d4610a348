/* seen.h - the calls that authorization has seen, with the facts by which a policy can tell them
 * apart. The node that enforces policy for an endpoint records them, whether or not a policy exists
 * yet. A change of policy is tested against them, and `gossamer authz suggest` is made from them.
 *
 * Calls with equal facts share one record. Its *key* is those facts as texts, joined by blanks. The
 * key is stored in the history and sent to other nodes, so the texts must not change. */
#pragma once

#include <gossamer/base/buf.h>

struct proxy;

enum seen_field {
    SEEN_SERVICE, /* "NS/NAME:PORT" */
    SEEN_PLACE,   /* what was called: one of the SEEN_AT_* */
    SEEN_PORT,    /* on which the endpoint listens; STAT_OTHER: merged ports of a pod */
    SEEN_LABELS,  /* of the endpoint, as "a=1,b=2"; STAT_OTHER: they are too long */
    SEEN_SOURCE,  /* what is known about the caller: one of the SEEN_FROM_* */
    SEEN_METHOD,  /* SEEN_TCP for a connection; STAT_OTHER for an unusual method */
    SEEN_BODY,    /* what a rule about MCP would find in the body: one of the SEEN_MCP_* */
    SEEN_TOOL,    /* with SEEN_MCP_TOOL; empty if the name is unusual or beyond a limit */
    /* The SPIFFE ID that the node has verified, or the IP address of a caller that has none. It is
     * STAT_OTHER if a limit has merged several callers, and empty if the address is unknown. */
    SEEN_CALLER,
    SEEN_FIELDS
};

#define SEEN_AT_INSTANCE "instance"
#define SEEN_AT_TARGET "target" /* a server that the configuration lists under `external` */
#define SEEN_AT_ENTRY "entry"   /* a server of a ServiceEntry */

#define SEEN_FROM_VERIFIED "verified"
#define SEEN_FROM_PLAINTEXT "plaintext"
#define SEEN_FROM_UNIDENTIFIED "unidentified" /* it might have any principal */
#define SEEN_FROM_LOCAL "local"               /* unidentified, but a process on a node's machine */
/* Another host that is connected straight to the instance, past the proxy. Policy refuses such a
 * host only if the capture process runs on the instance's machine. With `capture.guard: false`,
 * only STRICT does. */
#define SEEN_FROM_DIRECT "direct"
#define SEEN_FROM_DIRECT_WITH_CAPTURE "direct-with-capture"
#define SEEN_FROM_DIRECT_ONLY_STRICT "direct-only-strict"

#define SEEN_TCP "CONNECT"

#define SEEN_MCP_TOOL "tools/call"
#define SEEN_MCP_PROMPT "prompts/get"
#define SEEN_MCP_RESOURCE "resources/read"
#define SEEN_MCP_NAMED SEEN_MCP_TOOL " " SEEN_MCP_PROMPT " " SEEN_MCP_RESOURCE
#define SEEN_MCP_NAMELESS "nameless" /* any other message of JSON-RPC, such as `initialize` */
#define SEEN_MCP_EMPTY "empty"       /* the request has no body */
#define SEEN_MCP_UNREAD "unread"     /* the node had no reason to read the body */
#define SEEN_MCP_UNREADABLE "unreadable"
#define SEEN_MCP_ARRIVING "arriving" /* the request is open, and its body is not complete yet */

struct seen_call { /* the texts are borrowed, and no NUL follows them */
    struct gs_slice texts[SEEN_FIELDS];
    /* How many calls authorization has allowed and refused. An allowed call is counted when it
     * ends, and is in `open` until then. A retry counts as another call. */
    uint64_t allowed, refused, open;
    /* Only for calls from the history: when the step with the last of them begins, since 1970. */
    uint64_t last_s;
};
typedef void (*seen_call_cb)(void *arg, const struct seen_call *c);

static inline bool
seen_is(const struct seen_call *c, enum seen_field field, const char *text)
{
    return gs_slice_eq(c->texts[field], gs_slice_str(text));
}

static inline bool
seen_is_direct(const struct seen_call *c)
{
    return gs_slice_starts(c->texts[SEEN_SOURCE], GS_SLICE(SEEN_FROM_DIRECT));
}

/* Such a record has no client. It stands for an instance that capture could guard, and does not.
 * Its SEEN_CALLER is the name of the node. */
static inline bool
seen_is_unguarded(const struct seen_call *c)
{
    return seen_is_direct(c) && c->open == 0;
}

/* The principal of a verified caller as a policy names it, which is without "spiffe://". */
static inline struct gs_slice
seen_principal(const struct seen_call *c)
{
    struct gs_slice id = c->texts[SEEN_CALLER], scheme = GS_SLICE("spiffe://");

    return gs_slice_starts(id, scheme) ? gs_slice_from(id, scheme.len) : id;
}

void seen_put_key(const struct seen_call *c, struct gs_buf *out); /* appends it */
/* Points out->texts into the key, and leaves the counts alone. Returns false unless the key has all
 * fields, in printable ASCII without quotes and backslashes. Pure. */
bool seen_read_key(struct gs_slice key, struct seen_call *out) GS_MUST_CHECK;

struct endpoint;
/* Sets the texts that describe an endpoint. `port` is the one that was called there. Those texts
 * point into e and into `room`, which must be empty and have a maximum of SEEN_KEY_BYTES_MAX. */
void seen_set_endpoint(struct seen_call *c, const struct endpoint *e, uint16_t port,
                       struct gs_buf *room);

/* ---- reading the workers' counters; control thread; p may be NULL ---- */

/* Reports the calls that were allowed or refused since the last call of this function, so only the
 * recorder may use it. now_ms is monotonic. */
void seen_take_counts(const struct proxy *p, uint64_t now_ms, seen_call_cb each, void *arg);
void seen_each_open(const struct proxy *p, seen_call_cb each, void *arg); /* sets only `open` */
