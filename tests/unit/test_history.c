/* test_history.c - tallies, steps, the memory cap, examples, frames and periods. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/requests.h>

#include "mesh/model/config/json.h"
#include "mesh/node/history/examples.h"
#include "mesh/node/history/frames.h"
#include "mesh/node/history/period.h"
#include "mesh/node/history/traffic.h"

#define START_S UINT64_C(1800000000) /* a multiple of 5 minutes */
#define PLENTY (64u << 20)

static void
add(struct history *h, uint64_t time_s, const char *service, const char *version, uint64_t requests,
    uint64_t failed)
{
    struct history_key key = { .port = 80, .is_weighted = version[0] };
    struct tally t = { 0 };

    key.texts[HISTORY_SERVICE] = gs_slice_str(service);
    key.texts[HISTORY_SUBSET] = gs_slice_str(version);
    key.texts[HISTORY_CALLER] = GS_SLICE("default/caller");
    for (unsigned i = 0; i < 20; i++)
        tally_put(&t, TALLY_LATENCY + 60 + i, requests);
    tally_put(&t, TALLY_FAILED, failed);
    tally_put(&t, TALLY_REQUESTS, requests);
    history_add(h, time_s, &key, &t);
    gs_free(t.items);
}

struct sum {
    const char *service, *version; /* NULL: any */
    uint64_t requests, entries, oldest_s;
};

static void
add_to_sum(void *arg, const struct history_entry *e)
{
    struct sum *s = arg;
    struct tally t = { 0 };

    if ((s->service && !gs_slice_eq(e->key->texts[HISTORY_SERVICE], gs_slice_str(s->service))) ||
        (s->version && !gs_slice_eq(e->key->texts[HISTORY_SUBSET], gs_slice_str(s->version))))
        return;
    assert_true(tally_decode(&t, e->tally));
    s->requests += tally_get(&t, TALLY_REQUESTS);
    s->oldest_s = s->entries++ == 0 ? e->time_s : s->oldest_s;
    gs_free(t.items);
}

static struct sum
sum_of(const struct history *h, const char *service, const char *version, uint64_t since_s)
{
    struct sum s = { service, version };

    history_each(h, since_s, UINT64_MAX, add_to_sum, &s);
    return s;
}

static void
reasons_have_distinct_ids_that_never_change(void **state)
{
    (void)state;
    for (enum reason a = 0; a < REASON_COUNT; a++) {
        for (enum reason b = 0; b < a; b++)
            assert_int_not_equal(tally_id_of(a), tally_id_of(b));
    }
    assert_int_equal(tally_id_of(REASON_NO_ENDPOINT), 0x239e);
}

static void
a_bucket_may_wrap_around(void **state)
{
    struct tally now = { 0 }, before = { 0 };

    (void)state;
    tally_put(&before, TALLY_LATENCY, UINT32_MAX - 1);
    tally_put(&before, TALLY_FAILED, 7);
    tally_put(&now, TALLY_LATENCY, 3);
    tally_put(&now, TALLY_FAILED, 7);
    tally_subtract(&now, &before);
    assert_int_equal(now.count, 1);
    assert_int_equal(tally_get(&now, TALLY_LATENCY), 5);
    gs_free(now.items);
    gs_free(before.items);
}

static void
an_hour_is_fine_and_a_day_is_coarse(void **state)
{
    const uint64_t end_s = START_S + 30 * 3600;
    struct history *h = history_new();
    struct sum day;

    (void)state;
    add(h, START_S, "removed", "", 1, 0);
    for (uint64_t t = START_S; t < end_s; t += 10) {
        add(h, t, "web", "", 1, 0);
        add(h, t + 9, "web", "", 2, 0);
        history_tick(h, t + 10, PLENTY);
    }
    assert_int_equal(sum_of(h, "web", NULL, end_s - 3600).entries, 360);
    day = sum_of(h, "web", NULL, end_s - 86400);
    assert_int_equal(day.requests, 3 * 8640);
    assert_int_equal(day.entries, 390 + 275); /* the fine steps cover up to 65 minutes */
    assert_int_equal(sum_of(h, "web", NULL, 0).oldest_s, end_s - 86400 - 300);
    assert_int_equal(history_usage(h).series, 1);
    assert_int_equal(history_usage(h).merged_s, 0);
    history_free(h);
}

