/* budgets.c - exchanges the shares of spending.h with other nodes. A *share* is what one process
 * has charged to one account. Start reading at budgets_on_event().
 *
 *     workers ─▶ spending ─▶ record "usage", and "usage/25" ...: the shares of this process
 *                  ▲    └──▶ records "usage/1" ...: shares that no live node has in a record
 *                  └── the records of all nodes, which mesh.state has, too
 *
 * Gossip drops the records of a process that has ended, and of a node that has left. Their usage
 * must still count until the window ends, and all nodes still have those shares in memory. So each
 * node waits a random time, and then publishes the shares that are still in no record. That is
 * called *keeping* them. A share is *covered* if a live node has it in a record, so usually only
 * the first node keeps it.
 *
 * Each site (site.h) has its own budgets, so the records of other sites are never merged.
 *
 * A limited node has only the record "usage". There, it also keeps the shares of its own former
 * processes. While no full node is up, it does the same for the stopped nodes of its invite.
 *
 * The accounts of users are not in records. They go to the keepers: see take_report(). */
#include "mesh/features/budgets/budgets.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/spending.h>

#include "mesh/model/records/codec.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"
#include "mesh/model/config/config.h"

/* The most records that one node publishes: the first of its own shares, the kept shares, and the
 * rest of its own. */
#define RECORDS (SPENDING_OWN_RECORDS + SPENDING_KEPT_RECORDS)
#define KEY_BYTES 16
#define SOON_MS 500
#define LATER_MS 10000
/* When a process has ended, another node must publish that process's usage of the budgets again,
 * which is called keeping its shares. A node waits KEEP_AFTER_MS plus a random time before that, so
 * that usually only one node does it. The range of the random time grows by KEEP_SPREAD_MS for each
 * member. */
#define KEEP_AFTER_MS 1000
#define KEEP_SPREAD_MS 100
#define KEEP_SPREAD_MAX_MS 10000
#define SAVE_MS 10000
#define SWEEP_MS 60000
#define COUNT_MS 10       /* so that the nodes are counted once for many events */
#define FAST_FOR_MS 60000 /* how long a node reports at the fast pace after it has charged a user */
/* When a node leaves the mesh, its gossip record with its usage of the budgets is withdrawn. If the
 * node has just updated that record, it first waits this long, so that the update can reach the
 * other nodes. */
#define SPREAD_MS 300
/* The last charges of a drained process may follow the news that it has no more requests. Until
 * then, its reservations stand in for them. */
#define LAST_CHARGES_MS 2000

struct backlog {
    uint64_t invite;       /* terms_share() */
    uint64_t first, count; /* the position of the first change, and how many have followed */
};

struct old_watch { /* in its list while older processes drain */
    struct instance_watch watch;
    struct gs_timer ended;
    struct budgets *budgets;
};

struct writer {
    struct gs_id id;
    /* The node's gossip records, to which we hold references. An entry whose `source` is NULL is
     * unused. */
    struct gossip_record records[RECORDS];
    /* One of the records is not merged yet, because we did not know what this node's invite allows
     * (its terms), or because those terms did not allow the record. */
    bool has_unfit;
};

static struct gs_slice
key_of(unsigned index, char out[static KEY_BYTES])
{
    (void)snprintf(out, KEY_BYTES, index == 0 ? "usage" : "usage/%u", index);
    return gs_slice_str(out);
}

static bool
has_own_shares(unsigned index)
{
    return index == 0 || index > SPENDING_KEPT_RECORDS;
}

static void
arm_once(struct budgets *b, struct gs_timer *t, uint64_t after_ms)
{
    if (b->wake && !gs_timer_armed(t))
        gs_loop_arm(b->node->loop, t, after_ms);
}

static bool
is_limited(const struct budgets *b)
{
    return terms_are_limited(&b->node->config->invite);
}

/* Returns true if the node that wrote this record is allowed to publish it. A full node may publish
 * any record, and a limited node only what the terms of its invite allow. `terms` is NULL if we do
 * not know the writer yet, or if it is in another site, and the result is then false. */
static bool
fits(const struct terms *terms, unsigned index, const struct gossip_record *r)
{
    return terms && (!terms_are_limited(terms) ||
                     (index == 0 && spending_fits(r->value, terms, &r->version.writer)));
}

/* Returns the terms of another node, or NULL if it is not known to be in our site. */
static const struct terms *
terms_of(const struct budgets *b, const struct gs_id *id)
{
    return model_node_is_in_site(b->node->model, id) ? model_node_terms(b->node->model, id) : NULL;
}

