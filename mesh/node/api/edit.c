/* edit.c - runs an edit from its checks to the response. Edits wait in a queue. The first one
 * reserves disk space, is checked against the model, and is written on the gossip thread. It then
 * waits until this node and the other nodes use it. edit.h has a diagram of the steps and
 * states. */
#include "mesh/node/api/edit.h"
#include "mesh/node/api/decisions.h"

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/io.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/config.h"
#include "mesh/model/admin/change.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/model/records/codes.h"

/* The disk space that is reserved for a record besides its value: the key, the version, the
 * ancestors and the entry in the transaction. */
#define RECORD_HEAD_BYTES 2048

/* The work that an edit passes to the gossip thread. While the edit is ASKING, that thread owns
 * this struct and the edit's outcomes. */
struct gossip_ask {
    struct gossip_call call;
    struct edit *edit;
    struct gossip_op *ops;
    struct gossip_put_result *results;
    size_t count;
    gs_err error;
    struct gs_why why;
};

struct edit *
edit_new(struct node *n, struct admin_call *c)
{
    struct edit *e = gs_zalloc(sizeof(*e));

    e->node = n;
    e->call = c;
    e->started_ns = n->loop->now_ns;
    gs_list_init(&e->link);
    gs_arena_init(&e->arena, NULL, 0, 4096);
    gs_problems_init(&e->problems);
    manifest_init(&e->manifest);
    return e;
}

static void
release_space(struct edit *e)
{
    if (e->holds_space)
        persist_release(e->node->persist);
    e->holds_space = false;
}

void
edit_free(struct edit *e)
{
    if (!e)
        return;
    GS_ASSERT(!gs_timer_armed(&e->deadline));
    release_space(e);
    gs_list_remove(&e->link);
    confirm_free(e->others);
    edit_preview_free(e->preview);
    manifest_fini(&e->manifest);
    gs_problems_fini(&e->problems);
    gs_arena_fini(&e->arena);
    gs_free(e);
}

static struct admin_call *
take_call(struct edit *e)
{
    struct admin_call *c = e->call;

    GS_ASSERT(c);
    e->call = NULL;
    return c;
}

/* ---- the response ---- */

static void
answer(struct edit *e, unsigned status, bool confirmed, const char *why)
{
    struct edit_confirmation c = { .confirmed = confirmed, .why = why, .others = e->others };
    struct gs_buf out = { .max = TREE_RESPONSE_MAX };

    gs_loop_clock(e->node->loop);
    c.ms = (double)(e->node->loop->now_ns - e->started_ns) / 1e6;
    edit_answer_json(e, &c, &out);
    if (out.failed) {
        gs_buf_fini(&out);
        admin_error(take_call(e), status == 200 ? 500 : status, "GS0500",
                    "gossamer get shows the result",
                    "the change was made, but the response is too large");
        return;
    }
    admin_reply_json(take_call(e), status, &out);
}

static const struct model_key *
find_lost(const struct edit *e)
{
    char text[POLICY_KEY_TEXT];

    for (size_t i = 0; i < e->object_count + e->delete_count; i++) {
        const struct model_key *k = &e->outcomes[i].key;

        (void)policy_key(k->kind, k->ns, k->name, text);
        if (confirm_is_lost(e->others, gs_slice_str(text)))
            return k;
    }
    return NULL;
}

static void
answer_saved(struct edit *e, bool confirmed)
{
    const struct model_key *lost = find_lost(e);

    if (lost)
        admin_error(take_call(e), 409, "GS0409",
                    "gossamer get KIND NAME --history shows both; repeat the command to keep yours",
                    "the change of %s %.*s/%.*s lost against a version from another node",
                    policy_kind_name(lost->kind), GS_SLICE_FMT(lost->ns), GS_SLICE_FMT(lost->name));
    else if (e->sequel && e->sequel->error)
        admin_error(take_call(e), 507, "GS0507", "repeat the command, here or on another node",
                    "the policy is restored, but the cost could not be saved: %s",
                    e->sequel->error);
    else if (e->commit.saved == GS_E_OK)
        answer(e, 200, confirmed, confirmed ? NULL : "has workers that do not use the change yet");
    else
        answer(e, 500, false, e->commit.why);
}