static void
the_quietest_series_are_merged_but_no_version_of_a_split(void **state)
{
    const size_t cap = 256u << 10;
    const uint64_t steps = 200, end_s = START_S + steps * 10;
    struct history *h = history_new();
    char name[16];

    (void)state;
    for (uint64_t t = START_S; t < end_s; t += 10) {
        for (int i = 0; i < 100; i++) {
            (void)snprintf(name, sizeof(name), "quiet%d", i);
            add(h, t, name, "", 2, 0);
        }
        add(h, t, "busy", "", 1000, 0);
        add(h, t, "failing", "", 1, 1);
        add(h, t, "split", "v1", 1, 0);
        add(h, t, "split", "v2", 1, 0);
        history_tick(h, t + 10, cap);
        assert_in_range(history_usage(h).bytes, 0, cap);
    }
    assert_int_equal(sum_of(h, NULL, NULL, 0).requests, steps * 1203);
    assert_int_equal(sum_of(h, "busy", NULL, 0).requests, steps * 1000);
    assert_int_equal(sum_of(h, "failing", NULL, 0).requests, steps);
    assert_int_equal(sum_of(h, "split", "v2", 0).requests, steps);
    assert_true(sum_of(h, "other", NULL, 0).requests > 0);
    assert_int_equal(sum_of(h, "other", NULL, end_s - 70).requests, 0);
    assert_int_equal(history_usage(h).dropped_s, 0);
    history_free(h);
}

static void
if_merging_is_not_enough_the_oldest_steps_go(void **state)
{
    struct history *h = history_new();

    (void)state;
    for (uint64_t t = START_S; t < START_S + 3000; t += 10) {
        add(h, t, "split", "v1", 1, 0);
        add(h, t, "split", "v2", 1, 0);
        history_tick(h, t + 10, 16384);
        assert_in_range(history_usage(h).bytes, 0, 16384);
    }
    assert_true(history_usage(h).dropped_s > 0);
    assert_true(sum_of(h, NULL, NULL, 0).oldest_s > START_S);
    assert_int_equal(sum_of(h, "split", "v2", START_S + 2800).requests, 20);
    history_free(h);
}

/* ---- examples ---- */

static void
add_example(struct examples *e, uint64_t time_ms, uint64_t kind, const char *service)
{
    char json[600];

    memset(json, ' ', sizeof(json));
    json[0] = '{';
    json[sizeof(json) - 1] = '}';
    examples_add(e,
                 &(struct proxy_request){ time_ms, kind, true, GS_SLICE("id"), GS_SLICE("default"),
                                          gs_slice_str(service), gs_slice(json, sizeof(json)) },
                 false);
}

static size_t
count_examples(const struct examples *e, const char *service, uint64_t since_ms, uint64_t until_ms)
{
    struct gs_buf out;
    struct json_out j;
    size_t count;

    gs_buf_init(&out, PLENTY);
    json_init(&j, &out);
    json_arr(&j);
    examples_write(
        e, &(struct examples_filter){ since_ms, until_ms, .service = gs_slice_str(service) }, &j);
    count = out.len / 600;
    gs_buf_fini(&out);
    return count;
}

static void
count_one(void *count, const struct proxy_request *r)
{
    (void)r;
    ++*(size_t *)count;
}