/* Like terms_of(), for an event that the model has not seen yet. */
static const struct terms *
announced_terms(const struct budgets *b, const struct gossip_node *g)
{
    struct codec_meta meta;
    GS_ARENA_LOCAL(arena, 512);
    struct site_place place =
        codec_place(codec_read_meta(g->meta, &arena, &meta) == GS_E_OK ? &meta : NULL, &g->terms);

    return !place.site[0] || strcmp(place.site, b->node->config->site) == 0 ? &g->terms : NULL;
}

/* ---- what a limited node may charge ---- */

struct claimant {
    const struct budgets *budgets;
    const struct terms *terms;
    const struct gs_id *id;
};

/* Can the budget with this id apply to a caller on the limited node? Of a budget's conditions, only
 * the caller and its namespace depend on the invite. The node chooses labels and headers freely.
 * A budget that is not in effect gets no share, or a node could plant one before the policy. */
static bool
may_charge(void *claimant, uint64_t id)
{
    const struct claimant *c = claimant;
    const struct rate_limit *l = budgets_find(c->budgets, id);
    bool may_match = l && l->match_count == 0;

    for (uint32_t i = 0; l && !may_match && i < l->match_count; i++)
        may_match = l->matches[i].source_ns.len == 0 ||
                    terms_list_namespace(c->terms, l->matches[i].source_ns);
    return may_match && (l->caller.len == 0 || terms_allow_caller(c->terms, c->id, l->caller));
}

/* Merges a record that fits() its writer's terms. An honest limited node may have charged a budget
 * of other callers too, for a client that it could not identify. So such a share is skipped, and
 * the rest of the record still counts. */
static bool
merge(struct budgets *b, const struct terms *terms, const struct gossip_record *r)
{
    bool is_claim = terms_are_limited(terms) && !gs_id_eq(&r->version.writer, &b->node->id);

    return spending_merge_if(b->node->spending, r->value, is_claim ? may_charge : NULL,
                             &(struct claimant){ b, terms, &r->version.writer });
}

static uint64_t
source_of_invite(const struct terms *t)
{
    return spending_source(t, 0);
}

/* A ban removes what an invite has claimed. Returns whether any share has become void. */
static bool
void_banned(struct budgets *b, bool with_values)
{
    struct invite_bans bans = invites_banned(b->node->identity, source_of_invite);
    bool has_changed = bans.count > 0 && gs_fsm_is(&b->node->phase, NODE_READY) &&
                       spending_void(b->node->spending, with_values, &bans);

    gs_free(bans.items);
    return has_changed;
}

/* ---- users ---- */

/* A node that has charged nobody still reports, because the responses have the users who are
 * finished. */
static enum keepers_pace
prepare_reports(struct keepers *k)
{
    struct budgets *b = GS_CONTAINER(k, struct budgets, keepers);

    if (spending_take_value_news(b->node->spending)) {
        b->fast_until_ms = b->node->loop->now_ms + FAST_FOR_MS;
        budget_events_look_soon(b);
        mesh_clock_on_use(&b->clock);
        arm_once(b, &b->sweep, SWEEP_MS);
    }
    if (b->node->loop->now_ms < b->fast_until_ms)
        return KEEPERS_FAST;
    return b->has_users ? KEEPERS_SLOW : KEEPERS_OFF;
}

static bool
write_report(struct keepers *k, uint64_t *position, struct gs_buf *out)
{
    return spending_write_report(k->node->spending, position, out);
}

static uint64_t
allowance_of(void *claimant, uint64_t id)
{
    const struct rate_limit *l = budgets_find(((struct claimant *)claimant)->budgets, id);

    return l ? l->allowance : UINT64_MAX;
}

/* This node passes on what a limited node reports, in one queue with its own shares. So that a
 * flood cannot delay those, it counts the changes of each invite that no keeper has got yet. */
static struct backlog *
backlog_of(struct budgets *b, const struct terms *terms)
{
    for (size_t i = b->backlogs.count; i-- > 0;) {
        struct backlog *l = &b->backlogs.items[i];

        if (l->count == 0 || keepers_have_passed(&b->keepers, l->first))
            GS_VEC_REMOVE(&b->backlogs, i);
        else if (l->invite == terms_share(terms))
            return l;
    }
    *GS_VEC_PUSH(&b->backlogs) =
        (struct backlog){ terms_share(terms),
                          spending_counters(b->node->spending).value_changes + 1 };
    return &b->backlogs.items[b->backlogs.count - 1];
}

