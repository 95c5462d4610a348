/* feature.c - calls the features of a node. Each function walks the list of features, calls one
 * member of struct feature in those that have it, and combines the results. */
#include "mesh/node/feature.h"

#include <string.h>

#include "mesh/model/config/config.h"
#include "mesh/node/history/frames.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/peer_query.h"

#define SAVED_BYTES_MAX (256u << 20)

/* Loops with the index i over the features that are on and have set this member. */
#define EACH_WITH(n, member, i)                                                                    \
    for (size_t i = 0; (n)->features.list[i]; i++)                                                 \
        if ((n)->features.states[i] && (n)->features.list[i]->member)

void *
feature_state(const struct node *n, const char *name)
{
    for (size_t i = 0; n->features.list[i]; i++) {
        if (strcmp(n->features.list[i]->name, name) == 0)
            return n->features.states[i];
    }
    GS_UNREACHABLE("the name of a feature");
}

/* ---- start and stop ---- */

gs_err
features_before_start(const struct feature *const *list, const struct config *c, struct gs_why *why)
{
    gs_err e = GS_E_OK;

    for (const struct feature *const *f = list; *f && e == GS_E_OK; f++) {
        if ((*f)->before_start)
            e = (*f)->before_start(c, why);
    }
    return e;
}

void
features_create(struct node *n, enum feature_stage stage)
{
    for (size_t i = 0; n->features.list[i]; i++) {
        GS_ASSERT(i < FEATURES_MAX);
        if (n->features.list[i]->stage == stage)
            n->features.states[i] = n->features.list[i]->create(n);
    }
}

void
features_on_restored(struct node *n)
{
    EACH_WITH(n, on_restored, i)
        n->features.list[i]->on_restored(n->features.states[i]);
}

void
features_start(struct node *n)
{
    EACH_WITH(n, start, i)
        n->features.list[i]->start(n->features.states[i]);
}

void
features_stop(struct node *n)
{
    for (size_t i = FEATURES_MAX; i-- > 0;) {
        if (n->features.states[i] && n->features.list[i]->stop)
            n->features.list[i]->stop(n->features.states[i]);
    }
}

void
features_before_leave(struct node *n, void (*may_leave)(struct node *n))
{
    n->features.may_leave = may_leave;
    n->features.preparing = 1;
    EACH_WITH(n, before_leave, i) {
        n->features.preparing++;
        n->features.list[i]->before_leave(n->features.states[i]);
    }
    features_may_leave(n);
}

void
features_may_leave(struct node *n)
{
    if (--n->features.preparing == 0)
        n->features.may_leave(n);
}

void
features_hand_over(struct node *n)
{
    n->features.handing_over = 1;
    EACH_WITH(n, hand_over, i) {
        n->features.handing_over++;
        n->features.list[i]->hand_over(n->features.states[i]);
    }
    features_handed_over(n);
}

void
features_handed_over(struct node *n)
{
    if (--n->features.handing_over == 0)
        peer_queries_close(n->peers.calls);
}

uint64_t
features_on_drained(struct node *n)
{
    uint64_t most_ms = 0;

    EACH_WITH(n, on_drained, i) {
        uint64_t ms = n->features.list[i]->on_drained(n->features.states[i]);

        most_ms = ms > most_ms ? ms : most_ms;
    }
    EACH_WITH(n, holds_counts, i)
        n->features.holds_counts |= n->features.list[i]->holds_counts(n->features.states[i]);
    return most_ms;
}

void
features_free(struct node *n)
{
    for (size_t i = FEATURES_MAX; i-- > 0;) {
        if (n->features.states[i])
            n->features.list[i]->free(n->features.states[i]);
        n->features.states[i] = NULL;
    }
}

const char *
features_lack(const struct node *n)
{
    const char *what = NULL;

    EACH_WITH(n, lacks, i)
        what = what ? what : n->features.list[i]->lacks(n->features.states[i]);
    return what;
}

uint32_t
features_mesh_id(const struct node *n)
{
    EACH_WITH(n, mesh_id, i)
        return n->features.list[i]->mesh_id;
    return 0;
}

