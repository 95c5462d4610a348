/* workload.c - draws the agents, servers, calls and trouble of one workload from a seed. */
#include <math.h>

#include "tests/sim/baseline/baseline.h"

#define MINUTE (60 * SECOND)
#define WORK_MIN_NS (200 * MS)
#define WORK_MAX_NS (10 * MINUTE)

struct drawing {
    struct plan *plan;
    struct gs_rng rng;
    double median_ns, sigma; /* of the work of a call, which has a log-normal distribution */
    uint64_t length_ns;      /* about how long the traffic lasts */
    double concurrency;      /* about how many calls are in flight when the service is busy */
};

static uint32_t
between(struct drawing *d, uint32_t least, uint32_t most)
{
    return least + gs_rng_below(&d->rng, most - least + 1);
}

static bool
one_in(struct drawing *d, uint32_t n)
{
    return gs_rng_below(&d->rng, n) == 0;
}

static double
fraction(struct drawing *d)
{
    return (gs_rng_below(&d->rng, UINT32_MAX) + 1.0) / UINT32_MAX; /* never 0 */
}

/* Each order of magnitude between the two is equally likely. */
static uint64_t
magnitude(struct drawing *d, uint64_t least, uint64_t most)
{
    return (uint64_t)((double)least * pow((double)most / (double)least, fraction(d)));
}

static uint64_t
part_of_length(struct drawing *d, double least, double most)
{
    return (uint64_t)((double)d->length_ns * (least + (most - least) * fraction(d)));
}

static double
mean_work_ns(const struct drawing *d)
{
    return d->median_ns * exp(d->sigma * d->sigma / 2);
}

/* ---- calls ---- */

static uint32_t
any_agent(struct drawing *d)
{
    return gs_rng_below(&d->rng, d->plan->agent_count);
}

static struct planned_call *
add_call(struct drawing *d, uint32_t agent, enum style style, uint64_t delay_ns)
{
    struct plan *p = d->plan;
    double radius = sqrt(-2 * log(fraction(d))); /* the Box-Muller transform */
    double work_ns = d->median_ns * exp(d->sigma * radius * cos(2 * M_PI * fraction(d)));

    GS_ASSERT(p->call_count < PLANNED_MAX);
    p->calls[p->call_count] = (struct planned_call){
        .agent = agent,
        .chain = p->call_count,
        .delay_ns = delay_ns,
        .work_ns = (uint64_t)fmin(fmax(work_ns, WORK_MIN_NS), WORK_MAX_NS),
        .patience_ns = p->agents[agent].patience_ns,
        .style = style,
    };
    return &p->calls[p->call_count++];
}

/* Adds a call to the newest chain. */
static struct planned_call *
add_next_call(struct drawing *d, uint64_t pause_ns)
{
    const struct planned_call *last = &d->plan->calls[d->plan->call_count - 1];
    struct planned_call *c = add_call(d, last->agent, last->style, pause_ns);

    c->chain = last->chain;
    return c;
}

/* Adds independent calls, with a mean gap of gap_ns. */
static void
add_arrivals(struct drawing *d, uint32_t count, enum style style, uint64_t gap_ns)
{
    for (uint32_t i = 0; i < count; i++) {
        d->length_ns += (uint64_t)(-log(fraction(d)) * (double)gap_ns);
        (void)add_call(d, any_agent(d), style, d->length_ns);
    }
    d->concurrency = mean_work_ns(d) / (double)gap_ns;
}

/* Adds agents that think between their calls. Some pause exactly as long as a server keeps an idle
 * connection, because a reused connection is then closed just as the call arrives. */
