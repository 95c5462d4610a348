/* issuers.c - decides when keys are fetched, kept and dropped. Start reading at issuers_update().
 *
 * Each source in use has a timer, which starts its next download. That is JWT_REFRESH_MS after a
 * success, and sooner after a failure, or when a worker has seen a token with an unknown key. If a
 * node has no keys and its download is slow or fails, it asks the other nodes for theirs:
 *
 *     this node ── GET ISSUERS_PATH + hash of the source ──▶ each full node
 *               ◀── its keys and their age (saved.h), or {}
 *
 * The node takes the newest of those keys, unless its own download has succeeded meanwhile. */
#include "mesh/features/issuers/issuers.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/authn.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>
#include <gossamer/base/pulse.h>
#include <gossamer/proxy.h>
#include <gossamer/limits/http.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/state.h"
#include "mesh/model/records/check_jwt.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define KEPT_MS (JWT_KEYS_KEPT_DAYS * UINT64_C(86400000))
#define RESAVE_MS 3600000 /* unchanged keys are saved this often, to update their age in the file */
#define PAUSE_MS 100      /* the shortest pause between two downloads */
/* The pause after the first failed download. It doubles with further failures. */
#define RETRY_MS 1000
#define SLOW_MS 1000 /* a node without keys asks its peers if a download takes this long */
/* How long to wait for the peers' responses. SLOW_MS and this together are less than JWT_WAIT_MS,
 * which is how long a request waits for keys. */
#define PEERS_MS 2000
#define PEERS_MAX SURVEY_WINDOW /* more would take longer, and one response is enough */

/* ---- one source ---- */

static uint64_t
age_ms(uint64_t since_ms)
{
    uint64_t wall_ms = gs_clock_wall_ms();

    return wall_ms > since_ms ? wall_ms - since_ms : 0;
}

bool
issuers_saved(const struct issuer *i, struct saved_keys *out)
{
    *out = (struct saved_keys){ i->name, i->keys, age_ms(i->fetched_ms), gs_clock_wall_ms() };
    return i->is_fetched && i->keys && out->age_ms < KEPT_MS;
}

uint64_t
issuers_hash(struct gs_slice name)
{
    return gs_hash(name.ptr, name.len, 0);
}

struct gs_slice
issuers_url(const struct issuer *i)
{
    return gs_slice_before(jwt_source_parts(i->name).text, '?');
}

/* Replaces the issuer's keys, and takes over the caller's reference to `keys`. */
static void
set_keys(struct issuer *i, struct jwt_keys *keys, uint64_t keys_age_ms)
{
    uint64_t wall_ms = gs_clock_wall_ms();

    jwt_keys_unref(i->keys);
    i->keys = keys;
    i->fetched_ms = wall_ms > keys_age_ms ? wall_ms - keys_age_ms : 0;
    i->saved_ms = 0;
}

static void
drop_old_keys(struct issuer *i)
{
    if (!i->is_fetched || !i->keys || age_ms(i->fetched_ms) < KEPT_MS)
        return;
    LOG_WARN("issuer.keys_expired", "url=%.*s", GS_SLICE_FMT(issuers_url(i)));
    set_keys(i, NULL, 0);
}

static void
end_survey(struct issuer *i)
{
    jwt_keys_unref(i->offer.keys);
    i->offer.keys = NULL;
    survey_free(i->survey);
    i->survey = NULL;
}

static void
stop_fetching(struct issuer *i)
{
    gs_loop_disarm(i->all->node->loop, &i->timer);
    download_cancel(i->download);
    i->download = NULL;
    end_survey(i);
}

static void
issuer_free(struct issuer *i)
{
    jwt_keys_unref(i->keys);
    gs_free(i);
}

/* ---- the snapshot, and the file ---- */

static void
on_wanted(void *arg)
{
    struct issuers *all = arg;

    (void)pthread_mutex_lock(&all->wake_lock);
    if (all->wake)
        gs_wake_send(all->wake);
    (void)pthread_mutex_unlock(&all->wake_lock);
}

/* Publishes the sources in use as a new table in the snapshot. The workers then try again each
 * request that waits for keys. */
