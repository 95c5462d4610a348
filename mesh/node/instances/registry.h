/* registry.h - two sources of workloads that change while the node runs: the files in services.d,
 * and the registrations in state_dir. Control thread.
 *
 * Both are folders of documents, and the node uses what is on the disk. So a change by the API, by
 * a command while the node was stopped, and by configuration management all take the same way:
 *
 *     job: write or delete a file ─▶ read both folders ─▶ node_workloads_put() for each change
 *          └──────────── thread pool ────────────────┘
 *
 * A document with an error changes nothing: its last valid content stays in use. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>

struct node;
struct registry;
struct registry_job;

#define REGISTRY_FILES_MAX 1024 /* in each folder */

/* Reads services.d and the folder of registrations, and puts their workloads into n->workloads.
 * Blocks on disk I/O. */
struct registry *registry_new(struct node *n);
void registry_free(struct registry *r);  /* after the loop has ended; accepts NULL */
void registry_start(struct registry *r); /* polls the folders until node_instances_stop() */
void registry_read(struct registry *r);  /* reads the folders now, before the next poll */

/* Called from the loop when the change is on disk and in the workload table. error: NULL, or why
 * writing has failed. Not called after instance_watch.stopped. */
typedef void (*registry_done_cb)(void *arg, const char *error);

/* These queue a job that writes a registration, deletes one, or only reads the folders. Jobs run in
 * order. `name` comes from registration_name(). The returned job is valid until done is called. */
struct registry_job *registry_put(struct registry *r, const char *name, struct gs_slice text,
                                  registry_done_cb done, void *arg);
struct registry_job *registry_remove(struct registry *r, const char *name, registry_done_cb done,
                                     void *arg);
struct registry_job *registry_sync(struct registry *r, registry_done_cb done, void *arg);
void registry_detach(struct registry_job *j); /* it still runs, but done is not called */

/* The number of registrations that match `name` (see registration_matches()); "" counts all. */
size_t registry_count(const struct registry *r, const char *name);
/* Calls each() with the error of every file that is not in effect, and of a folder that has an
 * error as a whole. An error in a file has the form "FILE:LINE:COLUMN: FIELD: MESSAGE". */
void registry_errors(const struct registry *r, void (*each)(void *arg, const char *error),
                     void *arg);
