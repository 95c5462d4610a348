/* protocols.c - describes each protocol by a few rows in tables: how a call is recognized, and
 * where its name, its result and its ids are. lexer.c finds those fields. If a key occurs twice,
 * the last value wins, as in the SDKs. */
#include "proxy/agents/read/protocols.h"

#include <gossamer/base/check.h>

#include "proxy/agents/read/api_paths.h"

/* How far protocol_sniff() looks. The SDKs write at most an id and the version before the
 * method. */
#define SNIFFED_BYTES 160

/* ---- methods ---- */

#define MCP(name, kind)                                                                            \
    {                                                                                              \
        name, PROTOCOL_MCP, METHOD_##kind                                                          \
    }
#define A2A(name, kind)                                                                            \
    {                                                                                              \
        name, PROTOCOL_A2A, METHOD_##kind                                                          \
    }

/* The known JSON-RPC methods. If MCP and A2A 0.3 have a method of the same name, MCP's row must
 * directly follow that of A2A, because end_request() may step from one to the other. */
static const struct method methods[] = {
    MCP("tools/call", WORK),
    MCP("prompts/get", READ),
    MCP("resources/read", READ),
    MCP("subscriptions/listen", LISTEN),
    MCP("events/stream", LISTEN),
    MCP("tasks/result", AWAIT),
    MCP("tasks/update", MANAGE),
    A2A("tasks/get", POLL),
    MCP("tasks/get", POLL),
    A2A("tasks/cancel", POLL),
    MCP("tasks/cancel", POLL),
    A2A("message/send", WORK),
    A2A("message/stream", WORK),
    A2A("tasks/resubscribe", SUBSCRIBE),
    A2A("tasks/pushNotificationConfig/set", MANAGE),
    A2A("tasks/pushNotificationConfig/get", MANAGE),
    A2A("tasks/pushNotificationConfig/list", MANAGE),
    A2A("tasks/pushNotificationConfig/delete", MANAGE),
    A2A("agent/getAuthenticatedExtendedCard", PROBE),
    A2A("SendMessage", WORK),
    A2A("SendStreamingMessage", WORK),
    A2A("GetTask", POLL),
    A2A("CancelTask", POLL),
    A2A("SubscribeToTask", SUBSCRIBE),
    A2A("CreateTaskPushNotificationConfig", MANAGE),
    A2A("GetTaskPushNotificationConfig", MANAGE),
    A2A("ListTaskPushNotificationConfigs", MANAGE),
    A2A("DeleteTaskPushNotificationConfig", MANAGE),
    A2A("ListTasks", READ),
    A2A("GetExtendedAgentCard", PROBE),
};
static const struct method other_method = MCP("of another method", PROBE);

#define A2A_HTTP(name, kind)                                                                       \
    {                                                                                              \
        name, PROTOCOL_A2A_HTTP, METHOD_##kind                                                     \
    }

/* The calls that are recognized by the end of their path. Any prefix may come before it, such as
 * /v1 in A2A 0.3. */
static const struct route {
    const char *before_id, *after_id; /* the former is NULL if the path has no id */
    struct method method;
    const char *id_prefix; /* only for PROTOCOL_RESPONSES */
} routes[] = {
    { NULL, "/message:send", A2A_HTTP("SendMessage", WORK) },
    { NULL, "/message:stream", A2A_HTTP("SendStreamingMessage", WORK) },
    { NULL, "/tasks", A2A_HTTP("ListTasks", READ) },
    { "/tasks/", "", A2A_HTTP("GetTask", POLL) },
    { "/tasks/", ":cancel", A2A_HTTP("CancelTask", POLL) },
    { "/tasks/", ":subscribe", A2A_HTTP("SubscribeToTask", SUBSCRIBE) },
    { "/tasks/", "/pushNotificationConfigs", A2A_HTTP("about push notifications", MANAGE) },
    { NULL, "/.well-known/agent-card.json", { "the card", PROTOCOL_CARD, METHOD_PROBE } },
    { NULL, "/.well-known/agent.json", { "the card", PROTOCOL_CARD, METHOD_PROBE } },
/* clang-format off */
#define OF_RESPONSE(kind) { "a response", PROTOCOL_RESPONSES, METHOD_##kind }
#define FOLLOW_UP(collection, prefix, key, wrapper)                                                \
    { NULL, collection, OF_RESPONSE(WORK), prefix },                                               \
    { collection "/", "", OF_RESPONSE(MANAGE), prefix },                                           \
    { collection "/", "/cancel", OF_RESPONSE(MANAGE), prefix },                                    \
    { collection "/", "/input_items", OF_RESPONSE(MANAGE), prefix },
/* clang-format on */
#include "proxy/agents/read/apis.def"
};

