/* sim_generator_bites.c - breaks the program on purpose, and each oracle must detect that. Most
 * mutations change the bytes that a node, a client or a server reads, so they do not depend on how
 * the proxy is built. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <gossamer/authz.h>
#include <gossamer/base/alloc.h>
#include <gossamer/spending.h>
#include <gossamer/totals.h>
#include <gossamer/trust.h>

#include "mesh/node/api/overview/overview.h"
#include "mesh/node/api/preview/predict.h"
#include "mesh/node/peers/survey.h"
#include "proxy/agents/budgets/cost.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/origin.h"
#include "proxy/route/secrets.h"
#include "tests/sim/generator/generator.h"
#include "tests/sim/path/end.h"

#define SEEDS 30 /* one of them must detect the mutation */

enum mutation {
    SOUND,
    REPLACES,           /* see `from` and `to` */
    ASSERTS,            /* when a node reads a call */
    LEAKS,              /* a block for each read of a node */
    KEEPS_SECRETS,      /* of the caller */
    MIXES_ACCOUNTS,     /* each stream that names an account gets that of the agent */
    ALLOWS_ALL,         /* ignores AuthorizationPolicy */
    PREDICTS_ALLOWED,   /* for calls that will be denied */
    PREDICTS_UNCHANGED, /* likewise */
    PREDICTS_DENIED,    /* and the reverse */
    CHARGES_LESS,       /* nothing, in fact */
    CHARGES_MORE,       /* three times */
    SHOWS_KEYS,         /* a holder does not mask its key in a provider's error */
    BILLS_NEVER,        /* at a holder */
    BILLS_TWICE,        /* likewise */
    SAVES_LATE,         /* a node keeps its totals in memory for as long as calls arrive */
    LOADS_TWICE,        /* the totals that a killed node has saved */
    HIDES_GAPS,         /* in `gossamer cost` */
    ASKS_NOBODY,        /* a view has only what its own node has seen */
    KEEPS_COUNTING,     /* one request too many */
};

static const struct bite {
    const char *name;
    enum oracle oracle;
    const char *says; /* a part of the failure */
    enum mutation mutation;
    /* For REPLACES: whoever reads the first text gets the second. A ? stands for any byte. */
    const char *from, *to;
} bites[] = {
    { "assertion", ORACLE_ASSERTION, "sim_generator_bites.c", ASSERTS },
    { "request", ORACLE_BODY, "another body than the client", REPLACES, "\"input\"", "\"inpvt\"" },
    { "response", ORACLE_BODY, "has sent another body", REPLACES, "\"usage\"", "\"vsage\"" },
    { "too short", ORACLE_BODY, "bytes after", REPLACES, "length: 1??\r\n\r\ngossamer",
      "length: 100" },
    { "too long", ORACLE_BODY, "too large", REPLACES, "length: 22\r\n\r\n{ \"pad", "length: 23" },
    { "crossed", ORACLE_BODY, "to another call", REPLACES, "x-call: 1??\r\nx-del", "x-call: 2" },
    { "target's key", ORACLE_KEY, "got the key of", REPLACES, "key-of-90", "key-of-91" },
    { "unmasked key", ORACLE_KEY, "the client got", REPLACES, "\"the key **************",
      "\"the key secret-key-of-" },
    { "caller's key", ORACLE_KEY, "the caller's key", KEEPS_SECRETS },
    { "holder's key", ORACLE_KEY, "to another node", SHOWS_KEYS },
    { "identity", ORACLE_IDENTITY, "sa/helper", MIXES_ACCOUNTS },
    { "denied", ORACLE_DENIED, "forbidden-", ALLOWS_ALL },
    { "wrongly allowed", ORACLE_PREVIEW, "has allowed", PREDICTS_ALLOWED },
    { "wrongly unchanged", ORACLE_PREVIEW, "has allowed", PREDICTS_UNCHANGED },
    { "wrongly denied", ORACLE_PREVIEW, "has denied", PREDICTS_DENIED },
    { "charged less", ORACLE_BUDGET, "was charged 0", CHARGES_LESS },
    { "charged more", ORACLE_BUDGET, "was charged 30000", CHARGES_MORE },
    { "never billed", ORACLE_BILL, "too few", BILLS_NEVER },
    { "billed twice", ORACLE_BILL, "too many", BILLS_TWICE },
    { "lost in a kill", ORACLE_BILL, "too few", SAVES_LATE },
    { "billed again after a kill", ORACLE_BILL, "too many", LOADS_TWICE },
    { "hidden gap", ORACLE_BILL, "names no gap", HIDES_GAPS },
    { "copied twice", ORACLE_FAN_OUT, "copy of a copy", REPLACES, "x-request-id: call",
      "x-gossamer-mirror:" },
    { "served often", ORACLE_FAN_OUT, "was served", REPLACES, "x-call: 1??\r\nx-req",
      "x-call: 100" },
    { "memory", ORACLE_MEMORY, "has allocated", LEAKS },
    { "open request", ORACLE_REST, "counts 1 requests", KEEPS_COUNTING },
    { "own view", ORACLE_VIEWS, "differs", ASKS_NOBODY },
    { "refused policy", ORACLE_GRAMMAR, "apply", REPLACES, "spec: {", "spek: {" },
};

