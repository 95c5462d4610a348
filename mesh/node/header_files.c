/* header_files.c - reads all headers_files every few seconds, on the thread pool. A file that is
 * missing, invalid or has lost its key keeps its former headers, because it may just be being
 * written. */
#include "mesh/node/header_files.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/work.h>

#include "mesh/model/config/config.h"
#include "mesh/node/external.h"
#include "mesh/node/key_hosts.h"
#include "mesh/node/node.h"

#define NAME "header-files"
#define POLL_MS 2000

struct file {
    struct config_target target; /* only its headers_file and its headers are set */
    struct gs_arena arena;       /* holds the path and the headers */
    uint64_t used_ns;            /* when the version that is in use was written */
    bool is_valid;
    struct gs_why why; /* why the file is not valid */
};

struct files { /* a vector, for the macros of vec.h */
    struct file **items;
    size_t count, cap;
};

struct header_files {
    struct node *node;
    struct gs_timer timer;
    struct gs_work work;
    struct files reading; /* belongs to the pool's thread until on_read() */
    struct files changed; /* the files that changed since the configuration was read */
    /* The configuration as it is on disk now, if a file of `reading` is new; otherwise NULL. */
    struct config *edited;
    struct key_hosts hosts;
    /* The first file that the last round has found not valid, and why; otherwise empty. */
    struct gs_why ignored;
    bool is_outdated; /* `reading` may be older than the configuration */
    bool is_stopped;
};

static struct file **
find(const struct files *all, const char *path)
{
    for (size_t i = 0; path && i < all->count; i++) {
        if (strcmp(all->items[i]->target.headers_file, path) == 0)
            return &all->items[i];
    }
    return NULL;
}

static void
free_file(struct file *f)
{
    if (f)
        gs_arena_fini(&f->arena);
    gs_free(f);
}

static void
clear(struct files *all)
{
    while (all->count > 0)
        free_file(all->items[--all->count]);
    gs_free(all->items);
    *all = (struct files){ NULL };
}

static const struct config_target *
newest_file(const struct header_files *h, const struct config_target *t)
{
    struct file **f = find(&h->changed, t->headers_file);

    return f ? &(*f)->target : t;
}

static bool
has_lost_key(struct header_files *h, const struct config_target *t)
{
    return key_hosts_has_lost_key(&h->hosts, h->node->config, newest_file(h, t));
}

static bool
is_withheld(struct header_files *h, const struct config_target *t)
{
    return t->headers_file && (has_lost_key(h, t) || !key_hosts_allow(&h->hosts, t));
}

static const struct config_target *
newest_target(const struct node *n, const struct config_target *t)
{
    struct header_files *h = feature_state(n, NAME);

    return is_withheld(h, t) ? NULL : newest_file(h, t);
}

/* Returns true if a file has a new version. */
static bool
note_hosts(struct header_files *h)
{
    const struct config *c = h->node->config;
    const struct config_target *t;
    bool has_new;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(c, at));) {
        if (!has_lost_key(h, t))
            key_hosts_note(&h->hosts, c, t, newest_file(h, t));
        if (is_withheld(h, t))
            LOG_WARN(
                "headers_file.withheld",
                "file=%s host=%s port=%u why=\"it has lost its key, or was written for another "
                "host; write this host's key into it\"",
                t->headers_file, t->host, t->port);
    }
    has_new = h->hosts.is_changed;
    key_hosts_save(&h->hosts, c);
    return has_new;
}

bool
header_files_forget(struct node *n)
{
    struct header_files *h = feature_state(n, NAME);

    clear(&h->changed);
    h->is_outdated = true;
    return note_hosts(h);
}

const char *
header_files_ignored(const struct node *n)
{
    const struct header_files *h = feature_state(n, NAME);

    return h->ignored.text[0] ? h->ignored.text : NULL;
}

/* Returns the headers that the targets with this file have now. */
static const struct config_target *
find_in_use(const struct header_files *h, const char *path)
{
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(h->node->config, at));) {
        if (strcmp(t->headers_file, path) == 0)
            return newest_file(h, t);
    }
    return NULL;
}

/* Does `a` have a host with this file that `b` lacks? */
static bool
has_further_host(const struct config *a, const struct config *b, const char *path)
{
    const struct config_target *t, *other;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(a, at));) {
        bool is_further = strcmp(t->headers_file, path) == 0;

        for (size_t k[2] = { 0 }; is_further && (other = config_next_headers_file(b, k));)
            is_further = strcmp(other->headers_file, path) != 0 ||
                         key_hosts_host(other) != key_hosts_host(t);
        if (is_further)
            return true;
    }
    return false;
}

/* Finds the further reasons for which a new version must not replace the one in use. */
static void
review(const struct header_files *h, struct file *f, const struct config_target *in_use)
{
    const struct config *c = h->node->config;
    const char *path = f->target.headers_file, *wrong = NULL;

    if (config_has_key(in_use) && !config_has_key(&f->target))
        wrong = "it has no key any more";
    else if (h->edited && has_further_host(h->edited, c, path) &&
             has_further_host(c, h->edited, path))
        wrong = "the configuration file gives it to another host; reload the node";
    f->is_valid = !wrong;
    if (wrong)
        (void)gs_refuse(&f->why, GS_E_INVALID, "%s", wrong);
}

