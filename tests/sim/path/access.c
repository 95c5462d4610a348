/* access.c - the access log, and what is kept about failed requests. */
#include <stdlib.h>
#include <string.h>

#include <gossamer/base/json_out.h>
#include <gossamer/limits/requests.h>

#include "tests/sim/path/scenarios.h"

static size_t
count(struct gs_slice text, const char *what)
{
    size_t len = strlen(what), n = 0;
    const char *at;

    while (text.len > 0 && (at = memmem(text.ptr, text.len, what, len))) {
        text = gs_slice_from(text, (size_t)(at - text.ptr) + len);
        n++;
    }
    return n;
}

/* Each request has a line at the node that it was sent to, with the status that the client got. */
static void
every_request_has_a_line(struct mesh *m)
{
    static const char *const deeds[] = { "ok", "503", "reset", "hang", "404" };
    unsigned statuses[1000] = { 0 };
    struct gs_slice log;

    for (size_t i = 0; i < 20; i++) {
        struct call *c = ask(
            m,
            &(struct ask){ .method = "POST", .how = deeds[i % GS_COUNT(deeds)], .body = i * 100 });

        statuses[c->status]++;
    }
    mesh_run(m, SECOND);
    log = disk_get(m->nodes[0].machine, ACCESS_FILE);
    expect(m, count(log, "\n") >= 20);
    for (unsigned s = 200; s < GS_COUNT(statuses); s++) {
        char text[64];

        (void)snprintf(text, sizeof(text), "\"status\":%u,", s);
        expect(m, count(log, text) >= statuses[s]);
        expect(m, statuses[s] > 0 || count(log, text) == 0);
    }
    expect(m, count(log, "\"trace\":") >= 20);
}

static void
put_request(void *out, const struct proxy_request *r)
{
    (void)gs_buf_put_slice(out, r->json);
}

/* Also without an access log. */
static void
failures_are_kept(struct mesh *m)
{
    struct gs_buf out;

    gs_buf_init(&out, 1u << 20);
    (void)ask(m, &(struct ask){ .how = "ok" });
    proxy_take_requests(m->nodes[0].proxy, put_request, &out);
    expect(m, out.len == 0);
    (void)ask(m, &(struct ask){ .method = "POST", .how = "reset" });
    (void)ask(m, &(struct ask){ .how = "421" });
    for (int i = 0; i < 1000; i++)
        (void)ask(m, &(struct ask){ .how = "500" });
    for (int i = 0; i < 1000; i++) /* they displace no failures */
        (void)ask(m, &(struct ask){ .how = "404" });
    proxy_take_requests(m->nodes[0].proxy, put_request, &out);
    expect(m, count(gs_buf_slice(&out), "\"status\":500,\"flag") > 256);
    expect(m, count(gs_buf_slice(&out), "\"status\":500,\"flag") < 1000);
    expect(m, count(gs_buf_slice(&out), "\"status\":503") > 0);
    expect(m, count(gs_buf_slice(&out), "\"status\":421") > 0);
    expect(m, count(gs_buf_slice(&out), "\"status\":404") > 0);
    gs_buf_clear(&out);
    proxy_take_requests(m->nodes[0].proxy, put_request, &out);
    expect(m, out.len == 0);
    gs_buf_fini(&out);
}

static void
put_slow(void *out, const struct proxy_request *r)
{
    if (r->latency_us > 0)
        (void)gs_buf_put_slice(out, r->json);
}

static struct gs_slice
take_slow(struct mesh *m, struct gs_buf *out)
{
    gs_buf_clear(out);
    proxy_take_requests(m->nodes[0].proxy, put_slow, out);
    return gs_slice_str(gs_buf_cstr(out));
}

/* In whole tenths of a second; -1: there is no such member. */
static long
tenths_of(struct gs_slice json, const char *member)
{
    const char *at = strstr(json.ptr, member);

    return at ? (strtol(at + strlen(member), NULL, 10) + 50) / 100 : -1;
}

