/* refusals.c - retries after another node has ended a stream in different ways.
 *
 *     client ─▶ node 0 ══ HTTP/2 ══▶ a scripted peer (peer.h) instead of the node of instance a
 *                      ══ HTTP/2 ══▶ a node with instance b
 *
 * In each row, the peer fails one request. A POST that was sent to it must not be retried, unless
 * the peer reports that it was not processed. */
#include <gossamer/http.h>

#include "tests/sim/path/peer.h"
#include "tests/sim/path/scenarios.h"

struct refusal {
    const char *script;
    struct outcome { /* for a GET and for a POST */
        unsigned status;
        uint32_t at_b;
    } get, post;
};

/* A request is not sent before the 200 of its stream, so any method is retried. */
static const char *const unopened[] = {
    "rst:0",
    "rst:2",
    "rst:7",
    "rst:8",
    "goaway:0",
    "goaway:self close",
    "goaway:last rst:8",
    "goaway:last goaway:0",
    "goaway:0 goaway:last",
    "close",
    "refuse:503",
    "refuse:500/processed",
    "refuse:421/not-processed",
};

/* After the request was sent, the method and the reported outcome decide. */
static const char *const sent[] = {
    "rst:0",
    "rst:2",
    "rst:7",
    "rst:8",
    "goaway:0",
    "goaway:self close",
    "goaway:last rst:8",
    "goaway:last goaway:0",
    "close",
    "end",
    "end rst:7",
};

#define OWN(status, outcome)                                                                       \
    "say:HTTP/1.1 " status " S\r\n$gossamer-outcome: " outcome "\r\ncontent-length: 0\r\n\r\n"

static const struct refusal said[] = {
    { OWN("503", "not-processed"), { 200, 1 }, { 200, 1 } },
    { OWN("421", "not-processed"), { 200, 1 }, { 200, 1 } },
    { OWN("503", "unknown"), { 200, 1 }, { 503, 0 } },
    { OWN("503", "stale"), { 200, 1 }, { 503, 0 } },
    { OWN("503", "NOT-PROCESSED"), { 200, 1 }, { 503, 0 } }, /* unknown: from a later version */
    { OWN("503", ""), { 503, 0 }, { 503, 0 } },
    { OWN("502", "processed"), { 502, 0 }, { 502, 0 } },
    { OWN("200", "not-processed"), { 200, 0 }, { 200, 0 } },
    { OWN("404", "not-processed"), { 404, 0 }, { 404, 0 } },
    { OWN("429", "not-processed"), { 429, 0 }, { 429, 0 } },
    { "say:HTTP/1.1 103 E\r\ngossamer-outcome: not-processed\r\n\r\n"
      "HTTP/1.1 503 S\r\n$content-length: 0\r\n\r\n",
      { 503, 0 },
      { 503, 0 } },
    { "say:HTTP/1.1 103 E\r\n\r\n|rst:7", { 200, 1 }, { 503, 0 } },
    { "say:HTTP/1.1 503 S\r\ngossamer-outcome: not-processed\r\n|end", { 503, 0 }, { 503, 0 } },
    { "say:HTTP/1.1 103 E\r\n\r\n" /* so the instance has read the request */
      "HTTP/1.1 503 S\r\n$gossamer-outcome: not-processed\r\ncontent-length: 0\r\n\r\n",
      { 200, 1 },
      { 503, 0 } },
    { "say:HTTP/1.1 503 S\r\n$transfer-encoding: chunked\r\ntrailer: gossamer-outcome\r\n\r\n"
      "0\r\ngossamer-outcome: not-processed\r\n\r\n",
      { 503, 0 },
      { 503, 0 } },
};

static uint32_t
count_at(const struct call *c, const struct instance *i)
{
    uint32_t count = 0;

    for (uint32_t k = 0; k < c->arrived; k++)
        count += c->arrivals[k].at == i;
    return count;
}

/* Send requests until the peer has failed one. */
static void
meet(struct mesh *m, const struct peer_script *script, bool post, const struct outcome *expected)
{
    struct peer *p = peer_new(m, &m->instances[0], script);
    const char *text = script->at_open ? script->at_open : script->at_request;
    struct call *c = NULL;

    mesh_run(m, 150 * SECOND); /* until earlier failures have no effect */
    for (int i = 0; i < 100 && !peer_is_over(p); i++) {
        c = ask(m, &(struct ask){ .method = post ? "POST" : "GET",
                                  .body = script->half > 0 ? 40000
                                          : post           ? 5
                                                           : 0,
                                  .pauses_ms = script->half > 0 ? 50 : 0 });
        if (!peer_is_over(p) && c->status != 200)
            mesh_fail(m, PATH_EXPECTED, "%s: %u before it came to that", text, c->status);
    }
    if (!peer_is_over(p) || c->status != expected->status ||
        count_at(c, &m->instances[1]) != expected->at_b)
        mesh_fail(m, PATH_EXPECTED, "%s to %s: %u, %u times elsewhere; %s", text, c->method,
                  c->status, count_at(c, &m->instances[1]), c->proxy_status);
    peer_free(p);
}