static void
a_flood_leaves_earlier_failures(void **state)
{
    const uint64_t start_ms = START_S * 1000, end_ms = start_ms + 1200000;
    struct examples *e = examples_new();
    size_t count = 0;

    (void)state;
    add_example(e, start_ms, 1, "rare");
    for (uint64_t t = start_ms; t < end_ms; t += 40) {
        add_example(e, t, 2, "flood");
        if (t % 10000 == 0)
            examples_tick(e, t);
    }
    examples_tick(e, end_ms);
    assert_int_equal(count_examples(e, "rare", 0, UINT64_MAX), 1);
    assert_int_equal(count_examples(e, "flood", end_ms - 40 * 256, UINT64_MAX), 256);
    for (uint64_t t = start_ms; t < end_ms; t += 60000)
        assert_true(count_examples(e, "flood", t, t + 60000) > 0);
    examples_save(e, EXAMPLES_SAMPLE, count_one, &count);
    assert_int_equal(count, 1 + 4);
    examples_save(e, EXAMPLES_UNSAVED, count_one, &count);
    assert_in_range(count, 256, EXAMPLES_BYTES_MAX / 600);
    examples_tick(e, end_ms + 86401000);
    assert_int_equal(count_examples(e, "", 0, UINT64_MAX), 0);
    examples_free(e);
}

static void
add_slow(struct examples *e, uint64_t time_ms, const char *service, uint64_t caller,
         uint64_t latency_us, const char *id)
{
    char json[601];

    (void)snprintf(json, sizeof(json), "{%598s}", "");
    examples_add(e,
                 &(struct proxy_request){ time_ms, caller, false, gs_slice_str(id),
                                          GS_SLICE("default"), gs_slice_str(service),
                                          gs_slice_str(json), latency_us },
                 false);
}

static size_t
count_found(const struct examples *e, const char *id)
{
    struct gs_buf out;
    struct json_out j;
    size_t count;

    gs_buf_init(&out, PLENTY);
    json_init(&j, &out);
    json_arr(&j);
    examples_write(e, &(struct examples_filter){ 0, UINT64_MAX, gs_slice_str(id) }, &j);
    count = out.len / 600;
    gs_buf_fini(&out);
    return count;
}

static void
add_saved(void *e, const struct proxy_request *r)
{
    examples_add(e, r, true);
}

/* For an hour, one service is slower than all others, for a caller that changes its name. In
 * another service, one caller is slower than its neighbour. */
static void
slow_examples_are_shared_by_services_and_callers(void **state)
{
    const uint64_t start_ms = START_S * 1000, end_ms = start_ms + 3600000;
    struct examples *e = examples_new(), *loaded = examples_new();
    struct gs_buf file;
    size_t count = 0;

    (void)state;
    add_slow(e, start_ms, "rare", 1, 100000, "rare");
    add_slow(e, start_ms, "web", 1, 100000, "neighbour");
    for (uint64_t t = start_ms; t < end_ms; t += 500) {
        add_slow(e, t, "model", t, 90000000, "flood");
        add_slow(e, t, "web", 2, t == start_ms + 500000 ? 9000000 : 2000000,
                 t == start_ms + 500000 ? "worst" : "usual");
        if (t % 10000 == 0)
            examples_tick(e, t);
    }
    add_slow(e, end_ms, "web", 2, 100000, "newest");
    examples_tick(e, end_ms);
    examples_save(e, EXAMPLES_SAMPLE, count_one, &count);
    assert_int_equal(count + count_found(e, ""), 0); /* they are no failures */
    examples_save(e, EXAMPLES_UNSAVED, count_one, &count);
    assert_in_range(count, 256, SLOW_BYTES_MAX / 600);
    gs_buf_init(&file, PLENTY);
    examples_save(e, EXAMPLES_ALL, frames_put_request, &file);
    assert_true(
        frames_read(gs_buf_slice(&file), &(struct frames_sink){ .request = add_saved }, loaded));
    assert_int_equal(count_found(loaded, "rare"), 1);
    assert_int_equal(count_found(loaded, "neighbour"), 1);
    assert_int_equal(count_found(loaded, "worst"), 1);
    assert_int_equal(count_found(loaded, "newest"), 1);
    examples_tick(loaded, end_ms + 86401000);
    assert_int_equal(count_found(loaded, "newest"), 0);
    gs_buf_fini(&file);
    examples_free(loaded);
    examples_free(e);
}