static struct bite sound;
static const struct bite *bite = &sound;

/* ---- the mutations ---- */

static void
edit(char *bytes, size_t len)
{
    size_t from_len = strlen(bite->from), k;

    for (size_t at = 0; at + from_len <= len; at++) {
        for (k = 0; k < from_len && (bite->from[k] == '?' || bite->from[k] == bytes[at + k]);)
            k++;
        if (k == from_len)
            memcpy(bytes + at, bite->to, strlen(bite->to));
    }
}

WRAP(size_t, end_read, struct tcp_end *e, char *out, size_t max)
{
    size_t len = __real_end_read(e, out, max);
    bool is_outside = run.mesh && machines.loop == run.mesh->outside[e->machine->index];

    if (bite->mutation == REPLACES && (is_outside || bite->oracle == ORACLE_GRAMMAR))
        edit(out, len);
    if (bite->mutation == LEAKS && !is_outside)
        (void)gs_alloc(65536);
    GS_ASSERT(bite->mutation != ASSERTS || run.outcome->calls == 0);
    return len;
}

WRAP(void, secrets_remove, struct head *h, struct gs_arena *arena)
{
    if (bite->mutation != KEEPS_SECRETS)
        __real_secrets_remove(h, arena);
}

WRAP(struct gs_slice, trust_account_principal, const struct trust *t, const struct trust_peer *p,
     struct gs_slice account, char *out)
{
    return __real_trust_account_principal(
        t, p, bite->mutation == MIXES_ACCOUNTS ? GS_SLICE("default/agent") : account, out);
}

WRAP(struct authz_decision, authz_decide, const struct authz_ruleset *g,
     const struct authz_source *from, struct gs_slice domain, const struct head *h)
{
    struct authz_decision d = __real_authz_decide(g, from, domain, h);

    if (bite->mutation == ALLOWS_ALL)
        d.enforced.result = AUTHZ_ALLOWED;
    return d;
}

WRAP(struct prediction, predict_change, struct predictor *p, const struct seen_call *c)
{
    struct prediction is = __real_predict_change(p, c);

    if (bite->mutation == PREDICTS_ALLOWED && is.result <= PREDICT_UNKNOWN)
        return (struct prediction){ PREDICT_ALLOWED };
    if (bite->mutation == PREDICTS_UNCHANGED && is.result <= PREDICT_UNKNOWN)
        return (struct prediction){ PREDICT_UNCHANGED };
    if (bite->mutation == PREDICTS_DENIED && is.result == PREDICT_ALLOWED)
        return (struct prediction){ PREDICT_DENIED, .why = "" };
    return is;
}

WRAP(void, spending_settle, struct spending_charge *c, struct spending_cost cost)
{
    cost.counted.tokens *= bite->mutation == CHARGES_LESS   ? 0
                           : bite->mutation == CHARGES_MORE ? 3
                                                            : 1;
    __real_spending_settle(c, cost);
}

WRAP(void, origin_mask_keys, const struct exchange *x, struct key_mask *m)
{
    if (bite->mutation != SHOWS_KEYS || !exchange_is_at_holder(x))
        __real_origin_mask_keys(x, m);
}

WRAP(void, cost_count, struct exchange *x, const struct model_use *u, struct stat_model *m)
{
    if (bite->mutation != BILLS_NEVER || !exchange_is_at_holder(x))
        __real_cost_count(x, u, m);
    if (bite->mutation == BILLS_TWICE && exchange_is_at_holder(x))
        __real_cost_count(x, u, m);
}

WRAP(struct totals, node_take_spent, struct node *n, struct gs_wake *on_next)
{
    bool has_calls = run.outcome->calls > 0 &&
                     machines.now_ns < request_find(run.outcome->calls)->started_ns + SECOND;
    struct totals none;

    if (bite->mutation != SAVES_LATE || !has_calls)
        return __real_node_take_spent(n, on_next);
    totals_init(&none, 1, 0);
    return none;
}

