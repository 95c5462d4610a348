/* workload.c - draws the agents, servers, calls and trouble of one workload from a shape and a
 * seed, and the shapes of the everyday kinds. */
#include <math.h>

#include "tests/sim/baseline/baseline.h"

#define MINUTE (60 * SECOND)
#define WORK_MIN_NS (200 * MS)
#define WORK_MAX_NS (10 * MINUTE)
#define SESSION_CALLS 8 /* a series has at least so many */
#define POLLERS_MAX 20
#define POLL_ROUNDS_MAX 10
#define BURST_FACTOR 6 /* a burst has up to this many times the calls that `load` stands for */
#define BURST_MAX 300
#define CRASHES_IN 32 /* only one in this many unlucky calls crashes a server */

struct drawing {
    struct plan *plan;
    const struct shape *shape;
    struct gs_rng rng;
    uint64_t length_ns; /* about how long the traffic lasts */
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
mean_work_s(const struct shape *s)
{
    return s->work * exp(s->spread * s->spread / 2);
}

/* About how many calls are in flight, unless they have to wait. */
static double
concurrency_of(const struct shape *s)
{
    return s->load * s->places * s->servers;
}

double
workload_seconds(const struct shape *s)
{
    return s->calls * mean_work_s(s) / concurrency_of(s);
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
    double work_ns =
        d->shape->work * SECOND * exp(d->shape->spread * radius * cos(2 * M_PI * fraction(d)));
    double least_ns = fmin(WORK_MIN_NS, d->shape->work * SECOND / 2);

    GS_ASSERT(p->call_count < PLANNED_MAX);
    p->calls[p->call_count] = (struct planned_call){
        .agent = agent,
        .series = p->call_count,
        .delay_ns = delay_ns,
        .work_ns = (uint64_t)fmin(fmax(work_ns, least_ns), WORK_MAX_NS),
        .patience_ns = p->agents[agent].patience_ns,
        .style = style,
    };
    return &p->calls[p->call_count++];
}

/* Adds a call to the newest series. */
static struct planned_call *
add_next_call(struct drawing *d, uint64_t pause_ns)
{
    const struct planned_call *last = &d->plan->calls[d->plan->call_count - 1];
    struct planned_call *c = add_call(d, last->agent, last->style, pause_ns);

    c->series = last->series;
    return c;
}

/* Adds independent calls, which come more often during a surge. It leaves room for long polls. */
static void
add_arrivals(struct drawing *d, enum style style)
{
    const struct shape *s = d->shape;
    double gap_ns = mean_work_s(s) * SECOND / concurrency_of(s), at_ns = 0;

    d->length_ns = (uint64_t)(s->calls * gap_ns);
    while (d->plan->call_count < PLANNED_MAX - POLLERS_MAX * POLL_ROUNDS_MAX &&
           at_ns < (double)d->length_ns) {
        double since = at_ns / (double)d->length_ns - s->from;

        (void)add_call(d, any_agent(d), style, (uint64_t)at_ns);
        at_ns -= log(fraction(d)) * gap_ns / (since >= 0 && since < s->lasts ? s->surge : 1);
    }
}

/* Adds agents that think between their calls. One that pauses exactly as long as a server keeps an
 * idle connection aims at the moment at which that connection is closed. */
static void
add_series(struct drawing *d, enum style style)
{
    const struct shape *s = d->shape;
    double round_s = mean_work_s(s) + s->pause;
    double wanted = round(concurrency_of(s) * round_s / mean_work_s(s));
    uint32_t series = (uint32_t)fmin(fmax(wanted, 1), s->calls / SESSION_CALLS);
    uint64_t pause_ns = (uint64_t)(s->pause * SECOND) - MS / 2;

    d->length_ns = (uint64_t)(s->calls / series * round_s * SECOND);
    for (uint32_t i = 0; i < series; i++) {
        uint32_t agent = any_agent(d);

        (void)add_call(d, agent, style, part_of_length(d, 0, 0.2));
        for (uint32_t k = 1; k < s->calls / series; k++)
            (void)add_next_call(d, pause_ns + between(d, 0, MS / 2));
    }
}

/* An agent asks a few single questions, and then fans out. */
static void
add_bursts(struct drawing *d)
{
    const struct shape *s = d->shape;
    uint32_t largest = (uint32_t)fmin(ceil(BURST_FACTOR * concurrency_of(s)), BURST_MAX);

    while (d->plan->call_count < s->calls) {
        uint32_t agent = any_agent(d), size = between(d, largest / 3, largest);
        uint64_t gap_ns = magnitude(d, 1000, 5 * MS);

        for (uint32_t i = between(d, 0, 4); i > 0; i--) {
            (void)add_call(d, agent, PLAIN, d->length_ns);
            d->length_ns += (uint64_t)(s->work * SECOND);
        }
        for (uint32_t i = 0; i < size; i++)
            (void)add_call(d, agent, PLAIN, d->length_ns += gap_ns);
        d->length_ns += 2 * d->plan->mean_work_ns + magnitude(d, SECOND, MINUTE);
    }
}

/* The first agent also waits for work with long polls, which a server holds for up to a minute. It
 * may end them itself before that, either all at once or one by one. */
static void
add_polls(struct drawing *d)
{
    uint64_t patience_ns = one_in(d, 3) ? 2 * MINUTE : magnitude(d, 5 * SECOND, 25 * SECOND);
    uint32_t rounds = (uint32_t)GS_MIN(d->length_ns / patience_ns + 1, POLL_ROUNDS_MAX);
    bool are_together = one_in(d, 2);

    for (uint32_t pollers = between(d, 2, POLLERS_MAX); pollers > 0; pollers--) {
        uint64_t at_ns = are_together ? 0 : magnitude(d, SECOND, 20 * SECOND);

        for (uint32_t i = 0; i < rounds; i++) {
            struct planned_call *c = i == 0 ? add_call(d, 0, POLL, at_ns) : add_next_call(d, MS);

            c->work_ns = one_in(d, 5) ? magnitude(d, SECOND, MINUTE) : MINUTE;
            c->patience_ns = patience_ns;
        }
    }
}

/* The errands come in addition to the load, at any time. */
static void
add_errands(struct drawing *d)
{
    uint32_t count = d->plan->call_count * d->shape->errands / (10 - d->shape->errands);

    for (; count > 0 && d->plan->call_count < PLANNED_MAX; count--)
        add_call(d, any_agent(d), ERRAND, part_of_length(d, 0, 1))->work_ns = 20 * MS;
}

/* The services of a chain pass only plain calls on. */
static void
draw_calls(struct drawing *d)
{
    enum pace pace = d->shape->pace;
    bool is_chain = d->shape->services > 1;

    if (pace == LOOPS || (pace == SESSIONS && is_chain))
        add_series(d, PLAIN);
    else if (pace == SESSIONS)
        add_series(d, one_in(d, 2) ? MCP_SESSION : A2A_CONVERSATION);
    else if (pace == BURSTS)
        add_bursts(d);
    else
        add_arrivals(d, pace == STREAMS && !is_chain ? STREAM : PLAIN);
    if (pace == POLLS)
        add_polls(d);
    add_errands(d);
}

/* ---- the rest ---- */

static void
draw_parties(struct drawing *d)
{
    const struct shape *s = d->shape;
    struct plan *p = d->plan;

    p->machines = between(d, 2, 3);
    p->workers = one_in(d, 4) ? 2 : 4;
    p->agent_count = between(d, 2, AGENTS_MAX);
    GS_EACH(struct agent, a, p->agents, p->agent_count) {
        a->machine = one_in(d, 2) ? 0 : gs_rng_below(&d->rng, p->machines);
        /* A timeout of 30 s ends just before the rule's, because it has begun earlier. */
        a->patience_ns =
            s->is_mixed && one_in(d, 4) ? WORK_MAX_NS + MINUTE : (uint64_t)(s->patience * SECOND);
        a->keeps_alive = one_in(d, 2);
    }
    if (s->is_mixed && one_in(d, 4))
        p->agents[1].patience_ns = magnitude(d, SECOND, 10 * SECOND);
    p->server_count = s->servers + (s->services - 1) * LINK_SERVERS;
    for (uint32_t i = 0; i < p->server_count; i++) {
        struct planned_server *server = &p->servers[i];

        *server = (struct planned_server){ (i + 1) % p->machines, .places = s->places };
        /* Each of the other services has twice the places of the last one. */
        if (i >= s->servers) {
            server->service = 1 + (i - s->servers) / LINK_SERVERS;
            server->places = 2 * s->places * s->servers / LINK_SERVERS;
        }
    }
}

static void
draw_stalls(struct drawing *d)
{
    struct plan *p = d->plan;

    p->stall_count = between(d, 2, STALLS_MAX);
    for (uint32_t i = 0; i < p->stall_count; i++) {
        struct stall *s = &p->stalls[i];

        s->machine = gs_rng_below(&d->rng, p->machines);
        s->at_ns = i * 2 * SECOND + part_of_length(d, i, i + 1) / p->stall_count;
        s->length_ns = magnitude(d, 100 * MS, 900 * MS);
    }
}

static void
draw_trouble(struct drawing *d)
{
    const struct shape *s = d->shape;
    struct plan *p = d->plan;
    uint32_t first = gs_rng_below(&d->rng, s->servers);
    uint64_t outage_ns = (uint64_t)(s->outage * SECOND);

    for (uint32_t i = 0; i < s->servers; i++) {
        struct planned_server *server = &p->servers[(first + i) % s->servers];

        server->is_troubled = i < s->troubled || s->trouble == THROTTLED;
        if (server->is_troubled && s->trouble == RECOVERING && i > 0) {
            server->lead_ns = i * s->stagger * SECOND;
            outage_ns += s->stagger * SECOND;
        }
    }
    GS_EACH(struct planned_call, c, p->calls, p->call_count)
        c->is_unlucky =
            fraction(d) <= s->share && (s->trouble != CRASHING || one_in(d, CRASHES_IN));
    p->trouble_from_ns = part_of_length(d, s->from, s->from);
    p->trouble_until_ns = UINT64_MAX;
    if (s->trouble == RECOVERING || s->trouble == THROTTLED || s->trouble == PAUSING)
        p->trouble_until_ns = p->trouble_from_ns + outage_ns;
    else if (s->lasts < 1)
        p->trouble_until_ns = p->trouble_from_ns + part_of_length(d, s->lasts, s->lasts);
    p->hang_from_ns = p->trouble_from_ns + part_of_length(d, 0.1, 0.3);
    if (s->trouble == SLOW_LINKS)
        p->link_delay_ns = magnitude(d, 50 * MS, 400 * MS);
    if (s->trouble == STALLS)
        draw_stalls(d);
    if (s->trouble == PAUSING)
        p->stalls[p->stall_count++] =
            (struct stall){ p->servers[first].machine, p->trouble_from_ns, outage_ns };
}

void
workload_draw(struct plan *p, const struct shape *shape, uint64_t seed)
{
    struct drawing d = { .plan = p, .shape = shape };

    *p = (struct plan){ .shape = *shape, .seed = seed };
    p->mean_work_ns = (uint64_t)(mean_work_s(shape) * SECOND);
    gs_rng_init(&d.rng, seed);
    draw_parties(&d);
    draw_calls(&d);
    draw_trouble(&d);
    p->meshed_from_ns = d.length_ns / 10 * shape->unmeshed;
}

/* ---- the everyday kinds ---- */

static double
seconds(struct drawing *d, uint64_t least_ns, uint64_t most_ns)
{
    return (double)magnitude(d, least_ns, most_ns) / SECOND;
}

/* Sets the number of calls, and returns about how many are in flight when the service is busy. */
static double
draw_pace(struct drawing *d, struct shape *s)
{
    double busy_share = mean_work_s(s) / (mean_work_s(s) + s->pause);
    uint32_t count;

    switch ((enum pace)s->pace) {
    case RARE:
        s->calls = 30;
        return mean_work_s(s) / seconds(d, 10 * SECOND, 10 * MINUTE);
    case LOOPS:
        count = one_in(d, 2) ? 1 : between(d, 2, 4);
        s->calls = 80 * count;
        return count * busy_share;
    case STEADY:
    case STREAMS:
        s->calls = 200;
        return mean_work_s(s) / seconds(d, 100 * MS, 3 * SECOND);
    case BURSTS:
        count = (uint32_t)magnitude(d, 8, BURST_MAX);
        s->calls = GS_MIN(12 * count, 400);
        return (double)count / BURST_FACTOR;
    case POLLS:
        s->calls = 100;
        return mean_work_s(s) / seconds(d, 300 * MS, 5 * SECOND);
    case SESSIONS:
        s->calls = 24 * SESSION_CALLS;
        return 24 * busy_share;
    case PACES:
        break;
    }
    GS_UNREACHABLE("pace");
}

struct shape
workload_shape_of(struct kind kind, uint64_t seed)
{
    static const uint32_t idle_s[] = { 2, 5, 5, 75 }; /* gunicorn, uvicorn, Node.js, nginx */
    struct drawing d = { .plan = NULL };
    double concurrency;
    struct shape s;

    GS_ASSERT(shape_parse("is_mixed=yes", &s));
    gs_rng_init(&d.rng,
                ((seed * PACES + kind.pace) * KIND_TROUBLES + kind.trouble) * RULES + kind.rule);
    s.pace = kind.pace;
    s.trouble = kind.trouble;
    s.rule = kind.rule;
    s.work = seconds(&d, 500 * MS, one_in(&d, 8) ? MINUTE : 8 * SECOND);
    s.spread = 0.3 + fraction(&d);
    s.idle = idle_s[gs_rng_below(&d.rng, GS_COUNT(idle_s))];
    s.pause = one_in(&d, 3) ? s.idle : seconds(&d, 100 * MS, 10 * SECOND);
    s.servers = one_in(&d, 3) ? between(&d, 1, SERVERS_MAX) : between(&d, 2, 3);
    concurrency = draw_pace(&d, &s);
    s.places = (uint32_t)ceil((1.3 + 1.7 * fraction(&d)) * concurrency / s.servers);
    s.load = concurrency / (s.places * s.servers);
    s.troubled =
        s.trouble == LIMITED && one_in(&d, 2) ? s.servers : between(&d, 1, 1 + s.servers / 4);
    s.share = s.trouble == FAILING && one_in(&d, 3) ? 1.0 / between(&d, 2, 10) : 1;
    s.from = 0.2 * fraction(&d);
    s.lasts = one_in(&d, 3) ? 0.2 + 0.4 * fraction(&d) : 1;
    s.outage = seconds(&d, 2 * SECOND, MINUTE);
    s.slowdown = between(&d, 3, 10);
    return s;
}
