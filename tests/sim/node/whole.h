/* whole.h - meshes (../path/mesh.h) whose nodes run the whole program, with gossip, admin API and
 * state files. */
#pragma once

#include "tests/sim/path/scenarios.h"

extern const struct program whole_program;
#define WHOLE .program = &whole_program
#define WHOLE_KEY_FILE "/etc/gossip.key"
#define WHOLE_KEY "0123456789abcdef0123456789abcdef" /* the first mesh key */

/* Writes the usual configuration, for a setup.put_config that adds to it. */
void whole_put_config(const struct node *n, struct gs_buf *out);
/* Replaces the key file of the node by an invite. */
void whole_invite(const struct node *n, const uint8_t *key, const char *terms);

/* ---- trust.c ---- */

#define WHOLE_FILES "mode: files, certificate: /etc/svid, key: /etc/key, bundle: /etc/bundle"
/* Writes those files. key: see certs.h. life_ms: 0 for no end. */
void whole_issue(uint32_t node, uint8_t key, uint64_t life_ms);

/* ---- converge.c ---- */

/* Run time until all nodes are ready and have the same, correct view of members, policy and
 * endpoints. The scenario fails if that takes longer. */
void converge_within(struct mesh *m, uint64_t ns);
bool has_converged(const struct mesh *m, struct gs_why *why);

/* The manifest that splits all requests between the versions. */
const char *whole_split(uint32_t v1, uint32_t v2);

/* Apply a DestinationRule with this content of trafficPolicy, once the nodes have converged. */
void whole_use_policy(struct mesh *m, const char *policy);

/* Reloads all nodes with the current settings of the instances, and lets gossip spread those. */
void whole_publish(struct mesh *m);

/* Stop the node with SIGTERM, and start it again. */
void whole_restart(struct node *n);
void whole_leave(struct node *n);          /* the same with `gossamer node leave` */
void whole_replace(struct node *n);        /* it leaves, and a node with an empty disk follows */
void whole_leave_for_good(struct node *n); /* returns when it has ended */
void whole_signal(struct node *n, int signum);
/* Start `run --take-over`. The result becomes n->process if that succeeds, and is freed if not. */
struct process *whole_take_over(struct node *n);

extern const struct scenario_of_path basic_scenarios[], external_scenarios[], balancing_scenarios[],
    broken_scenarios[], fault_scenarios[], partition_scenarios[], trust_scenarios[],
    limited_scenarios[], invite_scenarios[], authorization_scenarios[], regression_scenarios[],
    evidence_scenarios[], diagnosis_scenarios[], membership_scenarios[], takeover_scenarios[],
    whole_tunnel_scenarios[], instance_scenarios[], container_scenarios[], rollout_scenarios[],
    rollout_change_scenarios[], site_scenarios[], provider_scenarios[], kubernetes_scenarios[],
    trace_scenarios[], budget_scenarios[], long_budget_scenarios[], tool_rule_scenarios[],
    token_scenarios[], contained_scenarios[], api_only_scenarios[], steering_scenarios[],
    status_scenarios[], pause_scenarios[], slot_scenarios[], bid_scenarios[], meeting_scenarios[],
    wait_scenarios[], model_scenarios[], gray_scenarios[], session_scenarios[], work_scenarios[],
    crowd_scenarios[], keeper_scenarios[], lasting_scenarios[], long_keeper_scenarios[],
    whole_chaos_scenarios[], churn_scenarios[], thief_scenarios[], pace_scenarios[],
    overload_scenarios[], preview_scenarios[], holder_scenarios[], holder_abuse_scenarios[],
    holder_bill_scenarios[], holder_takeover_scenarios[];
extern const struct scenario_of_path *const long_scenarios[];  /* size.c; not among the tests */
extern const struct scenario_of_path *const whole_scenarios[]; /* ends with NULL */
