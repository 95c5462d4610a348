/* api_paths.h - what the head of a request shows about a call to a provider of models: whether it
 * is for a model, and how it is billed. Pure functions. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/snapshot.h>

/* The path on which Bedrock wraps each event in base64: see struct unframe_aws. */
#define AWS_WRAPPED "/invoke-with-response-stream"

enum llm_path {
    LLM_PATH_OTHER,
    LLM_PATH_MAYBE, /* models have this path, but so do other applications */
    /* A model call that is not always billed by tokens, so the node does not estimate its
     * tokens. */
    LLM_PATH_NO_PROMPT,
    LLM_PATH_PROVIDER, /* a model call, whose response may have a usage */
    LLM_PATH_MODEL,    /* a model call, whose response should have a usage */
};

enum llm_path llm_path_of(struct gs_slice path); /* `path` may include a query */
/* Is the request signed? Then the node must not change it, because the signature may cover any
 * header. */
bool llm_is_signed(const struct head *h);
bool llm_signs_encoding(const struct head *h); /* Does a signature cover Accept-Encoding? */

enum billing {
    /* The values below BILLING_COUNTED are those of enum uncounted: calls whose cost the node
     * cannot count. */
    BILLING_COUNTED = UNCOUNTED_KINDS,
    BILLING_FREE,
    BILLING_SOCKET, /* opening it is free, and socket.h charges each response */
};
/* Returns an enum billing or an enum uncounted. It has no side effects. */
unsigned billing_of(const struct head *request);
/* Is this request exempt from the token budgets of the service `to`? An exempt request is charged
 * nothing, and passes even if the budgets are used up. */
bool billing_is_exempt(const struct head *request, const struct service *to);
/* Do all servers read this path alike? The path must have no query. */
bool billing_path_is_plain(struct gs_slice path);
/* Is the body an uploaded file? Then its size shows little about its cost. */
bool billing_is_upload(const struct head *request);
