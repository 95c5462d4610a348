/* reload.h - SIGHUP: reads the configuration again, and applies it if it is valid and needs no
 * restart. Otherwise nothing changes. Control thread. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <gossamer/base/slice.h>

struct config_opts;
struct former_services;
struct gs_problem;
struct json_out;
struct node_reload;
struct running;

enum reload_result { RELOAD_APPLIED, RELOAD_UNCHANGED, RELOAD_REJECTED };
#define RELOAD_RESULTS 3

const char *node_reload_result_name(enum reload_result r); /* for example "applied" */

/* source: how the running configuration was read; borrowed. */
struct node_reload *node_reload_new(struct running *r, const struct config_opts *source);
void node_reload_free(struct node_reload *l); /* after the loop has ended; accepts NULL */
/* Handles SIGHUP. Signals during a reload cause one more reload after it. */
void node_reload_ask(void *arg, int signum);
/* Like SIGHUP. Calls done() at the end of a reload that begins after this call, or with has_run
 * false if the node stops first. */
void node_reload_then(struct node_reload *l, void (*done)(void *arg, bool has_run), void *arg);
/* A take-over counts as a reload. These two record that one has succeeded or has failed. */
void node_reload_taken_over(struct node_reload *l, const struct former_services *former);
void node_reload_not_taken_over(struct node_reload *l, struct gs_slice why);
/* The node is stopping: apply nothing more. */
void node_reload_stop(struct node_reload *l);

struct reload_last {
    enum reload_result result;
    const struct gs_problem *error; /* the first error, if rejected; valid until the next reload */
};
bool node_reload_last(const struct node_reload *l, struct reload_last *out); /* false: none yet */
uint64_t node_reload_count(const struct node_reload *l, enum reload_result r);
/* {"result": "rejected", "time": ..., "errors": [...]} of the last reload; null if there was
 * none. */
void node_reload_json(const struct node_reload *l, struct json_out *j);