static bool
take_report(struct keepers *k, struct keepers_report *r)
{
    bool is_question = k->topic->needs == META_ANSWERS;
    struct budgets *b = is_question ? GS_CONTAINER(k, struct budgets, asks.keepers)
                                    : GS_CONTAINER(k, struct budgets, keepers);
    struct claimant c = { b, r->limited ? &r->limited->terms : NULL,
                          r->limited ? &r->limited->id : NULL };
    struct spending_reporter from = { c.terms, c.id, may_charge, allowance_of, &c };
    struct backlog *backlog = c.terms ? backlog_of(b, c.terms) : &(struct backlog){ 0 };
    uint64_t before = spending_counters(k->node->spending).value_changes;

    if (backlog->count > KEEPERS_INVITE_BACKLOG_MAX) {
        keepers_hurry(&b->keepers);
        return false;
    }
    if (is_question) {
        b->malformed += !spending_answer(k->node->spending, r->bytes, &from, &r->response);
        arm_once(b, &b->renew, SPENDING_RENEW_MS);
    } else {
        b->malformed +=
            !spending_take_report(k->node->spending, r->bytes, &from, &r->heard, &r->response);
    }
    backlog->count += spending_counters(k->node->spending).value_changes - before;
    if (spending_counters(k->node->spending).value_changes > before)
        budget_events_look_soon(b);
    mesh_clock_check(&b->clock);
    arm_once(b, &b->sweep, SWEEP_MS);
    return true;
}

static void
hear_sums(struct keepers *k, struct gs_slice sums)
{
    struct budgets *b = GS_CONTAINER(k, struct budgets, keepers);

    if (spending_merge_sums(k->node->spending, sums) > 0) {
        mesh_clock_check(&b->clock);
        arm_once(b, &b->sweep, SWEEP_MS);
    }
}

static const struct keepers_topic users = { "/api/v1/user-report", prepare_reports, write_report,
                                            take_report, hear_sums };

/* ---- this node's records ---- */

/* Publishes the record with this index, unless it is empty and was empty before. Frees the
 * buffer. */
static void
write_record(struct budgets *b, unsigned index, struct gs_buf *value)
{
    char key[KEY_BYTES];

    GS_ASSERT(index < RECORDS && value->len <= RECORD_VALUE_MAX);
    GS_ASSERT(index == 0 || !is_limited(b)); /* a limited node publishes only record 0 */
    if (value->len > 0 || (b->written & UINT64_C(1) << index))
        node_records_put_own(b->node, BUDGETS_RECORD_KIND, key_of(index, key), gs_buf_slice(value));
    b->written =
        value->len > 0 ? b->written | UINT64_C(1) << index : b->written & ~(UINT64_C(1) << index);
    gs_buf_fini(value);
}

static void
publish(struct budgets *b)
{
    unsigned count = is_limited(b) ? 1 : SPENDING_OWN_RECORDS;
    struct gs_buf values[SPENDING_OWN_RECORDS];

    gs_loop_disarm(b->node->loop, &b->publish);
    b->published_ms = b->node->loop->now_ms;
    budget_events_look_soon(b);
    for (unsigned i = 0; i < count; i++)
        gs_buf_init(&values[i], 2 * RECORD_VALUE_MAX);
    spending_write_own(b->node->spending, &b->node->config->invite, values, count);
    b->own_records = 0;
    for (unsigned i = 0; i < count; i++) {
        b->own_records += values[i].len > 0;
        write_record(b, i == 0 ? 0 : SPENDING_KEPT_RECORDS + i, &values[i]);
    }
}

static void
on_publish(struct gs_timer *t)
{
    publish(GS_CONTAINER(t, struct budgets, publish));
}

static void
publish_restored(struct budgets *b)
{
    if (!spending_take_restored(b->node->spending, &b->node->config->invite, &b->node->id))
        return;
    arm_once(b, &b->keep, 0);
    arm_once(b, &b->sweep, SWEEP_MS);
    keepers_hurry(&b->keepers);
}

