/* search.c - looks for the workloads in which the mesh does worst against the control.
 *
 *     draw ─▶ keep the worst few ─▶ mutate them ─▶ confirm with fresh seeds ─▶ simplify ─▶ print
 *
 * A collapse needs several parameters to meet, so random workloads rarely show it, and a sum over
 * them hides it. But a workload in which the mesh loses a little often lies beside one in which it
 * loses nearly all. */
#include <inttypes.h>

#include "tests/sim/baseline/baseline.h"

#define KEPT 4
/* The worst of many workloads has usually had bad luck, so only other seeds decide. */
#define CONFIRMING_SEEDS 12
#define SIMPLIFYING_SEEDS 3

struct candidate {
    struct shape shape;
    double harm;
};

struct tally
search_try(const struct shape *shape, uint64_t seed, uint64_t seeds, FILE *trace)
{
    struct tally t = { 0 };

    for (uint64_t i = seed; i < seed + seeds; i++) {
        const struct run *mesh = judge_workload(&t, shape, i, trace);
        /* A client may give up while its response is on the way, which `stat` cannot show. */
        const char *failure =
            mesh->miscounted > mesh->seen[REQUESTS] / 20 ? mesh->miscount : mesh->failure;

        if (!failure[0])
            continue;
        t.broken++;
        (void)printf("FAILED: --shape '%s' --seed %" PRIu64 ": %s\n", shape_text(shape), i,
                     failure);
    }
    return t;
}

static void
print_losses(const struct losses *l, const char *which)
{
    (void)printf("    of %" PRIu64 " calls%s, %" PRIu64 " failed with the mesh and %" PRIu64
                 " without\n",
                 l->calls, which, l->with_mesh, l->without);
}

void
search_print(const struct tally *t)
{
    print_losses(&t->all, "");
    if (t->after.calls > 0)
        print_losses(&t->after, " after the trouble");
}

static struct tally
try_fresh_seeds(struct search *s, const struct shape *shape, uint64_t seeds, struct gs_rng *rng)
{
    struct tally t = search_try(shape, gs_rng_below(rng, 1000000), seeds, NULL);

    s->workloads += seeds;
    s->finds += t.broken;
    return t;
}

static double
harm_of(struct search *s, const struct shape *shape, uint64_t seeds, struct gs_rng *rng)
{
    struct tally t = try_fresh_seeds(s, shape, seeds, rng);

    return judge_harm(&t);
}

/* The shape replaces *c if the mesh does worse in it. One seed is enough to reject it, but a shape
 * that had bad luck once would block its place, so two more seeds decide. */
static void
challenge(struct search *s, struct candidate *c, const struct shape *shape, struct gs_rng *rng)
{
    double harm;

    if (workload_seconds(shape) > SECONDS_MAX)
        return;
    if (harm_of(s, shape, 1, rng) > c->harm && (harm = harm_of(s, shape, 2, rng)) > c->harm)
        *c = (struct candidate){ *shape, harm };
}

/* Gives each parameter its usual value, if most of the harm stays. What is left names the cause. */
static struct shape
simplified(struct search *s, struct shape shape, double harm, struct gs_rng *rng)
{
    struct shape simpler = shape;

    for (size_t at = 0; shape_simplify(&simpler, &at); simpler = shape) {
        if (workload_seconds(&simpler) <= SECONDS_MAX &&
            harm_of(s, &simpler, SIMPLIFYING_SEEDS, rng) > (harm + HARM_MAX) / 2)
            shape = simpler;
    }
    return shape;
}

static void
confirm(struct search *s, struct shape shape, struct gs_rng *rng)
{
    struct tally t = try_fresh_seeds(s, &shape, CONFIRMING_SEEDS, rng), of_simpler;
    struct shape simpler;

    if (judge_harm(&t) <= HARM_MAX)
        return;
    simpler = simplified(s, shape, judge_harm(&t), rng);
    of_simpler = try_fresh_seeds(s, &simpler, CONFIRMING_SEEDS, rng);
    if (judge_harm(&of_simpler) > HARM_MAX) {
        shape = simpler;
        t = of_simpler;
    }
    (void)printf("FOUND %.1f points: --shape '%s'\n", judge_harm(&t), shape_text(&shape));
    search_print(&t);
    s->finds++;
}

void
search_round(struct search *s, uint64_t seed, uint32_t draws)
{
    struct candidate worst[KEPT];
    struct gs_rng rng;

    gs_rng_init(&rng, seed);
    for (uint32_t i = 0; i < draws; i++) {
        struct shape shape = shape_draw(&rng);

        shape.rule = seed % RULES; /* so that the harm of one policy does not hide another's */
        if (i < KEPT)
            worst[i] = (struct candidate){ shape, -100 };
        challenge(s, &worst[i % KEPT], &shape, &rng);
    }
    for (uint32_t i = 0; i < 2 * draws; i++) {
        struct shape shape = worst[i % KEPT].shape;

        shape_mutate(&shape, &rng);
        shape.rule = seed % RULES;
        challenge(s, &worst[i % KEPT], &shape, &rng);
    }
    GS_EACH(const struct candidate, c, worst, KEPT) {
        if (c->harm > HARM_MAX)
            confirm(s, c->shape, &rng);
    }
}