/* Responds with the edit's errors and frees the edit. Nothing was changed. */
static void
refuse(struct edit *e, unsigned status)
{
    GS_ASSERT(e->problems.errors > 0);
    admin_error_problems(take_call(e), status, &e->problems);
    edit_free(e);
}

static void
refuse_why(struct edit *e, unsigned status, const char *code, const char *hint,
           const struct gs_why *why)
{
    admin_error(take_call(e), status, code, hint, "%s", why->text);
    edit_free(e);
}

/* ---- operations ---- */

/* A command such as `split` changes a route, and may write other objects along with it. Returns
 * true for the kinds of those other objects. if_version refers to the route, so it does not apply
 * to them. In the same way, `apply` and `delete` may end the WeightOverride of a route. */
static bool
is_companion(const struct edit *e, enum policy_kind kind)
{
    if (!e->plan)
        return kind == POLICY_WEIGHT_OVERRIDE && !e->names_override;
    return kind == POLICY_DESTINATION_RULE || kind == POLICY_ROLLOUT_DECISION;
}

static void
list_outcomes(struct edit *e)
{
    size_t count = e->object_count + e->delete_count;

    e->outcomes = gs_arena_zalloc(&e->arena, (count + 1) * sizeof(*e->outcomes));
    for (size_t i = 0; i < e->object_count; i++)
        e->outcomes[i].key =
            (struct model_key){ e->objects[i]->kind, e->objects[i]->ns, e->objects[i]->name };
    for (size_t i = 0; i < e->delete_count; i++)
        e->outcomes[e->object_count + i].key = e->deletes[i];
}

static void
too_large(struct edit *e, const struct policy_object *o)
{
    gs_problems_add(&e->problems, GS_SEV_ERROR, CODE_POLICY_LIMIT, o->file, o->place.line,
                    o->place.column, NULL, "%s %.*s/%.*s is larger than %d bytes",
                    policy_kind_name(o->kind), GS_SLICE_FMT(o->ns), GS_SLICE_FMT(o->name),
                    OBJECT_BYTES_MAX);
}

static struct gossip_op *
make_ops(struct edit *e)
{
    size_t count = e->object_count + e->delete_count;
    struct gossip_op *ops = gs_arena_zalloc(&e->arena, (count + 1) * sizeof(*ops));
    char key[POLICY_KEY_TEXT];
    GS_BUF_LOCAL(value, OBJECT_BYTES_MAX);

    for (size_t i = 0; i < count; i++) {
        const struct model_key *k = &e->outcomes[i].key;

        ops[i].kind = (uint16_t)k->kind;
        ops[i].key =
            site_key(e->node->config->site, gs_slice_str(policy_key(k->kind, k->ns, k->name, key)),
                     gs_arena_bytes(&e->arena, SITE_KEY_TEXT));
        ops[i].remove = i >= e->object_count;
        ops[i].if_version = e->conditional && !is_companion(e, k->kind) ? &e->if_version : NULL;
        ops[i].settle = e->settle;
        if (ops[i].remove)
            continue;
        ops[i].born_hlc = e->objects[i]->born_hlc;
        /* Start with an empty buffer. This also clears `failed`, which is set if the previous
         * object was too large. */
        gs_buf_fini(&value);
        if (policy_encode(e->objects[i], &value) != GS_E_OK)
            too_large(e, e->objects[i]);
        ops[i].value = gs_arena_copy(&e->arena, gs_buf_slice(&value));
        e->outcomes[i].value = ops[i].value;
    }
    return ops;
}

/* ---- checks ---- */

