/* limited.c - how fast news spreads although limited nodes only give hints. */
#include "tests/sim/limited.h"

#include <gossamer/base/alloc.h>

#include "gossip/core.h"

#include "tests/sim/keys.h"
#include "tests/sim/scenario.h"
#include "tests/sim/world.h"

#define OBJECTS TRANSACTION_OBJECTS_MAX
#define RELAY_DELAY_MS 3000
#define CROWD_S 20

enum { TAG_POLICY, TAG_KILL, TAG_POWER, TAG_MANY };
enum { TAG_FROZEN };

bool
relays_is_hostile(const struct world *w, const struct host *h)
{
    return w->has_hostile_relays && keys_are_limited(w, h) &&
           (w->options.scenario->group || h->index % 2 == 0);
}

/* The host reports an ack for every node that it was asked to ping. */
static void
forge_acks(struct world *w, struct host *h)
{
    for (size_t i = h->core->probes.relays_end; i-- > 0;) {
        struct probe_relay r = h->core->probes.relays[i];

        if (r.used)
            probe_recv(h->core, host_now_ms(w, h), short_id(&r.target), &r.address,
                       &(struct wire_probe){ .type = WIRE_ACK, .sequence = r.sequence });
    }
}

void
relays_sabotage(struct world *w, struct host *h)
{
    struct rumors *r = &h->core->rumors;

    if (!relays_is_hostile(w, h))
        return;
    if (w->options.scenario->group)
        forge_acks(w, h);
    if (w->options.scenario->group || h->index % 4 == 0) {
        w->dropped_relays += !gs_list_empty(&r->records) || !gs_list_empty(&r->claims);
        while (records_next_unsent(&h->core->records))
            w->dropped_relays++;
        rumors_fini(r);
        r->flush_ms = UINT64_MAX;
    } else if (r->flush_ms <= host_now_ms(w, h) && gs_rng_below(&w->operators, 4) != 0) {
        r->flush_ms = host_now_ms(w, h) + 1 + gs_rng_below(&w->operators, RELAY_DELAY_MS);
        w->delayed_relays++;
    }
}

/* ---- waiting ---- */

static bool
has_policy(const struct world *w, const struct host *h, const struct host *writer)
{
    (void)w;
    return h->core->records.store.roots[GOSSIP_OPERATOR] ==
           writer->core->records.store.roots[GOSSIP_OPERATOR];
}

static bool
sees_dead(const struct world *w, const struct host *h, const struct host *subject)
{
    struct gossip_node n;

    (void)w;
    return gossip_find_node(h->core, &subject->id, &n) && n.state == GOSSIP_DEAD;
}

/* Waits until it holds for all honest hosts. */
static void
expect_all(struct world *w,
           bool (*holds)(const struct world *w, const struct host *h, const struct host *subject),
           const struct host *subject, unsigned tag, uint64_t most_s)
{
    uint64_t since_ns = w->now_ns;

    for (uint32_t i = 0; i < w->count && !w->over; i++) {
        const struct host *h = &w->hosts[i];

        while (h != subject && host_is_up(h) && !relays_is_hostile(w, h) && !w->over &&
               !holds(w, h, subject)) {
            world_run(w, w->now_ns + 5 * SIM_MS);
            if (w->now_ns - since_ns > most_s * SIM_S) {
                oracle_fail(w, ORACLE_VIEWS, "%s lacks the news about %s after %u s", h->name,
                            subject->name, (unsigned)most_s);
                return;
            }
        }
    }
    sample_add(&w->watches.all[tag], w->now_ns - since_ns);
}

/* ---- news ---- */

