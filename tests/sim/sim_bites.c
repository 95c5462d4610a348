/* sim_bites.c - proves that each oracle can fail. Each test breaks one function of the core, or the
 * data that an oracle gets, and expects exactly that oracle to fail. The core is the normal object
 * code; the linker option --wrap (meson.build) replaces the functions. */
#include <string.h>

#include "tests/sim/cases.h"

#include "gossip/core.h"
#include "gossip/sync/digest.h"

enum mutation {
    SOUND,
    LOSES_RACES,      /* keeps no former versions, so lost conflicts disappear */
    LISTS_TOO_FEW,    /* drops conflicts too early */
    NEVER_REFUTES,    /* does not refute claims that it is dead */
    NO_DIGESTS,       /* records that rumors missed never arrive */
    NO_PROBES,        /* sends no probes */
    DEAF,             /* ignores all acks */
    IMPATIENT_DEAF,   /* also declares members dead without a suspicion */
    EXAGGERATES,      /* raises the incarnation of received claims */
    NEVER_OPENS,      /* never sees that its policy equals a peer's */
    SPINS,            /* always reports a deadline in the past */
    FORGETS_ITSELF,   /* its own incarnation falls */
    FALLS_BACK,       /* reports an old version as the current one */
    RESTARTS_UNHEARD, /* ignores announced restarts */
    FORGETS_SILENTLY, /* removes members without an event */
    KEEPS_THE_DEAD,   /* forwards dead members as if they had just died */
};

static enum mutation mutation;

#define WRAP(type, name, ...)                                                                      \
    type __real_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__)

WRAP(struct record_merged, record_merge, struct record *r, struct version *v,
     enum record_origin origin);
WRAP(enum member_merged, member_merge, struct gossip *g, uint64_t now_ms,
     const struct wire_claim *c, const struct source *from);
WRAP(size_t, digest_entries, const struct gossip *g, enum gossip_class class, uint64_t mask,
     struct gs_buf *out);
WRAP(void, digest_queue_records, const struct gossip *g, const struct wire_packet *p,
     enum gossip_class class, struct sync *s);
WRAP(void, probes_tick, struct gossip *g, uint64_t now_ms);
WRAP(uint64_t, probes_deadline_ms, const struct gossip *g);
WRAP(void, probe_recv, struct gossip *g, uint64_t now_ms, uint64_t sender,
     const struct gs_addr *from, const struct wire_probe *p);
WRAP(void, probe_stream_done, struct gossip *g, uint64_t now_ms, uint32_t stream, bool good,
     bool gone);
WRAP(void, member_suspect, struct gossip *g, uint64_t now_ms, struct member *m);
WRAP(bool, wire_next_claim, const struct wire_packet *p, struct wire_claim_at *at,
     struct wire_claim *out);
WRAP(void, readiness_heard, struct gossip *g, uint64_t now_ms, uint32_t flags,
     const uint64_t *roots);
WRAP(void, readiness_exchanged, struct gossip *g);
WRAP(uint64_t, gossip_deadline_ms, const struct gossip *g);
WRAP(struct gossip_node, gossip_self, const struct gossip *g);
WRAP(bool, gossip_next_event, struct gossip *g, struct gossip_event *out);

/* ---- broken functions ---- */

struct record_merged
__wrap_record_merge(struct record *r, struct version *v, enum record_origin origin)
{
    struct record_merged m = __real_record_merge(r, v, origin);

    while ((mutation == LOSES_RACES && r->former_count > 0) ||
           (mutation == LISTS_TOO_FEW && r->former_count > RECORD_HISTORY_MAX / 2)) {
        struct version *lost = r->former[--r->former_count].v;

        m.bytes_freed += version_bytes(lost);
        version_free(lost);
    }
    return m;
}

enum member_merged
__wrap_member_merge(struct gossip *g, uint64_t now_ms, const struct wire_claim *c,
                    const struct source *from)
{
    if (mutation == NEVER_REFUTES && gs_id_eq(&c->id, &g->self))
        return MEMBER_STALE;
    return __real_member_merge(g, now_ms, c, from);
}

size_t
__wrap_digest_entries(const struct gossip *g, enum gossip_class class, uint64_t mask,
                      struct gs_buf *out)
{
    return mutation == NO_DIGESTS && class == GOSSIP_OPERATOR
               ? 0
               : __real_digest_entries(g, class, mask, out);
}