/* ---- fields ---- */

enum field_of_call {
    METHOD = 1,
    PARAMS,
    NAME,
    ID,
    TASK,
    CONTEXT,
    RESULT,
    ERROR,
    CODE,
    STATE,
    MESSAGE,
    CONTENT,
    IS_ERROR,
    STORED,
    TRACE,
};

/* The fields that are read from a request. One table serves all protocols, because the protocol is
 * not known until the method has been read. */
static const struct lexer_field request_fields[] = {
    LEXER_FIELD(".method", METHOD),
    LEXER_FIELD(".params", PARAMS),
    LEXER_FIELD(".params.name", NAME),
    LEXER_FIELD(".params.id", ID),
    LEXER_FIELD(".params._meta.traceparent", TRACE),
    LEXER_FIELD(".params.taskId", TASK),
    LEXER_FIELD(".params.requestState", CONTEXT),
    LEXER_FIELD(".params.contextId", CONTEXT), /* of ListTasks */
    LEXER_FIELD(".params.message.taskId", TASK),
    LEXER_FIELD(".params.message.task_id", TASK),
    LEXER_FIELD(".params.message.contextId", CONTEXT),
    LEXER_FIELD(".params.message.context_id", CONTEXT),
#define FOLLOW_UP(collection, prefix, key, wrapper) LEXER_FIELD(".params." key, TASK),
#include "proxy/agents/read/apis.def"
    { .id = 0 },
};

static const struct lexer_field mcp_fields[] = {
    LEXER_FIELD(".error", ERROR),
    LEXER_FIELD(".error.code", CODE),
    LEXER_FIELD(".result", RESULT),
    LEXER_FIELD(".result.content", CONTENT),
    LEXER_FIELD(".result.isError", IS_ERROR),
    LEXER_FIELD(".result.requestState", CONTEXT),
    LEXER_FIELD(".result.taskId", TASK),
    LEXER_FIELD(".result.status", STATE),
    LEXER_FIELD(".result.result.isError", IS_ERROR), /* of a task that has completed */
    LEXER_FIELD(".result.task.taskId", TASK),        /* MCP used this field before 2026 */
    LEXER_FIELD(".result.task.status", STATE),
    { .id = 0 },
};

/* The result of A2A 0.3 is a task, an update or a message. Version 1.0 may wrap the result in a
 * member that names its kind, such as "task". */
#define A2A_OBJECT(path, id)                                                                       \
    LEXER_FIELD(path id, TASK), LEXER_FIELD(path ".contextId", CONTEXT),                           \
        LEXER_FIELD(path ".status.state", STATE)

static const struct lexer_field a2a_fields[] = {
    LEXER_FIELD(".error", ERROR),
    LEXER_FIELD(".error.code", CODE),
    LEXER_FIELD(".result", RESULT),
    LEXER_FIELD(".result.error", ERROR), /* in a stream of HTTP+JSON */
    LEXER_FIELD(".result.error.code", CODE),
    A2A_OBJECT(".result", ".id"),
    A2A_OBJECT(".result.task", ".id"),
    A2A_OBJECT(".result.statusUpdate", ".taskId"),
    LEXER_FIELD(".result.taskId", TASK),
    LEXER_FIELD(".result.messageId", MESSAGE),
    LEXER_FIELD(".result.message.messageId", MESSAGE),
    LEXER_FIELD(".result.message.contextId", CONTEXT),
    { .id = 0 },
};

static const struct lexer_field responses_fields[] = {
    LEXER_FIELD(".result.id", STORED),
#define FOLLOW_UP(collection, prefix, key, wrapper) LEXER_FIELD(".result." wrapper ".id", STORED),
#include "proxy/agents/read/apis.def"
    { .id = 0 },
};

static const struct {
    const struct lexer_field *fields;
    bool has_envelope;
} replies[] = {
    [PROTOCOL_MCP] = { mcp_fields, true },
    [PROTOCOL_A2A] = { a2a_fields, true },
    [PROTOCOL_A2A_HTTP] = { a2a_fields, false },
    [PROTOCOL_RESPONSES] = { responses_fields, false },
};

/* The names of the states. Their case is ignored, and A2A 1.0 puts TASK_STATE_ before them. A state
 * that is not listed counts as working. */
static const char *const state_names[] = {
    [TASK_WAITING] = "input-required input_required auth-required auth_required",
    [TASK_CANCELLED] = "canceled cancelled",
    [TASK_COMPLETED] = "completed",
    [TASK_FAILED] = "failed rejected",
};

