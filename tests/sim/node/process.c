/* process.c - starts, stops and inspects a node. */
#include "tests/sim/node/process.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/model.h>
#include <gossamer/proxy.h>
#include <gossamer/workload.h>
#include <gossamer/limits/gossip.h>

#include "mesh/model/config/config.h"
#include "mesh/features/features.h"
#include "mesh/node/history/recorder.h"
#include "mesh/features/kubernetes/watch/parts.h"
#include "mesh/model/admin/rollout.h"
#include "mesh/node/running.h"
#include "mesh/node/peers/roster.h"
#include "mesh/node/node_run.h"
#include "mesh/node/reload.h"
#include "mesh/node/takeover/parts.h"
#include "tests/sim/node/gossip_sim.h"
#include "mesh/node/api/server.h"
#include "mesh/node/peers/peer_query.h"
#include "tests/sim/path/channel_sim.h"

#define FORCE_NS 1000000

struct process {
    struct gs_list link;
    struct machine *machine;
    struct node_run_options options;
    struct notify notify;
    struct config_opts source;
    struct config *config;
    struct running *running;
    struct gs_loop *loop;
    void (*ended)(void *arg);
    void *arg;
    uint32_t terms; /* SIGTERMs so far */
    bool over;
    bool force_pending; /* force_stop() is scheduled */
    const char *false_response;
    uint32_t false_responses;
};

static struct gs_list processes = { &processes, &processes };

static struct config *
read_config(const struct config_opts *source, struct gs_why *why)
{
    struct gs_problems problems;
    struct config *c = NULL;

    gs_problems_init(&problems);
    if (config_load(source, &c, &problems) != GS_E_OK) {
        for (size_t i = 0; i < problems.count; i++) {
            if (problems.items[i].severity == GS_SEV_ERROR)
                (void)gs_refuse(why, GS_E_INVALID, "%s: %s", problems.items[i].field,
                                problems.items[i].message);
        }
    }
    gs_problems_fini(&problems);
    return c;
}

static void
on_end(void *arg)
{
    struct process *p = arg;

    p->over = true;
    gs_list_remove(&p->link);
    if (p->ended)
        p->ended(p->arg);
}

static struct process *
start(struct machine *m, struct node_run_options o, struct gs_why *why)
{
    struct process *p = gs_zalloc(sizeof(*p));
    struct machine *here = machines.here;
    bool runs;

    o.features = all_features;
    o.one_thread = true;
    o.source = &p->source;
    o.notify = &p->notify;
    p->options = o;
    p->machine = machines.here = m;
    p->source = (struct config_opts){ .file = PROCESS_CONFIG, .env = m->env };
    p->config = read_config(&p->source, why);
    p->options.workers = p->config && p->config->proxy.workers > 0 ? p->config->proxy.workers : 1;
    runs = p->config && running_start(p->config, &p->options, &p->running, why) == GS_E_OK;
    machines.here = here;
    if (!runs) {
        config_free(p->config);
        gs_free(p);
        return NULL;
    }
    p->loop = p->running->node.loop;
    loop_on_end(p->loop, on_end, p);
    gs_list_push_back(&processes, &p->link);
    return p;
}

struct process *
process_start(struct machine *m, struct gs_why *why)
{
    return start(m, (struct node_run_options){ 0 }, why);
}

struct process *
process_take_over(struct machine *m, void (*started)(void *arg), void *arg)
{
    struct gs_why why;

    return start(m, (struct node_run_options){ .take_over = true, .started = started, .arg = arg },
                 &why);
}

struct process_parts
process_parts(const struct process *p)
{
    const struct node *n = &p->running->node;

    return (struct process_parts){ n->loop, n->hub, n->trackers, n->proxy };
}

struct process *
process_of(const struct gs_loop *l)
{
    GS_LIST_EACH(n, &processes) {
        if (GS_LIST_ENTRY(n, struct process, link)->loop == l)
            return GS_LIST_ENTRY(n, struct process, link);
    }
    GS_UNREACHABLE("a loop without a process");
}

uint32_t
process_count(const struct machine *m)
{
    uint32_t count = 0;

    GS_LIST_EACH(n, &processes)
        count += GS_LIST_ENTRY(n, struct process, link)->machine == m;
    return count;
}

void
process_on_end(struct process *p, void (*ended)(void *arg), void *arg)
{
    p->ended = ended;
    p->arg = arg;
}

