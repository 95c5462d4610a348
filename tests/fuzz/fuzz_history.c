/* fuzz_history.c - the files of the history. The input is a file, and also the payload of a frame
 * with a correct checksum, and a time. */
#include "mesh/node/history/examples.h"
#include "mesh/node/history/frames.h"
#include "mesh/node/history/period.h"
#include "tests/fuzz/fuzz.h"

#define NOW_S UINT64_C(1800000000)

struct stores {
    struct history *history;
    struct examples *examples;
};

static void
on_entry(void *arg, uint64_t time_s, const struct history_key *key, const struct tally *t)
{
    history_add(((struct stores *)arg)->history, time_s, key, t);
}

static void
on_request(void *arg, const struct proxy_request *r)
{
    examples_add(((struct stores *)arg)->examples, r, true);
}

static void
on_event(void *arg, uint64_t time_ms, struct gs_slice json)
{
    (void)arg;
    (void)time_ms;
    GS_ASSERT(json.len >= 2);
}

static void
on_began(void *arg, uint64_t time_ms)
{
    (void)arg;
    (void)time_ms;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct frames_sink sink = { on_entry, on_request, on_event, on_began };
    struct stores s = { history_new(), examples_new() };
    struct gs_buf file;
    uint64_t ms;

    gs_buf_init(&file, 64u << 20);
    (void)period_read_time(gs_slice(data, size), NOW_S * 1000, &ms);
    (void)frames_read(gs_slice(data, size), &sink, &s);
    for (uint64_t type = 1; type <= 3; type++) {
        gs_buf_clear(&file);
        tally_put_number(&file, type);
        tally_put_bytes(&file, gs_slice(data, size));
        tally_put_number(&file, (uint32_t)gs_hash(data, size, type));
        (void)frames_read(gs_buf_slice(&file), &sink, &s);
    }
    history_tick(s.history, NOW_S, 1024);
    examples_tick(s.examples, NOW_S * 1000);
    gs_buf_clear(&file);
    frames_put_history(&file, s.history);
    examples_save(s.examples, EXAMPLES_ALL, frames_put_request, &file);
    history_free(s.history);
    examples_free(s.examples);
    gs_buf_fini(&file);
    return 0;
}
