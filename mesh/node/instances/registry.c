/* registry.c - reads the workloads in services.d and the registrations. Start reading at run().
 *
 * The folders are polled. inotify would miss a folder that is created later, a link whose target
 * changes, and a file system over the network. */
#include "mesh/node/instances/registry.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/work.h>
#include <gossamer/limits/policy.h>

#include "mesh/node/host/registration.h"
#include "mesh/node/instances/health.h"
#include "mesh/node/instances/instances.h"
#include "mesh/node/instances/lease.h"
#include "mesh/node/node.h"
#include "mesh/node/instances/workloads.h"
#include "mesh/node/history/journal.h"

#define READ_MS 1000

struct document {
    char *name;
    uint64_t hash; /* of the text that was last read, or of the error if the read failed */
    char *error;   /* why the file is not in effect; NULL: it is in effect */
    /* When a registered instance first passes its health check, on_checked() reserves its port for
     * the user who listens there, by adding that user to the file. Until then, this is the text of
     * the file. Otherwise it is NULL. */
    char *unreserved;
    /* If the port of that registration is already reserved for a cgroup, this is the cgroup;
     * otherwise NULL. The text is borrowed from the registration's workload table. */
    const char *cgroup;
};

struct reading { /* a file that has changed */
    const char *name;
    gs_err e;             /* GS_E_NOT_FOUND: it was deleted */
    struct gs_slice text; /* its content, or why it cannot be read */
    uint64_t hash;
};

struct folder {
    enum source_kind kind;
    const char *path; /* NULL: there is none */
    /* The folder that keeps the last valid content of each file over restarts, or NULL. */
    const char *copies;
    /* Sorted by name. The documents change only between two jobs, never while one runs. */
    GS_VEC(struct document) documents;
    char *error; /* of the whole folder; NULL: none */
    /* results of the running job */
    GS_VEC(struct reading) readings;
    struct gs_why why;
};

enum job_kind { JOB_READ, JOB_WRITE, JOB_DELETE };

struct registry_job {
    struct gs_list link;
    enum job_kind kind;
    const char *dir, *name;
    struct gs_slice text;
    registry_done_cb done; /* may be NULL */
    void *arg;
    struct gs_why error;
    struct gs_arena arena; /* holds the job's texts, and the files that it reads */
};

struct registry {
    struct node *node;
    struct folder files, registered;
    struct gs_list jobs;
    struct registry_job *running; /* the first of `jobs` while it runs, or NULL */
    struct gs_work work;
    struct gs_timer timer;
    struct instance_watch watch; /* linked while the registry runs */
    struct gs_arena arena;
};

static void run_next(struct registry *r);

static struct document *
find(const struct folder *f, const char *name, size_t *at)
{
    *at = GS_VEC_LOWER_BOUND(&f->documents, d, strcmp(d->name, name) < 0);
    return *at < f->documents.count && strcmp(f->documents.items[*at].name, name) == 0
               ? &f->documents.items[*at]
               : NULL;
}

static struct registry_job *
add_job(struct registry *r, enum job_kind kind, const char *dir, const char *name,
        struct gs_slice text)
{
    struct registry_job *j = gs_zalloc(sizeof(*j));

    gs_arena_init(&j->arena, NULL, 0, 1024);
    j->kind = kind;
    j->dir = dir;
    j->name = gs_arena_strdup(&j->arena, gs_slice_str(name));
    j->text = gs_arena_copy(&j->arena, text);
    gs_list_push_back(&r->jobs, &j->link);
    return j;
}

static void
job_free(struct registry_job *j)
{
    gs_list_remove(&j->link);
    gs_arena_fini(&j->arena);
    gs_free(j);
}

/* ---- reading; thread pool ---- */

struct listing {
    const struct folder *folder;
    GS_VEC(const char *) new_names;
    struct gs_arena *arena;
};

static void
on_name(void *arg, const char *name)
{
    struct listing *l = arg;
    size_t at;

    if (config_is_services_file(name) && l->new_names.count <= REGISTRY_FILES_MAX &&
        !find(l->folder, name, &at))
        *GS_VEC_PUSH(&l->new_names) = gs_arena_strdup(l->arena, gs_slice_str(name));
}