static void
before_the_stream_is_open(struct mesh *m)
{
    for (size_t i = 0; i < 2 * GS_COUNT(unopened); i++)
        meet(m, &(struct peer_script){ .at_open = unopened[i / 2] }, i % 2,
             &(struct outcome){ 200, 1 });
}

/* On a new stream, and on one that has served a request. A GET may be sent to the peer again. */
static void
after_the_request_was_sent(struct mesh *m)
{
    for (size_t i = 0; i < 4 * GS_COUNT(sent); i++) {
        bool post = i & 1;
        struct peer_script s = { .at_request = sent[i / 4], .after = i >> 1 & 1 };
        struct outcome expected = { post ? 503 : 200, !post };

        meet(m, &s, post, &expected);
    }
}

static void
in_words(struct mesh *m)
{
    for (size_t i = 0; i < GS_COUNT(said); i++) {
        meet(m, &(struct peer_script){ .at_request = said[i].script }, false, &said[i].get);
        meet(m, &(struct peer_script){ .at_request = said[i].script }, true, &said[i].post);
    }
}

/* The other node gets the complete body or none of it. */
static void
in_the_middle_of_a_body(struct mesh *m)
{
    static const char *const scripts[] = { "goaway:0", "goaway:last goaway:0", "rst:7" };

    for (size_t i = 0; i < GS_COUNT(scripts); i++)
        meet(m, &(struct peer_script){ .at_request = scripts[i], .half = 20000 }, true,
             &(struct outcome){ 503, 0 });
    meet(m, &(struct peer_script){ .at_request = OWN("503", "not-processed"), .half = 20000 }, true,
         &(struct outcome){ 200, 1 });
}

#define EXPLAINED(fields, details)                                                                 \
    "say:HTTP/1.1 503 S\r\n$gossamer-outcome: unknown\r\n" fields                                  \
    "proxy-status: gossamer; details=\"" details "\"\r\ncontent-length: 0\r\n\r\n"

/* The name of the reason decides, whatever the text says. */
static void
the_reason_has_a_name(struct mesh *m)
{
    static const char *const scripts[] = {
        EXPLAINED("gossamer-reason: upstream_reset\r\n", "UC upstream closed before responding"),
        EXPLAINED("", "UR upstream reset the stream before responding"),
    };
    struct local_response own;

    for (size_t i = 0; i < GS_COUNT(scripts); i++) {
        meet(m, &(struct peer_script){ .at_request = scripts[i] }, true,
             &(struct outcome){ 503, 0 });
        expect(m, node_stat(&m->nodes[0]).reasons[REASON_UPSTREAM_RESET] == 1);
    }
    local_reply_build(&(struct local_reply){ REASON_NO_SLOT, .via = "v", .outcome = "unknown" },
                      &own);
    expect(m, gs_slice_eq(head_value(&own.head, GS_SLICE("gossamer-reason")), GS_SLICE("no_slot")));
    local_reply_fini(&own);
}

/* One node's address is not known: the instance of the other one responds. */
static void
without_an_address(struct mesh *m)
{
    struct call *c;

    m->instances[0].nowhere = true;
    mesh_publish(m);
    mesh_run(m, 60 * SECOND); /* until the open connections are closed */
    for (int i = 0; i < 40; i++) {
        c = ask(m, &(struct ask){ .method = i % 2 ? "POST" : "GET" });
        expect(m, c->status == 200 && c->arrivals[0].at == &m->instances[1]);
    }
    expect(m, node_counters(&m->nodes[0]).retries[RETRY_CONNECT] > 0);
    m->instances[1].listed = false;
    mesh_publish(m);
    mesh_run(m, SECOND);
    expect(m, get(m)->status == 503);
}

/* gossamer-outcome counts only if it is from another node: the same header from an instance is
 * ignored. */
static const struct row lies[] = {
    { "GET POST", "lie:1 lie:2 lie:3 lie:4 lie:5 lie:7", 503, NULL, 1 },
    { "GET POST", "lie:6", 421, NULL, 1 },
    { NULL },
};

const struct scenario_of_path refusal_scenarios[] = {
    { "refusal.lies_of_an_instance", NULL, lies, .setup = { NO_EJECTION } },
    { "refusal.without_an_address", without_an_address, .where = ONLY_THERE,
      .setup = { NO_EJECTION } },
    { "refusal.before_the_stream_is_open", before_the_stream_is_open, .where = ONLY_THERE,
      .setup = { NO_EJECTION } },
    { "refusal.after_the_request_was_sent", after_the_request_was_sent, .where = ONLY_THERE,
      .setup = { NO_EJECTION } },
    { "refusal.in_words", in_words, .where = ONLY_THERE, .setup = { NO_EJECTION } },
    { "refusal.the_reason_has_a_name", the_reason_has_a_name, .where = ONLY_THERE,
      .setup = { NO_EJECTION } },
    { "refusal.in_the_middle_of_a_body", in_the_middle_of_a_body, .where = ONLY_THERE,
      .setup = { NO_EJECTION } },
    { NULL },
};
