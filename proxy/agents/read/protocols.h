/* protocols.h - reads the requests and replies of MCP, A2A and OpenAI's Responses API. The
 * functions are pure, and accept any bytes in any pieces. They keep no text except a tool's name;
 * ids are kept as hashes.
 *
 * Sources: MCP 2025-11-25 and 2026-07-28 with their tasks; A2A 1.0 and 0.3, in the bindings
 * JSON-RPC and HTTP+JSON. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/limits/shared.h>

#include "proxy/agents/read/lexer.h"
#include "proxy/telemetry/trace_context.h"

enum protocol {
    PROTOCOL_MCP, /* MCP, and any other JSON-RPC request whose method is unknown. */
    PROTOCOL_A2A,
    PROTOCOL_A2A_HTTP,  /* HTTP+JSON: the path is the method, and the body has no envelope */
    PROTOCOL_RESPONSES, /* any API with a FOLLOW_UP line in apis.def */
    PROTOCOL_CARD,      /* A2A's agent card; cards.h reads its response */
};

enum method_kind {
    /* Calls a tool, or sends a message. Its result shows whether the instance works. */
    METHOD_WORK,
    METHOD_POLL,      /* returns the state of a task */
    METHOD_AWAIT,     /* returns the result of a task when that has ended */
    METHOD_SUBSCRIBE, /* streams the states of a task */
    METHOD_MANAGE,    /* names a task, but does not return its state */
    METHOD_READ,      /* the client needs the result, so any error is a failure */
    METHOD_PROBE,  /* clients try it to find out what a server has, so an error may be intended */
    METHOD_LISTEN, /* a stream of notifications, which has no result */
};

struct method {
    const char *name;
    enum protocol protocol;
    enum method_kind kind;
};

/* `task` and `context` are hashes of ids that name state in one instance, or 0 if the request has
 * no such id. */
struct protocol_request { /* initially all zero */
    /* NULL if the method has not been read yet. If it is still NULL once is_complete is set, the
     * request is not a call. */
    const struct method *method;
    bool is_complete;
    /* Only the path suggests that this is a call, and an ordinary API may have the same path, such
     * as GET /v1/tasks/ID. */
    bool is_doubtful;
    uint64_t task; /* A hash of the id of a task, or of a response that the provider has stored. */
    uint64_t context; /* A hash of A2A's contextId, or of MCP's requestState. */
    uint64_t id;      /* A hash of params.id in a JSON-RPC request; private to protocols.c. */
    /* The name of the tool. It is empty if the name is missing, too long, or has unusual
     * characters. */
    char tool[STAT_MODEL_BYTES];
    struct trace_context trace; /* from MCP's params._meta */
};

enum task_state {
    TASK_NO_STATE,
    TASK_WORKING,
    TASK_WAITING, /* the task waits for input or for a login */
    TASK_CANCELLED,
    TASK_COMPLETED,
    TASK_FAILED, /* the task has failed or was rejected */
};

struct protocol_reply { /* one document of a response */
    bool has_result, has_error;
    /* The result has a "content" array or object, as the result of an MCP tool does. */
    bool has_content;
    bool is_tool_error; /* MCP's isError */
    bool is_message;    /* A2A: the agent has answered without a task */
    enum task_state state;
    int64_t code; /* of the error: that of JSON-RPC, or an HTTP status */
    uint64_t task, context;
};

/* Whom the error of a reply blames. */
enum protocol_error {
    ERROR_NEEDS_LOGIN, /* nobody: the user must visit a URL first */
    ERROR_OF_REQUEST,
    ERROR_UNKNOWN_TASK,
    /* The server is at fault, or the request's input has made the server throw an exception. */
    ERROR_INTERNAL,
};

/* A quick test before protocol_read_path(). If it returns false, that function would too. */
bool protocol_may_have_route(struct gs_slice path);
/* Returns true if the path identifies a call, and then fills in *r. Set is_a2a if the request or
 * its service is known to speak A2A. */
bool protocol_read_path(struct protocol_request *r, const struct head *h, bool is_a2a);
/* Returns true if these first bytes of a POST's body name a method of A2A 0.3. That version has no
 * header by which its calls could be recognized. The bytes must begin with '{'. */
bool protocol_sniff(struct gs_slice body);
void protocol_begin_request(const struct protocol_request *r, struct lexer *l);
void protocol_read_request(struct protocol_request *r, struct lexer *l, struct gs_slice bytes);
bool protocol_is_tool_call(const struct protocol_request *r);

void protocol_begin_reply(const struct method *m, struct lexer *l, const struct head *response);
/* Reads from *bytes, and advances it. Returns true when *r is a complete reply; call it again for
 * the next event. Returns false when all bytes are used. */
bool protocol_read_reply(struct protocol_reply *r, struct lexer *l, struct gs_slice *bytes);
enum protocol_error protocol_error_of(const struct protocol_request *r, int64_t code);