static void
on_news(void *arg)
{
    struct budgets *b = arg;
    struct gs_loop *loop = b->node->loop;
    enum spending_news news = spending_news(b->node->spending);
    uint64_t soon_ms = SOON_MS * (uint64_t)(b->own_records ?: 1); /* it sends a record in SOON_MS */
    uint64_t due_ms =
        b->published_ms + (news == SPENDING_LARGE_NEWS || b->is_stopping ? soon_ms : LATER_MS);

    publish_restored(b);
    asks_on_news(&b->asks);
    arm_once(b, &b->renew, SPENDING_RENEW_MS);
    if (b->has_users)
        keepers_hurry(&b->keepers);
    if (news == SPENDING_NO_NEWS || !b->wake)
        return;
    budget_events_look_soon(b);
    if (b->published_ms == 0 || due_ms <= loop->now_ms)
        publish(b);
    else
        gs_loop_arm(loop, &b->publish, due_ms - loop->now_ms);
    mesh_clock_on_use(&b->clock);
    arm_once(b, &b->sweep, SWEEP_MS);
}

/* Returns true if the node with this id might be alive. A member that was restored from the state
 * file counts as alive until it is found dead. */
static bool
may_be_live(const struct budgets *b, const struct gs_id *id)
{
    const struct roster_node *r = roster_find(b->node->peers.members, id);

    return r && (r->state == GOSSIP_UNKNOWN || gossip_is_live(r->state));
}

/* A full node that returns believes a limited node only about that node's own invite. So if none is
 * up to keep the shares of a machine that has stopped, the other machines of its invite must. They
 * also do so if the machine says that it has reached no full node, because one may be back before
 * that machine counts as dead. */
static void
inherit_from_stopped(struct budgets *b)
{
    const struct node *n = b->node;
    const struct roster_node *r;
    bool has_keeper = false;

    for (size_t at = 0; !has_keeper && roster_next(n->peers.members, &at, &r);)
        has_keeper =
            gossip_is_live(r->state) && !terms_are_limited(&r->terms) && !r->is_in_other_site;
    GS_VEC_EACH_POINTER(const struct writer, w, &b->writers) {
        bool is_orphan = !has_keeper && !may_be_live(b, &w->id);

        r = roster_find(n->peers.members, &w->id);
        if (!w->has_unfit && (is_orphan || (r && (r->features & META_HOLDS_COUNTS))))
            spending_inherit(n->spending, w->records[0].value, &n->config->invite, &n->id);
    }
}

/* Publishes the shares (what one process has charged to one account) that no live node has in a
 * gossip record. If two nodes publish the same share in this way, the one with the higher id drops
 * it. */
static void
write_kept(struct budgets *b)
{
    struct spending *s = b->node->spending;
    struct gs_buf values[SPENDING_KEPT_RECORDS];

    (void)void_banned(b, false); /* another node may have passed on shares after the ban */
    if (is_limited(b)) {
        inherit_from_stopped(b);
        publish(b);
        return;
    }
    if (spending_news(s) != SPENDING_NO_NEWS)
        publish(b); /* a refund must not get ahead of its charge */
    if (b->node->old_processes == 0)
        (void)spending_fold(s, false);
    spending_uncover(s);
    GS_VEC_EACH_POINTER(const struct writer, w, &b->writers) {
        bool is_lower = memcmp(&w->id, &b->node->id, sizeof(w->id)) < 0;
        enum spending_cover kept = is_lower ? SPENDING_COVERED : SPENDING_COVERED_FOR_NOW;

        for (unsigned k = 0; k < RECORDS && !w->has_unfit && may_be_live(b, &w->id); k++)
            spending_cover(s, w->records[k].value,
                           has_own_shares(k) ? SPENDING_COVERED_BY_OWNER : kept);
    }
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++)
        gs_buf_init(&values[i], 2 * RECORD_VALUE_MAX);
    spending_write_kept(s, b->node->loop->now_ms, values);
    for (unsigned i = 0; i < SPENDING_KEPT_RECORDS; i++)
        write_record(b, 1 + i, &values[i]);
}

void
budgets_keep(struct budgets *b)
{
    gs_loop_disarm(b->node->loop, &b->keep);
    if (b->wake && b->node->duty != NODE_RETIRED)
        write_kept(b);
}

static void
on_keep(struct gs_timer *t)
{
    budgets_keep(GS_CONTAINER(t, struct budgets, keep));
}

static void
keep_later(struct budgets *b)
{
    uint32_t spread_ms = KEEP_AFTER_MS;
    const struct roster_node *r;

    for (size_t at = 0;
         spread_ms < KEEP_SPREAD_MAX_MS && roster_next(b->node->peers.members, &at, &r);)
        spread_ms += KEEP_SPREAD_MS;
    arm_once(b, &b->keep, KEEP_AFTER_MS + gs_rng_below(&b->node->loop->rng, spread_ms));
}