void
process_free(struct process *p)
{
    struct machine *here = machines.here;

    GS_ASSERT(p->over);
    process_check(p);
    machines.here = p->machine;
    running_free(p->running);
    machines.here = here;
    config_free(p->config);
    p->running = NULL;
    if (!p->force_pending)
        gs_free(p);
}

/* The second SIGTERM aborts all requests. A third one would exit, and end the test, so it is not
 * sent. */
void
process_signal(struct process *p, int signum)
{
    if (signum != SIGTERM || ++p->terms <= 2)
        loop_signal(p->loop, signum);
}

static void
force_stop(void *subject, uint64_t unused)
{
    struct process *p = subject;

    (void)unused;
    if (!p->running) { /* process_free() left this to us */
        gs_free(p);
        return;
    }
    p->force_pending = p->running->stop.signals < 2;
    if (!p->force_pending)
        return;
    if (p->running->term) /* it has started */
        process_signal(p, SIGTERM);
    machines_at(machines.now_ns + FORCE_NS, force_stop, p, 0);
}

void
process_kill_alone(struct process *p)
{
    GS_ASSERT(p->options.workers == 1); /* the loops of other workers would go on */
    p->options.started = NULL;
    loop_freeze(p->loop, false);
    loop_kill_alone(p->loop);
    channels_on_kill();
    if (!p->force_pending)
        force_stop(p, 0);
}

void
gs_channel_kill_peer(struct gs_channel *c)
{
    if (channel_peer_loop(c))
        process_kill_alone(process_of(channel_peer_loop(c)));
}

void
process_kill_all(struct machine *m)
{
    GS_LIST_EACH(n, &processes) {
        struct process *p = GS_LIST_ENTRY(n, struct process, link);

        if (p->machine != m)
            continue;
        loop_kill(p->loop);
        process_kill_alone(p);
    }
    disk_unlock(m);
}

/* ---- several workers ----
 *
 * If the configuration asks for several workers, each gets its own loop, as in a real node. They
 * need no threads, because the simulator runs the turns of all loops. */

struct proxy *__real_proxy_new(const struct proxy_options *o);
struct proxy *__wrap_proxy_new(const struct proxy_options *o);
void __wrap_proxy_start(struct proxy *p);
int __wrap_pthread_join(pthread_t thread, void **result);

struct proxy *
__wrap_proxy_new(const struct proxy_options *o)
{
    struct proxy_options own_loops = *o;

    own_loops.shared = NULL;
    return __real_proxy_new(o->workers > 1 ? &own_loops : o);
}

void
__wrap_proxy_start(struct proxy *p GS_UNUSED)
{
}

int
__wrap_pthread_join(pthread_t thread GS_UNUSED, void **result GS_UNUSED)
{
    return 0;
}

/* ---- state ---- */

void
process_check(const struct process *p)
{
    const struct node *n = &p->running->node;
    const struct kube *k = kube_of(n);

    if (n->recorder)
        recorder_check(n->recorder);
    if (!k)
        return;
    kube_policies_check(k);
    kube_watch_check(&k->secret.watch);
    for (enum kube_kind kind = 0; kind < KUBE_KINDS; kind++)
        kube_watch_check(&k->sources[kind].watch);
}

const struct model *
process_model(const struct process *p)
{
    return p->running->node.model;
}

const struct view *
process_view(const struct process *p)
{
    const struct kube *k = kube_of(&p->running->node);

    return k ? &k->view : NULL;
}

struct kube_watch *
process_watch(const struct process *p, unsigned kind)
{
    return &kube_of(&p->running->node)->sources[kind].watch;
}

struct kube_request *
process_untaint(const struct process *p)
{
    return &kube_of(&p->running->node)->untaint;
}

void *
process_feature(const struct process *p, const char *name)
{
    return feature_state(&p->running->node, name);
}

struct spending *
process_spending(const struct process *p)
{
    return p->running->node.spending;
}

const struct identity *
process_identity(const struct process *p)
{
    return p->running->node.identity;
}

struct gossip_loop *
process_gossip(const struct process *p)
{
    return p->running->node.peers.gossip;
}

bool
process_saw_clone(const struct process *p)
{
    return p->running->node.collisions.clone_until_ms != 0;
}

bool
process_is_clone(const struct process *p)
{
    return p->running->node.collisions.id_lost;
}

bool
process_saw_other_mesh(const struct process *p)
{
    return p->running->node.collisions.other_until_ms != 0;
}

