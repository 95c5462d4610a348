/* takeover.h - replaces the process of a running node without refusing a connection, which is also
 * known as a hot restart. The new process connects to the admin socket of the old one, and they
 * exchange these messages (message.h):
 *
 *     old                                                new
 *     LISTENER ..., HELLO (the lock) ──────────────────▶ reads keys, gets its certificate
 *     finishes commands, announces a restart ◀── PREPARED
 *     pauses gossip, saves ── OLDER ..., GO ───────────▶ loads the state, starts its threads
 *     closes its listeners ◀─────────────────────── READY
 *     DONE, CONNECTION ... ────────────────────────────▶ accepts and gossips
 *
 * "..." marks a message that may be repeated. Each LISTENER passes a listening socket, HELLO passes
 * the lock of state_dir, OLDER a link to a still older process, and CONNECTION an application's
 * connection.
 *
 * If a step fails before READY, the old process goes on serving. After DONE, it is "retired": it
 * only finishes its requests (links.c). Use these functions only on the control thread. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>

struct gossip_event;
struct handed_state;
struct instance_key;
struct node;
struct running;
struct takeover;

struct takeover *takeover_new(struct running *r);
void takeover_free(struct takeover *t); /* after the loop has ended */

/* Asks the running process to hand over. The take-over later calls running_prepare(), running_go()
 * and running_commit(), or running_fail() if it fails. Returns GS_E_NOT_FOUND if no process runs,
 * and GS_E_DENIED or GS_E_IO for other errors. */
gs_err takeover_ask(struct takeover *t, struct gs_why *why) GS_MUST_CHECK;
void takeover_restore_ejections(struct node *n, const struct handed_state *s);
/* Starts handing over to the new process that has connected on fd, and takes ownership of fd. If
 * the take-over succeeds, node_stop_retire() is called later. */
void takeover_serve(struct node *n, int fd);

void takeover_on_feature_ready(struct takeover *t);
/* Pass changes on to the old processes. */
void takeover_on_event(struct takeover *t, const struct gossip_event *e);
void takeover_on_keys(struct takeover *t);
void takeover_close_instance(struct node *n, const struct instance_key *k);
/* Passes an application's connection to the process that now serves applications, which may be this
 * one. Takes ownership of the descriptor. */
void takeover_pass(struct takeover *t, int fd, const char *tunnel);
/* Passes a gossip record to the features of the newest process, which may be this one: see
 * feature.on_event. */
void takeover_pass_record(struct node *n, const struct gossip_event *e);
void takeover_pass_to_older(struct node *n, const struct gossip_event *e);
/* Handles SIGHUP. If the signal comes during or after a take-over, it is also passed on to the new
 * process, which may have read the configuration before the operator changed it. */
void takeover_reload(void *takeover, int signum);

/* The node stops: call off a take-over, and make the old processes stop too. */
void takeover_stop(struct takeover *t);
/* Calls closed(running) when no other process needs this one any more; maybe before it returns. */
void takeover_close(struct takeover *t, void (*closed)(struct running *r));
/* Closes all links at once, without waiting for the other processes. */
void takeover_abort(struct takeover *t);