static void
on_identity(struct identity_watch *w)
{
    struct budgets *b = GS_CONTAINER(w, struct budgets, identity);

    if (invites_have_changed(b->node->identity, w) && void_banned(b, true))
        keep_later(b);
}

/* A process that was killed while it drained has not released its reservations. */
static void
on_old_ended(struct gs_timer *t)
{
    struct budgets *b = GS_CONTAINER(t, struct old_watch, ended)->budgets;

    spending_end_predecessors(b->node->spending, b->saved_source);
    if (spending_counters(b->node->spending).accounts > 0)
        keep_later(b);
}

static void
on_use_changed(struct instance_watch *w)
{
    struct old_watch *old = GS_CONTAINER(w, struct old_watch, watch);

    if (old->budgets->node->old_processes > 0)
        return;
    gs_list_remove(&w->link);
    arm_once(old->budgets, &old->ended, LAST_CHARGES_MS);
}

static void
on_save(struct gs_timer *t)
{
    persist_soon(GS_CONTAINER(t, struct budgets, save)->node->persist);
}

static void
on_renew(struct gs_timer *t)
{
    struct budgets *b = GS_CONTAINER(t, struct budgets, renew);

    /* A call that began before a change of its budget may have begun to wait after it. */
    spending_follow_budgets(b->node->spending, allowance_of, &(struct claimant){ b });
    if (spending_renew(b->node->spending))
        arm_once(b, t, SPENDING_RENEW_MS);
}

static void
on_count(struct gs_timer *t)
{
    struct budgets *b = GS_CONTAINER(t, struct budgets, count);
    const struct roster_node *r;
    uint32_t nodes = 1;
    bool are_current = true;

    for (size_t at = 0; roster_next(b->node->peers.members, &at, &r);) {
        if (r->is_in_other_site || (r->state != GOSSIP_UNKNOWN && !gossip_is_live(r->state)))
            continue;
        nodes++;
        are_current &= (r->features & META_ANSWERS) != 0;
    }
    spending_set_all_current(b->node->spending, are_current);
    spending_set_nodes(b->node->spending, nodes);
}

static void
count_nodes_soon(struct budgets *b)
{
    if (b->in_effect.count > 0)
        arm_once(b, &b->count, COUNT_MS);
}

static void
on_sweep(struct gs_timer *t)
{
    struct budgets *b = GS_CONTAINER(t, struct budgets, sweep);

    mesh_clock_check(&b->clock);
    if (void_banned(b, true)) /* a node that has missed the ban may have reported more shares */
        keep_later(b);
    /* The last counts of users come from an older process with a delay, through the disk. */
    if (b->was_alone && b->node->duty == NODE_ACTIVE && spending_fold(b->node->spending, true)) {
        budgets_keep(b);
        keepers_hurry(&b->keepers);
    }
    b->was_alone = b->node->old_processes == 0 && b->node->duty == NODE_ACTIVE;
    if (spending_sweep(b->node->spending, b->node->loop->now_ms)) {
        publish(b);
        budgets_keep(b);
    }
    b->swept = b->sweeping;
    b->sweeping = spending_counters(b->node->spending);
    if (b->sweeping.accounts > 0 || memcmp(&b->swept, &b->sweeping, sizeof(b->swept)) != 0)
        arm_once(b, t, SWEEP_MS);
}

/* ---- the records of other nodes ---- */

static size_t
writer_index(const struct budgets *b, const struct gs_id *id)
{
    return GS_VEC_LOWER_BOUND(&b->writers, w, memcmp(&(*w)->id, id, sizeof(*id)) < 0);
}

static struct writer *
find_writer(const struct budgets *b, const struct gs_id *id)
{
    size_t at = writer_index(b, id);

    if (at == b->writers.count)
        return NULL;
    GS_ASSERT(b->writers.items[at]);
    return gs_id_eq(&b->writers.items[at]->id, id) ? b->writers.items[at] : NULL;
}

static void
drop_record(struct gossip_record *r)
{
    if (r->source)
        gossip_record_drop(r);
    *r = (struct gossip_record){ .source = NULL };
}

static void
remove_writer(struct budgets *b, size_t at)
{
    GS_ASSERT(at < b->writers.count);
    for (unsigned i = 0; i < RECORDS; i++)
        drop_record(&b->writers.items[at]->records[i]);
    gs_free(b->writers.items[at]);
    GS_VEC_REMOVE(&b->writers, at);
}