/* The configuration keeps the key that the file had at the last reload. Nothing uses that once the
 * file has changed, because only the next reload empties `changed`. */
static void
wipe_configured(const struct header_files *h, const char *path)
{
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(h->node->config, at));) {
        for (uint32_t i = 0; strcmp(t->headers_file, path) == 0 && i < t->header_count; i++)
            explicit_bzero((void *)(uintptr_t)t->headers[i].value.ptr, t->headers[i].value.len);
    }
}

static void
read_files(struct gs_work *w)
{
    struct header_files *h = GS_CONTAINER(w, struct header_files, work);
    GS_PROBLEMS_LOCAL(problems);
    bool has_new = false;

    GS_VEC_EACH_POINTER(struct file, f, &h->reading) {
        f->is_valid = config_reread_headers(&f->target, &f->arena, &f->why);
        has_new = has_new || (f->is_valid && f->target.written_ns != f->used_ns);
    }
    if (has_new && config_load(h->node->config_source, &h->edited, &problems) != GS_E_OK)
        h->edited = NULL;
}

/* Takes the file out of `reading` and returns true if it has a new version that is valid. */
static bool
take_file(struct header_files *h, struct file **at, bool was_failing)
{
    struct file *f = *at, **place;
    const struct config_target *in_use = find_in_use(h, f->target.headers_file);

    if (!in_use || (f->is_valid && f->target.written_ns == in_use->written_ns &&
                    config_same_headers(in_use, &f->target)))
        return false;
    if (f->is_valid)
        review(h, f, in_use);
    if (!f->is_valid) {
        if (!h->ignored.text[0])
            (void)gs_refuse(&h->ignored, GS_E_INVALID, "%.120s (%.120s)", f->target.headers_file,
                            f->why.text);
        if (!was_failing)
            LOG_WARN("headers_file.ignored", "file=%s why=\"%s\"", f->target.headers_file,
                     f->why.text);
        return false;
    }
    if (!config_same_headers(in_use, &f->target))
        LOG_INFO("headers_file.changed", "file=%s", f->target.headers_file);
    place = find(&h->changed, f->target.headers_file);
    *at = place ? *place : NULL;
    *(place ?: GS_VEC_PUSH(&h->changed)) = f;
    wipe_configured(h, f->target.headers_file);
    return true;
}

static void
on_read(struct gs_work *w)
{
    struct header_files *h = GS_CONTAINER(w, struct header_files, work);
    bool was_failing = h->ignored.text[0] != '\0', has_changed = false;

    h->ignored.text[0] = '\0';
    for (size_t i = 0; i < h->reading.count && !h->is_outdated && !h->is_stopped; i++)
        has_changed = take_file(h, &h->reading.items[i], was_failing) || has_changed;
    clear(&h->reading);
    config_free(h->edited);
    h->edited = NULL;
    if (has_changed) {
        (void)note_hosts(h);
        external_configure(h->node);
        (void)node_records_flush(h->node->records);
    }
    if (!h->is_stopped)
        gs_loop_arm(h->node->loop, &h->timer, POLL_MS);
}

static void
on_timer(struct gs_timer *timer)
{
    struct header_files *h = GS_CONTAINER(timer, struct header_files, timer);
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(h->node->config, at));) {
        struct file *f;

        if (find(&h->reading, t->headers_file))
            continue;
        f = *GS_VEC_PUSH(&h->reading) = gs_zalloc(sizeof(*f));
        gs_arena_init(&f->arena, NULL, 0, 1024);
        f->target.headers_file = gs_arena_strdup(&f->arena, gs_slice_str(t->headers_file));
        f->used_ns = newest_file(h, t)->written_ns;
    }
    h->is_outdated = false;
    if (h->reading.count > 0)
        gs_work_start(h->node->loop, &h->work);
    else
        gs_loop_arm(h->node->loop, timer, POLL_MS);
}

/* ---- the feature ---- */

static void *
create(struct node *n)
{
    struct header_files *h = gs_alloc(sizeof(*h));

    *h = (struct header_files){ n, .work = { read_files, on_read } };
    n->newest_target = newest_target;
    (void)note_hosts(h);
    gs_timer_init(&h->timer, on_timer);
    return h;
}

static void
start(void *self)
{
    struct header_files *h = self;

    gs_loop_arm(h->node->loop, &h->timer, POLL_MS);
}

/* Stops reading the files. A node that stops without a successor reads them until its drain has
 * ended, because the requests in flight need valid keys too. */
static uint64_t
on_drained(void *self)
{
    struct header_files *h = self;

    h->is_stopped = true;
    gs_loop_disarm(h->node->loop, &h->timer);
    return 0;
}

/* A replaced process stops reading at once. It keeps its old configuration, whereas a reload may
 * have given the file to another provider, whose key must not go to the former one. */
static void
stop(void *self)
{
    if (((struct header_files *)self)->node->duty == NODE_RETIRED)
        (void)on_drained(self);
}

static void
destroy(void *self)
{
    struct header_files *h = self;

    clear(&h->changed);
    key_hosts_fini(&h->hosts);
    gs_free(h);
}

const struct feature header_files_feature = {
    .name = NAME,
    .stage = FEATURE_PREPARED,
    .create = create,
    .start = start,
    .stop = stop,
    .on_drained = on_drained,
    .free = destroy,
    .before_start = key_hosts_check_start,
};