bool
process_is_ready(const struct process *p)
{
    return gs_fsm_is(&p->running->node.phase, NODE_READY);
}

bool
process_is_stopping(const struct process *p)
{
    return p->terms > 0 || !gs_fsm_is(&p->running->stop.fsm, STOP_NOT);
}

bool
process_has_sent_go(const struct process *p)
{
    return gs_fsm_is(&p->running->takeover->fsm, TAKEOVER_WAITING);
}

const char *
process_reload_error(const struct process *p)
{
    struct reload_last last;

    return node_reload_last(p->running->node.reload, &last) && last.error ? last.error->message
                                                                          : "";
}

uint32_t
process_members(const struct process *p)
{
    const struct roster_node *r;
    uint32_t count = 0;

    for (size_t at = 0; roster_next(p->running->node.peers.members, &at, &r);)
        count += r->state == GOSSIP_ALIVE;
    return count;
}

uint64_t
process_boot_of(const struct process *p, const char *name)
{
    const struct roster_node *r;

    for (size_t at = 0; roster_next(p->running->node.peers.members, &at, &r);) {
        if (r->state == GOSSIP_ALIVE && gs_slice_eq(r->name, gs_slice_str(name)))
            return r->boot;
    }
    return 0;
}

uint64_t
process_boot(const struct process *p)
{
    return gossip_self(gossip_sim_core(p->running->node.peers.gossip)).boot;
}

uint64_t
process_policy(const struct process *p)
{
    uint64_t hash = 0;
    struct model_object_status s;

    for (size_t at = 0; model_next_object_status(p->running->node.model, &at, &s);) {
        uint64_t words[] = { s.state, s.deleted, s.version.generation, s.version.hlc };

        if (s.deleted && s.state == MODEL_ACTIVE) /* a new node never gets an old deletion */
            continue;
        hash = gs_hash(s.key.ptr, s.key.len, hash);
        hash = gs_hash(words, sizeof(words), hash);
        hash = gs_hash(s.version.writer.bytes, sizeof(s.version.writer.bytes), hash);
    }
    return hash;
}

const char *
process_rollout(const struct process *p, uint32_t *percent)
{
    struct rollout r;

    if (!rollout_find(p->running->node.model, GS_SLICE("tools"), GS_SLICE("default"), &r))
        return "";
    if (percent)
        *percent = progress_percent(&r);
    return progress_text(&r);
}

uint64_t
process_note(const struct process *p, uint32_t writer)
{
    struct model_object o;
    char name[16];

    (void)snprintf(name, sizeof(name), "w%u", writer);
    if (!model_find_object(p->running->node.model, POLICY_NOTE, GS_SLICE("default"),
                           gs_slice_str(name), &o) ||
        !o.object)
        return 0;
    return strtoull(strchr(o.object->note.text.text.ptr, '.') + 1, NULL, 10);
}

uint32_t
process_conflicts(const struct process *p, const char *key)
{
    struct gossip_former former[RECORD_HISTORY_MAX];
    size_t n = gossip_history(gossip_sim_core(p->running->node.peers.gossip), gs_slice_str(key),
                              former, GS_COUNT(former));
    uint32_t count = 0;

    for (size_t i = 0; i < n; i++)
        count += former[i].conflict;
    return count;
}

void
process_lie(struct process *p, struct gs_slice evidence)
{
    node_records_put_evidence(&p->running->node, evidence);
}

uint64_t
process_suspicions(const struct process *p)
{
    struct gossip_counters c;

    gossip_counters(gossip_sim_core(process_gossip(p)), &c);
    return c.suspicions + c.deaths;
}

/* ---- what a compromised node does ---- */

void
process_put_own(struct process *p, uint16_t kind, const char *key, struct gs_slice value)
{
    loop_touch(p->loop);
    node_records_put_own(&p->running->node, kind, gs_slice_str(key), value);
}

void
process_flush_later(struct process *p)
{
    loop_touch(p->loop);
    node_records_flush_later(p->running->node.records);
}

bool
process_is_flushed(const struct process *p)
{
    return node_records_are_flushed(p->running->node.records);
}

void
process_name_caller(struct process *p, const char *name)
{
    const struct workload_table *t = snapshot_current(p->running->node.hub)->workloads;

    ((struct caller_name *)(uintptr_t)t->names)->name = name;
}

