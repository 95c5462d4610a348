/* process.h - runs `gossamer run --threads 1` on a simulated machine. Only code that calls the
 * operating system is replaced. */
#pragma once

#include "tests/sim/path/machine.h"

#define PROCESS_CONFIG "/etc/gossamer.yaml"
#define PROCESS_SOCKET "/run/gossamer/admin.sock"

struct process;

struct process_parts { /* of the data path, for oracles */
    struct gs_loop *loop;
    struct snapshot_hub *hub;
    struct slots *slots;
    struct proxy *proxy;
};

/* Start with the configuration file on the disk of the machine. NULL: it did not start; see why. */
struct process *process_start(struct machine *m, struct process_parts *out, struct gs_why *why);
/* ended(arg) is called once, when the process has ended. */
void process_on_end(struct process *p, void (*ended)(void *arg), void *arg);
void process_free(struct process *p); /* after that */
void process_signal(struct process *p, int signum);
/* SIGKILL: from now on the process has no effect on its disk or on the network. Its memory is freed
 * by an orderly stop. */
void process_kill(struct process *p);
/* Publish this as its evidence, whatever its requests have found. */
void process_lie(struct process *p, struct gs_slice evidence);

/* ---- state ---- */

struct gossip_loop *process_gossip(const struct process *p);
bool process_saw_clone(const struct process *p);
bool process_is_clone(const struct process *p); /* and has no new id yet */
bool process_saw_other_mesh(const struct process *p);
bool process_is_ready(const struct process *p);
const struct identity *process_identity(const struct process *p);
/* How many other nodes it lists as alive, and the boot number of the one with this name. */
uint32_t process_members(const struct process *p);
uint64_t process_boot_of(const struct process *p, const char *name); /* 0: not alive */
uint64_t process_boot(const struct process *p);                      /* its own */
/* A hash of all policy objects, their versions and states. */
uint64_t process_policy(const struct process *p);
/* How many conflicts it lists for an operator's record. */
uint32_t process_conflicts(const struct process *p, const char *key);
/* The latest number of a writer (ledger.h) that this node has; 0: none. */
uint64_t process_note(const struct process *p, uint32_t writer);
