/* test_protocols.c - requests and replies of MCP and A2A, in pieces of several sizes. Those of A2A
 * are shortened from what its SDKs send. The tables have ' for each quote. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include <gossamer/base/buf.h>
#include <gossamer/base/check.h>

#include "proxy/agents/read/protocols.h"

#define CALL "{'method':'tools/call','params':"
#define LONG "0123456789abcdef0123456789abcdef0123456789abcdef"

static const size_t pieces[] = { 1, 2, 7, 4096 };

/* An @ stands for a megabyte of text. */
static struct gs_buf
expand(const char *text)
{
    struct gs_buf b;

    gs_buf_init(&b, 2 << 20);
    for (const char *c = text; *c; c++) {
        for (int i = *c == '@' ? 1 << 20 : 1; i > 0; i--)
            (void)gs_buf_put(&b, *c == '\'' ? "\"" : c, 1);
    }
    return b;
}

static struct gs_slice
piece_at(const struct gs_buf *b, size_t at, size_t piece)
{
    return gs_slice(b->ptr + at, b->len - at < piece ? b->len - at : piece);
}

/* line: the method and the path. */
static struct protocol_request
read_request(const char *line, bool is_a2a, const char *body, size_t piece)
{
    struct head h = { .path = gs_slice_str(line),
                      .idempotent = line[0] != 'P',
                      .has_a2a_version = is_a2a };
    struct protocol_request r = { NULL };
    struct gs_buf b = expand(body);
    struct lexer l;

    (void)gs_slice_cut(&h.path, ' ', &h.method);
    if (protocol_may_have_route(h.path))
        (void)protocol_read_path(&r, &h, is_a2a);
    protocol_begin_request(&r, &l);
    for (size_t at = 0; at < b.len; at += piece)
        protocol_read_request(&r, &l, piece_at(&b, at, piece));
    gs_buf_fini(&b);
    return r;
}

/* The first one with a result or an error; all zero if there is none. */
static struct protocol_reply
read_reply(enum protocol protocol, const char *body, size_t piece)
{
    struct field type = { GS_SLICE("content-type"), GS_SLICE("text/event-stream") };
    struct protocol_reply r;
    struct gs_buf b = expand(body);
    bool found = false;
    struct lexer l;

    protocol_begin_reply(&(struct method){ "", protocol }, &l,
                         &(struct head){ .fields = &type, .count = strstr(body, "data:") != NULL });
    for (size_t at = 0; at < b.len && !found; at += piece) {
        for (struct gs_slice rest = piece_at(&b, at, piece);
             !found && protocol_read_reply(&r, &l, &rest);)
            found = r.has_result || r.has_error;
    }
    gs_buf_fini(&b);
    return found ? r : (struct protocol_reply){ false };
}

static uint64_t
hash_of(const char *id)
{
    return id ? lexer_hash(gs_slice_str(id)) : 0;
}

static void
the_tool_is_found(void **state)
{
    static const struct {
        const char *body, *tool; /* NULL: it is no complete call */
    } cases[] = {
        { CALL "{'name':'a'}}", "a" },
        { " { 'params' : { 'name' : 'x.y-z_1' } ,\n'method' : 'tools\\/call' }", "x.y-z_1" },
        { CALL "{'arguments':{'text':'@'},'name':'a'}}", "a" },
        { CALL "{'name':'a','name':'b'}}", "b" },
        { CALL "{'name':'a'},'params':{'name':'b'}}", "b" },
        { CALL "{'name':'a'},'params':{}}", "" },
        { CALL "{'name':'a','arguments':{'name':'b','method':'c','params':{'name':'d'}}}}", "a" },
        { CALL "{'name':'a','text':'\\',\\'name\\':\\'b'},'name':'c','x':{'name':'d'}}", "a" },
        { CALL "{'name':'a'}}{'method':'ping'}", "a" },
        { CALL "{'name':['a']}}", "" },
        { CALL "{'name':'a','name':'<b>'}}", "" },
        { CALL "{'name':'a\\u001b[2J'}}", "" },
        { CALL "{'name':'a b'}}", "" },
        { CALL "{'name':'" LONG LONG "'}}", "" },
        { CALL "{'name':'a'},'method':'prompts/get'}", NULL },
        { "{'method':'ping','params':{'method':'tools/call','name':'a'}}", NULL },
        { "[" CALL "{'name':'a'}}]", NULL },
        { CALL "{'name':'a'}", NULL },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases) * GS_COUNT(pieces); i++) {
        const char *body = cases[i % GS_COUNT(cases)].body, *tool = cases[i % GS_COUNT(cases)].tool;
        struct protocol_request r =
            read_request("POST /", false, body, pieces[i / GS_COUNT(cases)]);

        if (protocol_is_tool_call(&r) != (tool != NULL) || (tool && strcmp(r.tool, tool) != 0))
            fail_msg("%s: %s", body, r.tool);
    }
}

