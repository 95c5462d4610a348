/* fuzz_socket.c - a WebSocket between a caller and a model, through a whole node (../sim/node/).
 * With the option "realtime", it is one of the Realtime API, and otherwise of the Responses API.
 * The steps (steps.h) are:
 *
 *   a_ TEXT   the caller sends a message    >_ BYTES  the caller sends bytes as they are
 *   m_ TEXT   the model sends a message     <_ BYTES  the model does the same
 *   bN        budget N is applied           cN, xN    the caller, or the model, hangs up
 *   wN        2^N ms pass, at most 2 s
 *
 * Each side gets a prefix of what the other has sent. Only the node's refusal may follow that. In
 * the end, the node stops without a leak. */
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/remote.h"
#include "tests/fuzz/steps.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define PORT 9100
#define UPGRADE "connection: upgrade\r\nupgrade: websocket\r\n"
#define BUDGET(limit)                                                                              \
    "apiVersion: gossamer.dev/v1\nkind: RateLimit\nmetadata: { name: llm }\n"                      \
    "spec: { host: llm, scope: mesh, limits: [{ name: all, reset: daily, " limit " }] }\n"
#define PRICES                                                                                     \
    "---\napiVersion: gossamer.dev/v1\nkind: Pricing\nmetadata: { name: own }\n"                   \
    "spec: { models: [{ names: ['gpt*'], input: 2.5, cachedInput: 0.25, output: 10 }] }\n"

static const char *const budgets[] = {
    BUDGET("tokens: 1000000") PRICES,
    BUDGET("tokens: 300"),
    BUDGET("requests: 2"),
    BUDGET("cost: 0.01") PRICES,
    BUDGET("tokens: 5000, per: { baggage: user.id }"),
};

struct party {
    struct remote remote;
    struct gs_buf sent;
};

static void
put_config(const struct node *n GS_UNUSED, struct gs_buf *out)
{
    (void)gs_buf_put_str(out,
                         "node: n0\nstate_dir: /var/lib/gossamer\nidentity: { mode: off }\n"
                         "proxy: { outbound: '10.0.0.1:4140', inbound: '10.0.0.1:4143' }\n"
                         "admin: { listen: '10.0.0.1:4191', socket: /run/gossamer/admin.sock }\n"
                         "gossip: { key_file: " WHOLE_KEY_FILE ", bind: '10.0.0.1:4190' }\n"
                         "external: [{ name: llm, targets: ['http://10.0.0.1:9100'] }]\n");
}

static void
send_bytes(struct party *p, struct gs_slice bytes)
{
    (void)gs_buf_put_slice(&p->sent, bytes);
    remote_send(&p->remote, bytes);
}

/* A caller's frame must have a mask. This one is zero, so the text stays as it is. */
static void
send_message(struct party *p, struct gs_slice text, bool is_masked)
{
    uint8_t head[8] = { 0x81, is_masked << 7 | 126, (uint8_t)(text.len >> 8), (uint8_t)text.len };
    GS_BUF_LOCAL(frame, text.len + sizeof(head));

    (void)gs_buf_put(&frame, head, is_masked ? 8 : 4);
    (void)gs_buf_put_slice(&frame, text);
    send_bytes(p, gs_buf_slice(&frame));
}

static void
open_socket(struct mesh *m, struct remote *caller, struct remote *model, bool is_realtime)
{
    struct gs_addr address = machines.at[0].address;

    address.port = PORT;
    remote_listen(model, m->outside[0], address);
    remote_connect(caller, m->outside[0], m->nodes[0].outbounds[0]);
    m->nodes[0].raw_requests++;
    remote_send(caller, gs_slice_str(is_realtime ? "GET /v1/realtime?model=gpt-realtime"
                                                 : "GET /v1/responses"));
    remote_send(caller,
                GS_SLICE(" HTTP/1.1\r\nhost: llm\r\nbaggage: user.id=u\r\n" UPGRADE "\r\n"));
    mesh_until(m, model->received.len > 0);
    remote_send(model, GS_SLICE("HTTP/1.1 101 Switching Protocols\r\n" UPGRADE "\r\n"));
    GS_ASSERT(gs_slice_starts(gs_buf_slice(&caller->received), GS_SLICE("HTTP/1.1 101")));
    gs_buf_clear(&caller->received);
    gs_buf_clear(&model->received);
}

/* Returns what `to` has received, but `from` has not sent. */
static struct gs_slice
surplus(const struct party *from, const struct party *to)
{
    struct gs_slice sent = gs_buf_slice(&from->sent), got = gs_buf_slice(&to->remote.received);
    size_t same = 0;

    while (same < sent.len && same < got.len && sent.ptr[same] == got.ptr[same])
        same++;
    return same < got.len ? gs_slice_from(got, same) : GS_SLICE("");
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct mesh *m = mesh_new(&(struct setup){ HERE, 1, WHOLE, .put_config = put_config });
    struct party caller = { .sent.max = 4 << 20 }, model = { .sent.max = 4 << 20 };
    struct steps steps = steps_of(data, size);
    struct gs_slice refusal;
    struct step s;

    open_socket(m, &caller.remote, &model.remote, gs_slice_contains(steps.options, "realtime"));
    while (steps_next(&steps, &s)) {
        if (s.kind == 'a' || s.kind == 'm')
            send_message(s.kind == 'a' ? &caller : &model, s.bytes, s.kind == 'a');
        else if (s.kind == '>' || s.kind == '<')
            send_bytes(s.kind == '>' ? &caller : &model, s.bytes);
        else if (s.kind == 'c' || s.kind == 'x')
            remote_hang_up(s.kind == 'c' ? &caller.remote : &model.remote, s.number % 2);
        else if (s.kind == 'b')
            GS_ASSERT(apply(&m->nodes[0], budgets[s.number % GS_COUNT(budgets)]) == 200);
        else if (s.kind == 'w')
            remote_run(1u << s.number % 12);
    }
    refusal = surplus(&model, &caller);
    GS_ASSERT(refusal.len == 0 || gs_slice_ends(refusal, GS_SLICE("\xf0")));
    GS_ASSERT(surplus(&caller, &model).len == 0);
    remote_fini(&caller.remote);
    remote_fini(&model.remote);
    gs_buf_fini(&caller.sent);
    gs_buf_fini(&model.sent);
    mesh_end(m);
    if (m->failed)
        gs_panic(__FILE__, __LINE__, m->why);
    mesh_free(m);
    return 0;
}
