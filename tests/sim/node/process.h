/* process.h - runs `gossamer run --threads 1` on a simulated machine. Only code that calls the
 * operating system is replaced. */
#pragma once

#include "tests/sim/path/machine.h"

#define PROCESS_CONFIG "/etc/gossamer.yaml"
#define PROCESS_SOCKET "/run/gossamer/admin.sock"

struct gs_buf;
struct process;

struct process_parts { /* of the data path, for oracles */
    struct gs_loop *loop;
    struct snapshot_hub *hub;
    struct trackers *trackers;
    struct proxy *proxy;
};

/* Start with the configuration file on the disk of the machine. NULL: it did not start; see why. */
struct process *process_start(struct machine *m, struct gs_why *why);
/* The same with --take-over. Calls started(arg) if that succeeds. */
struct process *process_take_over(struct machine *m, void (*started)(void *arg), void *arg);
struct process_parts process_parts(const struct process *p);
struct process *process_of(const struct gs_loop *l);
uint32_t process_count(const struct machine *m);
/* ended(arg) is called once, when the process has ended. */
void process_on_end(struct process *p, void (*ended)(void *arg), void *arg);
void process_free(struct process *p); /* after that */
void process_signal(struct process *p, int signum);
/* SIGKILL: from now on the process has no effect on its disk or on the network. Its memory is freed
 * by an orderly stop. */
void process_kill_alone(struct process *p);
void process_kill_all(struct machine *m);
/* Publish this as its evidence, whatever its requests have found. */
void process_lie(struct process *p, struct gs_slice evidence);
void process_put_own(struct process *p, uint16_t kind, const char *key, struct gs_slice value);
void process_flush_later(struct process *p); /* as after a change of a record */
bool process_is_flushed(const struct process *p);
void process_name_caller(struct process *p, const char *name); /* of its node, in new streams */
void process_announce_inbound(struct process *p, const struct gs_addr *inbound);
/* Respond with this text to `confirm`, `decisions`, `requests`, `rollout-counts` and `traffic`;
 * NULL: honestly. It must stay valid. */
void process_respond_with(struct process *p, const char *json);
uint32_t process_false_responses(const struct process *p);
/* Sends a GET to a peer route, and runs time. Returns the status. body: may be NULL. */
unsigned process_ask(struct process *p, const struct process *to, const char *path,
                     struct gs_buf *body);
/* The same with a POST, unless `post` is empty. */
unsigned process_post(struct process *p, const struct process *to, const char *path,
                      struct gs_slice post, struct gs_buf *body);
/* Sends `count` GETs at the same time. Returns how many got status 200. */
uint32_t process_ask_at_once(struct process *p, const struct process *to, const char *path,
                             uint32_t count);
extern uint64_t
    process_offer_walks; /* how often any node has gone through the offers of a member */
struct gs_id process_id(const struct process *p);
/* Does it have a record of that node under this key? */
bool process_has_record(const struct process *p, const struct process *owner, const char *key);
bool process_has_tombstone(const struct process *p, const struct process *owner, const char *key);

/* ---- state ---- */

void process_check(const struct process *p); /* aborts if an invariant does not hold */
const struct model *process_model(const struct process *p);
/* Of Kubernetes. The view is NULL if that is off. */
const struct view *process_view(const struct process *p);
struct kube_watch *process_watch(const struct process *p, unsigned kind);
struct kube_request *process_untaint(const struct process *p);
struct gossip_loop *process_gossip(const struct process *p);
struct peers *process_peers(const struct process *p);
struct spending *process_spending(const struct process *p);
void *process_feature(const struct process *p, const char *name); /* its state */
bool process_saw_clone(const struct process *p);
bool process_is_clone(const struct process *p); /* and has no new id yet */
bool process_saw_other_mesh(const struct process *p);
bool process_is_ready(const struct process *p);
bool process_is_stopping(const struct process *p);
bool process_has_sent_go(const struct process *p);         /* and waits for READY */
const char *process_reload_error(const struct process *p); /* "": none */
const struct identity *process_identity(const struct process *p);
/* How many other nodes it lists as alive, and the boot number of the one with this name. */
uint32_t process_members(const struct process *p);
uint64_t process_boot_of(const struct process *p, const char *name); /* 0: not alive */
uint64_t process_boot(const struct process *p);                      /* its own */
/* A hash of all policy objects, their versions and states. */
uint64_t process_policy(const struct process *p);
/* The state of the rollout of the service, as in `rollout status`; "": there is none. */
const char *process_rollout(const struct process *p, uint32_t *percent);
/* How many conflicts it lists for an operator's record. */
uint32_t process_conflicts(const struct process *p, const char *key);
/* The latest number of a writer (ledger.h) that this node has; 0: none. */
uint64_t process_note(const struct process *p, uint32_t writer);
uint64_t process_suspicions(const struct process *p); /* of other nodes, so far */
