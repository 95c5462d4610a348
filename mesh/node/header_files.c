/* header_files.c - reads all headers_files every few seconds, on the thread pool. A file that is
 * missing, empty or invalid keeps its former headers, because it may just be being written. */
#include "mesh/node/header_files.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/base/vec.h>
#include <gossamer/base/work.h>

#include "mesh/config/config.h"
#include "mesh/node/external.h"
#include "mesh/node/node.h"

#define NAME "header-files"
#define POLL_MS 2000

struct file {
    struct config_target target; /* only its headers_file and its headers are set */
    struct gs_arena arena;       /* holds the path and the headers */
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
    bool is_outdated;     /* `reading` may be older than the configuration */
    bool is_failing, is_stopped;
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

/* Iterates over the targets that have a file. Zero `at` to start. */
static const struct config_target *
next_target(const struct config *c, size_t at[static 2])
{
    for (; at[0] < c->external.count; at[0]++, at[1] = 0) {
        const struct config_targets *list = &c->external.items[at[0]].targets;

        while (at[1] < list->count) {
            if (list->items[at[1]++].headers_file)
                return &list->items[at[1] - 1];
        }
    }
    return NULL;
}

static const struct config_target *
newest_target(const struct node *n, const struct config_target *t)
{
    const struct header_files *h = feature_state(n, NAME);
    struct file **f = find(&h->changed, t->headers_file);

    return f ? &(*f)->target : t;
}

void
header_files_forget(struct node *n)
{
    struct header_files *h = feature_state(n, NAME);

    clear(&h->changed);
    h->is_outdated = true;
}

static bool
is_in_use(const struct header_files *h, const struct file *f)
{
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = next_target(h->node->config, at));) {
        if (strcmp(t->headers_file, f->target.headers_file) == 0)
            return config_same_headers(newest_target(h->node, t), &f->target);
    }
    return true;
}

/* The configuration keeps the key that the file had at the last reload. Nothing uses that once the
 * file has changed, because only the next reload empties `changed`. */
static void
wipe_configured(const struct header_files *h, const char *path)
{
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = next_target(h->node->config, at));) {
        for (uint32_t i = 0; strcmp(t->headers_file, path) == 0 && i < t->header_count; i++)
            explicit_bzero((void *)(uintptr_t)t->headers[i].value.ptr, t->headers[i].value.len);
    }
}

static void
read_files(struct gs_work *w)
{
    const struct files *all = &GS_CONTAINER(w, struct header_files, work)->reading;

    for (struct file **f = all->items; f < all->items + all->count; f++)
        (*f)->is_valid = config_reread_headers(&(*f)->target, &(*f)->arena, &(*f)->why);
}

static void
on_read(struct gs_work *w)
{
    struct header_files *h = GS_CONTAINER(w, struct header_files, work);
    bool was_failing = h->is_failing, has_changed = false;

    h->is_failing = false;
    for (size_t i = 0; i < h->reading.count && !h->is_outdated && !h->is_stopped; i++) {
        struct file *f = h->reading.items[i], **place;

        h->is_failing |= !f->is_valid;
        if (!f->is_valid && !was_failing)
            LOG_WARN("headers_file.ignored", "file=%s why=\"%s\"", f->target.headers_file,
                     f->why.text);
        if (!f->is_valid || is_in_use(h, f))
            continue;
        LOG_INFO("headers_file.changed", "file=%s", f->target.headers_file);
        place = find(&h->changed, f->target.headers_file);
        h->reading.items[i] = place ? *place : NULL;
        *(place ?: GS_VEC_PUSH(&h->changed)) = f;
        wipe_configured(h, f->target.headers_file);
        has_changed = true;
    }
    clear(&h->reading);
    if (has_changed) {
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

    for (size_t at[2] = { 0 }; (t = next_target(h->node->config, at));) {
        struct file *f;

        if (find(&h->reading, t->headers_file))
            continue;
        f = *GS_VEC_PUSH(&h->reading) = gs_zalloc(sizeof(*f));
        gs_arena_init(&f->arena, NULL, 0, 1024);
        f->target.headers_file = gs_arena_strdup(&f->arena, gs_slice_str(t->headers_file));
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
    clear(&((struct header_files *)self)->changed);
    gs_free(self);
}

const struct feature header_files_feature = {
    .name = NAME,
    .stage = FEATURE_HAS_LOOP,
    .create = create,
    .start = start,
    .stop = stop,
    .on_drained = on_drained,
    .free = destroy,
};
