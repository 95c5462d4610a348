/* served.h - reads the models of the instances that have `models: auto`, with GET /v1/models.
 * Control thread.
 *
 *     node_workloads_publish() ── served_use() ──▶ the instance gets the list that was last read
 *               ▲                                                  │ when it becomes healthy,
 *               └──── node_instances_update() ◀── changed ── GET ◀─┘ and every SERVED_READ_MS
 *
 * Requests such as Ollama's /api/pull make the node read sooner.
 * If a read fails, the last list stays in use. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/base/buf.h>

struct node;
struct served;

struct served *served_new(struct node *n);
void served_start(struct served *all); /* call it when the node has become active */
void served_stop(struct served *all);  /* the lists then stay as they are */
void served_free(struct served *all);  /* after the loop has ended; accepts NULL */

/* Returns the models of the instance at this address, or MODELS_UNREAD, and follows them from now
 * on. The result is borrowed until the loop's next turn. */
const char *served_use(struct served *all, const struct gs_addr *instance);
/* Forgets the instances that served_use() was not called for since the last sweep. */
void served_sweep(struct served *all);
/* Reads the lists that are due. Call it when an instance may have become healthy. */
void served_poll(struct served *all);
/* In a take-over, sets the list that the old process had read. */
void served_restore(struct served *all, const struct gs_addr *instance, const char *models);

/* Iterates over the instances whose last read has failed or was incomplete. Set *at to 0 to start.
 * Returns the reason, or NULL after the last instance. */
const char *served_next_problem(const struct served *all, size_t *at, struct gs_addr *instance);

/* Appends the models in a response to GET /v1/models to `out`, as a list of serving.h. Returns
 * GS_E_MALFORMED if the response is no such list, and GS_E_LIMIT if `out` lacks some of them. */
gs_err served_parse(struct gs_slice json, struct gs_buf *out) GS_MUST_CHECK;