/* ---- requests ---- */

/* Does the path match the route? The id in the path ends at the first slash or colon. */
static bool
matches(const struct route *r, struct gs_slice path, struct gs_slice *id)
{
    struct gs_slice after = gs_slice_str(r->after_id), rest;
    const char *at;

    *id = GS_SLICE_NONE;
    if (!r->before_id)
        return gs_slice_ends(path, after);
    if (!(at = memmem(path.ptr, path.len, r->before_id, strlen(r->before_id))))
        return false;
    rest = gs_slice_from(path, (size_t)(at - path.ptr) + strlen(r->before_id));
    *id = gs_slice_before(gs_slice_before(rest, '/'), ':');
    rest = gs_slice_from(rest, id->len);
    return id->len > 0 &&
           (after.ptr[0] == '/' ? gs_slice_starts(rest, after) : gs_slice_eq(rest, after));
}

/* The path has matched a row of routes[]. Returns true if the request is really likely to be such a
 * call. The match alone is not enough, because many ordinary APIs have paths like /tasks/ID or
 * /surveys/ID/responses. */
static bool
is_plausible(const struct route *r, const struct head *h, struct gs_slice id, bool is_a2a)
{
    const struct method *m = &r->method;
    struct gs_slice path = gs_slice_before(h->path, '?');

    if (m->protocol == PROTOCOL_RESPONSES) {
        struct gs_slice all = id.ptr ? gs_slice_head(path, (size_t)(id.ptr - 1 - path.ptr)) : path;

        return (id.ptr ? gs_slice_starts(id, gs_slice_str(r->id_prefix)) : !h->idempotent) &&
               api_path_of(all)->kind >= LLM_PATH_PROVIDER;
    }
    if (m->kind == METHOD_READ)
        return h->has_a2a_version && h->idempotent;
    return is_a2a || !id.ptr || gs_slice_contains(path, "/v1/tasks/");
}

/* Does "/task", "/mess", "/." or the middle of a collection in apis.def begin at one of the 16
 * bytes from p on? It compares only some of their letters, so it may also return true for other
 * text. It takes a collection's middle because many paths begin like "/interactions". It reads 19
 * bytes. */
static inline bool
has_start(const char *p)
{
    typedef char bytes __attribute__((vector_size(16), aligned(1), may_alias));
    typedef uint64_t words __attribute__((vector_size(16)));
#define AT(i) (*(const bytes *)(p + (i)))
    /* 'a' | 4 is 'e', so one comparison finds both letters. */
    words found =
        (words)((AT(0) == '/') & ((AT(1) == '.') | (((AT(2) | 4) == 'e') & (AT(3) == 's'))));
#define SAME(text, i) (AT(i) == (text)[sizeof(text) / 2 - 2 + (i)])
#define FOLLOW_UP(c, ...) found |= (words)(SAME(c, 0) & SAME(c, 1) & SAME(c, 2) & SAME(c, 3));
#include "proxy/agents/read/apis.def"
#undef AT

    return (found[0] | found[1]) != 0;
}

/* This runs for most requests, so it tests 16 positions at once. The last block of a path may
 * overlap the one before it, and a short path is copied into a padded buffer. */
bool
protocol_may_have_route(struct gs_slice path)
{
    if (path.len < strlen("/tasks/1"))
        return false;
    if (path.len < 19) {
        char padded[19] = "";

        memcpy(padded, path.ptr, 8);
        memcpy(padded + (path.len - 8) / 2, path.ptr + (path.len - 8) / 2, 8);
        memcpy(padded + path.len - 8, path.ptr + path.len - 8, 8);
        return has_start(padded);
    }
    for (size_t i = 0; i < path.len - 19; i += 16) {
        if (has_start(path.ptr + i))
            return true;
    }
    return has_start(path.ptr + path.len - 19);
}

/* The hash of the contextId in the query of ListTasks, or 0 if there is none. */
static uint64_t
context_in_query(struct gs_slice path)
{
    struct gs_slice rest = path, item, name;

    (void)gs_slice_cut(&rest, '?', &item);
    while (gs_slice_cut(&rest, '&', &item)) {
        if (gs_slice_cut(&item, '=', &name) && gs_slice_eq(name, GS_SLICE("contextId")))
            return item.len > 0 ? lexer_hash(item) : 0;
    }
    return 0;
}