static void
add_chains(struct drawing *d, uint32_t chains, uint32_t calls, enum style style)
{
    uint64_t pause_ns =
        one_in(d, 3) ? d->plan->servers[0].idle_ns - MS / 2 : magnitude(d, 100 * MS, 10 * SECOND);
    double round_ns = mean_work_ns(d) + (double)pause_ns;

    d->length_ns = (uint64_t)(calls * round_ns);
    d->concurrency = chains * mean_work_ns(d) / round_ns;
    for (uint32_t i = 0; i < chains; i++) {
        uint32_t agent = any_agent(d);

        (void)add_call(d, agent, style, part_of_length(d, 0, 0.2));
        for (uint32_t k = 1; k < calls; k++)
            (void)add_next_call(d, pause_ns + between(d, 0, MS / 2));
    }
}

/* An agent asks a few single questions, and then fans out. */
static void
add_bursts(struct drawing *d)
{
    uint32_t largest = (uint32_t)magnitude(d, 8, 300);

    for (uint32_t bursts = 0; bursts < 16 && d->plan->call_count < 400; bursts++) {
        uint32_t agent = any_agent(d), size = between(d, largest / 3, largest);
        uint64_t gap_ns = magnitude(d, 1000, 5 * MS);

        for (uint32_t i = between(d, 0, 4); i > 0; i--) {
            (void)add_call(d, agent, PLAIN, d->length_ns);
            d->length_ns += (uint64_t)d->median_ns;
        }
        for (uint32_t i = 0; i < size; i++)
            (void)add_call(d, agent, PLAIN, d->length_ns += gap_ns);
        d->length_ns += (uint64_t)(2 * mean_work_ns(d)) + magnitude(d, SECOND, MINUTE);
    }
    d->concurrency = largest / 6.0;
}

/* The first agent also waits for work with long polls, which a server holds for up to a minute. It
 * may end them itself before that, either all at once or one by one. */
static void
add_polls(struct drawing *d)
{
    uint64_t patience_ns = one_in(d, 3) ? 2 * MINUTE : magnitude(d, 5 * SECOND, 25 * SECOND);
    uint32_t rounds = (uint32_t)GS_MIN(d->length_ns / patience_ns + 1, 10);
    bool are_together = one_in(d, 2);

    for (uint32_t pollers = between(d, 2, 20); pollers > 0; pollers--) {
        uint64_t at_ns = are_together ? 0 : magnitude(d, SECOND, 20 * SECOND);

        for (uint32_t i = 0; i < rounds; i++) {
            struct planned_call *c = i == 0 ? add_call(d, 0, POLL, at_ns) : add_next_call(d, MS);

            c->work_ns = one_in(d, 5) ? magnitude(d, SECOND, MINUTE) : MINUTE;
            c->patience_ns = patience_ns;
        }
    }
}

static void
draw_calls(struct drawing *d)
{
    enum pace pace = d->plan->kind.pace;

    switch (pace) {
    case RARE:
        add_arrivals(d, 30, PLAIN, magnitude(d, 10 * SECOND, 10 * MINUTE));
        break;
    case LOOPS:
        add_chains(d, one_in(d, 2) ? 1 : between(d, 2, 4), 80, PLAIN);
        break;
    case STEADY:
    case STREAMS:
        add_arrivals(d, 200, pace == STREAMS ? STREAM : PLAIN, magnitude(d, 100 * MS, 3 * SECOND));
        break;
    case BURSTS:
        add_bursts(d);
        break;
    case POLLS:
        add_arrivals(d, 100, PLAIN, magnitude(d, 300 * MS, 5 * SECOND));
        add_polls(d);
        break;
    case SESSIONS:
        add_chains(d, 24, 8, one_in(d, 2) ? MCP_SESSION : A2A_CONVERSATION);
        break;
    case PACES:
        GS_UNREACHABLE("pace");
    }
}

/* ---- the rest ---- */