static void
read_file(struct folder *f, const char *dir, const char *name, uint64_t known, struct gs_arena *a)
{
    const char *path = gs_arena_printf(a, "%s/%s", dir, name);
    struct gs_why why = { "" };
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);
    struct reading r;

    r.e = gs_file_read(path, GS_FILE_REGULAR, &text, &why);
    if (r.e == GS_E_OK && f->kind == SOURCE_REGISTRATION && text.len > 0 &&
        lease_has_ended(gs_buf_slice(&text))) {
        gs_file_remove(path);
        r.e = GS_E_NOT_FOUND;
    }
    r.text = gs_slice_str(why.text);
    if (r.e == GS_E_OK && text.len > 0)
        r.text = gs_buf_slice(&text);
    r.hash = gs_hash(r.text.ptr, r.text.len, 0) | 1;
    if (r.hash != known) {
        r.name = gs_arena_strdup(a, gs_slice_str(name));
        r.text = gs_arena_copy(a, r.text);
        *GS_VEC_PUSH(&f->readings) = r;
    }
}

/* Reads the files of a folder. Files that are already known are read by their names, and the
 * listing of the folder only finds new ones. So if the listing fails, no file counts as deleted,
 * unless the folder is missing. */
static void
read_folder(struct folder *f, const char *dir, struct gs_arena *a)
{
    struct listing l = { f, .arena = a };
    size_t room = REGISTRY_FILES_MAX - f->documents.count;
    gs_err e;

    f->why.text[0] = '\0';
    if (!dir)
        return;
    gs_dir_list(dir, on_name, &l);
    e = l.new_names.count + f->documents.count == 0 ? GS_E_OK : gs_dir_trusted(dir, &f->why);
    if (e == GS_E_NOT_FOUND) { /* open nothing, because anyone may have created it since */
        f->why.text[0] = '\0';
        for (size_t i = 0; i < f->documents.count; i++)
            *GS_VEC_PUSH(&f->readings) = (struct reading){
                .name = gs_arena_strdup(a, gs_slice_str(f->documents.items[i].name)), .e = e
            };
    } else if (e == GS_E_OK) {
        for (size_t i = 0; i < f->documents.count; i++)
            read_file(f, dir, f->documents.items[i].name, f->documents.items[i].hash, a);
        for (size_t i = 0; i < l.new_names.count && i < room; i++)
            read_file(f, dir, l.new_names.items[i], 0, a);
        if (l.new_names.count > room)
            (void)gs_refuse(&f->why, GS_E_LIMIT,
                            "%.150s has more than %d files; the rest is ignored", dir,
                            REGISTRY_FILES_MAX);
    }
    gs_free(l.new_names.items);
}

static void
run(struct gs_work *w)
{
    struct registry *r = GS_CONTAINER(w, struct registry, work);
    struct registry_job *j = r->running;
    gs_err e = GS_E_OK;

    if (j->kind == JOB_WRITE && j->dir == r->registered.path)
        e = registration_save(j->dir, j->name, j->text, &j->error);
    else if (j->kind == JOB_WRITE)
        e = registration_write(j->dir, j->name, j->text, &j->error);
    else if (j->kind == JOB_DELETE && j->dir == r->registered.path)
        e = registration_delete(j->dir, j->name, &j->error);
    else if (j->kind == JOB_DELETE)
        e = gs_file_delete(gs_arena_printf(&j->arena, "%s/%s", j->dir, j->name), &j->error);
    if (e == GS_E_OK)
        j->error.text[0] = '\0';
    if (j->dir && j->dir != r->registered.path)
        return;
    read_folder(&r->files, r->files.path, &j->arena);
    read_folder(&r->registered, r->registered.path, &j->arena);
}

/* ---- applying what was read ---- */

static void
set_error(struct registry *r, char **slot, const char *error)
{
    if (error && (!*slot || strcmp(*slot, error) != 0)) {
        struct journal_field field = journal_text("why", gs_slice_str(error));

        journal_add(r->node->journal, gs_clock_wall_ms(), GS_LOG_ERROR, "services.rejected", &field,
                    1);
    }
    gs_free(*slot);
    *slot = error ? gs_strdup(error) : NULL;
}