void
__wrap_digest_queue_records(const struct gossip *g, const struct wire_packet *p,
                            enum gossip_class class, struct sync *s)
{
    if (mutation != NO_DIGESTS || class != GOSSIP_OPERATOR)
        __real_digest_queue_records(g, p, class, s);
}

void
__wrap_probes_tick(struct gossip *g, uint64_t now_ms)
{
    if (mutation != NO_PROBES)
        __real_probes_tick(g, now_ms);
}

uint64_t
__wrap_probes_deadline_ms(const struct gossip *g)
{
    return mutation == NO_PROBES ? UINT64_MAX : __real_probes_deadline_ms(g);
}

void
__wrap_probe_recv(struct gossip *g, uint64_t now_ms, uint64_t sender, const struct gs_addr *from,
                  const struct wire_probe *p)
{
    if ((mutation != DEAF && mutation != IMPATIENT_DEAF) || p->type == WIRE_PING)
        __real_probe_recv(g, now_ms, sender, from, p);
}

void
__wrap_probe_stream_done(struct gossip *g, uint64_t now_ms, uint32_t stream, bool good, bool gone)
{
    if (mutation == DEAF || mutation == IMPATIENT_DEAF)
        good = false;
    __real_probe_stream_done(g, now_ms, stream, good, gone);
}

void
__wrap_member_suspect(struct gossip *g, uint64_t now_ms, struct member *m)
{
    if (mutation == IMPATIENT_DEAF)
        member_dead(g, now_ms, m);
    else
        __real_member_suspect(g, now_ms, m);
}

bool
__wrap_wire_next_claim(const struct wire_packet *p, struct wire_claim_at *at,
                       struct wire_claim *out)
{
    bool there = __real_wire_next_claim(p, at, out);

    if (there && mutation == EXAGGERATES)
        out->incarnation++;
    if (there && mutation == KEEPS_THE_DEAD)
        out->age_s = 0;
    if (there && mutation == RESTARTS_UNHEARD)
        out->restarting = false;
    return there;
}

void
__wrap_readiness_heard(struct gossip *g, uint64_t now_ms, uint32_t flags, const uint64_t *roots)
{
    if (mutation != NEVER_OPENS)
        __real_readiness_heard(g, now_ms, flags, roots);
}

void
__wrap_readiness_exchanged(struct gossip *g)
{
    if (mutation != NEVER_OPENS)
        __real_readiness_exchanged(g);
}

uint64_t
__wrap_gossip_deadline_ms(const struct gossip *g)
{
    return mutation == SPINS ? 0 : __real_gossip_deadline_ms(g);
}

/* ---- broken input of the oracles ---- */

struct gossip_node
__wrap_gossip_self(const struct gossip *g)
{
    static unsigned asked;
    struct gossip_node n = __real_gossip_self(g);

    if (mutation == FORGETS_ITSELF && ++asked % 1000 == 0)
        n.incarnation = 0;
    return n;
}

bool
__wrap_gossip_next_event(struct gossip *g, struct gossip_event *out)
{
    bool there = __real_gossip_next_event(g, out);

    while (there && mutation == FORGETS_SILENTLY && out->type == GOSSIP_EVENT_FORGOTTEN)
        there = __real_gossip_next_event(g, out);
    if (there && mutation == FALLS_BACK && out->type == GOSSIP_EVENT_RECORD &&
        out->record.class == GOSSIP_OPERATOR && out->record.version.generation % 4 == 0)
        out->record.version.generation = 1;
    return there;
}

/* ---- cases ---- */

struct bite {
    const char *name;
    enum mutation mutation;
    const char *scenario;
    uint32_t seconds; /* 0: the scenario's default */
    enum oracle_kind oracle;
    uint32_t hosts; /* 0: twelve */
    /* If the seed decides which oracle fails first: further seeds to try. Each must fail. */
    uint32_t more_seeds;
};