WRAP(void, ledger_load, void *self, struct gs_slice bytes, bool is_saved)
{
    __real_ledger_load(self, bytes, is_saved);
    if (bite->mutation == LOADS_TWICE)
        __real_ledger_load(self, bytes, is_saved);
}

WRAP(void, survey_put_missing, struct json_out *j, struct gs_slice node, const char *why)
{
    if (bite->mutation != HIDES_GAPS)
        __real_survey_put_missing(j, node, why);
}

WRAP(void, proxy_counters, const struct proxy *p, struct proxy_counters *out)
{
    __real_proxy_counters(p, out);
    out->exchanges_open += bite->mutation == KEEPS_COUNTING;
}

WRAP(void, overview_gather, struct node *n, struct admin_call *call,
     const struct report_question *q, bool is_local, overview_cb done, void *arg)
{
    __real_overview_gather(n, call, q, is_local || bite->mutation == ASKS_NOBODY, done, arg);
}

/* ---- the cases ---- */

static struct outcome outcome;

/* A holder rarely passes on an error that quotes its key, because many features make the call end
 * in another way. So that mutation runs with only these. */
static uint64_t
features_for_quoted_keys(void)
{
    return grammar_feature(GS_SLICE("external")) | grammar_feature(GS_SLICE("holders")) |
           grammar_feature(GS_SLICE("keys")) | grammar_feature(GS_SLICE("errors")) |
           grammar_feature(GS_SLICE("chat"));
}

/* The bill covers only the model calls of a service that has been shared all along, and a kill
 * loses tokens only if its holder has just served one. Few seeds have that among all features. */
static uint64_t
features_for_kills(void)
{
    return grammar_feature(GS_SLICE("external")) | grammar_feature(GS_SLICE("holders")) |
           grammar_feature(GS_SLICE("kills")) | grammar_feature(GS_SLICE("chat"));
}

static uint64_t
features_left_out(const struct bite *b)
{
    uint64_t kills = grammar_feature(GS_SLICE("kills"));

    if (b->mutation == BILLS_NEVER || b->mutation == BILLS_TWICE)
        return ~features_for_kills() | kills;
    if (b->oracle == ORACLE_BILL)
        return ~features_for_kills();
    if (b->mutation == SHOWS_KEYS)
        return ~features_for_quoted_keys();
    return grammar_feature(GS_SLICE("large_bodies")) | kills;
}

static bool
shows(const struct outcome *o, const struct bite *b)
{
    return strstr(o->failures[b->oracle], b->says) != NULL;
}

static bool
fails(const struct bite *b, uint64_t seed)
{
    bite = b;
    generator_run(&(struct options){ seed, features_left_out(b) }, &outcome);
    bite = &sound;
    return shows(&outcome, b);
}

/* Most mutations are found with the same few seeds, so each run without one is made once. */
static const struct outcome *
sound_outcome(uint64_t seed, uint64_t without)
{
    static struct {
        struct options options;
        struct outcome outcome;
    } known[GS_COUNT(bites)];
    static size_t count;

    for (size_t i = 0; i < count; i++) {
        if (known[i].options.seed == seed && known[i].options.without == without)
            return &known[i].outcome;
    }
    known[count].options = (struct options){ seed, without };
    generator_run(&known[count].options, &known[count].outcome);
    return &known[count++].outcome;
}

static void
bites_and_only_then(void **state)
{
    const struct bite *b = *state;
    uint64_t seed = 1;

    while (seed <= SEEDS && !fails(b, seed))
        seed++;
    print_message("found with seed %u\n", (unsigned)seed);
    assert_true(seed <= SEEDS);
    assert_false(shows(sound_outcome(seed, features_left_out(b)), b));
}

static void
a_seed_replays(void **state)
{
    static struct outcome again;

    (void)state;
    for (uint64_t seed = 1; seed <= 3; seed++) {
        generator_run(&(struct options){ seed }, &outcome);
        generator_run(&(struct options){ seed }, &again);
        assert_memory_equal(&outcome, &again, sizeof(again));
    }
}

int
main(void)
{
    struct CMUnitTest tests[1 + GS_COUNT(bites)] = { cmocka_unit_test(a_seed_replays) };

    grammar_load();
    for (size_t i = 0; i < GS_COUNT(bites); i++)
        tests[1 + i] = (struct CMUnitTest){ bites[i].name, bites_and_only_then,
                                            .initial_state = (void *)(uintptr_t)&bites[i] };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