static bool
is_countable(struct edit *e)
{
    size_t count = e->object_count + e->delete_count;

    if (count > e->manifest.objects_max)
        gs_problems_add(&e->problems, GS_SEV_ERROR, CODE_POLICY_LIMIT, NULL, 0, 0, NULL,
                        "%zu objects are too many: %zu at most", count, e->manifest.objects_max);
    for (size_t i = 0; i < e->object_count; i++)
        count -= is_companion(e, e->objects[i]->kind);
    for (size_t i = 0; i < e->delete_count; i++)
        count -= is_companion(e, e->deletes[i].kind);
    if (e->conditional && count != 1)
        gs_problems_add(&e->problems, GS_SEV_ERROR, "GS0400", NULL, 0, 0, NULL,
                        "if_version needs a single object, but there are %zu", count);
    return e->problems.errors == 0;
}

static gs_err
check_change(struct edit *e)
{
    struct model_change change = { .objects = e->objects,
                                   .object_count = e->object_count,
                                   .deletes = e->deletes,
                                   .delete_count = e->delete_count,
                                   .force = e->force };
    gs_err error;

    decisions_warn(e);
    if (e->dry_run && e->node->config->kubernetes.enabled)
        rollout_warn_unrouted(e->node->model, &change, &e->problems);
    if (e->plan)
        return model_check_change(e->node->model, &change, &e->problems);
    error = change_check_files(e->node->model, &e->in_effect, &change, &e->problems);
    edit_refuse_mistakes(e->node->model, &change, &e->problems);
    return error == GS_E_OK && e->problems.errors > 0 ? GS_E_INVALID : error;
}

/* Refuses a change of policy that Kubernetes owns: it sends 409, frees the edit and returns false.
 * As an exception, a node outside Kubernetes may use `force` to delete the copies of objects that a
 * cluster has left behind.
 *
 * A dry run only gets a warning, because it is also for those who then make the change with
 * kubectl. */
static bool
check_ownership(struct edit *e)
{
    for (size_t i = 0; i < e->object_count + e->delete_count; i++) {
        const struct model_key *k = &e->outcomes[i].key;
        struct model_object is;
        bool owned =
            model_find_object(e->node->model, k->kind, k->ns, k->name, &is) && is.from_cluster;

        if (e->dry_run && (owned || e->node->config->kubernetes.api_policy_only)) {
            GS_PROBLEM(&e->problems, GS_SEV_WARNING, CODE_POLICY_OWNED,
                       "only kubectl can really change %s %.*s/%.*s", policy_kind_name(k->kind),
                       GS_SLICE_FMT(k->ns), GS_SLICE_FMT(k->name));
            continue;
        }
        if (e->node->config->kubernetes.api_policy_only && !policy_kind_sets_weights(k->kind)) {
            admin_error(take_call(e), 409, "GS0409",
                        "use kubectl; gossamer can only split traffic and run rollouts here",
                        "cannot change %s %.*s/%.*s: with kubernetes.api_policy_only, policy comes "
                        "only from the API server",
                        policy_kind_name(k->kind), GS_SLICE_FMT(k->ns), GS_SLICE_FMT(k->name));
            edit_free(e);
            return false;
        }
        if (i >= e->object_count ? !owned || (e->force && !e->node->config->kubernetes.enabled)
                                 : !owned && policy_source(e->objects[i]).len == 0)
            continue;
        admin_error(take_call(e), 409, "GS0409",
                    owned ? "change it with kubectl" : "remove the annotation " POLICY_SOURCE,
                    "Kubernetes owns %s %.*s/%.*s", policy_kind_name(k->kind), GS_SLICE_FMT(k->ns),
                    GS_SLICE_FMT(k->name));
        edit_free(e);
        return false;
    }
    return true;
}

/* ---- the commit ---- */

static bool
awaits_sequel(const struct edit *e)
{
    return e->sequel && e->sequel->is_running;
}

static void
on_deadline(struct gs_timer *t)
{
    struct edit *e = GS_CONTAINER(t, struct edit, deadline);

    if ((!e->committed && !gs_list_linked(&e->commit.link)) || awaits_sequel(e)) {
        gs_loop_arm(e->node->loop, t, LOOP_TICK_MS);
        return;
    }
    answer_saved(e, e->committed);
    if (e->committed) {
        edit_free(e);
        return;
    }
    confirm_free(e->others);
    e->others = NULL;
}

