/* load.c - the queue of each instance, the prompts that it has seen, and how fast it works. */
#include "proxy/agents/inference/load.h"

#include <math.h>

#include <gossamer/base/alloc.h>

#define CALL_STEP (1.0 / 16) /* the weight of the last call in call_ns */
#define BLOCK_STEP 0.125     /* block_ns rises by at most this share with each call */
/* With fewer new blocks, the time to the first token shows little about the speed of reading. */
#define MEASURED_BLOCKS_MIN 4
/* The counts behind the cached share are halved at this size, so that the share follows changes. */
#define RECENT_BLOCKS 65536

struct seen { /* an entry of a table in which a new hash replaces whatever is in its place */
    uint32_t hash;
    uint32_t clock; /* load.clock when the instance last got the hash; 0: the entry is empty */
};

struct load {
    struct gs_addr address;
    uint32_t tracker, generation; /* of the last endpoint that had this address */
    uint32_t limited_by;          /* the tracker of the endpoint whose `slots` the queue has */
    uint32_t stays;
    uint32_t model; /* as in struct bid */
    struct queue queue;
    uint64_t used_ms; /* when a request last began or ended; 0: never */

    struct seen *seen; /* SEEN_BLOCKS_MAX entries; NULL until the first prompt */
    uint64_t seen_since_ms;
    /* Counts the new blocks that the instance has got. An entry of `seen` expires after
     * SEEN_BLOCKS_MAX of them, because those will have displaced it from the instance's cache.
     * Blocks that it has not read after all are subtracted, so an entry can be ahead of it. */
    uint32_t clock;
    uint32_t unread_blocks;
    uint64_t recent_blocks, recent_seen_blocks;

    /* How long a request keeps its slot on average, and how long the instance takes to read one
     * block. Each is 0 until it is measured. */
    double call_ns, block_ns;
};

struct loads {
    pthread_mutex_t lock;
    GS_VEC(struct load *) all; /* sorted by address */
    /* For each worker, its stays that no longer wait, linked by ticket.link. */
    struct gs_list ready[WORKERS_MAX];
    atomic_bool has_stale_models;
    struct pull { /* indexed by the model; after a collision, one call may get a 404 */
        uint32_t model;
        uint64_t endpoint, until_ms;
    } pulls[64];
};

/* ---- the table ---- */

struct loads *
loads_new(void)
{
    struct loads *t = gs_zalloc(sizeof(*t));

    (void)pthread_mutex_init(&t->lock, NULL);
    for (size_t i = 0; i < WORKERS_MAX; i++)
        gs_list_init(&t->ready[i]);
    return t;
}

static void
load_free(struct load *l)
{
    GS_ASSERT(l->stays == 0);
    GS_ASSERT(l->queue.in_flight + l->queue.waiting == 0);
    GS_ASSERT(l->unread_blocks == 0);
    gs_free(l->seen);
    gs_free(l);
}

void
loads_free(struct loads *t)
{
    for (size_t i = 0; i < t->all.count; i++)
        load_free(t->all.items[i]);
    gs_free(t->all.items);
    (void)pthread_mutex_destroy(&t->lock);
    gs_free(t);
}

static struct loads *
lock(const struct proxy *p)
{
    (void)pthread_mutex_lock(&p->loads->lock);
    return p->loads;
}

static void
unlock(struct loads *t)
{
    (void)pthread_mutex_unlock(&t->lock);
}

static size_t
index_of(const struct loads *t, const struct gs_addr *a)
{
    return GS_VEC_LOWER_BOUND(&t->all, l, gs_addr_cmp(&(*l)->address, a) < 0);
}

static struct load *
find(const struct loads *t, const struct gs_addr *a)
{
    size_t at = index_of(t, a);

    return at < t->all.count && gs_addr_eq(&t->all.items[at]->address, a) ? t->all.items[at] : NULL;
}

static void
forget_removed(struct loads *t, const struct trackers *trackers)
{
    for (size_t i = t->all.count; i-- > 0;) {
        struct load *l = t->all.items[i];

        if (l->stays == 0 && trackers_at(trackers, l->tracker)->generation != l->generation) {
            load_free(l);
            GS_VEC_REMOVE(&t->all, i);
        }
    }
}