/* ---- frames ---- */

static void
on_entry(void *h, uint64_t time_s, const struct history_key *key, const struct tally *t)
{
    history_add(h, time_s, key, t);
}

static void
expect_widened(void *count, uint64_t time_s GS_UNUSED, const struct history_key *key GS_UNUSED,
               const struct tally *t)
{
    assert_int_equal(t->count, 3);
    assert_int_equal(tally_get(t, TALLY_LATENCY + 207), 1);
    assert_int_equal(tally_get(t, TALLY_TOTAL), 2);
    assert_int_equal(tally_get(t, TALLY_FIRST_TOKEN + 5), 3);
    ++*(size_t *)count;
}

/* In a frame of type 1, each histogram has 208 buckets. */
static void
older_histograms_are_converted(void **state)
{
    struct tally_item items[] = { { 64 + 207, 1 }, { 64 + 208, 2 }, { 64 + 2 * 208 + 5, 3 } };
    size_t count = 0;
    GS_BUF_LOCAL(tally, 100);
    GS_BUF_LOCAL(payload, 100);
    GS_BUF_LOCAL(file, 100);

    (void)state;
    tally_encode(&(struct tally){ items, GS_COUNT(items) }, &tally);
    tally_put_number(&payload, START_S);
    tally_put_bytes(&payload, gs_slice((const char[2 + HISTORY_TOOL]){ 0 }, 2 + HISTORY_TOOL));
    tally_put_bytes(&payload, gs_buf_slice(&tally));
    tally_put_number(&file, 1);
    tally_put_bytes(&file, gs_buf_slice(&payload));
    tally_put_number(&file, (uint32_t)gs_hash(payload.ptr, payload.len, 1));
    assert_true(frames_read(gs_buf_slice(&file), &(struct frames_sink){ expect_widened }, &count));
    assert_int_equal(count, 1);
}

static void
a_torn_file_keeps_its_whole_frames(void **state)
{
    struct history *h = history_new();
    struct gs_buf file;
    size_t wholes = 0;

    (void)state;
    add(h, START_S, "web", "v1", 3, 0);
    add(h, START_S + 10, "web", "v1", 4, 0);
    gs_buf_init(&file, PLENTY);
    frames_put_history(&file, h);
    for (size_t len = 1; len <= file.len; len++) {
        struct history *read = history_new();

        wholes += frames_read(gs_slice(file.ptr, len), &(struct frames_sink){ on_entry }, read);
        assert_int_equal(sum_of(read, "web", "v1", 0).requests, wholes == 2 ? 7 : 3 * wholes);
        history_free(read);
    }
    assert_int_equal(wholes, 2);
    file.ptr[20] ^= 1;
    assert_false(frames_read(gs_buf_slice(&file), &(struct frames_sink){ NULL }, NULL));
    gs_buf_fini(&file);
    history_free(h);
}

/* ---- periods ---- */