static void
publish(struct issuers *all)
{
    struct jwt_sources *t = jwt_sources_new(all->used);
    struct jwt_source *s = t->items;

    GS_ASSERT(all->used <= JWT_SOURCES_MAX);
    GS_VEC_EACH_POINTER(const struct issuer, i, &all->sorted) {
        if (i->is_used)
            *s++ =
                (struct jwt_source){ .name = gs_arena_copy(&t->arena, i->name),
                                     .id = i->id,
                                     .keys = jwt_keys_ref(i->keys),
                                     .next_fetch_ms = i->is_fetched ? i->next_fetch_ms : UINT64_MAX,
                                     .is_new = i->is_fetched && !i->keys && i->failures == 0 };
    }
    GS_ASSERT(s == t->items + t->count);
    t->on_wanted = on_wanted;
    t->arg = all;
    snapshot_reap(all->node->hub);
    (void)snapshot_set_keys(all->node->hub, t);
    jwt_sources_unref(t);
}

static void
write_file(struct gs_work *w)
{
    struct issuers *all = GS_CONTAINER(w, struct issuers, save.work);

    if (state_save(all->save.dir, SAVED_FILE, gs_buf_slice(&all->save.bytes), &all->save.error) ==
        GS_E_OK)
        all->save.error.text[0] = '\0';
}

static void save(struct issuers *all);

static void
on_written(struct gs_work *w)
{
    struct issuers *all = GS_CONTAINER(w, struct issuers, save.work);

    gs_buf_fini(&all->save.bytes);
    all->save.has_failed = all->save.error.text[0] != '\0';
    if (all->save.has_failed)
        LOG_WARN("issuers.not_saved", "why=\"%s\"", all->save.error.text);
    if (all->save.again)
        save(all);
}

static void
save(struct issuers *all)
{
    struct state_writer w;
    struct gs_slice bytes;
    struct saved_keys s;

    all->save.again = all->save.bytes.len > 0;
    /* Do not start a second save while one runs. Also do not save during or after a take-over,
     * because the new process may own the file. */
    if (all->save.again || all->node->duty != NODE_ACTIVE)
        return;
    state_writer_init(&w, STATE_ISSUERS);
    for (size_t k = 0; k < all->sorted.count; k++) {
        GS_BUF_LOCAL(text, TREE_TEXT_MAX);

        if (!issuers_saved(all->sorted.items[k], &s))
            continue;
        all->sorted.items[k]->saved_ms = all->sorted.items[k]->fetched_ms;
        struct json_out j = { &text };
        json_obj(&j);
        saved_write(&s, &j);
        json_obj_end(&j);
        state_put(&w, STATE_FRAME_ISSUER, gs_buf_slice(&text));
    }
    all->save.has_failed = state_end(&w, &bytes) != GS_E_OK;
    if (all->save.has_failed) {
        LOG_WARN("issuers.not_saved", "why=\"%s\"", "the keys are too large");
        state_writer_fini(&w);
        return;
    }
    all->save.bytes = w.out;
    /* save() detects a running save by the fact that this buffer is not empty. */
    GS_ASSERT(all->save.bytes.len > 0);
    gs_work_start(all->node->loop, &all->save.work);
}

/* ---- peers ---- */

/* Reads a peer's response, all in one call. Of the key sets that peers send, the newest is kept. */
static enum survey_piece
read_from_peer(void *arg, const struct survey_answer *from, size_t *at GS_UNUSED, size_t *cost)
{
    struct issuer *i = arg;
    GS_ARENA_LOCAL(arena, 4096);
    struct saved_keys s;

    *cost = from->body.len;
    if (!i->keys && saved_read(from->body, &arena, &s)) {
        if (gs_slice_eq(s.source, i->name) && s.age_ms < i->offer.age_ms) {
            jwt_keys_unref(i->offer.keys);
            i->offer = (struct peer_keys){ s.keys, s.age_ms, from->node };
        } else {
            jwt_keys_unref(s.keys);
        }
    }
    return SURVEY_END;
}

/* This is the only place where keys come from another node. Any full node may supply them, because
 * it could just as well change the policy that names them. They are used only if this node has no
 * keys of its own. */
static void
on_peers(void *arg)
{
    struct issuer *i = arg;

    if (i->offer.keys && !i->keys) {
        set_keys(i, i->offer.keys, i->offer.age_ms);
        i->offer.keys = NULL;
        LOG_INFO("issuer.keys_from_peer", "url=%.*s peer=%.*s", GS_SLICE_FMT(issuers_url(i)),
                 GS_SLICE_FMT(i->offer.node));
        publish(i->all);
        save(i->all);
    }
    end_survey(i);
}

/* Asks the other nodes for the keys, if this node has none. If the URL is wrong, no node has them,
 * and every node would keep asking all others. So a node asks only while its number of failed
 * downloads is 0, 1, 2, 4, 8 and so on. */