static struct load *
get(struct loads *t, const struct worker *w, const struct endpoint *e)
{
    struct load *l = find(t, &e->addr);

    GS_ASSERT(e->local);
    if (!l) {
        size_t at;

        forget_removed(t, w->root->trackers);
        at = index_of(t, &e->addr);
        l = *GS_VEC_INSERT(&t->all, at) = gs_zalloc(sizeof(*l));
        l->address = e->addr;
        queue_init(&l->queue);
    }
    l->tracker = e->tracker;
    l->generation = e->generation;
    /* An instance that was unhealthy has probably restarted, and so has an empty cache. */
    if (e->healthy_since_ms > l->seen_since_ms) {
        l->seen_since_ms = e->healthy_since_ms;
        gs_free(l->seen);
        l->seen = NULL;
    }
    return l;
}

/* ---- prompts ---- */

/* The place depends on the hash's number. Otherwise one request for a bid could test 128 guesses at
 * the same block of another caller's prompt. */
static struct seen *
entry_of(const struct load *l, const struct prefix *p, uint32_t i)
{
    return &l->seen[(p->hashes[i] + i) % SEEN_BLOCKS_MAX];
}

/* Each hash covers all blocks before it, so the last one that is known decides. Searching from the
 * end also makes up for earlier hashes that a collision has displaced. */
static uint32_t
count_seen(const struct load *l, const struct prefix *p)
{
    for (uint32_t count = l->seen ? p->count : 0; count > 0; count--) {
        const struct seen *s = entry_of(l, p, count - 1);

        if (s->hash == p->hashes[count - 1] && s->clock != 0 &&
            (int32_t)(l->clock - s->clock) < SEEN_BLOCKS_MAX)
            return count;
    }
    return 0;
}

uint32_t
load_add_prompt(struct stay *s, const struct prefix *p)
{
    struct loads *t = lock(s->worker->proxy);
    struct load *l = s->load;
    uint32_t blocks = prefix_blocks(p->count), seen_blocks = prefix_blocks(count_seen(l, p));

    GS_ASSERT(s->unread_blocks == 0);
    s->new_blocks = s->unread_blocks = blocks - seen_blocks;
    l->unread_blocks += s->unread_blocks;
    l->clock += s->unread_blocks;
    if (p->count > 0 && !l->seen)
        l->seen = gs_calloc(SEEN_BLOCKS_MAX, sizeof(*l->seen));
    for (uint32_t i = 0; i < p->count; i++)
        *entry_of(l, p, i) = (struct seen){ p->hashes[i], l->clock };

    l->recent_blocks += blocks;
    l->recent_seen_blocks += seen_blocks;
    if (l->recent_blocks > RECENT_BLOCKS) {
        l->recent_blocks /= 2;
        l->recent_seen_blocks /= 2;
    }
    unlock(t);
    return seen_blocks;
}

static void
forget_after(struct stay *s, const struct prefix *p, uint32_t kept_blocks)
{
    struct loads *t = lock(s->worker->proxy);

    s->load->clock -= s->new_blocks;
    for (uint32_t count = p->count; s->load->seen && prefix_blocks(count) > kept_blocks; count--) {
        struct seen *entry = entry_of(s->load, p, count - 1);

        if (entry->hash == p->hashes[count - 1])
            entry->clock = 0;
    }
    unlock(t);
}

void
load_forget_prompt(struct stay *s, const struct prefix *p)
{
    forget_after(s, p, prefix_blocks(p->count) - s->new_blocks);
}

void
load_on_refusal(struct stay *s, const struct prefix *p)
{
    forget_after(s, p, 0);
}

static void
mark_read(struct stay *s)
{
    GS_ASSERT(s->load->unread_blocks >= s->unread_blocks);
    s->load->unread_blocks -= s->unread_blocks;
    s->unread_blocks = 0;
}

/* ---- slots ---- */