static void
maybe_over(struct edit *e)
{
    if (!e->committed || awaits_sequel(e) || (e->call && e->others && !e->heard))
        return;
    gs_loop_disarm(e->node->loop, &e->deadline);
    if (e->call)
        answer_saved(e, true);
    edit_free(e);
}

void
edit_end_sequel(struct edit *e, const char *error)
{
    e->sequel->is_running = false;
    e->sequel->error = error ? gs_arena_strdup(&e->arena, gs_slice_str(error)) : NULL;
    maybe_over(e);
}

static void
on_heard(void *arg)
{
    struct edit *e = arg;

    e->heard = true;
    maybe_over(e);
}

static void
on_committed(struct node_commit *c)
{
    struct edit *e = GS_CONTAINER(c, struct edit, commit);

    e->committed = true;
    maybe_over(e);
}

static uint8_t
flags_of(const struct edit *e, size_t i)
{
    const struct model_key *k = &e->outcomes[i].key;
    struct model_object is;

    if (i >= e->object_count)
        return CONFIRM_DELETED;
    if (!model_find_object(e->node->model, k->kind, k->ns, k->name, &is))
        return 0;
    return is.state == MODEL_PENDING ? CONFIRM_PENDING : 0;
}

/* A request names at most TRANSACTION_OBJECTS_MAX objects. The objects of an edit take effect
 * together, so a larger one names those that it has changed, or every few of them. */
static void
ask_others(struct edit *e)
{
    struct confirm_item items[TRANSACTION_OBJECTS_MAX], contents[TRANSACTION_OBJECTS_MAX];
    size_t all = e->object_count + e->delete_count, changed = 0, count = 0, stride;
    char key[POLICY_KEY_TEXT];
    bool skips_unchanged;

    for (size_t i = 0; i < all; i++)
        changed += !e->outcomes[i].unchanged;
    skips_unchanged = all > GS_COUNT(items) && changed > 0;
    stride = ((skips_unchanged ? changed : all) + GS_COUNT(items) - 1) / GS_COUNT(items);
    for (size_t i = 0, seen = 0; i < all; i++) {
        const struct edit_outcome *o = &e->outcomes[i];

        if ((skips_unchanged && o->unchanged) || seen++ % stride != 0)
            continue;
        GS_ASSERT(count < GS_COUNT(items));
        (void)policy_key(o->key.kind, o->key.ns, o->key.name, key);
        items[count] = confirm_item(gs_slice_str(key), &o->version, flags_of(e, i));
        contents[count] = confirm_content(gs_slice_str(key), o->tag, o->value, items[count].flags);
        count++;
    }
    e->others = confirm_start(&e->node->peers, &(struct confirm_options){ .items = items,
                                                                          .contents = contents,
                                                                          .count = count,
                                                                          .wait_ms = e->wait_ms,
                                                                          .done = on_heard,
                                                                          .arg = e });
}

static void
commit(struct edit *e)
{
    gs_list_remove(&e->link);
    e->state = EDIT_COMMITTING;
    e->commit.done = on_committed;
    gs_list_init(&e->commit.link);
    gs_timer_init(&e->deadline, on_deadline);
    gs_loop_arm(e->node->loop, &e->deadline, e->wait_ms > LOOP_TICK_MS ? e->wait_ms : LOOP_TICK_MS);
    (void)node_records_flush(e->node->records);
    ask_others(e);
    if (e->sequel) {
        e->sequel->is_running = true;
        e->sequel->start(e);
    }
    node_commit(e->node, &e->commit);
    release_space(e);
}

static void
refuse_put(struct edit *e, gs_err error, const struct gs_why *why)
{
    switch (error) {
    case GS_E_CONFLICT:
        refuse_why(
            e, 409, "GS0409",
            "gossamer get KIND NAME -o yaml shows the current version: change and apply that", why);
        break;
    case GS_E_NOT_FOUND:
        refuse_why(e, 404, CODE_POLICY_NOT_FOUND, NULL, why);
        break;
    default:
        refuse_why(e, 422, CODE_POLICY_LIMIT, NULL, why);
    }
}