bool
protocol_read_path(struct protocol_request *r, const struct head *h, bool is_a2a)
{
    struct gs_slice id;

    for (size_t i = 0; i < GS_COUNT(routes); i++) {
        const struct method *m = &routes[i].method;
        bool is_bare = m->kind == METHOD_POLL && !routes[i].after_id[0];

        if (!matches(&routes[i], gs_slice_before(h->path, '?'), &id) ||
            !is_plausible(&routes[i], h, id, is_a2a) ||
            (is_bare && !gs_slice_eq(h->method, GS_SLICE("GET"))))
            continue;
        *r = (struct protocol_request){
            .method = m,
            /* Only a method of the kind METHOD_WORK needs its body read. For any other, the path
             * shows all that the node needs. */
            .is_complete = m->kind != METHOD_WORK,
            .is_doubtful = m->protocol == PROTOCOL_A2A_HTTP && id.ptr && !is_a2a,
            .task = id.ptr ? lexer_hash(id) : 0,
            .context = m->kind == METHOD_READ ? context_in_query(h->path) : 0,
        };
        return true;
    }
    return false;
}

/* The methods of A2A 0.3 that matter begin with "message/" or "tasks/". This runs for every JSON
 * POST, so it first looks for a slash, which is rare so early in a body. */
bool
protocol_sniff(struct gs_slice body)
{
    struct gs_slice start =
        gs_slice_head(body, body.len < SNIFFED_BYTES ? body.len : SNIFFED_BYTES);
    ptrdiff_t slash = gs_slice_find(start, '/');

    if (slash < 0)
        return false;
    GS_ASSERT(slash > 0); /* the body begins with a brace */
    start.len = (size_t)slash - (start.ptr[slash - 1] == '\\');
    return gs_slice_ends(start, GS_SLICE("\"message")) || gs_slice_ends(start, GS_SLICE("\"tasks"));
}

void
protocol_begin_request(const struct protocol_request *r, struct lexer *l)
{
    lexer_init(l, request_fields, r->method ? ".params" : "", LEXER_DOCUMENTS);
}

static const struct method *
find_method(struct gs_slice name)
{
    for (const struct method *m = methods; m < methods + GS_COUNT(methods); m++) {
        if (gs_slice_eq(name, gs_slice_str(m->name)))
            return m;
    }
    return &other_method;
}

static bool
is_tool_name(struct gs_slice name)
{
    static const bool is_usual[UINT8_MAX + 1] = {
        ['-' ... ':'] = true, ['A' ... 'Z'] = true, ['_'] = true, ['a' ... 'z'] = true
    };

    return GS_ALL(i, name.len, is_usual[(uint8_t)name.ptr[i]]) && name.len < STAT_MODEL_BYTES &&
           name.len < LEXER_TEXT_BYTES;
}

/* An empty string or null names nothing. */
static uint64_t
handle_of(const struct lexer_token *t)
{
    return t->kind == LEXER_STRING && t->text.len > 0 ? t->hash : 0;
}

/* Completes the request when its body has ended. A2A names a task in params.id, unless
 * params.taskId is there too; params.id then names something else, such as a notification. MCP
 * always uses params.taskId. Both protocols have the methods tasks/get and tasks/cancel. So if one
 * of those has a taskId, this switches from A2A's row in methods[] to the next row, which is
 * MCP's. */
static void
end_request(struct protocol_request *r)
{
    const struct method *m = r->method;

    r->is_complete = true;
    if (m && m->protocol == PROTOCOL_MCP && (m->kind == METHOD_WORK || m->kind >= METHOD_READ))
        /* A call of this kind continues no task, so a taskId in it must not decide which instance
         * gets the call. */
        r->task = 0;
    if (!m || m->protocol != PROTOCOL_A2A || m->kind == METHOD_WORK)
        return;
    GS_ASSERT(m->kind != METHOD_POLL || m + 1 < methods + GS_COUNT(methods));
    if (m->kind == METHOD_POLL && r->task && strcmp(m->name, m[1].name) == 0)
        r->method++;
    r->task = r->task ?: r->id;
}

void
protocol_read_request(struct protocol_request *r, struct lexer *l, struct gs_slice bytes)
{
    struct lexer_token t;

    while (!r->is_complete && lexer_next(l, &bytes, &t)) {
        if (t.id == PARAMS || t.id == NAME)
            memset(r->tool, 0, sizeof(r->tool));
        if (t.kind == LEXER_END)
            end_request(r);
        else if (t.id == METHOD)
            r->method = t.kind == LEXER_STRING ? find_method(t.text) : NULL;
        else if (t.id == NAME && t.kind == LEXER_STRING && is_tool_name(t.text))
            memcpy(r->tool, t.text.ptr, t.text.len);
        else if (t.id == ID)
            r->id = handle_of(&t);
        else if (t.id == TASK)
            r->task = handle_of(&t);
        else if (t.id == CONTEXT)
            r->context = handle_of(&t);
        else if (t.id == TRACE && t.kind == LEXER_STRING)
            trace_context_read_parent(t.text, &r->trace);
    }
}

