/* head.h - the head of an HTTP message (its start line and header fields) in a form that does not
 * depend on the protocol version, and the checks that it must pass (RFC 9110, 9112). The checks
 * decide the framing, which is how the end of the body is found. Writers generate Content-Length
 * and Transfer-Encoding from `framing`, and never copy those fields. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/err.h>
#include <gossamer/reason.h>
#include <gossamer/base/slice.h>

/* The header fields that the proxy itself acts on. */
enum field_id {
    FIELD_OTHER,
    FIELD_HOST,
    FIELD_CONTENT_LENGTH,
    FIELD_TRANSFER_ENCODING,
    FIELD_CONNECTION,
    FIELD_KEEP_ALIVE,
    FIELD_PROXY_CONNECTION,
    FIELD_PROXY_AUTHORIZATION,
    FIELD_PROXY_AUTHENTICATE,
    FIELD_TE,
    FIELD_TRAILER,
    FIELD_UPGRADE,
    FIELD_HTTP2_SETTINGS,
    FIELD_EXPECT,
    FIELD_X_REQUEST_ID,
    FIELD_MCP_SESSION,
    FIELD_A2A_VERSION,
    FIELD_HOPS,            /* x-gossamer-hops: see head.hops */
    FIELD_FRAMING_VARIANT, /* "content_length" and the like: a server might take it for framing */
    FIELD_GOSSAMER,        /* gossamer-* and x-forwarded-client-cert: only nodes write them */
};

struct field {
    struct gs_slice name, value;
    enum field_id id;
    bool dropped; /* the field is not forwarded, for example because it is hop-by-hop */
};

enum framing {
    FRAMING_NONE,    /* no body */
    FRAMING_LENGTH,  /* exactly `length` bytes */
    FRAMING_CHUNKED, /* chunked, or HTTP/2 without a length */
    FRAMING_CLOSE,   /* responses only: until the connection closes */
};

enum tunnel { /* what the client's connection carries after a response */
              TUNNEL_NONE,
              TUNNEL_HTTP,  /* further requests, after CONNECT */
              TUNNEL_BYTES, /* another protocol, after CONNECT or a 101; treated as a body */
};

struct head {
    /* requests */
    struct gs_slice method;
    struct gs_slice target;    /* as received */
    struct gs_slice authority; /* host[:port], from an absolute target or else from Host */
    struct gs_slice path;      /* path and query; "/" when an absolute target has none */
    /* responses */
    unsigned status;
    struct gs_slice phrase;
    enum tunnel tunnel;
    /* The protocol that a request asks to switch to, or that a response switches to. Empty if there
     * is none, or if the protocol is not supported, as with h2c. */
    struct gs_slice upgrade;

    uint8_t minor; /* HTTP/1.minor; 1 for anything newer */
    uint8_t hops;  /* requests: how often this one has passed through the mesh; at most HOPS_MAX */
    bool http2;    /* it has arrived as HTTP/2 */
    bool is_request;
    bool is_grpc;    /* a request with the content type of gRPC */
    bool is_head;    /* method HEAD: the response has no body */
    bool is_connect; /* method CONNECT: `authority` is the destination, `path` is "/" */
    bool idempotent; /* RFC 9110 9.2.2 */
    /* The HTTP version and the Connection field allow the connection to be reused. */
    bool keep_alive;
    bool close_after; /* responses: close the client's connection afterwards */
    bool expects_100;
    bool te_trailers;
    bool has_own_field;   /* a FIELD_GOSSAMER was dropped */
    bool has_proxy_login; /* a FIELD_PROXY_AUTHORIZATION was dropped */
    bool has_node_trace;  /* a node has begun its trace, and not the caller */
    bool has_mcp_session, has_a2a_version;
    /* `length` is known. A response to HEAD, or a 304, may have a length but still has no body. */
    bool has_length;
    enum framing framing;
    uint64_t length;

    struct field *fields;
    size_t count;
    /* The tool or model that the body names, for policies and limits (mcp_call.h). NULL: the body
     * was not read. */
    const struct mcp_call *mcp;
};

/* Context for checking a response head. */
struct head_context {
    bool request_is_head; /* the request was HEAD */
    bool upgrade_allowed; /* a 101 was requested */
};

/* Will another response follow? Not after 101 (Switching Protocols). */
static inline bool
head_is_interim(const struct head *h)
{
    return h->status < 200 && h->status != 101;
}

static inline bool
head_has_body(const struct head *request)
{
    return request->framing == FRAMING_CHUNKED || request->length > 0;
}

enum field_id field_id_of(struct gs_slice name);
/* Is this a header from which applications take the identity of their caller? */
bool field_is_identity(struct gs_slice name);
/* Might a server take these two header names for the same? CGI and WSGI ignore case, and turn
 * punctuation into '_'. */
bool field_names_alike(struct gs_slice a, struct gs_slice b);
/* Returns true if the server will not see this field, and it has no meaning for the proxy either.
 * That is the case if the Connection header lists the field, or if it is a field that only nodes
 * may write. No rule may rely on such a field. */
bool field_is_void(const struct field *f);
bool head_has_grpc_type(const struct head *h); /* application/grpc, but not gRPC-Web */
bool head_is_event_stream(const struct head *response);
bool head_method_is_idempotent(struct gs_slice method); /* RFC 9110 9.2.2 */

/* Check a parsed head. Fills in framing, authority, path and flags, and marks hop-by-hop fields as
 * dropped. Returns REASON_NONE, or why it is rejected (text in *why). For requests, the status of
 * the reason is sent to the client. For responses, the reason is UPSTREAM_*. */
enum reason head_check_request(struct head *h, struct gs_why *why);
enum reason head_check_response(struct head *h, const struct head_context *ctx, struct gs_why *why);
/* The same checks for HTTP/2, after the pseudo-headers have been stored in the head. A head is
 * refused if it would be ambiguous as HTTP/1.1 (RFC 9113 8.2, 8.3). Cookie fields are joined, in
 * the arena. On entry, h->framing must be FRAMING_NONE if the stream has ended. */
enum reason head_check_http2_request(struct head *h, struct gs_arena *arena, struct gs_why *why);
enum reason head_check_http2_response(struct head *h, const struct head_context *ctx,
                                      struct gs_why *why);
/* Trailers: drops fields that are not allowed there (framing, Host, hop-by-hop). */
void head_check_trailers(struct head *t);

const struct field *head_find(const struct head *h, struct gs_slice name); /* first, or NULL */
/* The value of the first field with this name, or GS_SLICE_NONE. */
struct gs_slice head_value(const struct head *h, struct gs_slice name);
/* The size of the head as HTTP/2 fields, as SETTINGS_MAX_HEADER_LIST_SIZE counts it (RFC 9113
 * 6.5.2). */
size_t head_list_bytes(const struct head *h);
/* Copies everything that the head points to into the arena, except dropped fields. The new array of
 * fields has room for two more. */
void head_keep(struct head *h, struct gs_arena *arena);
/* Parse "host:port", or "host" with port 80. Writes the host in lower case to out, which has room
 * for HOST_BYTES_MAX + 1. False when malformed. */
bool head_split_authority(struct gs_slice authority, char *out, size_t *len, uint16_t *port);
