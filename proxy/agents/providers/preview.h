/* preview.h - reads the beginning of a target's response before the exchange gets it. An error
 * response is held until its body shows whether the caller or the provider is at fault. A 200 is
 * held too, because providers also send errors in the body of a 200. If the service has the setting
 * `first_token`, a time limit for the first token, a 200 is held until it has content. Otherwise it
 * is held only briefly.
 *
 *     upstream connection ─▶ struct preview ─▶ exchange */
#pragma once

#include "proxy/agents/read/blame.h"
#include "proxy/agents/read/unframe.h"
#include "proxy/exchange/exchange.h"
#include "proxy/exchange/key_mask.h"

struct preview { /* of one attempt; in the arena of the exchange */
    struct side side;
    struct exchange *exchange;
    enum { PREVIEW_WAITING, PREVIEW_HOLDING, PREVIEW_PASSING, PREVIEW_STOPPED } state;
    struct head head; /* of the response; only `status` is set unless the head was held */
    char *body;       /* the part that was held */
    size_t len, cap;
    struct key_mask mask; /* all of the response passes it first */
    size_t lexed;         /* bytes of a JSON document that `tokens` has read */
    enum blame blame;
    bool has_content, has_ended;
    bool is_compressed, reads_only_errors;
    /* The document is a JSON object. A client cannot use a part of an object, so it may be held
     * longer than an array. */
    bool is_object;
    /* The body of a 200 is not searched for an error, because it is a file or a text that a caller
     * may have written. */
    bool is_opaque;
    /* If this response is an error, the caller could get something better: another target's
     * response, or an earlier error. */
    bool has_alternative;
    uint64_t limit_ms;   /* how long to wait for the first content; 0: no limit */
    uint64_t content_ms; /* when content last arrived, or else when the attempt began */
    uint64_t longest_ms; /* the longest wait for content so far */
    struct gs_timer timer;
    struct tokens tokens;    /* reads the response up to its first content */
    struct unframe_aws *aws; /* for an event stream of Amazon; otherwise NULL */
};

/* If the first content takes longer than limit_ms, the call fails over. 0: no limit. */
struct preview *preview_new(struct exchange *x, uint64_t limit_ms);
/* Creates a preview for a request that goes to a target, but is not a model call. It holds only
 * error responses, to find out whether the request itself has caused them. Without it, a caller
 * could get a target ejected by provoking errors on a path that is not a model's. */
struct preview *preview_new_for_errors(struct exchange *x);
bool preview_blames_caller(const struct preview *p);
/* Returns true if `body` holds the whole error, so that it can be sent to the caller later. */
bool preview_complete_error(struct preview *p);
void preview_stop(struct preview *p);
/* Returns how long the attempt has waited for content. */
uint64_t preview_waited_ms(const struct preview *p);