static void
the_result_is_found(void **state)
{
    enum result { RPC_NONE, RPC_SUCCESS, RPC_TOOL_ERROR, RPC_ERROR };
    static const struct {
        const char *body;
        enum result result;
        int code;
    } cases[] = {
        { "{'jsonrpc':'2.0','id':1,'result':{}}", RPC_SUCCESS },
        { "{'result':{'isError':false},'error':null}", RPC_SUCCESS },
        { "{'result':{'content':[{'text':'@'}],'isError':true}}", RPC_TOOL_ERROR },
        { "{ 'result' : { 'isError' :\n true } }", RPC_TOOL_ERROR },
        { "{'result':{'isError':true,'isError':null}}", RPC_SUCCESS },
        { "{'result':{'isError':'true','x':true},'isError':true}", RPC_SUCCESS },
        { "{'result':{'isError':1}}", RPC_SUCCESS },
        { "{'result':{'content':[{'isError':true,'text':'\\'isError\\':true'}]}}", RPC_SUCCESS },
        { "{'result':{'structuredContent':{'result':{'isError':true},'error':{'code':1}}}}",
          RPC_SUCCESS },
        { "{'result':{'error':{'code':1},'type':'error'}}", RPC_SUCCESS },
        { "{'result':{'isError':true}", RPC_NONE },
        { "{'error':{'code':-32602,'data':{'code':5}},'id':1}", RPC_ERROR, -32602 },
        { "{'error':{'message':'a','code': 7}}", RPC_ERROR, 7 },
        { "id: 1\ndata:\n\n: ping\n\nevent: message\r\ndata: {'result':{'isError':true}}\r\n\r\n",
          RPC_TOOL_ERROR },
        { "data: {'result':\ndata: {'isError':true}}\n\n", RPC_TOOL_ERROR },
        { "data: {'method':'a','params':{'isError':true,'error':{'code':1},'result':{}}}\n\n",
          RPC_NONE },
        { "data: {'id':1,'method':'a','params':{'isError':true}}\n\ndata: {'result':{}}\n\n",
          RPC_SUCCESS },
        { "data: {'result':{}}\n\ndata: {'error':{'code':1}}\n\n", RPC_SUCCESS },
        { ": {'error':{'code':1}}\n{'error':{'code':2}}\n\ndata: {'error':{'code':3}}\n\n",
          RPC_ERROR, 3 },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases) * GS_COUNT(pieces); i++) {
        size_t k = i % GS_COUNT(cases);
        struct protocol_reply r =
            read_reply(PROTOCOL_MCP, cases[k].body, pieces[i / GS_COUNT(cases)]);
        enum result result = r.has_error       ? RPC_ERROR
                             : r.is_tool_error ? RPC_TOOL_ERROR
                                               : (enum result)r.has_result;

        if (result != cases[k].result || r.code != cases[k].code)
            fail_msg("%s: %u", cases[k].body, result);
    }
}