/* Stores another node's record in place of that node's former record. Returns true if some usage
 * might now be missing from all published records, so that this node may have to publish it.
 * Returns false for an ordinary update from the same process. */
static bool
remember(struct budgets *b, unsigned index, const struct gossip_record *r)
{
    struct writer *w = find_writer(b, &r->version.writer);
    struct gossip_record *former;
    bool is_update;

    GS_ASSERT(index < RECORDS);
    GS_ASSERT(r->source && !gs_id_eq(&r->version.writer, &b->node->id));
    if (!w) {
        size_t at = writer_index(b, &r->version.writer);

        w = *GS_VEC_INSERT(&b->writers, at) = gs_zalloc(sizeof(*w));
        w->id = r->version.writer;
    }
    former = &w->records[index];
    is_update = has_own_shares(index) && former->source && r->value.len >= former->value.len &&
                r->version.generation == former->version.generation;
    drop_record(former);
    *former = *r;
    gossip_record_keep(r);
    /* With api_policy_only, other nodes are not trusted, so we return true for every update. A node
     * might lower the usage in its record. This node must then publish the higher numbers itself,
     * because otherwise a restart would forget them. */
    return !is_update || !may_be_live(b, &w->id) || b->node->config->kubernetes.api_policy_only;
}

/* Handles a record that we cannot accept now. Either the invite of the node that wrote it does not
 * allow it (the writer's terms), or we do not know that node yet. The record is stored without
 * being merged, because terms that allow it may still arrive. */
static void
defer_record(struct budgets *b, unsigned index, const struct gossip_record *r,
             const struct terms *terms)
{
    char id[GS_ID_TEXT];

    if (terms) {
        b->malformed++;
        LOG_WARN("usage.rejected", "node=%.*s why=\"it has usage that its invite does not allow\"",
                 GS_SLICE_FMT(roster_label(b->node->peers.members, &r->version.writer, id)));
    }
    if (!r->source || gs_id_eq(&r->version.writer, &b->node->id))
        return;
    (void)remember(b, index, r);
    find_writer(b, &r->version.writer)->has_unfit = true;
    keep_later(b);
}

static void
merge_writer(struct budgets *b, struct writer *w, const struct terms *terms)
{
    w->has_unfit = false;
    for (unsigned k = 0; k < RECORDS; k++) {
        if (w->records[k].source &&
            !(fits(terms, k, &w->records[k]) && merge(b, terms, &w->records[k])))
            w->has_unfit = true;
    }
    arm_once(b, &b->sweep, SWEEP_MS);
}

static void
on_record(struct budgets *b, unsigned index, const struct gossip_record *r)
{
    bool is_own = gs_id_eq(&r->version.writer, &b->node->id);
    const struct terms *terms = is_own ? &b->node->config->invite : terms_of(b, &r->version.writer);
    struct writer *w;

    if (!fits(terms, index, r)) {
        defer_record(b, index, r, terms);
        return;
    }
    if (!merge(b, terms, r)) {
        b->malformed++;
        return;
    }
    budget_events_look_soon(b);
    if (is_own && index == 0 && !b->wake)
        b->saved_source = spending_source_of(r->value);
    if (is_own && is_limited(b))
        spending_inherit(b->node->spending, r->value, terms, &b->node->id);
    /* If a record's `source` is NULL, it was written by another process of this node, and is not in
     * the gossip store. */
    if (!r->source || (!is_own && remember(b, index, r)))
        keep_later(b);
    if ((w = find_writer(b, &r->version.writer)) && w->has_unfit)
        merge_writer(b, w, terms);
    if (b->node->duty != NODE_RETIRED)
        arm_once(b, &b->save, SAVE_MS);
    if (b->wake && r->value.len > 0)
        mesh_clock_check(&b->clock);
    arm_once(b, &b->sweep, SWEEP_MS);
    arm_once(b, &b->renew, SPENDING_RENEW_MS);
}

