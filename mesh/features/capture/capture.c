/* capture.c - builds the plan, which lists the names and virtual addresses for the hosts file and
 * the instances to guard, and sends it to the capture process. Start reading at on_update().
 *
 * After each change it lists all names again, gives new hosts an address, and sends the plan if it
 * differs from the last one. A name enters the plan only when its address is on disk, and when a
 * DNS lookup has shown that the name would not hide a real host. */
#include "mesh/features/capture/capture.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/channel.h>
#include <gossamer/base/file.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>

#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/host/listeners.h"
#include "mesh/node/host/state.h"
#include "mesh/node/node.h"
#include "mesh/features/capture/refusals.h"
#include "mesh/node/peers/roster.h"

#define UPDATE_MS 20       /* the shortest time between two updates of the plan */
#define SERVICES_PER_MS 16 /* that time grows by 1 ms for every so many services */

/* ---- addresses ---- */

static void
publish_addresses(struct capture *c)
{
    struct address_table *t = address_book_table(&c->book, c->saved_revision);

    /* Free the unused snapshots first, because each of them may hold an address table of its
     * own. */
    snapshot_reap(c->node->hub);
    (void)snapshot_set_addresses(c->node->hub, t);
    addresses_unref(t);
}

/* Publishes the addresses to the workers. If the book is empty, its file may have been lost or
 * damaged, so the addresses are first recovered from the hosts file. */
static void
recover_and_publish(struct capture *c)
{
    GS_BUF_LOCAL(hosts, HOSTS_FILE_BYTES_MAX);

    if (c->book.all.count == 0 &&
        gs_file_read(HOSTS_FILE, GS_FILE_REGULAR, &hosts, NULL) == GS_E_OK)
        address_book_recover(&c->book, gs_buf_slice(&hosts));
    publish_addresses(c);
}

static void
run_save(struct gs_work *w)
{
    struct capture *c = GS_CONTAINER(w, struct capture, save);

    if (state_save(c->node->config->state_dir, ADDRESS_BOOK_FILE, gs_buf_slice(&c->saving),
                   &c->save_result) == GS_E_OK)
        c->save_result.text[0] = '\0';
}

static void
on_saved(struct gs_work *w)
{
    struct capture *c = GS_CONTAINER(w, struct capture, save);

    gs_buf_fini(&c->saving);
    c->save_error = c->save_result;
    if (c->save_error.text[0]) {
        LOG_ERROR("capture.not_saved", "why=\"%s\"", c->save_error.text);
        c->saving_revision = c->saved_revision;
        c->save_after_ms = c->node->loop->now_ms + PERSIST_RETRY_MS;
    } else {
        c->saved_revision = c->saving_revision;
        publish_addresses(c);
    }
    capture_on_change(c);
}

/* Starts saving the address book if it has changed. An address is used only once it is on disk, so
 * that a host keeps its address after a power cut. */
static void
save(struct capture *c)
{
    struct gs_loop *loop = c->node->loop;

    if (c->saving_revision != c->saved_revision || c->book.revision == c->saved_revision)
        return;
    if (loop->now_ms < c->save_after_ms) {
        gs_loop_arm(loop, &c->update, PERSIST_RETRY_MS);
        return;
    }
    address_book_write(&c->book, &c->saving);
    c->saving_revision = c->book.revision;
    c->save = (struct gs_work){ .run = run_save, .done = on_saved };
    gs_work_start(loop, &c->save);
}

/* ---- names ---- */

static void
put_reason(struct gs_map *reasons, struct gs_slice name, const char *reason)
{
    (void)gs_map_put(reasons, name, (void *)(uintptr_t)reason);
}

/* Collects the names of machines, which no service may take as its bare name. For example, `ssh db`
 * must keep working if a node is called db. */
static void
find_machine_names(const struct node *n, struct gs_map *reasons)
{
    const struct roster_node *member;

    for (size_t at = 0; roster_next(n->peers.members, &at, &member);)
        put_reason(reasons, member->name, "a node has this name");
    put_reason(reasons, gs_slice_str(n->config->node), "a node has this name");
    for (size_t i = 0; i < n->config->gossip.join.count; i++) {
        if (n->config->gossip.join.items[i].name)
            put_reason(reasons, gs_slice_str(n->config->gossip.join.items[i].name),
                       "gossip.join has this name");
    }
}

/* Collects the host names of servers outside the mesh. If the hosts file had such a name, the node
 * itself would find the virtual address instead of the server. */
static void
find_server_names(const struct snapshot *root, struct gs_map *reasons)
{
    SNAPSHOT_EACH_SERVICE(s, root) {
        for (uint32_t k = 0; k < s->endpoint_count && s->endpoints[k].origin; k++) {
            struct gs_slice host = s->endpoints[k].origin->host;

            host.len -= gs_slice_ends(host, GS_SLICE("."));
            if (s->endpoints[k].origin->service.len == 0)
                put_reason(reasons, host, "a server outside the mesh has this name");
        }
    }
}