bool
protocol_is_tool_call(const struct protocol_request *r)
{
    return r->is_complete && r->method == &methods[0];
}

/* ---- replies ---- */

void
protocol_begin_reply(const struct method *m, struct lexer *l, const struct head *response)
{
    /* `replies` has no row for PROTOCOL_CARD, because cards.c reads agent cards itself. */
    GS_ASSERT(m->protocol < GS_COUNT(replies));
    lexer_init(l, replies[m->protocol].fields, replies[m->protocol].has_envelope ? "" : ".result",
               head_is_event_stream(response) ? LEXER_EVENTS : LEXER_DOCUMENTS);
}

static enum task_state
state_of(struct gs_slice name)
{
    if (gs_slice_starts(name, GS_SLICE("TASK_STATE_")))
        name = gs_slice_from(name, strlen("TASK_STATE_"));
    for (enum task_state s = TASK_WAITING; s <= TASK_FAILED; s++) {
        if (gs_slice_among_nocase(name, state_names[s]))
            return s;
    }
    return TASK_WORKING;
}

static int64_t
number_of(struct gs_slice word)
{
    bool is_negative = gs_slice_starts(word, GS_SLICE("-"));
    uint64_t n;

    if (!gs_slice_to_u64(gs_slice_from(word, is_negative), &n) || n > INT32_MAX)
        return 0;
    return is_negative ? -(int64_t)n : (int64_t)n;
}

static bool
is_stored_id(struct gs_slice id)
{
    bool has_prefix = false;

#define FOLLOW_UP(collection, prefix, ...) has_prefix |= gs_slice_starts(id, GS_SLICE(prefix));
#include "proxy/agents/read/apis.def"
    return has_prefix;
}

static void
read_field(struct protocol_reply *r, const struct lexer_token *t)
{
    r->has_result = r->has_result || (t->id != ERROR && t->id != CODE);
    if (t->id == ERROR)
        r->has_error = t->kind != LEXER_WORD; /* some servers add "error": null to a result */
    else if (t->id == CODE && t->kind == LEXER_WORD)
        r->code = number_of(t->text);
    else if (t->id == TASK || (t->id == STORED && is_stored_id(t->text)))
        r->task = handle_of(t);
    else if (t->id == CONTEXT)
        r->context = handle_of(t);
    else if (t->id == STATE && t->kind == LEXER_STRING)
        r->state = state_of(t->text);
    else if (t->id == IS_ERROR)
        r->is_tool_error = t->kind == LEXER_WORD && gs_slice_eq(t->text, GS_SLICE("true"));
    r->has_content = r->has_content || (t->id == CONTENT && t->kind == LEXER_OPEN);
    r->is_message = r->is_message || t->id == MESSAGE;
}

bool
protocol_read_reply(struct protocol_reply *r, struct lexer *l, struct gs_slice *bytes)
{
    struct lexer_token t;

    while (lexer_next(l, bytes, &t)) {
        if (t.kind == LEXER_BEGIN)
            *r = (struct protocol_reply){ .state = TASK_NO_STATE };
        else if (t.kind != LEXER_END)
            read_field(r, &t);
        /* For OpenAI's Responses API, only the id (STORED) is needed, so stop there. */
        if (t.kind == LEXER_END || t.id == STORED)
            return true;
    }
    return false;
}

/* JSON-RPC 2.0, 5.1. Both protocols define their own errors from -32001 on, and all of these blame
 * the request, except for A2A's "invalid agent response". */
enum protocol_error
protocol_error_of(const struct protocol_request *r, int64_t code)
{
    bool is_mcp = r->method->protocol == PROTOCOL_MCP;
    bool is_invalid = code == -32700 || (code >= -32602 && code <= -32600);
    bool is_4xx = code >= 400 && code < 500;
    bool is_of_protocol = code >= -32099 && code <= -32001;

    if (r->task &&
        (is_mcp ? code == -32602 && r->method->kind != METHOD_WORK : code == -32001 || code == 404))
        return ERROR_UNKNOWN_TASK;
    if (is_mcp && code == -32042)
        return ERROR_NEEDS_LOGIN;
    if (is_invalid || is_4xx || (is_of_protocol && code != -32006))
        return ERROR_OF_REQUEST;
    return ERROR_INTERNAL;
}