static const char *
error_text(const char *path, const struct gs_problem *p, struct gs_arena *a)
{
    const char *text = p->message;

    if (p->field)
        text = gs_arena_printf(a, "%s: %s", p->field, text);
    if (p->hint)
        text = gs_arena_printf(a, "%s; %s", text, p->hint);
    return gs_arena_printf(a, "%s:%u:%u: %s", path, p->line, p->column, text);
}

/* Turns the text of a file into a table of workloads. If the text is not valid, returns NULL and
 * sets *error. */
static struct workload_table *
parse(struct node *n, enum source_kind kind, const char *path, struct gs_slice text,
      struct gs_arena *a, const char **error)
{
    struct lease lease = { 0 };
    struct workload_table *t = NULL;
    GS_PROBLEMS_LOCAL(problems);
    struct config *c = NULL;
    struct gs_why why;

    if (kind == SOURCE_REGISTRATION && lease_read(&text, a, &lease, &why) != GS_E_OK)
        *error = gs_arena_printf(a, "%s: %s", path, why.text);
    else if (config_load_services(n->config, path, text, &c, &problems) == GS_E_OK)
        t = node_workloads_leased(n->workloads, c, &lease);
    else
        *error = error_text(path, &problems.items[0], a);
    if (t && node_services_fit(n, t, path, &why) != GS_E_OK) {
        *error = gs_arena_printf(a, "%s: %s", path, why.text);
        workload_table_unref(t);
        t = NULL;
    }
    config_free(c);
    return t;
}

static void
document_fini(struct document *d)
{
    gs_free(d->name);
    gs_free(d->error);
    gs_free(d->unreserved);
}

static void
note_reservation(struct document *d, const struct workload_port *p, struct gs_slice text)
{
    d->unreserved = p->reserved_uid == GS_UID_NONE ? gs_slice_dup(text) : NULL;
    d->cgroup = p->reserved_cgroup;
}

/* Applies a file that was added, changed or deleted. Returns false if the sources of workloads stay
 * as they are, for example because the file is not valid. */
static bool
apply_reading(struct registry *r, struct folder *f, const struct reading *from, struct gs_arena *a)
{
    const char *path = gs_arena_printf(a, "%s/%s", f->path, from->name), *error = NULL;
    struct workload_table *t = NULL;
    size_t at;
    struct document *d = find(f, from->name, &at);

    if (from->e == GS_E_NOT_FOUND && !d)
        return false;
    if (from->e == GS_E_NOT_FOUND) {
        document_fini(d);
        GS_VEC_REMOVE(&f->documents, at);
    } else {
        if (!d)
            *(d = GS_VEC_INSERT(&f->documents, at)) = (struct document){ gs_strdup(from->name) };
        d->hash = from->hash;
        if (from->e == GS_E_OK)
            t = parse(r->node, f->kind, path, from->text, a, &error);
        else
            error = gs_arena_printf(a, "%s %s", path, from->text.ptr);
        set_error(r, &d->error, error);
        gs_free(d->unreserved);
        d->unreserved = NULL;
        if (!t)
            return false;
        if (f->kind == SOURCE_REGISTRATION && t->count == 1)
            note_reservation(d, t->items->ports, from->text);
    }
    node_workloads_put(r->node->workloads, f->kind, path, t);
    if (f->copies)
        (void)add_job(r, t ? JOB_WRITE : JOB_DELETE, f->copies, from->name, from->text);
    if (r->node->workloads->table) {
        struct journal_field field = journal_text("file", gs_slice_str(path));

        journal_add(r->node->journal, gs_clock_wall_ms(), GS_LOG_INFO,
                    t ? "services.declared" : "services.removed", &field, 1);
    }
    return true;
}

static bool
apply_folder(struct registry *r, struct folder *f, struct gs_arena *a)
{
    bool changed = false;

    set_error(r, &f->error, f->why.text[0] ? f->why.text : NULL);
    for (size_t i = 0; i < f->readings.count; i++)
        changed |= apply_reading(r, f, &f->readings.items[i], a);
    f->readings.count = 0;
    return changed;
}