static void
requests_name_their_handles(void **state)
{
    enum { NONE = -1, MCP = PROTOCOL_MCP, A2A = PROTOCOL_A2A, HTTP = PROTOCOL_A2A_HTTP };
    static const struct {
        const char *line, *body; /* a line that ends in a blank is known to be A2A */
        int protocol;
        enum method_kind kind;
        const char *task, *context;
    } cases[] = {
        { "POST /",
          "{'method':'SendMessage','params':{'message':{'contextId':'c','taskId':'t'}},'id':'x'}",
          A2A, METHOD_WORK, "t", "c" },
        { "POST /",
          "{'method':'message/stream','params':{'message':{'parts':[{'text':'@'}],'taskId':'t'}}}",
          A2A, METHOD_WORK, "t" },
        { "POST /",
          "{'method':'SendMessage','params':{'id':'x','message':{'taskId':null,'contextId':''}}}",
          A2A, METHOD_WORK },
        { "POST /", "{'id':'x','method':'tasks/get','params':{'id':'t'}}", A2A, METHOD_POLL, "t" },
        { "POST /", "{'method':'tasks/get','params':{'taskId':'t'}}", MCP, METHOD_POLL, "t" },
        { "POST /", "{'method':'tasks/cancel','params':{'taskId':'t'}}", MCP, METHOD_POLL, "t" },
        { "POST /", "{'method':'SubscribeToTask','params':{'id':'t'}}", A2A, METHOD_SUBSCRIBE,
          "t" },
        { "POST /", "{'method':'GetTaskPushNotificationConfig','params':{'taskId':'t','id':'x'}}",
          A2A, METHOD_MANAGE, "t" },
        { "POST /", CALL "{'requestState':'c','arguments':{'taskId':'x'}}}", MCP, METHOD_WORK, NULL,
          "c" },
        { "POST /", "{'method':'tools/list'}", MCP, METHOD_PROBE },
        { "POST /", "{'message':{'taskId':'t'}}", NONE },
        { "POST /a/v1/message:send?x=/tasks/y", "{'message':{'task_id':'t'},'method':'x'}", HTTP,
          METHOD_WORK, "t" },
        { "GET /tasks/t?historyLength=1 ", "", HTTP, METHOD_POLL, "t" },
        { "POST /tasks/t:cancel ", "", HTTP, METHOD_POLL, "t" },
        { "DELETE /tasks/t/pushNotificationConfigs/x ", "", HTTP, METHOD_MANAGE, "t" },
        { "GET /v1/tasks/t:subscribe", "", HTTP, METHOD_SUBSCRIBE, "t" },
        { "GET /tasks?a=b&contextId=c ", "", HTTP, METHOD_READ, NULL, "c" },
        { "POST /", "{'method':'ListTasks','params':{'contextId':'c'}}", A2A, METHOD_READ, NULL,
          "c" },
        { "GET /tasks?contextId=c", "", NONE },
        { "GET /tasks/t", "", NONE },
        { "DELETE /v1/tasks/t", "", NONE },
        { "GET /v1/tasks/t/comments", "", NONE },
        { "POST /v1/responses", "{'input':'@','previous_response_id':'t'}", PROTOCOL_RESPONSES,
          METHOD_WORK, "t" },
        { "POST /v1/responses/resp_1/cancel", "", PROTOCOL_RESPONSES, METHOD_MANAGE, "resp_1" },
        { "POST /surveys/1/responses", "{'previous_response_id':'t'}", NONE },
        { "GET /v1/responses/1", "", NONE },
        { "POST /surveys/7/responses/resp_1/cancel", "", NONE },
        { "POST /v1/responses/resp_1/submit", "", NONE },
        { "POST /", CALL "{'taskId':'t'}}", PROTOCOL_MCP, METHOD_WORK },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases) * GS_COUNT(pieces); i++) {
        size_t k = i % GS_COUNT(cases);
        struct gs_slice line = gs_slice_trim(gs_slice_str(cases[k].line));
        struct protocol_request r;
        char text[64];

        (void)snprintf(text, sizeof(text), "%.*s", GS_SLICE_FMT(line));
        r = read_request(text, line.len < strlen(cases[k].line), cases[k].body,
                         pieces[i / GS_COUNT(cases)]);
        if ((r.method ? (int)r.method->protocol : NONE) != cases[k].protocol ||
            (r.method &&
             (!r.is_complete || r.method->kind != cases[k].kind ||
              r.task != hash_of(cases[k].task) || r.context != hash_of(cases[k].context))))
            fail_msg("%s %s", cases[k].line, cases[k].body);
    }
}

static void
a_route_is_noticed_at_any_offset(void **state)
{
    static const char *const ends[] = { "/tasks/1", "/responses", "/message:send",
                                        "/.well-known/a" };
    char path[80];

    (void)state;
    for (int before = 0; before < 40; before++) {
        for (size_t i = 0; i < GS_COUNT(ends); i++) {
            (void)snprintf(path, sizeof(path), "%*s%s", before, "", ends[i]);
            assert_true(protocol_may_have_route(gs_slice_str(path)));
        }
        (void)snprintf(path, sizeof(path), "%*s/users/1", before, "");
        assert_false(protocol_may_have_route(gs_slice_str(path)));
    }
}