static void
apply_objects(struct world *w, uint32_t count, size_t bytes, uint64_t most_s)
{
    static char keys[OBJECTS][20], value[4000];
    struct gossip_put_result *results = gs_calloc(OBJECTS, sizeof(*results));
    struct gossip_op *ops = gs_calloc(OBJECTS, sizeof(*ops));
    struct host *h = &w->hosts[gs_rng_below(&w->operators, w->options.full)];

    memcpy(value, &w->now_ns, sizeof(w->now_ns));
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(keys[i], sizeof(keys[i]), "object%u", i);
        ops[i] =
            (struct gossip_op){ GOSSIP_KIND_USER, gs_slice_str(keys[i]), gs_slice(value, bytes) };
    }
    GS_ASSERT(gossip_put(h->core, host_now_ms(w, h), host_wall_ms(w, h), ops, count, results,
                         NULL) == GS_E_OK);
    gs_free(ops);
    gs_free(results);
    host_step(w, h);
    expect_all(w, has_policy, h, TAG_POLICY, most_s);
    world_run(w, w->now_ns + SIM_S);
}

/* An honest limited host, which starts again afterwards. */
static void
kill_host(struct world *w, unsigned tag, uint64_t most_s)
{
    struct host *h;

    do {
        h = &w->hosts[gs_rng_below(&w->operators, w->count)];
    } while (!keys_are_limited(w, h) || relays_is_hostile(w, h));
    if (tag == TAG_POWER)
        fault_power(w, h);
    else
        fault_crash(w, h);
    expect_all(w, sees_dead, h, tag, most_s);
    fault_restart(w, h, FAULT_RESTART_KEPT);
    world_run(w, w->now_ns + 3 * SIM_S);
}

void
limited_run(struct world *w)
{
    apply_objects(w, OBJECTS, 300, 5);
    apply_objects(w, 4, 4000, 5);
    kill_host(w, TAG_KILL, 10);
    kill_host(w, TAG_POWER, 20);
}

void
relays_run(struct world *w)
{
    w->has_hostile_relays = true;
    for (int round = 0; round < 3; round++) {
        apply_objects(w, 1, 300, 11);
        apply_objects(w, 16, round == 1 ? 4000 : 300, 11);
    }
    kill_host(w, TAG_KILL, 30);
    kill_host(w, TAG_POWER, 60);
    w->has_hostile_relays = false;
    if (w->dropped_relays == 0 || w->delayed_relays == 0)
        oracle_fail(w, ORACLE_VIEWS, "the hostile hosts had nothing to drop or delay");
    for (uint32_t i = 0; i < w->count; i++) {
        if (w->hosts[i].core->n.stalls > 0)
            oracle_fail(w, ORACLE_VIEWS, "%s believes that it was stalled", w->hosts[i].name);
    }
}

/* Only the full nodes are left to detect that, and the invite has one place in their rounds. */
void
group_run(struct world *w)
{
    uint64_t since_ns;

    limited_run(w);
    since_ns = w->now_ns;
    for (uint32_t i = w->options.full; i < w->count; i++)
        fault_power(w, &w->hosts[i]);
    for (uint32_t i = w->options.full; i < w->count; i++)
        expect_all(w, sees_dead, &w->hosts[i], TAG_MANY + 1, 30 + w->count);
    sample_add(&w->watches.all[TAG_MANY], w->now_ns - since_ns);
}

void
crowd_run(struct world *w)
{
    w->has_hostile_relays = true;
    fault_freeze(w, &w->hosts[1], 1000 * SIM_S);
    expect_all(w, sees_dead, &w->hosts[1], TAG_FROZEN, CROWD_S);
}

void
crowd_figures(struct world *w, FILE *out)
{
    char text[96];

    (void)fprintf(out, "  %-28s %s\n", "frozen: full nodes know",
                  samples_text(&w->watches.all[TAG_FROZEN], text));
}

void
limited_figures(struct world *w, FILE *out)
{
    static const char *const names[] = { "policy: all have it", "killed: all know",
                                         "power off: all know", "group off: all know" };
    char text[96];

    for (unsigned tag = 0; tag < GS_COUNT(names); tag++)
        (void)fprintf(out, "  %-28s %s\n", names[tag], samples_text(&w->watches.all[tag], text));
}
