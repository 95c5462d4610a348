/* guarding.h - the node's side of the guard (process/guard.h): which instances get it, which users
 * pass it, and when a change of it is in effect. Control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct capture;
struct endpoint;
struct node;
struct plan;

struct guarding {
    char own_uid[12];
    /* Hashes of the guard's part of the last plan, of the one that is in the kernel, and of the one
     * for which a change waits. 0: no instance is guarded. */
    uint64_t planned, applied, awaited;
    uint64_t applied_seq; /* the last snapshot that needs no other guards than the kernel has */
    struct gs_timer overdue;
};

bool guarding_is_wanted(const struct node *n, const struct endpoint *e);

void guarding_init(struct capture *c);
/* Adds the instances and the users to the plan, which then borrows from c and the configuration. */
void guarding_plan(struct capture *c, struct plan *p);
void guarding_on_applied(struct capture *c); /* the process has applied all plans */
void guarding_stop(struct capture *c);       /* the process has disconnected */
/* For capture_feature.applied_seq, so that `apply` confirms a policy only when its guard is on. */
uint64_t guarding_applied_seq(void *capture, uint64_t adopted);