bool
budgets_on_event(void *self, const struct gossip_event *e)
{
    struct budgets *b = self;
    const struct gossip_record *r = &e->record;
    char key[KEY_BYTES];

    keepers_on_event(&b->keepers, e);
    if (e->type == GOSSIP_EVENT_NODE || e->type == GOSSIP_EVENT_FORGOTTEN) {
        struct writer *w = find_writer(b, &e->node.id);
        bool loses_keeper = is_limited(b) && b->writers.count > 0 &&
                            !terms_are_limited(&e->node.terms) && !gossip_is_live(e->node.state);

        count_nodes_soon(b);
        if (w && w->has_unfit && e->type == GOSSIP_EVENT_NODE)
            merge_writer(b, w, announced_terms(b, &e->node));
        if (gs_timer_armed(&b->sweep)) /* the sweep timer runs while there are accounts */
            mesh_clock_check(&b->clock);
        if (w || loses_keeper)
            keep_later(b);
        if (w && (e->type == GOSSIP_EVENT_FORGOTTEN || e->node.state == GOSSIP_LEFT))
            remove_writer(b, writer_index(b, &e->node.id));
    }
    if (e->type != GOSSIP_EVENT_RECORD || r->class != GOSSIP_OWNER ||
        r->kind != BUDGETS_RECORD_KIND)
        return false;
    if (asks_on_record(&b->asks, r)) {
        arm_once(b, &b->renew, SPENDING_RENEW_MS);
        return true;
    }
    for (unsigned i = 0; i < RECORDS; i++) {
        if (gs_slice_eq(r->key, key_of(i, key))) {
            on_record(b, i, r);
            return true;
        }
    }
    return false;
}

/* Called when the clock that budgets use has jumped, or was confirmed by other nodes. While the
 * clock was wrong, a sweep may have dropped accounts whose window has not really ended. To restore
 * them, all records are merged again, and all reports are repeated. */
static void
on_clock(struct mesh_clock *c)
{
    struct budgets *b = GS_CONTAINER(c, struct budgets, clock);

    b->keepers.epoch++;
    for (size_t i = 0; i < KEEPERS; i++)
        b->keepers.items[i].heard = 0;
    GS_VEC_EACH_POINTER(struct writer, w, &b->writers) {
        merge_writer(b, w, terms_of(b, &w->id));
    }
    keep_later(b);
    arm_once(b, &b->sweep, SWEEP_MS);
}

/* If the budgets may have changed, the records of limited nodes are merged again, because shares
 * that were skipped may count now. A node that starts gets its records before its first flush. */
void
budgets_on_flush(void *self, const struct model_flush_result *f)
{
    struct budgets *b = self;

    if (f->activated == 0 && b->in_effect.count > 0)
        return;
    gs_arena_reset(&b->arena);
    model_budgets(b->node->model, &b->arena, &b->in_effect);
    spending_follow_budgets(b->node->spending, allowance_of, &(struct claimant){ b });
    budget_events_look_soon(b); /* an allowance may have been lowered */
    count_nodes_soon(b);
    b->has_users = false;
    for (size_t i = 0; i < b->in_effect.count; i++)
        b->has_users |= b->in_effect.items[i].per_header.len > 0;
    if (b->has_users)
        keepers_hurry(&b->keepers);
    for (size_t i = 0; b->in_effect.count > 0 && i < b->writers.count; i++) {
        const struct terms *terms = terms_of(b, &b->writers.items[i]->id);

        if (terms && terms_are_limited(terms))
            merge_writer(b, b->writers.items[i], terms);
    }
}

/* ---- start and end ---- */

void *
budgets_new(struct node *n)
{
    struct budgets *b = gs_zalloc(sizeof(*b));

    b->node = b->asks.node = n;
    b->identity.changed = on_identity;
    gs_list_init(&b->identity.link);
    b->old_processes = gs_alloc(sizeof(*b->old_processes));
    *b->old_processes = (struct old_watch){ { .use_changed = on_use_changed }, .budgets = b };
    gs_timer_init(&b->old_processes->ended, on_old_ended);
    gs_list_init(&b->old_processes->watch.link);
    gs_arena_init(&b->arena, NULL, 0, 4096);
    n->spending = spending_new(spending_source(&n->config->invite, gs_rng_seed_from_system()));
    if (n->config->kubernetes.api_policy_only)
        spending_distrust(n->spending);
    mesh_clock_init(&b->clock, n, on_clock);
    budget_events_init(&b->events);
    gs_timer_init(&b->publish, on_publish);
    gs_timer_init(&b->keep, on_keep);
    gs_timer_init(&b->save, on_save);
    gs_timer_init(&b->sweep, on_sweep);
    gs_timer_init(&b->renew, on_renew);
    gs_timer_init(&b->count, on_count);
    return b;
}

void
budgets_save(void *self, bool is_whole, struct gs_buf *out)
{
    spending_save_values(((struct budgets *)self)->node->spending, is_whole, out);
}

