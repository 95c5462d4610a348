/* end_user.c - connects an exchange to authn.c and authn_edit.c. It supplies the worker's cache of
 * tokens and the snapshot's keys, and remembers the results for the next attempt. */
#include "proxy/authz/end_user.h"

#include <gossamer/base/clock.h>

#include "proxy/exchange/request.h"

void
end_user_verify(struct exchange *x, const struct authz_ruleset *g, struct head *original,
                struct authn_result *out)
{
    struct worker *w = x->worker;
    uint64_t age_ms = (w->loop->now_ns - x->time.started_ns) / 1000000,
             wall_ms = gs_clock_wall_ms();
    struct end_user *u = x->user ? x->user : gs_arena_zalloc(&x->arena, sizeof(*u));

    if (!w->exchanges.tokens)
        w->exchanges.tokens = authn_cache_new(w->opts->seed);
    x->user = u;
    *original = u->claims ? u->with_tokens : x->head;
    original->mcp = x->head.mcp;
    authn_verify(&(struct authn_query){ .ruleset = g,
                                        .head = original,
                                        .sources = w->root->keys,
                                        .cache = w->exchanges.tokens,
                                        .wall_ms = wall_ms > age_ms ? wall_ms - age_ms : 0,
                                        .proofs = u->proofs,
                                        .proof_count = u->proof_count,
                                        .miss = u->miss },
                 out);
    counter_add(&w->counters.jwt_verifications, out->verifications);
    u->miss = out->miss;
    u->offers_login = authn_requires_token(g);
    if (out->fault != JWT_VALID)
        return;
    GS_ASSERT(out->proof_count <= GS_COUNT(u->proofs));
    u->proof_count = out->proof_count;
    memcpy(u->proofs, out->proofs, out->proof_count * sizeof(*u->proofs));
}

uint64_t
end_user_ask_keys(struct exchange *x, const struct authn_result *r)
{
    const struct jwt_sources *all = x->worker->root->keys;
    uint64_t now_ms = x->worker->loop->now_ms;
    struct end_user *u = x->user;
    uint64_t deadline_ms = u->deadline_ms > 0 ? u->deadline_ms : now_ms + JWT_WAIT_MS;

    GS_ASSERT(r->fault != JWT_VALID);
    if (r->source && r->fetch_ms != UINT64_MAX && !atomic_exchange(&r->source->is_wanted, true))
        all->on_wanted(all->arg);
    if (r->fetch_ms >= deadline_ms || now_ms >= deadline_ms)
        return 0;
    counter_add(&x->worker->counters.jwt_waits, u->deadline_ms == 0);
    u->deadline_ms = deadline_ms;
    return deadline_ms - now_ms;
}

bool
end_user_edit(struct exchange *x, const struct authz_ruleset *g, const struct authn_result *r)
{
    const struct authn_edits *claims = authn_find_edits(g, r, &x->arena);

    request_set_claims(x, claims);
    return claims != NULL;
}
