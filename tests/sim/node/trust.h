/* trust.h - what the scenarios about keys and bans share. */
#pragma once

#include "mesh/node/identity/identity.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define ROTATE "/api/v1/keys/rotate"
#define BAN ROTATE "?without="

static inline const struct keychain *
keys_of(const struct mesh *m, uint32_t node)
{
    return &process_identity(m->nodes[node].process)->keychain;
}

static inline bool
has_same_key(const struct mesh *m, uint32_t a, uint32_t b)
{
    return gs_digest_eq(&keys_of(m, a)->keys[0].share.fingerprint,
                        &keys_of(m, b)->keys[0].share.fingerprint);
}

/* Do exactly the first `count` nodes use one key? */
static inline bool
share_key(const struct mesh *m, uint32_t count)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (m->nodes[i].process && (has_same_key(m, 0, i) != (i < count) ||
                                    (i < count && !keychain_uses_newest(keys_of(m, i)))))
            return false;
    }
    return true;
}

static inline void
post(struct mesh *m, uint32_t node, const char *path)
{
    struct apply a = { NULL };

    operator_post(&a, &m->nodes[node], path, "");
    mesh_until(m, a.over);
    expect(m, a.status == 200);
}

static inline void
run_a_while(struct mesh *m, uint32_t most_ms)
{
    mesh_run(m, gs_rng_below(&m->rng, most_ms) * MS);
}

static inline void
restart(struct mesh *m, uint32_t node)
{
    uint32_t starts = m->nodes[node].starts;

    whole_restart(&m->nodes[node]);
    mesh_until(m, m->nodes[node].starts > starts);
}

/* ---- load ---- */

static inline void
post_anywhere(struct mesh *m, struct ask *a)
{
    do {
        a->node = &m->nodes[gs_rng_below(&m->rng, m->node_count)];
    } while (!a->node->process || !process_is_ready(a->node->process));
    a->method = "POST";
    a->body = 100;
    a->how = "late:50";
}

static inline void
get_at_first(struct mesh *m, struct ask *a)
{
    a->node = &m->nodes[0];
}

static inline void
start_load(struct mesh *m, struct load *l, void (*pick)(struct mesh *m, struct ask *a))
{
    converge_within(m, 10 * SECOND);
    *l = (struct load){ m, pick, UINT64_MAX, 400 * MS };
    calls_start(l, 3);
}

/* Only the clients of a node that restarts may find its port closed. */
static inline void
expect_no_failure(struct mesh *m, struct load *l)
{
    l->left = 0;
    calls_wait(l);
    expect(m, m->call_count > 20);
    GS_LIST_EACH(n, &m->calls) {
        const struct call *c = GS_LIST_ENTRY(n, struct call, link);

        if (c->load == l)
            expect(m, (c->status == 200 && !c->cut) ||
                          (c->status == 0 && c->arrived == 0 && c->starts != c->node->starts));
    }
}

/* Retries would hide a refused connection. */
static inline void
expect_no_refusal(struct mesh *m)
{
    for (uint32_t i = 0; i < m->node_count; i++) {
        struct proxy_counters c = node_counters(&m->nodes[i]);

        for (enum reason r = REASON_TLS_PLAINTEXT; r <= REASON_TLS_BUSY; r++)
            expect(m, c.refused[r] == 0);
    }
}

/* Does one of many requests at this node arrive at the instance of the other? */
static inline bool
reaches(struct mesh *m, uint32_t from, uint32_t to)
{
    for (int i = 0; i < 100; i++) {
        const struct call *c = ask(m, &(struct ask){ .node = &m->nodes[from], .how = "late:50" });

        if (c->arrived > 0 && c->arrivals[c->arrived - 1].at->machine->index == to)
            return true;
    }
    return false;
}