void
budgets_load(void *self, struct gs_slice bytes, bool is_saved)
{
    struct budgets *b = self;

    spending_load_values(b->node->spending, bytes, is_saved, b->node->loop->now_ms);
    keepers_hurry(&b->keepers);
    arm_once(b, &b->sweep, SWEEP_MS);
}

void
budgets_import(struct budgets *b, struct gs_slice bytes)
{
    spending_import(b->node->spending, bytes, b->node->loop->now_ms);
    budgets_keep(b);
    keepers_hurry(&b->keepers);
    arm_once(b, &b->save, 0);
    arm_once(b, &b->sweep, SWEEP_MS);
}

/* A share is what one process has charged to one account of a budget. After a restart, gossip does
 * not restore the records of this node's former process, so their shares are only in our memory.
 * This publishes those shares again at once. */
void
budgets_start(void *self)
{
    struct budgets *b = self;

    GS_ASSERT(!b->wake);
    b->wake = gs_wake_new(b->node->loop, on_news, b);
    spending_set_wake(b->node->spending, b->wake);
    keepers_open(&b->keepers, b->node, &users);
    asks_open(&b->asks, take_report);
    on_count(&b->count);
    gs_list_push_back(&b->node->identity->watches, &b->identity.link);
    if (b->node->old_processes > 0)
        gs_list_push_back(&b->node->instance_watches, &b->old_processes->watch.link);
    if (spending_counters(b->node->spending).accounts == 0)
        return;
    if (b->node->old_processes == 0)
        spending_end_reservations(b->node->spending, b->saved_source);
    arm_once(b, &b->renew, SPENDING_RENEW_MS);
    publish_restored(b);
    budgets_keep(b);
    persist_save(b->node->persist, NULL);
    mesh_clock_check(&b->clock);
    arm_once(b, &b->sweep, SWEEP_MS);
}

/* Called when the node begins to stop, while its requests are still finishing. A share is what one
 * process has charged to one account of a budget. We publish this process's shares now, so that a
 * process that takes over gets them.
 *
 * For the new process, we also publish the shares that no live node has in a gossip record. It
 * would otherwise miss those that reached us after we saved the state that it has loaded. */
void
budgets_stop(void *self)
{
    struct budgets *b = self;

    b->is_stopping = true;
    gs_list_remove(&b->identity.link);
    gs_list_remove(&b->old_processes->watch.link);
    gs_loop_disarm(b->node->loop, &b->old_processes->ended);
    mesh_clock_stop(&b->clock);
    gs_loop_disarm(b->node->loop, &b->save);
    if (b->wake)
        publish(b);
    if (b->wake && b->node->duty == NODE_RETIRED) {
        spending_set_replaced(b->node->spending);
        asks_on_news(&b->asks);
    }
    if (b->wake && b->node->duty == NODE_RETIRED &&
        spending_counters(b->node->spending).accounts > 0)
        write_kept(b);
}

void
budgets_hand_over(void *self)
{
    keepers_hand_over(&((struct budgets *)self)->keepers);
}

uint64_t
budgets_on_drained(void *self)
{
    struct budgets *b = self;
    struct gs_loop *loop = b->node->loop;
    bool is_recent = spending_news(b->node->spending) != SPENDING_NO_NEWS ||
                     loop->now_ms < b->published_ms + SPREAD_MS;

    publish(b);
    if (gs_timer_armed(&b->keep))
        budgets_keep(b);
    asks_on_news(&b->asks);
    asks_close(&b->asks);
    keepers_close(&b->keepers);
    spending_set_wake(b->node->spending, NULL);
    gs_wake_close(b->wake);
    b->wake = NULL;
    gs_loop_disarm(loop, &b->save);
    gs_loop_disarm(loop, &b->sweep);
    gs_loop_disarm(loop, &b->renew);
    gs_loop_disarm(loop, &b->count);
    gs_loop_disarm(loop, &b->events.timer);
    return is_recent && (b->written & 1) ? SPREAD_MS : 0;
}

void
budgets_free(void *self)
{
    struct budgets *b = self;

    while (b->writers.count > 0)
        remove_writer(b, b->writers.count - 1);
    spending_free(b->node->spending);
    gs_free(b->writers.items);
    gs_free(b->backlogs.items);
    gs_free(b->old_processes);
    budget_events_fini(&b->events);
    gs_free(b->in_effect.items);
    gs_arena_fini(&b->arena);
    gs_free(b);
}
