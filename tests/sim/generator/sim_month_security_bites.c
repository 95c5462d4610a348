/* sim_month_security_bites.c - puts faults back that the program once had. The months of
 * month_security.h must find each of them by themselves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "mesh/node/api/preview/predict.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/admin/sets.h"
#include "mesh/node/feature.h"
#include "tests/sim/generator/month_security.h"

#define SEEDS 60 /* one of them must detect the fault */

enum fault {
    SOUND,
    ANY_LOGIN_IS_HEIR, /* to a pruned RequestAuthentication */
    UNSEEN_IS_UNUSED,  /* a policy that selects nothing on this node may be pruned */
    ONLY_SECURITY,     /* a budget or a route may be pruned */
    FORGETS_CARD,
    FORGETS_OLD_CALLERS,
    FORGETS_DEPARTURES,
};

static const struct bite {
    const char *name;
    enum fault fault;
    const char *says; /* a part of the failure */
} bites[] = {
    { "pruned login", ANY_LOGIN_IS_HEIR, "now reaches" },
    { "pruned header", ANY_LOGIN_IS_HEIR, "now forges" },
    { "pruned provider", UNSEEN_IS_UNUSED, "now reaches llm" },
    { "pruned budget", ONLY_SECURITY, "now reaches llm" },
    { "pruned route", ONLY_SECURITY, "now reaches web" },
    { "agent's card", FORGETS_CARD, "may no longer GET /.well-known/agent-card.json" },
    { "old caller", FORGETS_OLD_CALLERS, "may no longer GET /config" },
    { "machine that has left", FORGETS_DEPARTURES, "may no longer" },
};

static enum fault fault;

/* ---- the faults ---- */

typeof(opening_check) __real_opening_check, __wrap_opening_check;
typeof(features_each_departure) __real_features_each_departure, __wrap_features_each_departure;
typeof(json_str) __real_json_str, __wrap_json_str;
extern const char *const __real_predict_start_paths[];
const char *__wrap_predict_start_paths[8]; /* what a suggestion writes into its rule */

/* Only an heir for the whole namespace or mesh counts, because that certainly applies. */
static bool
has_any_login(const struct model_change *c)
{
    for (size_t i = 0; i < c->object_count; i++) {
        const struct policy_object *o = c->objects[i];

        if (o->kind == POLICY_REQUEST_AUTHENTICATION &&
            o->authz.selector.labels.count + o->authz.targets.count == 0)
            return true;
    }
    return false;
}

static bool
is_overlooked(const struct model *m, const struct model_change *c, const struct model_key *k)
{
    struct model_object o;

    if (fault == ONLY_SECURITY)
        return k->kind == POLICY_RATE_LIMIT || k->kind == POLICY_VIRTUAL_SERVICE;
    if (fault == ANY_LOGIN_IS_HEIR)
        return k->kind == POLICY_REQUEST_AUTHENTICATION && has_any_login(c);
    return fault == UNSEEN_IS_UNUSED && model_find_object(m, k->kind, k->ns, k->name, &o) &&
           strcmp(effect_of(m, &o).state, "inactive") == 0;
}

void
__wrap_opening_check(const struct model *m, const struct model_change *c,
                     struct gs_problems *problems)
{
    if (!GS_ALL(i, c->delete_count, is_overlooked(m, c, &c->deletes[i])))
        __real_opening_check(m, c, problems);
}

void
__wrap_features_each_departure(const struct node *n, uint64_t since_ms, departure_cb each,
                               void *arg)
{
    if (fault != FORGETS_DEPARTURES)
        __real_features_each_departure(n, since_ms, each, arg);
}

void
__wrap_json_str(struct json_out *j, const char *text)
{
    __real_json_str(j, fault == FORGETS_OLD_CALLERS && text && strstr(text, "restart them") ? ""
                                                                                            : text);
}

/* ---- the cases ---- */

static struct path_result
run_with(enum fault f, uint64_t seed)
{
    fault = f;
    for (size_t i = 0; __real_predict_start_paths[i]; i++)
        __wrap_predict_start_paths[i] = f == FORGETS_CARD ? "/none" : __real_predict_start_paths[i];
    return month_security_run(seed, NULL);
}

static void
bites_and_only_then(void **state)
{
    const struct bite *b = *state;
    uint64_t seed = 1;

    while (seed <= SEEDS && !strstr(run_with(b->fault, seed).why, b->says))
        seed++;
    print_message("found with seed %u\n", (unsigned)seed);
    assert_true(seed <= SEEDS);
    assert_false(run_with(SOUND, seed).failed);
}

int
main(void)
{
    struct CMUnitTest tests[GS_COUNT(bites)];

    for (size_t i = 0; i < GS_COUNT(bites); i++)
        tests[i] = (struct CMUnitTest){ bites[i].name, bites_and_only_then,
                                        .initial_state = (void *)(uintptr_t)&bites[i] };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