/* ---- the gossip core ---- */

static void next_edit(struct node *n);

/* Finds out what put() would do, for a dry run. Runs on the gossip thread. */
static void
look_up(struct gossip_call *c, struct gossip *g, uint64_t now_ms GS_UNUSED,
        uint64_t wall_ms GS_UNUSED)
{
    static const struct gs_version none;
    struct gossip_ask *a = GS_CONTAINER(c, struct gossip_ask, call);

    for (size_t i = 0; i < a->count && a->error == GS_E_OK; i++) {
        const struct gossip_op *op = &a->ops[i];
        struct gossip_put_result *found = &a->results[i];
        struct gossip_record r;
        bool is = gossip_find(g, GOSSIP_OPERATOR, NULL, op->key, &r) && !r.tombstone;

        found->version = is ? r.version : none;
        found->unchanged = is && !op->remove && gs_slice_eq(r.value, op->value);
        if (!op->if_version || gs_version_cmp(op->if_version, &found->version) == 0)
            continue;
        a->error =
            is ? gs_refuse(&a->why, GS_E_CONFLICT, "%.*s has version %s", GS_SLICE_FMT(op->key),
                           GS_VERSION_TEXT_OF(&found->version))
               : gs_refuse(&a->why, GS_E_CONFLICT, "%.*s does not exist", GS_SLICE_FMT(op->key));
    }
}

/* Writes the edit's records. Runs on the gossip thread. */
static void
put(struct gossip_call *c, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct gossip_ask *a = GS_CONTAINER(c, struct gossip_ask, call);
    /* If e->plan() has computed the change, its last object may be a RolloutDecision, which must be
     * written in a transaction of its own. Otherwise a node that does not know that kind would keep
     * the changed route pending, too. See rollout_plan(). */
    size_t at = a->edit->object_count - 1;
    bool is_apart = a->count > 1 && a->edit->plan && a->edit->object_count > 0 &&
                    a->ops[at].kind == POLICY_ROLLOUT_DECISION;
    const size_t bounds[] = { 0, is_apart ? at : 0, is_apart ? at + 1 : 0, a->count };

    for (size_t i = 0; i + 1 < GS_COUNT(bounds) && a->error == GS_E_OK; i++) {
        if (bounds[i + 1] > bounds[i])
            a->error = gossip_put(g, now_ms, wall_ms, a->ops + bounds[i], bounds[i + 1] - bounds[i],
                                  a->results + bounds[i], &a->why);
        if (a->error != GS_E_OK && bounds[i] > 0) {
            struct gs_why reason = a->why;

            (void)gs_refuse(&a->why, a->error, "only a part of the change was made: %s",
                            reason.text);
        }
    }
}

static void
end_dry_run(struct edit *e, void *arg GS_UNUSED)
{
    answer(e, 200, true, NULL);
    edit_free(e);
}

static void
on_asked(struct gossip_call *c)
{
    struct gossip_ask *a = GS_CONTAINER(c, struct gossip_ask, call);
    struct edit *e = a->edit;
    struct node *n = e->node;

    GS_ASSERT(e->state == EDIT_ASKING);
    for (size_t i = 0; i < a->count && a->error == GS_E_OK; i++) {
        e->outcomes[i].version = a->results[i].version;
        e->outcomes[i].tag = a->results[i].tag;
        e->outcomes[i].unchanged =
            a->results[i].unchanged || (e->dry_run && edit_matches_cluster(e, i));
    }
    if (a->error != GS_E_OK) {
        refuse_put(e, a->error, &a->why);
    } else if (e->dry_run) {
        gs_list_remove(&e->link); /* its preview may take seconds, so no other edit waits for it */
        edit_preview_start(e, end_dry_run, NULL);
    } else {
        /* Commit even if nothing has changed, because the current version may not be on this node's
         * disk yet. */
        commit(e);
    }
    next_edit(n);
}

