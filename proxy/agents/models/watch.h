/* watch.h - the state in which llm.c reads a call to a model. It is private to this folder. */
#pragma once

#include "proxy/agents/budgets/cost.h"
#include "proxy/agents/models/relayed.h"
#include "proxy/agents/read/tokens.h"

struct llm_watch { /* in the arena of the exchange */
    struct tokens tokens;
    /* Decodes the frames of Amazon's event stream. NULL if the response has another format. */
    struct unframe_aws *aws;
    struct form *form; /* reads the model from the request; NULL unless that is an upload */
    /* The metrics of the model. NULL until the first token has arrived. */
    struct stat_model *model;
    /* The instance in the mesh that has responded, or else NULL. Such an instance may only have
     * passed on the response of a model that it has called itself (relayed.h). */
    struct endpoint_state *from;
    /* The token usages that the instance's node reports as already counted (relayed.h), or NULL. */
    struct relayed_list *counted;
    bool is_model; /* the request is for a model, so a usage is expected */
    /* An error in the body counts as a failure. That holds only for a model, because other
     * applications use events named "error" as they like. */
    bool is_provider;
    /* The path is that of a model call that may not be billed by tokens (LLM_PATH_NO_PROMPT). */
    bool has_no_prompt;
    bool is_unreadable, is_complete;
    bool is_unknown; /* the path is in no block of apis.def, although a provider has accepted it */
    bool is_poll; /* the request fetches a stored response, whose usage belongs to another call */
    /* The usage that was last recorded with relayed_put(), so that it is not recorded twice. */
    struct relayed_usage announced;
    /* For a model's stream, the habit that its endpoint marks the end on this path. Otherwise 0. */
    uint64_t marks_end;
    uint64_t token_ns; /* when the last token arrived */
    uint64_t text_events;
    uint64_t content_ns, longest_wait_ns; /* see llm_content_ns() and llm_longest_wait_ns() */
    /* A buffer of ERROR_BYTES, or NULL. It keeps the start of an incomplete document, which may
     * turn out to be an error (see keep_incomplete()). */
    char *error;
    size_t error_len; /* The number of bytes given to `error`, including those that did not fit. */
    struct llm_usage usage; /* includes the attempts that the node has given up */
    /* The event with the token usage is not forwarded to the caller; see llm_hide_usage(). */
    bool hides_usage;
    bool is_passing; /* the beginning of the current event has gone to the caller */
    /* Holds back the beginning of the current event. It has USAGE_EVENT_BYTES_MAX bytes, or is
     * NULL. */
    char *held;
    size_t held_len;
};