static void
replies_have_the_state_of_their_task(void **state)
{
    static const struct {
        enum protocol protocol;
        const char *body;
        enum task_state state;
        const char *task, *context;
        int code;
    } cases[] = {
        { PROTOCOL_A2A,
          "{'result':{'task':{'id':'t','contextId':'c','status':{'state':'TASK_STATE_SUBMITTED'}}},"
          "'id':'x'}",
          TASK_WORKING, "t", "c" },
        { PROTOCOL_A2A,
          "{'id':'x','result':{'history':[{'taskId':'x','parts':[{'text':'@'}]}],'id':'t','status':"
          "{'state':'rejected'}}}",
          TASK_FAILED, "t" },
        { PROTOCOL_A2A,
          "data: {'result': {'statusUpdate': {'taskId': 't', 'status': {'state': "
          "'TASK_STATE_AUTH_REQUIRED'}}}}\r\n\r\n",
          TASK_WAITING, "t" },
        { PROTOCOL_A2A,
          "data: "
          "{'result':{'status':{'message':{'taskId':'x'},'state':'input-required'},'taskId':'t'}}"
          "\n\n",
          TASK_WAITING, "t" },
        { PROTOCOL_A2A,
          "{'result':{'id':'t','metadata':{'status':{'state':'failed'}},'status':{'state':'"
          "completed'}}}",
          TASK_COMPLETED, "t" },
        { PROTOCOL_A2A, "event: error\ndata: {'error':{'code':-32603},'id':'x'}\n\n",
          .code = -32603 },
        { PROTOCOL_A2A_HTTP, "{'id':'t','status':{'state':'TASK_STATE_CANCELLED'}}", TASK_CANCELLED,
          "t" },
        { PROTOCOL_A2A_HTTP,
          "data: {\ndata:  'task': {\ndata:   'status': {'state': 'TASK_STATE_FAILED'}\ndata:  "
          "}\ndata: }\n\n",
          TASK_FAILED },
        { PROTOCOL_A2A_HTTP,
          "event: error\ndata: {'error': {'code': 500, 'status': 'INTERNAL'}}\n\n", .code = 500 },
        { PROTOCOL_MCP, "{'result':{'task':{'taskId':'t','status':'working'}}}", TASK_WORKING,
          "t" },
        { PROTOCOL_MCP, "{'result':{'taskId':'t','status':'input_required'}}", TASK_WAITING, "t" },
        { PROTOCOL_MCP, "{'result':{'inputRequests':{},'requestState':'" LONG LONG LONG "'}}",
          .context = LONG LONG LONG },
        { PROTOCOL_RESPONSES, "{'id':'resp_1','output':[", .task = "resp_1" },
        { PROTOCOL_RESPONSES, "data: {'type':'response.created','response':{'id':'resp_1'",
          .task = "resp_1" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(cases) * GS_COUNT(pieces); i++) {
        size_t k = i % GS_COUNT(cases);
        struct protocol_reply r =
            read_reply(cases[k].protocol, cases[k].body, pieces[i / GS_COUNT(cases)]);

        if (r.state != cases[k].state || r.task != hash_of(cases[k].task) ||
            r.context != hash_of(cases[k].context) || r.code != cases[k].code ||
            r.has_error != (cases[k].code != 0))
            fail_msg("%s", cases[k].body);
    }
}

static void
a2a_0_3_is_known_by_its_first_bytes(void **state)
{
    (void)state;
    assert_true(
        protocol_sniff(GS_SLICE("{\"id\":\"1\",\"jsonrpc\":\"2.0\",\"method\":\"message/send\"")));
    assert_true(protocol_sniff(GS_SLICE("{\"method\": \"tasks\\/get\"")));
    assert_false(protocol_sniff(GS_SLICE("{\"method\":\"eth_call\",\"url\":\"a/b\"}")));
    assert_false(protocol_sniff(GS_SLICE("{/")));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_tool_is_found),
        cmocka_unit_test(the_result_is_found),
        cmocka_unit_test(requests_name_their_handles),
        cmocka_unit_test(a_route_is_noticed_at_any_offset),
        cmocka_unit_test(replies_have_the_state_of_their_task),
        cmocka_unit_test(a2a_0_3_is_known_by_its_first_bytes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