/* Wakes the worker of a stay whose wait is over. That goes through the worker's loop even if it
 * is this thread, because the caller may be in the middle of another exchange. */
static void
wake(struct loads *t, struct ticket *ticket)
{
    struct worker *w = GS_CONTAINER(ticket, struct stay, ticket)->worker;

    gs_list_push_back(&t->ready[w->index], &ticket->link);
    worker_wake(w);
}

static void
fill_slots(struct loads *t, struct load *l, uint64_t now_ns)
{
    for (struct ticket *next; (next = queue_next(&l->queue, now_ns / 1000000));) {
        struct stay *s = GS_CONTAINER(next, struct stay, ticket);

        s->served_ns = now_ns;
        wake(t, next);
    }
}

/* One address may be an instance of two services, of which only one declares slots for it. A
 * request to the other one must not lift the limit for the requests that are there. */
static void
use_slots_of(struct loads *t, struct load *l, const struct worker *w, const struct endpoint *e)
{
    if (e->serving.slots > 0 || l->stays == 0 || e->tracker == l->limited_by) {
        l->queue.slots = e->serving.slots;
        l->limited_by = e->tracker;
    }
    fill_slots(t, l, w->loop->now_ns);
}

struct bid
load_bid(struct worker *w, const struct endpoint *e, uint64_t caller, const struct prefix *p)
{
    struct loads *t = lock(w->proxy);
    struct load *l = get(t, w, e);
    uint64_t now_ms = w->loop->now_ms;
    struct bid b;

    use_slots_of(t, l, w, e);
    b = (struct bid){
        .in_flight = l->queue.in_flight,
        .slots = l->queue.slots,
        .position = queue_position(&l->queue, caller),
        .seen = count_seen(l, p),
        .unread_blocks = l->unread_blocks,
        .call_blocks = l->block_ns > 0 ? (uint32_t)fmin(ceil(l->call_ns / l->block_ns), 1e9) : 0,
        .idle_ms = l->used_ms == 0 ? UINT32_MAX
                                   : (uint32_t)fmin(fdim((double)now_ms, (double)l->used_ms), 4e9),
        .model = l->model,
    };
    unlock(t);
    return b;
}

enum ticket_state
load_enter(struct worker *w, const struct endpoint *e, uint64_t caller, const struct claim *c,
           struct stay *s)
{
    struct loads *t = lock(w->proxy);
    struct load *l = get(t, w, e);
    enum ticket_state state;
    struct ticket *dropped;

    GS_ASSERT(!s->load);
    use_slots_of(t, l, w, e);
    *s = (struct stay){ .ticket.id = c->id, .load = l, .worker = w, .served_ns = w->loop->now_ns };
    l->stays++;
    l->model = c->model ?: l->model;
    l->used_ms = w->loop->now_ms;
    dropped = queue_enter(&l->queue, &s->ticket, caller, w->loop->now_ms);
    if (dropped && dropped != &s->ticket)
        wake(t, dropped);
    state = s->ticket.state;
    unlock(t);
    return state;
}

void
load_withdraw(struct worker *w, const struct gs_addr *instance, uint64_t caller, uint32_t id)
{
    struct loads *t = lock(w->proxy);
    struct load *l = find(t, instance);
    struct ticket *withdrawn = l ? queue_withdraw(&l->queue, caller, id) : NULL;

    if (withdrawn)
        wake(t, withdrawn);
    unlock(t);
}

struct stay *
load_take_ready(struct worker *w)
{
    struct loads *t = lock(w->proxy);
    struct gs_list *n = gs_list_pop_front(&t->ready[w->index]);

    unlock(t);
    return n ? GS_LIST_ENTRY(n, struct stay, ticket.link) : NULL;
}

void
load_set_slots(struct stay *s, uint32_t slots)
{
    struct loads *t = lock(s->worker->proxy);

    s->load->queue.slots = slots;
    fill_slots(t, s->load, s->worker->loop->now_ns);
    unlock(t);
}