/* An attempt may take a second. */
static void
the_time_of_a_slow_request_is_divided(struct mesh *m)
{
    struct gs_slice json;
    struct gs_buf out;

    gs_buf_init(&out, 1u << 20);
    (void)ask(m, &(struct ask){ .how = "late:20" });
    (void)ask(m, &(struct ask){ .how = "late:500", .fields = "accept: text/event-stream\r\n" });
    expect(m, take_slow(m, &out).len == 0);
    (void)ask(m, &(struct ask){ .how = "hang", .then = "late:300" });
    json = take_slow(m, &out);
    expect(m, tenths_of(json, "\"latency_ms\":") == 13);
    json = gs_slice_str(strstr(json.ptr, "spent_ms") ?: "");
    expect(m, tenths_of(json, "\"retried\":") == 10 && tenths_of(json, "\"service\":") == 3);
    (void)ask(m, &(struct ask){ "POST", .how = "late:200", .body = 100, .pauses_ms = 500 });
    json = gs_slice_str(strstr(take_slow(m, &out).ptr, "spent_ms") ?: "");
    expect(m, tenths_of(json, "\"upload\":") == 5 && tenths_of(json, "\"service\":") == 2);
    gs_buf_fini(&out);
}

static void
each_caller_keeps_its_slowest(struct mesh *m)
{
    struct gs_buf out;

    gs_buf_init(&out, 1u << 20);
    (void)ask(m, &(struct ask){ .path = "/other", .how = "late:150", .caller = 1 });
    for (int i = 0; i < 2 * SLOW_OF_A_WORKER; i++)
        (void)ask(m, &(struct ask){ .path = i == 99 ? "/worst" : NULL,
                                    .how = i == 99 ? "late:900" : "late:300" });
    expect(m, count(take_slow(m, &out), "latency_ms") == SLOW_OF_A_CALLER + 1);
    expect(m, strstr(gs_buf_cstr(&out), "/other") && strstr(gs_buf_cstr(&out), "/worst"));
    gs_buf_fini(&out);
}

/* As a server does that expects TLS. One that has responded before has merely crashed. */
static void
a_server_that_always_closes_may_expect_tls(struct mesh *m)
{
    const struct ask closes = { "POST", .how = "reset" };

    expect(m, !strstr(ask(m, &closes)->proxy_status, "protocol"));
    (void)ask(m, &closes);
    expect(m, strstr(ask(m, &closes)->proxy_status, "may expect TLS or another protocol"));
    (void)get(m);
    for (int i = 0; i < 3; i++)
        expect(m, !strstr(ask(m, &closes)->proxy_status, "protocol"));
}

static void
the_file_is_rotated(struct mesh *m)
{
    struct machine *at = m->nodes[0].machine;
    char request[2048];
    struct line *l = line_open(m, &m->nodes[0]);

    (void)snprintf(request, sizeof(request),
                   "GET /%0500d HTTP/1.1\r\nhost: nobody\r\nx-request-id: %0500d\r\n\r\n", 0, 0);
    for (uint32_t i = 1; i <= 3000; i++) { /* almost 4 MiB of lines */
        line_say(l, request);
        mesh_until(m, l->answers == i);
    }
    line_close(l);
    mesh_run(m, SECOND);
    expect(m, disk_get(at, ACCESS_FILE).len > 0 && disk_get(at, ACCESS_FILE ".3").len == 0);
    expect(m, disk_get(at, ACCESS_FILE ".2").len > 1u << 19);
    expect(m, disk_get(at, ACCESS_FILE ".1").len <= 1u << 20);
    expect(m, gs_slice_ends(disk_get(at, ACCESS_FILE ".1"), GS_SLICE("}\n")));
}

/* The headers come at once, and the body takes a second. */
static void
both_sides_measure_alike(struct mesh *m)
{
    const struct node *owner = &m->nodes[m->instances[0].machine->index];
    struct stat_sum sums[2] = { { 0 } };

    (void)ask(m, &(struct ask){ .how = "dribble:10" });
    sums[0] = node_stat(&m->nodes[0]);
    for (uint32_t i = 0; i < snapshot_current(owner->hub)->services[0]->subset_count; i++)
        cell_add(owner->proxy, snapshot_current(owner->hub)->services[0]->subsets[i].stat_in,
                 &sums[1]);
    for (size_t i = 0; i < GS_COUNT(sums); i++)
        expect(m, sums[i].latency.sum_us < 50000 && sums[i].total.sum_us >= 990000);
}