/* Returns why a name must stay out of the hosts file, or NULL if it may go in. Also marks a name
 * that only the DNS can decide, so that real_names.c looks it up. */
static const char *
judge_name(struct booking *k, struct gs_slice name, const struct gs_map *reasons)
{
    static const char *const texts[] = { [NAME_UNASKED] = "the DNS has not responded yet",
                                         [NAME_REAL] = "the DNS has this name",
                                         [NAME_UNSURE] = "the DNS fails for this name" };
    enum name_kind kind = address_book_kind(name);

    if (kind == NAME_KINDS)
        return NULL;
    if (gs_map_find(reasons, name))
        return gs_map_find(reasons, name);
    k->verdicts[kind].name = name.ptr;
    return texts[k->verdicts[kind].state];
}

/* Adds one host to the plan, with those of its names that are allowed. Returns false if the host
 * may get more names later, because its address is not saved yet, or the DNS has not responded for
 * one of its names. */
static bool
plan_host(struct capture *c, const struct named_host *named, const struct gs_map *reasons,
          struct plan *p)
{
    struct capture_host *h = GS_VEC_PUSH(&c->hosts);
    struct booking *k = address_book_get(&c->book, named->names[0]);
    struct plan_host line = { .name_count = 0 };
    bool complete = true;

    *h = (struct capture_host){ .named = named };
    c->without_address += !k;
    if (!k)
        return true;
    k->verdicts[NAME_BARE].name = k->verdicts[NAME_CLUSTER].name = NULL;
    for (size_t i = 0; i < named->name_count; i++) {
        if (!(h->omitted[i] = judge_name(k, named->names[i], reasons)))
            line.names[line.name_count++] = named->names[i];
    }
    if (k->revision > c->saved_revision)
        return false;
    line.address = h->address = addresses_from_number(k->ip);
    if (line.name_count > 0)
        *GS_VEC_PUSH(&p->hosts) = line;
    return complete &&
           GS_ALL(n, NAME_KINDS, !k->verdicts[n].name || k->verdicts[n].state != NAME_UNASKED);
}

static bool
plan_hosts(struct capture *c, const struct snapshot *root, struct plan *p)
{
    bool complete = true;

    gs_arena_reset(&c->arena);
    c->named.count = c->hosts.count = c->without_address = 0;
    host_names_list(root, gs_slice_str(c->node->config->ns), &c->arena, &c->named);
    GS_MAP_LOCAL(reasons, gs_rng_seed_from_system());
    find_machine_names(c->node, &reasons);
    find_server_names(root, &reasons);
    for (size_t i = 0; i < c->named.count; i++)
        complete = plan_host(c, &c->named.items[i], &reasons, p) && complete;
    address_book_sweep(&c->book);
    return complete;
}

/* ---- the plan ---- */

static void
wake_waiting(struct capture *c)
{
    struct gs_list *l;

    if (c->process && (!c->complete || c->unconfirmed > 0 || gs_timer_armed(&c->update)))
        return;
    while ((l = gs_list_pop_front(&c->waiting)))
        GS_LIST_ENTRY(l, struct node_commit, link)
            ->done(GS_LIST_ENTRY(l, struct node_commit, link));
}

void
capture_when_named(void *self, struct node_commit *w)
{
    struct capture *c = self;

    gs_list_push_back(&c->waiting, &w->link);
    wake_waiting(c);
}

static void
send_plan(struct capture *c, const struct plan *p, bool complete)
{
    GS_BUF_LOCAL(text, CHANNEL_BYTES_MAX);
    uint64_t hash;

    plan_write(p, &text);
    hash = gs_hash(text.ptr, text.len, complete);
    c->complete = complete;
    if (hash != c->sent_hash) {
        c->unconfirmed++;
        gs_channel_send(c->process,
                        &(struct gs_message){ PLAN_MESSAGE_PLAN, -1, gs_buf_slice(&text) });
        if (complete)
            gs_channel_send(c->process, &(struct gs_message){ PLAN_MESSAGE_COMPLETE, -1 });
    }
    c->sent_hash = hash;
}

/* Builds the plan and sends it to the capture process. A node that is not ready may still lack
 * services and policy. So it sends nothing, and the capture process keeps the hosts file and the
 * firewall rules of the previous plan. */
static void
on_update(struct gs_timer *t)
{
    struct capture *c = GS_CONTAINER(t, struct capture, update);
    struct node *n = c->node;
    struct plan p = { .range = c->book.range, .bits = c->book.bits, .listener = c->listener };
    bool complete;

    c->updated_ms = n->loop->now_ms;
    /* During a take-over, another process may be about to read the address book's file. So we
     * change nothing now, and schedule another update. */
    if (n->duty != NODE_ACTIVE)
        capture_on_change(c);
    if (n->duty != NODE_ACTIVE || !gs_fsm_is(&n->phase, NODE_READY))
        return;
    complete = plan_hosts(c, snapshot_current(n->hub), &p);
    guarding_plan(c, &p);
    send_plan(c, &p, complete);
    if (c->unconfirmed == 0)
        guarding_on_applied(c);
    plan_fini(&p);
    save(c);
    real_names_ask(&c->real);
    wake_waiting(c);
}