static void
ask_peers(struct issuer *i)
{
    char path[sizeof(ISSUERS_PATH) + 20];

    if (i->keys || i->survey || (i->failures & (i->failures - 1)) != 0)
        return;
    /* With api_policy_only, other members may not change policy, so they must not supply keys
     * either. */
    if (i->all->node->config->kubernetes.api_policy_only)
        return;
    (void)snprintf(path, sizeof(path), ISSUERS_PATH "%" PRIu64, issuers_hash(i->name));
    i->offer.age_ms = KEPT_MS;
    i->survey =
        survey_start(&i->all->node->peers, &(struct survey_options){ .path = path,
                                                                     .wait_ms = PEERS_MS,
                                                                     .nodes_max = PEERS_MAX,
                                                                     .done = on_peers,
                                                                     .arg = i,
                                                                     .asks = SURVEY_FULL,
                                                                     .read = read_from_peer });
}

/* ---- downloads ---- */

/* Records a successful download. Returns how long to wait before a token with an unknown key may
 * trigger the next download. The wait is long only if such a token has triggered this download, and
 * the download has brought no new key. That way forged tokens cause few downloads, but if the
 * issuer really changes its keys twice in a row, the node follows at once. */
static uint64_t
note_success(struct issuer *i, struct jwt_keys *keys)
{
    bool has_gained = !i->keys || !jwt_keys_include(i->keys, keys);

    if (has_gained || !jwt_keys_include(keys, i->keys)) {
        set_keys(i, keys, 0);
        LOG_INFO("issuer.keys", "url=%.*s keys=%zu", GS_SLICE_FMT(issuers_url(i)),
                 jwt_keys_count(keys));
    } else {
        /* The keys are the same. Keeping the old object keeps the workers' caches valid. */
        jwt_keys_unref(keys);
        i->fetched_ms = gs_clock_wall_ms();
    }
    if (i->failures > 0)
        LOG_INFO("issuer.recovered", "url=%.*s", GS_SLICE_FMT(issuers_url(i)));
    i->failures = 0;
    i->succeeded++;
    gs_loop_arm(i->all->node->loop, &i->timer,
                JWT_REFRESH_MS - gs_rng_below(&i->all->node->loop->rng, JWT_REFRESH_MS / 10));
    if (i->saved_ms == 0 || age_ms(i->saved_ms) >= RESAVE_MS || i->all->save.has_failed)
        save(i->all);
    return i->is_wanted && !has_gained ? JWT_UNKNOWN_KEY_MS : PAUSE_MS;
}

/* Records a failed download. Returns how long to wait before a token with an unknown key may
 * trigger the next download. */
static uint64_t
note_failure(struct issuer *i, const char *why)
{
    uint64_t pause_ms = i->failures < 6 ? (uint64_t)RETRY_MS << i->failures : JWT_FETCH_MAX_MS;

    if (i->failures++ == 0 || strcmp(i->error.text, why) != 0)
        LOG_WARN("issuer.failed", "url=%.*s why=\"%s\"", GS_SLICE_FMT(issuers_url(i)), why);
    (void)gs_refuse(&i->error, GS_E_IO, "%s", why);
    i->failed++;
    drop_old_keys(i);
    ask_peers(i);
    gs_loop_arm(i->all->node->loop, &i->timer, pause_ms);
    return pause_ms < JWT_UNKNOWN_KEY_MS ? pause_ms : JWT_UNKNOWN_KEY_MS;
}

static void
on_downloaded(void *arg, struct jwt_keys *keys, const char *why)
{
    struct issuer *i = arg;

    GS_ASSERT(i->download && i->is_used);
    i->download = NULL;
    if (!keys && !proxy_may_connect(i->all->node->proxy))
        return; /* the end of the drain has aborted it, which is no failure of the issuer */
    i->next_fetch_ms =
        i->all->node->loop->now_ms + (keys ? note_success(i, keys) : note_failure(i, why));
    i->is_wanted = false;
    publish(i->all);
}

static void
on_timer(struct gs_timer *t)
{
    struct issuer *i = GS_CONTAINER(t, struct issuer, timer);

    GS_ASSERT(i->is_used && i->is_fetched);
    if (!proxy_may_connect(i->all->node->proxy))
        return;
    if (i->download) {
        ask_peers(i);
        return;
    }
    if (!proxy_is_ready(i->all->node->proxy)) { /* the proxy would refuse the request */
        gs_loop_arm(i->all->node->loop, t, PAUSE_MS);
        return;
    }
    i->download = download_start(&i->all->downloads, i->name, i->timeout_ms, on_downloaded, i);
    gs_loop_arm(i->all->node->loop, t, SLOW_MS);
}

/* Called when a worker has seen a token with an unknown key. Schedules the next download as early
 * as is allowed. If a download is already running, this does nothing, although that download may
 * have begun before the token's key existed. In that case the request with the token asks again
 * when the download has ended. */