static void
ask(struct edit *e, struct gossip_op *ops)
{
    struct gossip_ask *a = gs_arena_zalloc(&e->arena, sizeof(*a));

    a->edit = e;
    a->ops = ops;
    a->count = e->object_count + e->delete_count;
    a->results = gs_arena_zalloc(&e->arena, a->count * sizeof(*a->results));
    a->call.run = e->dry_run ? look_up : put;
    a->call.done = on_asked;
    gossip_loop_call(e->node->peers.gossip, &a->call);
}

/* ---- queue ---- */

static void
check_namespace(struct edit *e, enum policy_kind kind, struct gs_slice ns, struct gs_slice name)
{
    if (e->ns.len == 0 || gs_slice_eq(ns, e->ns))
        return;
    gs_problems_add(&e->problems, GS_SEV_ERROR, "GS0400", NULL, 0, 0, NULL,
                    "this would change %s %.*s/%.*s, which is not in namespace %.*s",
                    policy_kind_name(kind), GS_SLICE_FMT(ns), GS_SLICE_FMT(name),
                    GS_SLICE_FMT(e->ns));
    gs_problem_hint(&e->problems, "leave out -n; write a service as NAME.NAMESPACE");
}

static void
plan(struct edit *e)
{
    e->plan(e);
    for (size_t i = 0; i < e->object_count; i++)
        check_namespace(e, e->objects[i]->kind, e->objects[i]->ns, e->objects[i]->name);
    for (size_t i = 0; i < e->delete_count; i++)
        check_namespace(e, e->deletes[i].kind, e->deletes[i].ns, e->deletes[i].name);
}

/* Refuses the edit and frees it if the node has begun to stop while the edit was waiting. */
static bool
refuse_if_stopping(struct edit *e)
{
    const char *hint;
    const char *why = node_refuses(e->node, &hint);

    if (why) {
        admin_error(take_call(e), 503, "GS0503", hint, "node %s %s", e->node->config->node, why);
        edit_free(e);
    }
    return why != NULL;
}

/* The preview comes before the write, because the change would end the connections that it is meant
 * to count. */
static void
on_previewed(struct edit *e, void *ops)
{
    struct node *n = e->node;

    if (e->preview && refuse_if_stopping(e))
        next_edit(n);
    else
        ask(e, ops);
}

/* Plans and checks the edit. If there is something to write, the edit goes on to the gossip thread.
 * Otherwise it gets its response and is freed here. */
static void
begin(struct edit *e)
{
    struct gossip_op *ops;

    if (refuse_if_stopping(e))
        return;
    if (e->sequel && e->problems.errors == 0)
        e->sequel->choose(e);
    if (e->plan && e->problems.errors == 0)
        plan(e);
    else if (e->problems.errors == 0)
        edit_plan_files(e);
    if (e->problems.errors > 0 || !is_countable(e)) {
        refuse(e, 422);
        return;
    }
    list_outcomes(e);
    if (e->object_count + e->delete_count == 0 && e->sequel && !e->dry_run) {
        commit(e);
        return;
    }
    if (e->object_count + e->delete_count == 0) {
        answer(e, 200, true, NULL); /* all documents of the files were skipped */
        edit_free(e);
        return;
    }
    if (!check_ownership(e))
        return;
    switch (check_change(e)) {
    case GS_E_OK:
        break;
    case GS_E_NOT_FOUND:
        refuse(e, 404);
        return;
    default:
        refuse(e, 422);
        return;
    }
    ops = make_ops(e);
    e->state = EDIT_ASKING;
    if (e->problems.errors > 0)
        refuse(e, 422);
    else if (e->dry_run)
        ask(e, ops);
    else
        edit_preview_start(e, on_previewed, ops);
}

static void
reply_unwritable(const struct node *n, struct admin_call *c, const char *why)
{
    admin_error(c, 507, "GS0507",
                "make that disk writable or free some space, or run the command on another node",
                "nothing was changed, because node %s cannot save it: %s", n->config->node, why);
}