uint32_t
load_retry_after_s(const struct stay *s)
{
    struct loads *t = lock(s->worker->proxy);
    const struct load *l = s->load;
    double ns = l->call_ns * l->queue.waiting / (l->queue.slots ?: 1);

    unlock(t);
    return (uint32_t)fmin(ns / 1e9, SLOT_RETRY_AFTER_MS / 1000 - 1) + 1;
}

/* ---- the speed of an instance ---- */

/* The workers' clocks may differ by a moment, and another worker may have given s its slot. */
static double
served_for_ns(const struct stay *s)
{
    return fdim((double)s->worker->loop->now_ns, (double)s->served_ns);
}

/* The time to a stream's first token also includes the wait behind other prompts inside the
 * instance, so the fastest calls are closest to the truth. The estimate therefore drops at once,
 * and rises only slowly. */
void
load_on_stream(struct stay *s)
{
    struct loads *t = lock(s->worker->proxy);
    double ns = fmax(served_for_ns(s) / (s->unread_blocks + 1), 1);
    struct load *l = s->load;

    if (s->unread_blocks >= MEASURED_BLOCKS_MIN && (l->block_ns == 0 || ns < l->block_ns))
        l->block_ns = ns;
    else if (s->unread_blocks >= MEASURED_BLOCKS_MIN)
        l->block_ns += BLOCK_STEP * fmin(ns - l->block_ns, l->block_ns);
    mark_read(s);
    unlock(t);
}

void
load_on_body(struct stay *s)
{
    struct loads *t = lock(s->worker->proxy);

    mark_read(s);
    unlock(t);
}

void
load_on_success(struct stay *s)
{
    struct loads *t = lock(s->worker->proxy);
    struct load *l = s->load;

    l->call_ns += (l->call_ns > 0 ? CALL_STEP : 1) * (served_for_ns(s) - l->call_ns);
    unlock(t);
}

void
load_on_gave_up(struct stay *s)
{
    struct loads *t = lock(s->worker->proxy);

    queue_on_gave_up(&s->load->queue, &s->ticket, s->worker->loop->now_ms);
    unlock(t);
}

void
load_leave(struct stay *s)
{
    struct load *l = s->load;
    struct loads *t;

    if (!l)
        return;
    t = lock(s->worker->proxy);
    mark_read(s);
    queue_leave(&l->queue, &s->ticket);
    gs_list_remove(&s->ticket.link); /* it may be in a list of `ready` */
    l->stays--;
    l->used_ms = s->worker->loop->now_ms;
    fill_slots(t, l, s->worker->loop->now_ns);
    unlock(t);
    s->load = NULL;
}

/* ---- lists of models that change ---- */

void
loads_mark_stale(struct worker *w)
{
    atomic_store(&w->proxy->loads->has_stale_models, true);
}

bool
proxy_take_stale_models(const struct proxy *p)
{
    return p && atomic_exchange(&p->loads->has_stale_models, false);
}

void
loads_put_pull(struct worker *w, uint32_t model, uint64_t endpoint)
{
    struct loads *t = lock(w->proxy);

    t->pulls[model % GS_COUNT(t->pulls)] =
        (struct pull){ model, endpoint, w->loop->now_ms + SERVED_READ_MS };
    unlock(t);
}

uint64_t
loads_find_pull(struct worker *w, uint32_t model)
{
    struct loads *t = lock(w->proxy);
    struct pull p = t->pulls[model % GS_COUNT(t->pulls)];

    unlock(t);
    return p.model == model && w->loop->now_ms < p.until_ms ? p.endpoint : 0;
}

/* ---- for operators ---- */

struct instance_load
proxy_instance_load(const struct proxy *p, const struct gs_addr *instance)
{
    struct instance_load out = { .cached_share = -1 };
    struct loads *t = p ? lock(p) : NULL;
    const struct load *l = t ? find(t, instance) : NULL;

    if (l) {
        out.in_flight = l->queue.in_flight;
        out.waiting = l->queue.waiting;
    }
    if (l && l->recent_blocks > 0)
        out.cached_share = (double)l->recent_seen_blocks / (double)l->recent_blocks;
    if (t)
        unlock(t);
    return out;
}
