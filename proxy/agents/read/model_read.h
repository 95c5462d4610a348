/* model_read.h - reads which model a request asks for. Most APIs have the name in the body, but
 * Gemini, Bedrock and Azure have it in the path, and the Realtime API in the query. If some server
 * might read a different name from the same request than this code does, the model is reported as
 * *unreadable*. The functions have no side effects. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/mcp_call.h>

struct prompt_facts;

/* Returns the size of the largest body that model_read() reads. It needs such a body completely. 0
 * means that the head is enough. */
size_t model_read_bytes(const struct head *h);
/* Returns the model that the request names. `body` is the result of prompt_read(), or NULL if the
 * body is incomplete. The name is in the arena, and ends with a NUL. */
struct named_model model_read(const struct head *h, const struct prompt_facts *body,
                              struct gs_arena *arena);
bool model_read_is_list(const struct head *h); /* does the request ask for the list of models? */
/* Does the request open a WebSocket of the Responses API? There, each message names its own model,
 * so the request does not show it. */
bool model_read_is_hidden(const struct head *h);
/* Returns the model name that is in the path, ignoring the rest of the request. The result is in
 * the arena, and is empty if the path names no model. */
struct gs_slice model_read_path(struct gs_slice path, struct gs_arena *arena);
