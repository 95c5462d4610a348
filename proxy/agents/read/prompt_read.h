/* prompt_read.h - reads the few fields of a prompt that the node needs. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/slice.h>
#include <gossamer/prices.h>

struct json_outline;

#define PROMPT_ASKED "\"include_usage\":true"
#define PROMPT_OPTIONS_ASKED ",\"stream_options\":{" PROMPT_ASKED "}" /* the longest edit */

struct prompt_facts {
    /* If false, servers might read the body differently, and the other members mean nothing. */
    bool is_readable;
    bool is_background, is_streamed;
    bool has_fallbacks; /* The request names further models, which the server may use instead. */
    struct gs_slice model_json;         /* the value of "model", with its quotes; may be empty */
    struct gs_slice model_or_name_json; /* the same, or else the value of "name": see API_NAME */
    uint64_t model;                     /* a hash of model_json */
    struct gs_slice user;               /* from prompt_read_user(); prompt_read() leaves it empty */
    struct gs_slice user_json;          /* the end user, with its quotes; may be empty */
    /* The most tokens that the request lets the model write, in all its answers; 0: not stated. */
    uint32_t output_limit;
    /* To make the request ask for the usage, replace the text `unasked` at this offset of the body
     * with `asked`. Both texts are constants. `asked` is empty if the call is not streamed, or
     * already asks for the usage. */
    size_t at;
    struct gs_slice unasked, asked;
};
/* It has no side effects. `outline` is that of the body (json_check.h), or NULL. */
struct prompt_facts prompt_read(struct gs_slice body, const struct json_outline *outline);

struct prompt_rates { /* what a request asks for that has a rate of its own */
    struct tier_name tier;
    unsigned extras; /* a bit for each enum price_extra */
};
extern const struct gs_slice prompt_read_sought[]; /* for json_outline.sought */
/* Reads those from a body that prompt_read() has found readable. */
struct prompt_rates prompt_read_rates(struct gs_slice body, const struct json_outline *outline);

/* Returns the decoded user_json, in the arena. Its ptr is NULL if the request names no user. */
struct gs_slice prompt_read_user(const struct prompt_facts *f, struct gs_arena *arena);