/* ---- jobs ---- */

static void
on_done(struct gs_work *w)
{
    struct registry *r = GS_CONTAINER(w, struct registry, work);
    struct registry_job *j = r->running;
    bool changed;

    if (!gs_list_linked(&r->watch.link))
        return;
    changed = apply_folder(r, &r->files, &j->arena);
    if (apply_folder(r, &r->registered, &j->arena) || changed)
        (void)node_instances_update(r->node);
    if (j->done)
        j->done(j->arg, j->error.text[0] ? j->error.text : NULL);
    else if (j->error.text[0])
        LOG_WARN("services.not_saved", "why=\"%s\"", j->error.text);
    job_free(j);
    r->running = NULL;
    run_next(r);
}

static void
run_next(struct registry *r)
{
    if (r->running || gs_list_empty(&r->jobs) || !gs_list_linked(&r->watch.link))
        return;
    r->running = GS_LIST_ENTRY(r->jobs.next, struct registry_job, link);
    gs_work_start(r->node->loop, &r->work);
}

static struct registry_job *
submit(struct registry *r, struct registry_job *j, registry_done_cb done, void *arg)
{
    j->done = done;
    j->arg = arg;
    run_next(r);
    return j;
}

struct registry_job *
registry_put(struct registry *r, const char *name, struct gs_slice text, registry_done_cb done,
             void *arg)
{
    return submit(r, add_job(r, JOB_WRITE, r->registered.path, name, text), done, arg);
}

struct registry_job *
registry_remove(struct registry *r, const char *name, registry_done_cb done, void *arg)
{
    return submit(r, add_job(r, JOB_DELETE, r->registered.path, name, GS_SLICE("")), done, arg);
}

struct registry_job *
registry_sync(struct registry *r, registry_done_cb done, void *arg)
{
    return submit(r, add_job(r, JOB_READ, NULL, "", GS_SLICE("")), done, arg);
}

void
registry_detach(struct registry_job *j)
{
    j->done = NULL;
}

void
registry_read(struct registry *r)
{
    (void)registry_sync(r, NULL, NULL);
}

static void
on_timer(struct gs_timer *t)
{
    struct registry *r = GS_CONTAINER(t, struct registry, timer);

    if (!r->running && r->node->duty == NODE_ACTIVE)
        registry_read(r);
    gs_loop_arm(r->node->loop, t, READ_MS);
}

/* ---- reserving the port of a registration ---- */

static bool
is_about_to_change(const struct registry *r, const char *name)
{
    for (struct gs_list *l = r->jobs.next; l != &r->jobs; l = l->next) {
        const struct registry_job *j = GS_LIST_ENTRY(l, struct registry_job, link);

        if (j->dir == r->registered.path && registration_matches(name, j->name))
            return true;
    }
    return false;
}

/* When the health check of a registration first passes, this reserves its port for the user and the
 * systemd unit that listen there. A socket that root owns is a special case, because root often
 * listens on behalf of a process in another unit, as Docker does for a published port. For such a
 * socket we record no unit, and we leave the registration alone if it already names a unit. */
static void
on_checked(struct instance_watch *w, const struct health_check *check, bool passed,
           struct gs_owner owner)
{
    struct registry *r = GS_CONTAINER(w, struct registry, watch);
    const struct document *d;
    char unit[GS_UNIT_TEXT];
    const char *name, *cgroup;
    GS_ARENA_LOCAL(a, 1024);
    bool may_reserve;
    size_t at;

    if (!passed || owner.uid == GS_UID_NONE || r->node->duty != NODE_ACTIVE)
        return;
    name = registration_name(&a, check->ns, check->service, &check->address, check->port);
    d = find(&r->registered, name, &at);
    may_reserve = d && d->unreserved && !(d->cgroup && owner.uid == 0);
    if (may_reserve && !is_about_to_change(r, name)) {
        cgroup = d->cgroup || owner.uid == 0 || !gs_cgroup_service(owner.cgroup, unit) ? d->cgroup
                                                                                       : unit;
        (void)registry_put(r, name,
                           registration_reserve(&a, gs_slice_str(d->unreserved), owner.uid, cgroup),
                           NULL, NULL);
    }
}