static void
on_wake(void *arg)
{
    struct issuers *all = arg;
    struct gs_loop *loop = all->node->loop;

    for (size_t k = 0; all->phase == ISSUERS_RUNNING && k < all->sorted.count; k++) {
        struct issuer *i = all->sorted.items[k];
        struct jwt_source *s = jwt_sources_find(snapshot_current(all->node->hub)->keys, i->name);

        if (!s || !atomic_load(&s->is_wanted) || i->is_wanted || i->download)
            continue;
        i->is_wanted = true;
        if (i->timer.due_ms > i->next_fetch_ms)
            gs_loop_arm(loop, &i->timer,
                        i->next_fetch_ms > loop->now_ms ? i->next_fetch_ms - loop->now_ms : 0);
    }
}

/* ---- which sources are in use ---- */

static struct issuer *
issuer_new(struct issuers *all, struct gs_slice name)
{
    struct issuer *i = gs_zalloc(sizeof(*i) + name.len);
    struct jwt_source_parts parts = jwt_source_parts(name);
    struct key_url url;

    i->all = all;
    i->name = gs_slice(memcpy(i + 1, name.ptr, name.len), name.len);
    i->id = ++all->last_id;
    gs_timer_init(&i->timer, on_timer);
    if (parts.kind == JWT_SOURCE_INLINE)
        (void)!jwt_keys_parse(parts.text, &i->keys, NULL); /* the model has checked it */
    else
        i->is_fetched = key_url_parse(parts.text, &url);
    return i;
}

/* Finds or adds the issuer with this name. Returns NULL if there are too many. The list has room
 * for three groups of JWT_SOURCES_MAX: the issuers in use, new ones that may replace them, and
 * unused ones whose keys are kept. */
static struct issuer *
get_issuer(struct issuers *all, struct gs_slice name)
{
    size_t at = GS_VEC_LOWER_BOUND(&all->sorted, i, gs_slice_cmp((*i)->name, name) < 0);

    if (at == all->sorted.count || !gs_slice_eq(all->sorted.items[at]->name, name)) {
        struct issuer *i = all->sorted.count < 3 * JWT_SOURCES_MAX ? issuer_new(all, name) : NULL;

        if (!i)
            return NULL;
        *GS_VEC_INSERT(&all->sorted, at) = i;
    }
    return all->sorted.items[at];
}

/* Would this source exceed the number that a tenant's namespace may have? */
static bool
exceeds_share(const struct issuers *all, struct gs_slice name)
{
    struct jwt_source_parts parts = jwt_source_parts(name);
    struct gs_slice start = gs_slice_head(name, parts.ns.len + 1);
    size_t selected = 0;

    for (size_t k = GS_VEC_LOWER_BOUND(&all->sorted, i, gs_slice_cmp((*i)->name, start) < 0);
         k < all->sorted.count && gs_slice_starts(all->sorted.items[k]->name, start); k++)
        selected +=
            all->sorted.items[k]->is_selected && !gs_slice_eq(all->sorted.items[k]->name, name);
    return parts.is_of_tenant && selected >= JWT_TENANT_SOURCES_MAX;
}

enum which { ONLY_IN_USE, ALSO_NEW };

static void
select_sources(struct issuers *all, const struct authz_ruleset *g, enum which which)
{
    for (uint32_t k = 0; g && k < g->jwt_rule_count; k++) {
        struct gs_slice name = g->jwt_rules[k]->source;
        struct issuer *i;

        gs_pulse_beat();
        if (which == ONLY_IN_USE && !jwt_sources_find(snapshot_current(all->node->hub)->keys, name))
            continue;
        i = exceeds_share(all, name) ? NULL : get_issuer(all, name);
        all->has_left_out |= !i;
        if (i && (!i->is_selected || i->timeout_ms < g->jwt_rules[k]->timeout_ms))
            i->timeout_ms = g->jwt_rules[k]->timeout_ms;
        if (i)
            i->is_selected = true;
    }
}

static void
select_all(struct issuers *all, const struct snapshot *root, enum which which)
{
    SNAPSHOT_EACH_SERVICE(s, root) {
        for (uint32_t k = 0; s->has_rulesets && k < s->endpoint_count; k++)
            select_sources(all, s->endpoints[k].ruleset, which);
    }
    for (uint32_t k = 0; root->unlisted && k < root->unlisted->count; k++)
        select_sources(all, root->unlisted->items[k].endpoint.ruleset, which);
}