const char *
features_zone(const struct node *n)
{
    const char *zone = n->config->zone;

    EACH_WITH(n, zone, i)
        zone = zone ? zone : n->features.list[i]->zone(n->features.states[i]);
    return zone ? zone : "";
}

const char *
features_cluster(const struct node *n)
{
    EACH_WITH(n, cluster, i)
        return n->features.list[i]->cluster(n->features.states[i]);
    return "";
}

bool
features_lack_namespace(const struct node *n, struct gs_slice ns)
{
    EACH_WITH(n, lacks_namespace, i)
        return n->features.list[i]->lacks_namespace(n->features.states[i], ns);
    return false;
}

/* ---- changes ---- */

bool
features_on_event(struct node *n, const struct gossip_event *e)
{
    EACH_WITH(n, on_event, i) {
        if (n->features.list[i]->on_event(n->features.states[i], e))
            return true;
    }
    return false;
}

void
features_on_flush(struct node *n, const struct model_flush_result *f)
{
    EACH_WITH(n, on_flush, i)
        n->features.list[i]->on_flush(n->features.states[i], f);
}

uint64_t
features_applied_seq(struct node *n)
{
    uint64_t adopted = snapshot_adopted_by_all(n->hub), least = adopted;

    EACH_WITH(n, applied_seq, i) {
        uint64_t seq = n->features.list[i]->applied_seq(n->features.states[i], adopted);

        least = seq < least ? seq : least;
    }
    return least;
}

void
features_when_named(struct node *n, struct node_commit *c)
{
    EACH_WITH(n, when_named, i) {
        n->features.list[i]->when_named(n->features.states[i], c);
        return;
    }
    c->done(c);
}

/* ---- saving ---- */

void
features_save(void *node, bool is_whole, struct gs_buf *frames)
{
    struct node *n = node;

    EACH_WITH(n, save, i) {
        GS_BUF_LOCAL(bytes, SAVED_BYTES_MAX);

        n->features.list[i]->save(n->features.states[i], is_whole, &bytes);
        if (bytes.len > 0)
            frames_put_feature(frames, n->features.list[i]->name, gs_buf_slice(&bytes));
    }
}

void
features_load(void *node, struct gs_slice name, struct gs_slice bytes, bool is_saved)
{
    struct node *n = node;

    EACH_WITH(n, load, i) {
        if (gs_slice_eq(name, gs_slice_str(n->features.list[i]->name)))
            n->features.list[i]->load(n->features.states[i], bytes, is_saved);
    }
}

/* ---- for operators ---- */

void
features_check_name(const struct node *n, const char *name, struct gs_problems *problems)
{
    EACH_WITH(n, check_name, i)
        n->features.list[i]->check_name(n->features.states[i], name, problems);
}

void
features_each_departure(const struct node *n, uint64_t since_ms, departure_cb each, void *arg)
{
    EACH_WITH(n, each_departure, i)
        n->features.list[i]->each_departure(n->features.states[i], since_ms, each, arg);
}

unsigned
features_refresh(const struct node *n, void (*done)(void *arg), void *arg)
{
    unsigned count = 0;

    for (size_t i = 0; n->features.list[i]; i++) {
        if (n->features.states[i] && n->features.list[i]->refresh)
            count += n->features.list[i]->refresh(n->features.states[i], done, arg);
    }
    return count;
}

void
features_put_findings(struct check_lines *l, const struct node *n)
{
    for (const struct feature *const *f = n->features.list; *f; f++) {
        if ((*f)->put_findings)
            (*f)->put_findings(l, n);
    }
}

void
features_put_metrics(const struct node *n, struct gs_buf *out)
{
    for (const struct feature *const *f = n->features.list; *f; f++) {
        if ((*f)->put_metrics)
            (*f)->put_metrics(n, out);
    }
}

bool
features_each_direct(const struct node *n, seen_call_cb each, void *arg)
{
    bool is_complete = true;

    EACH_WITH(n, each_direct, i)
        is_complete &= n->features.list[i]->each_direct(n->features.states[i], each, arg);
    return is_complete;
}

void
features_analyze(const struct node *n, struct gs_problems *problems)
{
    for (const struct feature *const *f = n->features.list; *f; f++) {
        if ((*f)->analyze)
            (*f)->analyze(n, problems);
    }
}