/* ---- reports ---- */

size_t
registry_count(const struct registry *r, const char *name)
{
    size_t count = 0;

    for (size_t i = 0; i < r->registered.documents.count; i++)
        count += registration_matches(r->registered.documents.items[i].name, name);
    return count;
}

void
registry_errors(const struct registry *r, void (*each)(void *arg, const char *error), void *arg)
{
    const struct folder *both[] = { &r->files, &r->registered };

    for (size_t k = 0; k < GS_COUNT(both); k++) {
        if (both[k]->error)
            each(arg, both[k]->error);
        for (size_t i = 0; i < both[k]->documents.count; i++) {
            if (both[k]->documents.items[i].error)
                each(arg, both[k]->documents.items[i].error);
        }
    }
}

/* ---- start and end ---- */

static void
on_stopped(struct instance_watch *w)
{
    struct registry *r = GS_CONTAINER(w, struct registry, watch);

    gs_list_remove(&w->link);
    gs_loop_disarm(r->node->loop, &r->timer);
}

static void
load(struct registry *r, struct folder *f, const char *dir)
{
    GS_ARENA_LOCAL(a, 4096);

    read_folder(f, dir, &a);
    (void)apply_folder(r, f, &a);
}

struct registry *
registry_new(struct node *n)
{
    struct registry *r = gs_zalloc(sizeof(*r));
    const char *state_dir = n->config->state_dir, *copies;

    r->node = n;
    r->work = (struct gs_work){ .run = run, .done = on_done };
    r->watch = (struct instance_watch){ .checked = on_checked, .stopped = on_stopped };
    gs_list_init(&r->watch.link);
    gs_list_init(&r->jobs);
    gs_timer_init(&r->timer, on_timer);
    gs_arena_init(&r->arena, NULL, 0, 512);
    r->files = (struct folder){ SOURCE_FILE, config_services_dir(n->config, &r->arena) };
    r->registered =
        (struct folder){ SOURCE_REGISTRATION,
                         gs_arena_printf(&r->arena, "%s/" REGISTRATION_DIR, state_dir) };
    copies = gs_arena_printf(&r->arena, "%s/services.valid", state_dir);
    load(r, &r->files, r->files.path ? copies : NULL);
    r->files.copies = copies;
    /* First load what was in effect before the restart: the saved copies of the valid files in
     * services.d (above), and the registrations. Load services.d itself last, so that new content
     * there is accepted only if it fits beside them. */
    load(r, &r->registered, r->registered.path);
    load(r, &r->files, r->files.path);
    return r;
}

static void
write_note(struct registry *r)
{
    const struct config *c = r->node->config;
    const char *name = strrchr(c->admin.socket, '/') + 1;
    GS_BUF_LOCAL(text, TREE_TEXT_MAX);

    struct json_out j = { &text };
    json_obj(&j);
    json_kstr(&j, "state_dir", c->state_dir);
    json_kstr(&j, "namespace", c->ns);
    json_obj_end(&j);
    (void)add_job(
        r, JOB_WRITE,
        gs_arena_strdup(&r->arena, gs_slice(c->admin.socket, (size_t)(name - c->admin.socket))),
        gs_arena_printf(&r->arena, "%s" REGISTRATION_NOTE, name), gs_buf_slice(&text));
}

void
registry_start(struct registry *r)
{
    gs_list_push_back(&r->node->instance_watches, &r->watch.link);
    gs_loop_arm(r->node->loop, &r->timer, READ_MS);
    write_note(r);
    run_next(r);
}

static void
folder_fini(struct folder *f)
{
    for (size_t i = 0; i < f->documents.count; i++)
        document_fini(&f->documents.items[i]);
    gs_free(f->documents.items);
    gs_free(f->readings.items);
    gs_free(f->error);
}

void
registry_free(struct registry *r)
{
    if (!r)
        return;
    while (!gs_list_empty(&r->jobs))
        job_free(GS_LIST_ENTRY(r->jobs.next, struct registry_job, link));
    folder_fini(&r->files);
    folder_fini(&r->registered);
    gs_arena_fini(&r->arena);
    gs_free(r);
}