/* The client has the whole event before the next one is sent. */
static void
send_event(struct mesh *m, struct line *l, const char *event, uint64_t pause_ns)
{
    uint64_t length = l->answer.length + strlen(event);
    char chunk[256];

    (void)snprintf(chunk, sizeof(chunk), "%zx\r\n%s\r\n", strlen(event), event);
    instance_say(&m->instances[0], chunk);
    mesh_run(m, 5 * MS);
    expect(m, l->answer.length == length);
    mesh_run(m, pause_ns - 5 * MS);
}

static void
copy_model(void *out, const struct stat_caller *c)
{
    if (c->models.count == 1)
        *(struct stat_model_sum *)out = c->models.items[0];
}

/* Six hours, with pauses longer than all timeouts, while the snapshot changes. */
static void
events_for_hours(struct mesh *m)
{
    struct call *c = call_new(m, &(struct ask){ .how = "hold" });
    struct line *l = line_open(m, &m->nodes[0]);
    struct stat_model_sum got = { .name = "" };
    char request[128];

    (void)snprintf(request, sizeof(request),
                   "GET / HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)c->id);
    line_say(l, request);
    mesh_until(m, m->instances[0].held == 1);
    instance_say(
        &m->instances[0],
        "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n");
    send_event(m, l, "data: {\"model\":\"m\",\"delta\":{\"role\":\"assistant\"}}\n\n", 3 * SECOND);
    for (int i = 0; i < 36; i++) {
        send_event(m, l, "data: {\"delta\":{\"content\":\"a\"}}\n\n", 600 * SECOND);
        mesh_publish(m);
    }
    send_event(m, l, "data: {\"usage\":{\"completion_tokens\":36}}\n\n", SECOND);
    instance_say(&m->instances[0], "0\r\n\r\n");
    mesh_until(m, l->answers == 1);
    line_close(l);
    proxy_stat_cells(m->nodes[0].proxy,
                     snapshot_current(m->nodes[0].hub)->services[0]->subsets[0].stat_out,
                     copy_model, &got);
    expect(m, strcmp(got.name, "m") == 0 && got.tokens[TOKENS_OUTPUT] == 36);
    expect(m, got.times[TIME_FIRST_TOKEN].sum_us / 100000 == 30);
    expect(m, got.times[TIME_GAP].count == 35);
    expect(m, (got.times[TIME_GAP].sum_us / 35 + 500000) / 1000000 == 600);
    expect(m, got.times[TIME_TOTAL].sum_us / 60000000 == 360);
}

#define TEXT_EVENT "data: {\"model\":\"m\",\"delta\":{\"content\":\"a\"}}\n\n"
#define FIRST_COUNT                                                                                \
    "data: {\"message\":{\"model\":\"m\",\"usage\":{\"input_tokens\":9,\"output_tokens\":2}}}\n\n"
#define FINAL_COUNT "data: {\"usage\":{\"input_tokens\":9,\"output_tokens\":4}}\n\n"
#define ERROR_EVENT "data: {\"error\":{\"message\":\"overloaded\"}}\n\n"

/* A prompt of 40 bytes gets a stream with five events of text. */
static void
counts_are_complete_or_marked(struct mesh *m)
{
    enum ending { ENDS, BREAKS, CALLER_LEAVES };
    static const struct {
        const char *first, *last;
        enum ending ending;
        uint64_t tokens[TOKENS]; /* input, output, -, -, unknown, partial, and the two estimates */
    } rows[] = {
        { NULL, FINAL_COUNT, ENDS, { 9, 4 } },
        { FIRST_COUNT, FINAL_COUNT, BREAKS, { 9, 4 } },
        { NULL, "data: [DONE]\n\n", ENDS, { 0, 0, 0, 0, 1, 0, 10, 5 } },
        { NULL, NULL, ENDS, { 0, 0, 0, 0, 0, 1, 10, 5 } },
        { NULL, NULL, CALLER_LEAVES, { 0, 0, 0, 0, 1, 0, 10, 5 } },
        { NULL, NULL, BREAKS, { 0, 0, 0, 0, 0, 1, 10, 5 } },
        { NULL, ERROR_EVENT, ENDS, { 0, 0, 0, 0, 0, 1, 10, 5 } },
        { FIRST_COUNT, NULL, BREAKS, { 9, 2, 0, 0, 0, 1, 0, 3 } },
        { FIRST_COUNT, NULL, CALLER_LEAVES, { 9, 2, 0, 0, 0, 1, 0, 3 } },
    };
    struct stat_model_sum before = { .name = "" }, got = before;
    char request[256], body[40];

    for (size_t i = 0; i < GS_COUNT(rows); i++, before = got) {
        struct call *c = call_new(m, &(struct ask){ "POST", .how = "hold", .body = sizeof(body) });
        struct line *l = line_open(m, &m->nodes[0]);

        body_fill(body, sizeof(body), c->id * 8, 0);
        (void)snprintf(request, sizeof(request),
                       "POST /v1/chat/completions HTTP/1.1\r\nhost: tools\r\nx-call: %llu\r\n"
                       "content-length: 40\r\n\r\n%.40s",
                       (unsigned long long)c->id, body);
        line_say(l, request);
        mesh_until(m, m->instances[0].held == i + 1);
        instance_say(&m->instances[0], "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n"
                                       "connection: close\r\ntransfer-encoding: chunked\r\n\r\n");
        if (rows[i].first)
            send_event(m, l, rows[i].first, SECOND);
        for (int k = 0; k < 5; k++)
            send_event(m, l, TEXT_EVENT, SECOND);
        if (rows[i].last)
            send_event(m, l, rows[i].last, SECOND);
        if (rows[i].ending != CALLER_LEAVES)
            instance_say(&m->instances[0], rows[i].ending == ENDS ? "0\r\n\r\n" : "no chunk\r\n");
        mesh_run(m, SECOND);
        line_close(l);
        mesh_run(m, 5 * SECOND);
        proxy_stat_cells(m->nodes[0].proxy,
                         snapshot_current(m->nodes[0].hub)->services[0]->subsets[0].stat_out,
                         copy_model, &got);
        for (size_t k = 0; k < TOKENS; k++) /* there are no prices, so all tokens lack one */
            expect(m, got.tokens[k] - before.tokens[k] ==
                          (k != TOKENS_UNPRICED
                               ? rows[i].tokens[k]
                               : rows[i].tokens[TOKENS_INPUT] + rows[i].tokens[TOKENS_OUTPUT] +
                                     rows[i].tokens[TOKENS_ESTIMATED_INPUT] +
                                     rows[i].tokens[TOKENS_ESTIMATED_OUTPUT]));
    }
}

const struct scenario_of_path access_scenarios[] = {
    { "access.every_request_has_a_line", every_request_has_a_line,
      .setup = { .timeouts = { .response_ms = 1000,
                               .access_format = ACCESS_JSON,
                               .access_percent = 100 },
                 NO_EJECTION } },
    { "access.failures_are_kept", failures_are_kept, .setup = { NO_EJECTION } },
    { "access.the_time_of_a_slow_request_is_divided", the_time_of_a_slow_request_is_divided,
      .setup = { .retries =
                     &(const struct retry_policy){ 1, .on.failures = ~0U, .attempt_ms = 1000 },
                 NO_EJECTION } },
    { "access.each_caller_keeps_its_slowest", each_caller_keeps_its_slowest,
      .setup = { .two_callers = true } },
    { "access.a_server_that_always_closes_may_expect_tls",
      a_server_that_always_closes_may_expect_tls, .setup = { .instances = 1, NO_EJECTION } },
    { "access.the_file_is_rotated", the_file_is_rotated, .where = ONLY_HERE,
      .setup = { .timeouts = { .access_format = ACCESS_JSON,
                               .access_max_mb = 1,
                               .access_keep = 2 } } },
    { "access.both_sides_measure_alike", both_sides_measure_alike, .setup = { .instances = 1 } },
    { "access.events_for_hours", events_for_hours,
      .setup = { .instances = 1, .timeouts = { .response_ms = 1000 } } },
    { "access.counts_are_complete_or_marked", counts_are_complete_or_marked,
      .setup = { .instances = 1, NO_EJECTION } },
    { NULL },
};
