/* preview.h - reads the beginning of a target's response before the exchange gets it. An error is
 * held until its body shows whom it blames. With `first_token`, a good response is held until it
 * has content. Otherwise its headers wait only briefly, in case an error follows them.
 *
 *     upstream connection ─▶ struct preview ─▶ exchange */
#pragma once

#include "proxy/agents/blame.h"
#include "proxy/agents/tokens.h"
#include "proxy/exchange/exchange.h"

/* The first content is overdue. True: the attempt has ended. */
typedef bool (*preview_late_cb)(struct exchange *x, enum reason r);

struct preview { /* of one attempt; in the arena of the exchange */
    struct side side;
    struct exchange *exchange;
    enum { PREVIEW_WAITING, PREVIEW_HOLDING, PREVIEW_PASSING, PREVIEW_STOPPED } state;
    struct head head; /* only its status, unless it was held */
    char *body;       /* the part that was held */
    size_t len, cap;
    struct gs_slice keys; /* see origin_keys() */
    size_t lexed;         /* bytes of a document */
    enum blame blame;
    bool has_content, has_ended;
    bool is_compressed, reads_only_errors;
    bool is_object; /* the document; nobody can use a part of it */
    bool is_opaque; /* the body of a 200 is a file or a text, which a caller may have written */
    bool has_alternative; /* to an error: another target, or an earlier error */
    uint64_t limit_ms;    /* for the first content; 0: none */
    uint64_t content_ms;  /* when content last arrived, or else when the attempt began */
    uint64_t longest_ms;  /* wait for content */
    preview_late_cb on_late;
    struct gs_timer timer;
    struct tokens tokens; /* up to the first content */
};

struct preview *preview_new(struct exchange *x, uint64_t limit_ms, preview_late_cb on_late);
/* For any other request to a target. It holds only errors, so that those which the request itself
 * has caused eject nothing, whatever path the caller has chosen. */
struct preview *preview_new_for_errors(struct exchange *x);
bool preview_blames_caller(const struct preview *p);
/* True: `body` is a whole response, which can be sent later. */
bool preview_complete_error(struct preview *p);
void preview_stop(struct preview *p);
uint64_t preview_waited_ms(const struct preview *p); /* for content, since the request was sent */