void
process_announce_inbound(struct process *p, const struct gs_addr *inbound)
{
    p->running->config->proxy.advertise = *inbound;
    loop_touch(p->loop);
    node_publish_meta(&p->running->node);
}

void
process_respond_with(struct process *p, const char *json)
{
    p->false_response = json;
}

uint32_t
process_false_responses(const struct process *p)
{
    return p->false_responses;
}

#define MAY_LIE(handler)                                                                           \
    void __real_##handler(struct node *n, struct admin_call *c, const struct admin_request *r);    \
    void __wrap_##handler(struct node *n, struct admin_call *c, const struct admin_request *r);    \
    void __wrap_##handler(struct node *n, struct admin_call *c, const struct admin_request *r)     \
    {                                                                                              \
        if (!respond_falsely(process_of(n->loop), c))                                              \
            __real_##handler(n, c, r);                                                             \
    }

static bool
respond_falsely(struct process *p, struct admin_call *c)
{
    struct gs_buf body;

    if (!p->false_response)
        return false;
    p->false_responses++;
    gs_buf_init(&body, TREE_RESPONSE_MAX);
    (void)gs_buf_put_str(&body, p->false_response);
    admin_reply_json(c, 200, &body);
    return true;
}

MAY_LIE(api_confirm)
MAY_LIE(api_decisions)
MAY_LIE(api_requests)
MAY_LIE(api_rollout_counts)
MAY_LIE(api_seen)
MAY_LIE(api_traffic)

static void
on_response(struct peer_query *q)
{
    q->done = NULL;
}

unsigned
process_ask(struct process *p, const struct process *to, const char *path, struct gs_buf *body)
{
    return process_post(p, to, path, GS_SLICE_NONE, body);
}

unsigned
process_post(struct process *p, const struct process *to, const char *path, struct gs_slice post,
             struct gs_buf *body)
{
    const struct node *n = &to->running->node;
    struct peer_query q = { on_response, .post = post };

    loop_touch(p->loop);
    peer_query_ask(p->running->node.peers.calls, &q, &n->id, &n->config->proxy.inbound,
                   gs_slice_str(path), 5000);
    while (q.done && machines_step())
        ;
    if (body)
        (void)gs_buf_put_slice(body, gs_buf_slice(&q.body));
    peer_query_fini(&q);
    return q.status;
}

uint32_t
process_ask_at_once(struct process *p, const struct process *to, const char *path, uint32_t count)
{
    const struct node *n = &to->running->node;
    struct peer_query *all = gs_calloc(count, sizeof(*all));
    uint32_t good = 0;

    loop_touch(p->loop);
    for (uint32_t i = 0; i < count; i++) {
        all[i].done = on_response;
        peer_query_ask(p->running->node.peers.calls, &all[i], &n->id, &n->config->proxy.inbound,
                       gs_slice_str(path), 5000);
    }
    for (uint32_t i = 0; i < count; i++) {
        while (all[i].done && machines_step())
            ;
        good += all[i].status == 200;
        peer_query_fini(&all[i]);
    }
    gs_free(all);
    return good;
}

uint64_t process_offer_walks;

bool __real_model_next_endpoints_record(const struct model *m, const struct gs_id *owner,
                                        const void **at, struct model_endpoints_record *out);
bool __wrap_model_next_endpoints_record(const struct model *m, const struct gs_id *owner,
                                        const void **at, struct model_endpoints_record *out);

bool
__wrap_model_next_endpoints_record(const struct model *m, const struct gs_id *owner,
                                   const void **at, struct model_endpoints_record *out)
{
    process_offer_walks += *at == NULL;
    return __real_model_next_endpoints_record(m, owner, at, out);
}

struct peers *
process_peers(const struct process *p)
{
    return &p->running->node.peers;
}

struct gs_id
process_id(const struct process *p)
{
    return p->running->node.id;
}

static bool
find_record(const struct process *p, const struct process *owner, const char *key,
            struct gossip_record *out)
{
    return gossip_find(gossip_sim_core(process_gossip(p)), GOSSIP_OWNER, &owner->running->node.id,
                       gs_slice_str(key), out);
}

bool
process_has_record(const struct process *p, const struct process *owner, const char *key)
{
    struct gossip_record r;

    return find_record(p, owner, key, &r) && !r.tombstone;
}

bool
process_has_tombstone(const struct process *p, const struct process *owner, const char *key)
{
    struct gossip_record r;

    return find_record(p, owner, key, &r) && r.tombstone;
}