static void
begin_use(struct issuer *i)
{
    GS_ASSERT(!i->is_used && !i->download && !i->survey);
    i->is_used = true;
    i->is_wanted = false;
    i->next_fetch_ms = i->failures = 0;
    i->all->used++;
    drop_old_keys(i);
    if (i->is_fetched && i->all->phase == ISSUERS_RUNNING)
        gs_loop_arm(i->all->node->loop, &i->timer, 0);
}

/* If there are so many sources that a limit may apply, those that are already in use are selected
 * first. That way a new source never displaces one that is in use. */
void
issuers_update(struct issuers *all)
{
    bool has_changed = false;
    size_t kept = 0;

    all->has_left_out = false;
    for (size_t k = 0; k < all->sorted.count; k++)
        all->sorted.items[k]->is_selected = false;
    if (all->used >= JWT_TENANT_SOURCES_MAX)
        select_all(all, snapshot_current(all->node->hub), ONLY_IN_USE);
    select_all(all, snapshot_current(all->node->hub), ALSO_NEW);
    GS_VEC_EACH_POINTER(struct issuer, i, &all->sorted) {
        if (i->is_used && !i->is_selected) {
            stop_fetching(i);
            i->is_used = false;
            GS_ASSERT(all->used > 0);
            all->used--;
            has_changed = true;
        }
    }
    for (size_t k = all->sorted.count; k-- > 0;) {
        struct issuer *i = all->sorted.items[k];

        if (i->is_selected && !i->is_used && all->used < JWT_SOURCES_MAX) {
            begin_use(i);
            has_changed = true;
        }
        all->has_left_out |= i->is_selected && !i->is_used;
        if (!i->is_used &&
            (!issuers_saved(i, &(struct saved_keys){ 0 }) || ++kept > JWT_SOURCES_MAX)) {
            GS_ASSERT(!i->download && !i->survey && !gs_timer_armed(&i->timer));
            GS_VEC_REMOVE(&all->sorted, k);
            issuer_free(i);
        }
    }
    if (has_changed)
        publish(all);
}

/* ---- start and stop ---- */

static void
restore(void *arg, const struct saved_keys *s)
{
    struct issuer *i = s->age_ms < KEPT_MS ? get_issuer(arg, s->source) : NULL;

    if (!i || !i->is_fetched) {
        jwt_keys_unref(s->keys);
        return;
    }
    set_keys(i, s->keys, s->age_ms + age_ms(s->wall_ms));
    i->saved_ms = i->fetched_ms;
}

void *
issuers_new(struct node *n)
{
    struct issuers *all;

    if (!n->proxy)
        return NULL;
    all = gs_zalloc(sizeof(*all));
    all->node = n;
    all->downloads = (struct download_context){ n->loop, n->proxy, n->hub, h1_pool_new() };
    all->save.work = (struct gs_work){ write_file, on_written };
    all->save.dir = n->config->state_dir;
    (void)pthread_mutex_init(&all->wake_lock, NULL);
    all->wake = gs_wake_new(n->loop, on_wake, all);
    saved_load(all->save.dir, restore, all);
    issuers_update(all);
    return all;
}

void
issuers_start(void *self)
{
    struct issuers *all = self;

    all->phase = ISSUERS_RUNNING;
    for (size_t k = 0; k < all->sorted.count; k++) {
        if (all->sorted.items[k]->is_used && all->sorted.items[k]->is_fetched)
            gs_loop_arm(all->node->loop, &all->sorted.items[k]->timer, 0);
    }
}

uint64_t
issuers_on_drained(void *self)
{
    struct issuers *all = self;

    all->phase = ISSUERS_STOPPED;
    for (size_t k = 0; k < all->sorted.count; k++)
        stop_fetching(all->sorted.items[k]);
    (void)pthread_mutex_lock(&all->wake_lock);
    gs_wake_close(all->wake);
    all->wake = NULL;
    (void)pthread_mutex_unlock(&all->wake_lock);
    return 0;
}

/* Downloads go on while the node drains, because a request in flight may have a token with the
 * issuer's newest key, and would otherwise get 401. Only a start that has failed has no drain. */
void
issuers_stop(void *self)
{
    if (((struct issuers *)self)->phase == ISSUERS_CREATED)
        (void)issuers_on_drained(self);
}

void
issuers_free(void *self)
{
    struct issuers *all = self;

    for (size_t k = 0; k < all->sorted.count; k++)
        issuer_free(all->sorted.items[k]);
    gs_free(all->sorted.items);
    tls_context_free(all->downloads.roots);
    h1_pool_free(all->downloads.pool);
    (void)pthread_mutex_destroy(&all->wake_lock);
    gs_free(all);
}