static void
times_are_read(void **state)
{
    static const struct {
        const char *text;
        uint64_t ms; /* 0: refused */
    } rows[] = {
        { "20m", (START_S - 1200) * 1000 },
        { "1d", (START_S - 86400) * 1000 },
        { "1h30m", (START_S - 5400) * 1000 },
        { "1799999999.5", START_S * 1000 - 500 },
        { "2027-01-15T08:00:00Z", START_S * 1000 },
        { "2027-01-15T08:00:00.25Z", START_S * 1000 + 250 },
        { "2027-01-15 09:00+01:00", START_S * 1000 },
        { "20" },
        { "" },
        { "yesterday" },
        { "nan" },
        { "2027-01-15" },
        { "2027-01-15T08:00:00Zx" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        uint64_t ms = 0;

        assert_int_equal(period_read_time(gs_slice_str(rows[i].text), START_S * 1000, &ms),
                         rows[i].ms > 0);
        assert_int_equal(ms, rows[i].ms);
    }
}

static void
periods_are_whole_steps(void **state)
{
    const uint64_t now_ms = START_S * 1000 + 4000;
    uint64_t step_s = 0;
    struct period p =
        period_widen((struct period){ now_ms - 1200000, now_ms - 600000 }, now_ms, &step_s);

    (void)state;
    assert_int_equal(p.since_ms, (START_S - 1200) * 1000);
    assert_int_equal(p.until_ms, (START_S - 590) * 1000);
    step_s = 60;
    p = period_widen((struct period){ now_ms - 7100000, UINT64_MAX }, now_ms, &step_s);
    assert_int_equal(step_s, 300);
    assert_int_equal(p.since_ms, (START_S - 7200) * 1000);
    p = period_widen((struct period){ 1000, 2000 }, now_ms, &step_s);
    assert_int_equal(p.since_ms, p.until_ms);
    for (uint64_t age_s = 3500; age_s < 4100; age_s += 7) { /* other nodes widen it again */
        uint64_t again_s;

        step_s = 120;
        p = period_widen((struct period){ now_ms - age_s * 1000, UINT64_MAX }, now_ms, &step_s);
        again_s = step_s;
        assert_int_equal(period_widen(p, now_ms, &again_s).since_ms, p.since_ms);
        assert_int_equal(again_s, step_s);
    }
}

/* ---- MCP tools ---- */

static void
copy_key(void *out, const struct history_entry *e)
{
    *(struct gs_slice *)out = e->key_bytes;
}

/* State files have keys of both lengths. */
static void
a_tool_is_appended_to_the_key(void **state)
{
    const struct gs_slice keys[] = { GS_SLICE("P\0\0\1s\0\0\0\0\0\0"),
                                     GS_SLICE("P\0\0\1s\0\0\0\0\0\0\1t") };
    struct history *h = history_new();
    struct tally t = { 0 };

    (void)state;
    tally_put(&t, TALLY_REQUESTS, 1);
    for (size_t i = 0; i < GS_COUNT(keys); i++) {
        struct gs_slice written;
        struct history_key key;

        assert_true(history_key_decode(keys[i], &key));
        assert_int_equal(key.texts[HISTORY_TOOL].len, i);
        history_add(h, START_S, &key, &t);
        history_each(h, 0, UINT64_MAX, copy_key, &written);
        assert_true(gs_slice_eq(written, keys[i]));
    }
    gs_free(t.items);
    history_free(h);
}

static void
tools_and_requests_are_never_added_up(void **state)
{
    static const struct {
        unsigned options;
        const char *row; /* its beginning */
    } cases[] = { { 0, "[{\"direction\":\"outbound\"}]" },
                  { TRAFFIC_BY_TOOL, "[{\"tool\":\"t\",\"direction\":\"outbound\",\"requests\":5,"
                                     "\"failed\":2,\"tool_errors\":1," } };
    const struct stat_part tool = { .results = { [RESULT_SUCCESS] = 3, [RESULT_FAILURE] = 2 },
                                    .errors = 1 };
    struct tally calls = { 0 };
    struct sample s = { .key.texts[HISTORY_TOOL] = GS_SLICE("t"), .tally = &calls };

    (void)state;
    tally_read_part(&calls, STAT_TOOL, &tool);
    for (size_t i = 0; i < GS_COUNT(cases); i++) {
        struct traffic *t = traffic_new(cases[i].options | TRAFFIC_ALL_SERVICES | TRAFFIC_FOR_NODE);
        struct json_out j;
        struct gs_buf out;

        traffic_add(t, &(struct traffic_input){ "n", &s, TRAFFIC_COUNTS });
        gs_buf_init(&out, 4096);
        json_init(&j, &out);
        json_arr(&j);
        assert_false(traffic_write(t, &(size_t){ 0 }, &j));
        json_arr_end(&j);
        if (!gs_slice_starts(gs_buf_slice(&out), gs_slice_str(cases[i].row)))
            fail_msg("%.*s", GS_SLICE_FMT(gs_buf_slice(&out)));
        gs_buf_fini(&out);
        traffic_free(t);
    }
    gs_free(calls.items);
}

static void
older_connections_do_not_change_the_mean_duration(void **state)
{
    struct traffic *t = traffic_new(0), *other = traffic_new(TRAFFIC_FOR_NODE);
    struct tally period = { NULL };
    struct gs_problems problems;
    struct gs_arena arena;
    struct json_out j;
    struct gs_buf out;
    struct tree *row;

    (void)state;
    gs_problems_init(&problems);
    gs_arena_init(&arena, NULL, 0, 4096);
    gs_buf_init(&out, 4096);
    json_init(&j, &out);
    tally_put(&period, TALLY_OPENED, 11); /* on the other node, none of them closes */
    traffic_add(other, &(struct traffic_input){ "o", &(struct sample){ .tally = &period },
                                                TRAFFIC_COUNTS });
    assert_false(traffic_write(other, &(size_t){ 0 }, &j));
    assert_int_equal(tree_parse_json(gs_buf_slice(&out), NULL, &arena, &row, &problems), GS_E_OK);
    tally_put(&period, TALLY_CLOSED, 11);
    tally_put(&period, TALLY_CLOSED_MS, 1100);
    traffic_add(t, &(struct traffic_input){ "n", &(struct sample){ .tally = &period, .open = 10 },
                                            TRAFFIC_COUNTS });
    traffic_merge(t, row);
    gs_buf_clear(&out);
    json_init(&j, &out);
    assert_false(traffic_write(t, &(size_t){ 0 }, &j));
    assert_non_null(strstr(gs_buf_cstr(&out), "\"connection_mean_ms\":100"));
    gs_buf_fini(&out);
    gs_arena_fini(&arena);
    gs_problems_fini(&problems);
    gs_free(period.items);
    traffic_free(other);
    traffic_free(t);
}

static void
many_rows_are_written_in_parts(void **state)
{
    struct traffic *t = traffic_new(TRAFFIC_BY_TIME);
    struct tally none = { NULL };
    size_t at = 0, before = 0;
    struct json_out j;
    struct gs_buf out;

    (void)state;
    for (uint64_t time_s = 0; time_s < 5000; time_s++)
        traffic_add(t, &(struct traffic_input){ "n", &(struct sample){ .tally = &none },
                                                TRAFFIC_COUNTS, 1, time_s });
    gs_buf_init(&out, 16 << 20);
    json_init(&j, &out);
    json_arr(&j);
    for (bool has_more = true; has_more; before = out.len) {
        has_more = traffic_write(t, &at, &j);
        assert_in_range(out.len - before, 1, 600 * 1024);
    }
    assert_true(at == 5000 && out.len > 1 << 20);
    gs_buf_fini(&out);

    gs_buf_init(&out, 4096); /* a full buffer stops growing, but must end the work too */
    json_init(&j, &out);
    json_arr(&j);
    at = 0;
    assert_false(traffic_write(t, &at, &j));
    assert_true(out.failed && at < 100);
    gs_buf_fini(&out);
    traffic_free(t);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reasons_have_distinct_ids_that_never_change),
        cmocka_unit_test(a_bucket_may_wrap_around),
        cmocka_unit_test(older_connections_do_not_change_the_mean_duration),
        cmocka_unit_test(an_hour_is_fine_and_a_day_is_coarse),
        cmocka_unit_test(the_quietest_series_are_merged_but_no_version_of_a_split),
        cmocka_unit_test(if_merging_is_not_enough_the_oldest_steps_go),
        cmocka_unit_test(a_flood_leaves_earlier_failures),
        cmocka_unit_test(slow_examples_are_shared_by_services_and_callers),
        cmocka_unit_test(a_torn_file_keeps_its_whole_frames),
        cmocka_unit_test(older_histograms_are_converted),
        cmocka_unit_test(times_are_read),
        cmocka_unit_test(many_rows_are_written_in_parts),
        cmocka_unit_test(periods_are_whole_steps),
        cmocka_unit_test(a_tool_is_appended_to_the_key),
        cmocka_unit_test(tools_and_requests_are_never_added_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