static const struct bite bites[] = {
    { "a_lost_race_is_not_listed", LOSES_RACES, "partition", 60, ORACLE_LOST },
    { "a_lost_race_goes_too_soon", LISTS_TOO_FEW, "loss", 60, ORACLE_LOST },
    { "the_suspected_stay_buried", NEVER_REFUTES, "loss", 60, ORACLE_VIEWS },
    { "the_thawed_stay_buried", NEVER_REFUTES, "freeze", 60, ORACLE_DEATH, .more_seeds = 15 },
    { "no_digests_after_a_partition", NO_DIGESTS, "partition", 60, ORACLE_STORES },
    { "no_digests_by_tcp_alone", NO_DIGESTS, "tcp", 30, ORACLE_STORES },
    { "the_killed_are_not_missed", NO_PROBES, "chaos", 20, ORACLE_VIEWS },
    { "suspicions_of_the_well", DEAF, "calm", 60, ORACLE_QUIET },
    { "the_well_are_buried", IMPATIENT_DEAF, "policy", 60, ORACLE_DEATH },
    { "incarnations_nobody_had", EXAGGERATES, "calm", 0, ORACLE_FUTURE },
    { "closed_for_ever", NEVER_OPENS, "calm", 5, ORACLE_CLOSED },
    { "always_due", SPINS, "calm", 0, ORACLE_BOUNDS },
    { "its_own_incarnation_falls", FORGETS_ITSELF, "calm", 60, ORACLE_SELF },
    { "a_version_falls_back", FALLS_BACK, "policy", 0, ORACLE_BACKWARDS },
    { "a_restart_is_a_death", RESTARTS_UNHEARD, "restart", 60, ORACLE_DEATH },
    { "forgotten_without_a_word", FORGETS_SILENTLY, "forget", 0, ORACLE_TOLD, 6 },
    { "the_dead_live_on", KEEPS_THE_DEAD, "forget", 0, ORACLE_VIEWS, 6 },
    { "nothing_was_restarted", SOUND, "restart", 1, ORACLE_VACUOUS },
};

static struct world *
run(const struct bite *b, enum mutation m, uint64_t seed)
{
    struct world *w;

    mutation = m;
    w = scenario_run(&(struct world_options){ .scenario = scenario_find(b->scenario),
                                              .seed = seed,
                                              .hosts = b->hosts ? b->hosts : 12,
                                              .seconds = b->seconds });
    mutation = SOUND;
    return w;
}

static void
test_bites(void **state)
{
    const struct bite *b = *state;
    struct world *w = run(b, b->mutation, 1);

    for (uint32_t i = 0; i < b->more_seeds && w->oracle.failed && w->oracle.first_kind != b->oracle;
         i++) {
        world_free(w);
        w = run(b, b->mutation, 2 + i);
    }
    if (!w->oracle.failed)
        print_error("no oracle failed\n");
    else if (w->oracle.first_kind != b->oracle)
        print_error("another oracle failed: %s\n", w->oracle.first);
    assert_true(w->oracle.failed);
    assert_string_equal(oracle_name(w->oracle.first_kind), oracle_name(b->oracle));
    world_free(w);
}

static bool
is_same_run(const struct bite *a, const struct bite *b)
{
    return strcmp(a->scenario, b->scenario) == 0 && a->seconds == b->seconds &&
           a->hosts == b->hosts;
}

/* The same runs succeed without the broken functions. */
static void
test_sound(void **state)
{
    (void)state;
    for (size_t i = 0; i < GS_COUNT(bites); i++) {
        bool done = bites[i].mutation == SOUND;
        struct world *w;

        for (size_t k = 0; k < i; k++)
            done = done || is_same_run(&bites[k], &bites[i]);
        if (done)
            continue;
        w = run(&bites[i], SOUND, 1);
        if (w->oracle.failed)
            print_error("%s: %s\n", bites[i].scenario, w->oracle.first);
        assert_false(w->oracle.failed);
        world_free(w);
    }
}

int
main(void)
{
    static struct CMUnitTest tests[GS_COUNT(bites) + 1];
    static struct bite copies[GS_COUNT(bites)];
    size_t count = 0;

    for (; count < GS_COUNT(bites); count++) {
        copies[count] = bites[count];
        tests[count] = (struct CMUnitTest){ .name = copies[count].name,
                                            .test_func = test_bites,
                                            .initial_state = &copies[count] };
    }
    tests[count++] = (struct CMUnitTest){ .name = "sound", .test_func = test_sound };
    return _cmocka_run_group_tests("bites", tests, count, NULL, NULL);
}