static void
draw_parties(struct drawing *d)
{
    static const uint64_t idle_s[] = { 2, 5, 5, 75 }; /* gunicorn, uvicorn, Node.js, nginx */
    struct plan *p = d->plan;
    uint64_t idle_ns = idle_s[gs_rng_below(&d->rng, GS_COUNT(idle_s))] * SECOND;

    p->machines = between(d, 2, 3);
    p->workers = one_in(d, 4) ? 2 : 4;
    p->agent_count = between(d, 2, AGENTS_MAX);
    p->server_count = one_in(d, 3) ? between(d, 1, SERVERS_MAX) : between(d, 2, 3);
    GS_EACH(struct agent, a, p->agents, p->agent_count) {
        a->machine = one_in(d, 2) ? 0 : gs_rng_below(&d->rng, p->machines);
        /* A timeout of 30 s ends just before the rule's, because it has begun earlier. */
        a->patience_ns = one_in(d, 4) ? WORK_MAX_NS + MINUTE : PER_TRY_NS;
        a->keeps_alive = one_in(d, 2);
    }
    if (one_in(d, 4))
        p->agents[1].patience_ns = magnitude(d, SECOND, 10 * SECOND);
    for (uint32_t i = 0; i < p->server_count; i++)
        p->servers[i] = (struct planned_server){ (i + 1) % p->machines, .idle_ns = idle_ns };
}

static void
draw_trouble(struct drawing *d)
{
    struct plan *p = d->plan;
    uint32_t unlucky = one_in(d, 3) ? between(d, 2, 10) : 1;
    bool are_all_troubled =
        p->kind.trouble == THROTTLED || (p->kind.trouble == LIMITED && one_in(d, 2));

    for (uint32_t i = 0; i < p->server_count; i++)
        p->servers[i].is_troubled = are_all_troubled;
    for (uint32_t i = 0; i <= p->server_count / 4; i++)
        p->servers[gs_rng_below(&d->rng, p->server_count)].is_troubled = true;
    GS_EACH(struct planned_call, c, p->calls, p->call_count)
        c->is_unlucky = one_in(d, unlucky);
    p->trouble_from_ns = part_of_length(d, 0, 0.2);
    p->trouble_until_ns = one_in(d, 3) ? part_of_length(d, 0.3, 0.7) : UINT64_MAX;
    if (p->kind.trouble == RECOVERING || p->kind.trouble == THROTTLED)
        p->trouble_until_ns = p->trouble_from_ns + magnitude(d, 2 * SECOND, MINUTE);
    p->hang_from_ns = p->trouble_from_ns + part_of_length(d, 0.1, 0.3);
    p->slowdown = between(d, 3, 10);
    p->per_second = (uint32_t)ceil(p->servers[0].capacity * (double)SECOND / mean_work_ns(d));
    p->link_delay_ns = p->kind.trouble == SLOW_LINKS ? magnitude(d, 50 * MS, 400 * MS) : 0;
    p->stall_count = p->kind.trouble == STALLS ? between(d, 2, STALLS_MAX) : 0;
    for (uint32_t i = 0; i < p->stall_count; i++) {
        struct stall *s = &p->stalls[i];

        s->machine = gs_rng_below(&d->rng, p->machines);
        s->at_ns = i * 2 * SECOND + part_of_length(d, i, i + 1) / p->stall_count;
        s->length_ns = magnitude(d, 100 * MS, 900 * MS);
    }
}

void
workload_draw(struct plan *p, struct kind kind, uint64_t seed)
{
    struct drawing d = { .plan = p };
    double headroom;

    *p = (struct plan){ .kind = kind, .seed = seed };
    gs_rng_init(&d.rng, ((seed * PACES + kind.pace) * TROUBLES + kind.trouble) * RULES + kind.rule);
    d.median_ns = (double)magnitude(&d, 500 * MS, one_in(&d, 8) ? MINUTE : 8 * SECOND);
    d.sigma = 0.3 + fraction(&d);
    draw_parties(&d);
    draw_calls(&d);
    headroom = 1.3 + 1.7 * fraction(&d);
    GS_EACH(struct planned_server, s, p->servers, p->server_count)
        s->capacity = (uint32_t)ceil(headroom * d.concurrency / p->server_count);
    draw_trouble(&d);
}
