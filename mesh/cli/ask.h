/* ask.h - a request to the node and its response, for commands.
 *
 *     options -> ask_open -> ask_node -> ask_print_json, or text from a.root -> ask_close */
#pragma once

#include <gossamer/base/tree.h>

#include "mesh/cli/cli.h"

#define ASK_MS 10000 /* for a response that the node does not have to wait for */

struct ask { /* every response lives until ask_close */
    const char *socket;
    enum cli_format format;
    bool verbatim; /* no ask_clean: the caller escapes control characters */
    struct gs_arena arena;
    unsigned status;
    struct gs_slice body;
    struct tree *root; /* NULL: the body is no JSON, or too large */
};

void ask_open(struct ask *a); /* socket: that of --socket, or NULL for the default */
/* Returns the exit code: CLI_GOOD for CLI_GO_ON. */
int ask_close(struct ask *a, int code);
/* Returns CLI_GO_ON with status 200, and with a root if text is wanted; else the exit code, and the
 * error was printed. */
int ask_node(struct ask *a, const char *method, const char *path, struct gs_slice body,
             uint64_t timeout_ms);
int ask_get(struct ask *a, const char *path); /* the same for a GET that waits for ASK_MS */
/* ask_node() without output. GS_E_OK whatever the status, else as cli_http. */
gs_err ask_try(struct ask *a, const char *method, const char *path, struct gs_slice body,
               uint64_t timeout_ms, struct gs_why *why) GS_MUST_CHECK;
int ask_result(const struct ask *a); /* what ask_node() does after ask_try() has succeeded */
/* Prints the response if JSON or YAML is wanted. False: text is wanted. */
bool ask_print_json(const struct ask *a);
/* A request without a body, and one line of output: that field of the response, then the suffix.
 * Returns as ask_node(). */
int ask_and_print(struct ask *a, const char *method, const char *path, uint64_t timeout_ms,
                  const char *field, const char *suffix);

/* Turns "web.ai", "web.ai.svc.cluster.local" or "web.mesh" into a name and a namespace, unless a
 * service has the dots in its name. *ns may be NULL, and then stays so for a short name. Returns as
 * ask_node(). */
int ask_service_name(struct ask *a, const char **name, const char **ns);

/* ---- paths, in the arena ---- */

/* PATH?name=value or PATH&name=value, encoded; the same path if the value is NULL. */
const char *ask_param(struct ask *a, const char *path, const char *name, const char *value);
/* /api/v1/objects/KIND/NAMESPACE/NAME; ns: NULL is that of the node. */
const char *ask_object(struct ask *a, const char *kind, const char *ns, const char *name);

/* ---- parts of a response ---- */

/* "3.0192f…": enough for people. */
const char *ask_short_version(struct gs_arena *arena, const char *version);

/* Prints the findings under "errors", "warnings" or "notes", each as gs_problem_print does. Returns
 * how many there are. */
size_t ask_print_findings(const struct tree *object, const char *key, FILE *to);

/* Texts may come from any member: control characters become '?', except for line ends and tabs. */
void ask_clean(struct tree *t);
