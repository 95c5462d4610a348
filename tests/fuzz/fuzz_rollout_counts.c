/* fuzz_rollout_counts.c - the counts that other nodes send to the one that decides a rollout. The
 * judge must reach a verdict on any numbers. */
#include <math.h>

#include "mesh/features/rollout/runs.h"
#include "tests/fuzz/fuzz.h"

#define RUN "0123456789abcdef"
#define STEP 1

static void
decide(const struct run_counts *of)
{
    struct judge_input in = { .percents = { 5, 50 },
                              .step = STEP,
                              .age_ms = of->age_ms,
                              .step_ms = 1000,
                              .max_latency_ms = 100,
                              .answers = of->answers,
                              .members = 3,
                              .versions = { GS_SLICE("v1"), GS_SLICE("v2") } };
    struct verdict v;

    memcpy(in.recent, of->steps[0], sizeof(in.recent));
    memcpy(in.gone, of->gone, sizeof(in.gone));
    memcpy(in.counts, of->steps + 1, (STEP + 1) * sizeof(*of->steps));
    v = judge(&in);
    GS_ASSERT(memchr(v.reason, '\0', sizeof(v.reason)));
    GS_ASSERT(isfinite(judge_unnoticed(&in))); /* it is written as JSON */
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct survey_answer from = { .id = { { 1 } }, .body = gs_slice(data, size) };
    struct runs runs = { NULL };

    runs_add_run(&runs, &(struct rollout){ .run = RUN, .state = ROLLOUT_RUNNING, .step = STEP }, 0,
                 (struct revisions){ 0 });
    runs_add_run(&runs, &(struct rollout){ .run = "pending", .state = ROLLOUT_PENDING }, 0,
                 (struct revisions){ 0 });
    for (size_t at = 0, cost; runs_read(&runs, &from, &at, &cost) == SURVEY_PIECE;)
        GS_ASSERT(at <= size && cost > 0);
    GS_ASSERT(runs_find(&runs, RUN)->answers <= 2); /* a node has one vote */
    decide(runs_find(&runs, RUN));
    runs_fini(&runs);
    return 0;
}