void
capture_on_change(struct capture *c)
{
    uint64_t due_ms, now_ms;

    if (!c->process)
        return;
    now_ms = c->node->loop->now_ms;
    due_ms = c->updated_ms + UPDATE_MS + c->hosts.count / SERVICES_PER_MS;
    gs_loop_arm(c->node->loop, &c->update, due_ms > now_ms ? due_ms - now_ms : 0);
}

static void
on_real_names(struct real_names *r)
{
    capture_on_change(GS_CONTAINER(r, struct capture, real));
}

/* ---- the connection ---- */

static void
detach(struct capture *c)
{
    refusals_stop(refusals_of(c->node, UNSERVED_CAPTURE));
    if (c->process)
        gs_channel_close(c->process);
    c->process = NULL;
    c->status = NULL;
    c->sent_hash = 0;
    c->hosts.count = 0;
    gs_loop_disarm(c->node->loop, &c->update);
    real_names_stop(&c->real);
    c->unconfirmed = 0;
    guarding_stop(c);
    wake_waiting(c);
}

static void
on_received(void *arg, const struct gs_message *m)
{
    struct capture *c = arg;

    if (m->fd >= 0)
        gs_fd_close(m->fd);
    if (m->type == PLAN_MESSAGE_APPLIED && c->unconfirmed > 0) {
        if (--c->unconfirmed == 0)
            guarding_on_applied(c);
        wake_waiting(c);
    }
    if (m->type == PLAN_MESSAGE_REFUSING)
        refusals_on_applied(refusals_of(c->node, UNSERVED_CAPTURE));
    if (m->type != PLAN_MESSAGE_STATUS)
        return;
    gs_arena_reset(&c->status_arena);
    c->status = tree_from_json(m->bytes, &c->status_arena);
}

static void
on_ended(void *arg, gs_err e)
{
    LOG_INFO("capture.detached", "why=%s", gs_err_name(e));
    detach(arg);
}

void
capture_attach(struct capture *c, int fd)
{
    struct gs_channel *process =
        gs_channel_new(c->node->loop, fd, &(struct gs_channel_events){ on_received, on_ended, c });

    if (!c->listeners || !gs_channel_peer_is_owner(process)) {
        gs_channel_close(process);
        return;
    }
    detach(c);
    c->process = process;
    LOG_INFO("capture.attached", "pid=%d", gs_channel_peer_pid(process));
    recover_and_publish(c);
    GS_VEC_EACH(const struct listener, l, c->listeners) {
        if (l->role == LISTENER_OUTBOUND && l->caller == 0)
            gs_channel_send(process,
                            &(struct gs_message){ PLAN_MESSAGE_LISTENER, gs_fd_dup(l->fd) });
    }
    refusals_start(c->node, UNSERVED_CAPTURE, process, PLAN_MESSAGE_REFUSE);
    real_names_start(&c->real);
    capture_on_change(c);
}

/* ---- start and end ---- */

static struct gs_addr
find_listener(const struct config *config, const struct listeners *listeners)
{
    struct gs_addr a = config->proxy.outbound;

    if (gs_addr_is_any(&a))
        a = (struct gs_addr){ .family = 4, .ip = { 127, 0, 0, 1 } };
    for (size_t i = 0; i < listeners->count && a.family == 4; i++) {
        const struct listener *l = &listeners->items[i];

        a.port = l->addr.port;
        if (l->used && l->role == LISTENER_OUTBOUND && l->caller == 0)
            return a;
    }
    return (struct gs_addr){ 0 };
}

void *
capture_new(struct node *n)
{
    struct capture *c = gs_zalloc(sizeof(*c));

    c->node = n;
    c->listeners = n->listeners;
    c->listener = find_listener(n->config, n->listeners);
    gs_arena_init(&c->arena, NULL, 0, 4096);
    gs_arena_init(&c->status_arena, NULL, 0, 1024);
    gs_list_init(&c->waiting);
    gs_timer_init(&c->update, on_update);
    guarding_init(c);
    address_book_init(&c->book, &n->config->capture.range.base, n->config->capture.range.bits);
    real_names_init(&c->real, n->loop, &c->book, on_real_names);
    if (address_book_load(&c->book, n->config->state_dir))
        recover_and_publish(c);
    return c;
}

void
capture_stop(void *self)
{
    struct capture *c = self;

    detach(c);
    c->listeners = NULL;
}

void
capture_free(void *self)
{
    struct capture *c = self;

    address_book_fini(&c->book);
    gs_free(c->named.items);
    gs_free(c->hosts.items);
    gs_arena_fini(&c->arena);
    gs_arena_fini(&c->status_arena);
    gs_free(c);
}
