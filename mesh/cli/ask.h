/* ask.h - lets a command send requests to the node, and read or print the responses.
 *
 *     options -> ask_open -> ask_node -> ask_print_json, or text from a.root -> ask_close */
#pragma once

#include <gossamer/base/tree.h>

#include "mesh/cli/cli.h"

#define ASK_MS 10000 /* the timeout for requests to which the node responds at once */

/* The state of a command's requests. `status`, `body` and `root` describe the latest response, but
 * the memory of all responses lives until ask_close(). */
struct ask {
    const char *socket;
    enum cli_format format;
    /* Skip ask_clean(), because the caller escapes control characters itself. */
    bool verbatim;
    struct gs_arena arena;
    unsigned status;
    struct gs_slice body;
    struct tree *root; /* NULL: the body is no JSON, or too large */
};

/* Set a->socket to the value of --socket first. If it is NULL, the default socket is used. */
void ask_open(struct ask *a);
/* Frees all responses. Returns `code` as an exit code, so CLI_GO_ON becomes CLI_GOOD. */
int ask_close(struct ask *a, int code);
/* Sends a request. Returns CLI_GO_ON if the status is 200; a->root is then set, unless the output
 * is JSON or YAML and the body could not be parsed. Otherwise it prints the error and returns the
 * exit code. */
int ask_node(struct ask *a, const char *method, const char *path, struct gs_slice body,
             uint64_t timeout_ms);
/* Calls ask_node() for a GET, which the node may pass on to all others. So the timeout is
 * ASK_MS longer than such a survey can take. */
int ask_get(struct ask *a, const char *path);
/* Like ask_node(), for a GET whose response is a file. That is in a->body. */
int ask_bytes(struct ask *a, const char *path, uint64_t timeout_ms);
/* Like ask_node(), but prints nothing. Returns GS_E_OK for a response with any status, and
 * otherwise the error of cli_http(). */
gs_err ask_try(struct ask *a, const char *method, const char *path, struct gs_slice body,
               uint64_t timeout_ms, struct gs_why *why) GS_MUST_CHECK;
/* Call it after ask_try() has succeeded, to print an error status and return as ask_node() does. */
int ask_result(const struct ask *a);
/* Prints the response and returns true if -o asks for JSON or YAML. Otherwise it returns false, and
 * the caller prints text. */
bool ask_print_json(const struct ask *a);
/* Sends a request without a body, and prints one line: this field of the response, and then the
 * suffix. Returns as ask_node() does. */
int ask_and_print(struct ask *a, const char *method, const char *path, uint64_t timeout_ms,
                  const char *field, const char *suffix);

/* Turns "web.ai", as tables show a caller, into the node's "ai/web". Accepts NULL. */
const char *ask_caller(struct ask *a, const char *name);
/* Splits "ai/web" into a name and a namespace. Any other name, and NULL, stay as they are. */
void ask_split_service(struct ask *a, const char **name, const char **ns);
/* Splits "ai/web", "web.ai" or "web.ai.svc.cluster.local" into the name "web" and the namespace
 * "ai". It first asks the node, and keeps the name whole if a service has those dots in its name.
 * "web" and "web.mesh" name no namespace, so they leave *ns as it is, which may be NULL. Returns as
 * ask_node() does. */
int ask_service_name(struct ask *a, const char **name, const char **ns);

/* ---- paths, in the arena ---- */

/* Returns the path with ?name=value or &name=value appended, URL-encoded. If the value is NULL, the
 * path is returned unchanged. */
const char *ask_param(struct ask *a, const char *path, const char *name, const char *value);
/* Returns /api/v1/objects/KIND/NAMESPACE/NAME. If ns is NULL, the node uses its own namespace. */
const char *ask_object(struct ask *a, const char *kind, const char *ns, const char *name);

/* ---- parts of a response ---- */

/* Shortens the version of an object for people to read: see gs_version_short(). */
const char *ask_short_version(struct gs_arena *arena, const char *version);

/* Prints the findings under "errors", "warnings" or "notes", each as gs_problem_print does. Returns
 * how many there are. */
size_t ask_print_findings(const struct tree *object, const char *key, FILE *to);

/* Replaces the control characters in all texts of the tree with '?', except for line ends and tabs.
 * Those texts may come from any member of the mesh, and must not control the terminal. */
void ask_clean(struct tree *t);