static void
on_space(struct persist_waiter *w, gs_err error, const char *why)
{
    struct edit *e = GS_CONTAINER(w, struct edit, space);
    struct node *n = e->node;

    e->holds_space = error == GS_E_OK;
    if (e->holds_space) {
        begin(e);
    } else {
        reply_unwritable(n, take_call(e), why);
        edit_free(e);
    }
    next_edit(n);
}

/* Reserves the disk space for the edit, which may involve a wait. The edit is planned and checked
 * only afterwards, so that it is based on the current model. The size is doubled, because the state
 * file mesh.state can hold an object twice: as a gossip record, and as the version that is in
 * effect. */
static void
reserve(struct edit *e)
{
    size_t bytes = (e->object_count + e->delete_count) * RECORD_HEAD_BYTES;
    struct gs_buf value = { .max = OBJECT_BYTES_MAX };

    for (size_t i = 0; i < e->object_count; i++) {
        if (policy_encode(e->objects[i], &value) == GS_E_OK)
            bytes += value.len;
        gs_buf_fini(&value);
    }
    e->space.growth_bytes = 2 * (bytes + (e->plan ? OBJECT_BYTES_MAX : 0));
    e->space.growth_bytes += e->sequel ? e->sequel->disk_bytes : 0;
    e->space.done = on_space;
    e->state = EDIT_RESERVING;
    persist_reserve(e->node->persist, &e->space);
}

/* Suppose that a pipeline runs `kubectl apply` with new labels, and `gossamer split` right after
 * it. The split is about the new labels, which are still held back for a moment. */
static bool
awaits_commit(const struct edit *e)
{
    bool names_subsets =
        e->plan || GS_ANY(i, e->object_count, e->objects[i]->kind == POLICY_ROLLOUT);

    return names_subsets && model_awaits_commit(e->node->model) &&
           e->node->loop->now_ns - e->started_ns < 2 * OVERRIDE_COMMIT_MS * UINT64_C(1000000);
}

static void
on_waited(struct gs_timer *t)
{
    next_edit(GS_CONTAINER(t, struct edit, deadline)->node);
}

/* Starts the first edit in the queue, unless it has started already. An edit stays in the queue
 * until it is written or freed, so only one edit at a time is being checked and written. */
static void
next_edit(struct node *n)
{
    while (!gs_list_empty(&n->edits)) {
        struct edit *e = GS_LIST_ENTRY(n->edits.next, struct edit, link);
        const char *hint;

        if (e->state != EDIT_QUEUED || gs_timer_armed(&e->deadline))
            return;
        if (e->dry_run || e->problems.errors > 0 || node_refuses(n, &hint)) {
            begin(e);
        } else if (awaits_commit(e)) {
            gs_timer_init(&e->deadline, on_waited);
            gs_loop_arm(n->loop, &e->deadline, LOOP_TICK_MS);
        } else {
            reserve(e);
        }
    }
}

void
edit_run(struct edit *e)
{
    struct node *n = e->node;
    bool alone = gs_list_empty(&n->edits);

    GS_ASSERT(e->state == EDIT_NEW);
    e->state = EDIT_QUEUED;
    gs_list_push_back(&n->edits, &e->link);
    if (alone)
        next_edit(n);
}

/* ---- other changes ---- */

struct postponed {
    struct persist_waiter space;
    struct node *node;
    struct admin_call *call;
    struct admin_request request;
    admin_fn handler;
};

static void
on_writable(struct persist_waiter *w, gs_err error, const char *why)
{
    struct postponed *p = GS_CONTAINER(w, struct postponed, space);

    if (error == GS_E_OK) {
        p->handler(p->node, p->call, &p->request);
        persist_release(p->node->persist);
    } else {
        reply_unwritable(p->node, p->call, why);
    }
    gs_free(p);
}

void
edit_if_writable(struct node *n, struct admin_call *c, const struct admin_request *r,
                 admin_fn handler)
{
    struct postponed *p = gs_alloc(sizeof(*p));

    *p = (struct postponed){
        .space = { .done = on_writable }, .node = n, .call = c, .request = *r, .handler = handler
    };
    persist_reserve(n->persist, &p->space);
}
