/* takeover.h - replaces the process of a running node (see README.md). Control thread. */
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

/* Ask the running process to hand over. Later calls running_prepare(), running_go() and
 * running_commit(), or running_fail(). GS_E_NOT_FOUND: none runs. GS_E_DENIED, GS_E_IO. */
gs_err takeover_ask(struct takeover *t, struct gs_why *why) GS_MUST_CHECK;
void takeover_restore_ejections(struct node *n, const struct handed_state *s);
/* A new process asks. Takes its connection. If it succeeds, this calls node_stop_retire(). */
void takeover_serve(struct node *n, int fd);

void takeover_on_feature_ready(struct takeover *t);
/* Pass changes on to the old processes. */
void takeover_on_event(struct takeover *t, const struct gossip_event *e);
void takeover_on_keys(struct takeover *t);
void takeover_close_instance(struct node *n, const struct instance_key *k);
/* Pass a connection of an application to the process that serves them now. Takes the descriptor. */
void takeover_pass(struct takeover *t, int fd, const char *tunnel);
/* The same for a record that this node's features need: see feature.on_event. */
void takeover_pass_record(struct node *n, const struct gossip_event *e);
/* Handles SIGHUP. A new process may have read the configuration too early, so it reloads as
 * well. */
void takeover_reload(void *takeover, int signum);

/* The node stops: call off a take-over, and make the old processes stop too. */
void takeover_stop(struct takeover *t);
/* Calls closed(running) when no other process needs this one any more; maybe before it returns. */
void takeover_close(struct takeover *t, void (*closed)(struct running *r));
void takeover_abort(struct takeover *t); /* do not wait for them */
