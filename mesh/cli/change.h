/* change.h - the options and the output that all commands share which change policy. */
#pragma once

#include "mesh/cli/ask.h"

struct change {
    struct ask *ask;
    bool allow_unsupported; /* only used if the change consists of files */
    const char *ns, *if_version;
    bool force, dry_run, no_wait;
    uint64_t timeout_ms; /* 0: not given */
    /* The word that completes the message "the rollout is ...", such as "paused". The message is
     * printed for a RolloutDecision in the change. If this is NULL, the message is left out. */
    const char *decision;
    const char *heading; /* the first line of the result, or NULL */
};

/* The formatter is off, because these are rows of a table. */
/* clang-format off */
#define CHANGE_OPTIONS(c)                                                                          \
    { 'n', "namespace", CLI_TEXT, &(c).ns, "NS", "namespace (default: that of the node)" },        \
    { 0, "if-version", CLI_TEXT, &(c).if_version, "V",                                             \
      "only if the object has this version; 0: only if it does not exist" },                       \
    CHANGE_HOW_OPTIONS(c)
#define CHANGE_HOW_OPTIONS(c)                                                                      \
    { 0, "force", CLI_SWITCH, &(c).force, NULL, "even if requests will fail" },                    \
    { 0, "dry-run", CLI_SWITCH, &(c).dry_run, NULL, "check it, but change nothing" },              \
    { 0, "no-wait", CLI_SWITCH, &(c).no_wait, NULL, "do not wait for the other nodes" },           \
    { 0, "timeout", CLI_VALUE, &(c).timeout_ms, "TIME", "how long to wait (10s)",                  \
      CLI_DURATION(1, 600000) }
/* clang-format on */

/* Sends the change and prints its result. Returns the exit code. */
int change_request(struct change *c, const char *method, const char *path, struct gs_slice body);
