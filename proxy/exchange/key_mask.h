/* key_mask.h - overwrites the node's API keys in a target's response with stars, so that no length
 * changes. It finds a key as it was sent, and as JSON and URLs escape it, also across the pieces of
 * a body. It does no I/O. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/buf.h>
#include <gossamer/head.h>

enum key_scope {
    KEY_IN_ERRORS, /* the text may also be an ordinary word, such as "ollama" */
    KEY_EVERYWHERE,
};

struct key_mask { /* of one response. Zero it, and set `arena` */
    struct gs_arena *arena;
    struct masked_key *keys;
    struct gs_slice longest; /* of the keys */
    bool is_error, is_event_stream;
    uint64_t left_bytes; /* of the body; UINT64_MAX: unknown */
    /* The end of the body so far, if a key may begin there. Its last held_bytes are held back. */
    char *tail;
    size_t tail_bytes, held_bytes;
};

void key_mask_add(struct key_mask *m, struct gs_slice key, enum key_scope scope);
/* Masks the head of the response, or an interim one. h then refers to the arena. */
void key_mask_head(struct key_mask *m, struct head *h);
void key_mask_trailers(const struct key_mask *m, struct head *t);
/* Returns what can be passed on after these bytes of the body, which may be nothing. The result is
 * `bytes`, or lies in `room`, an empty buffer without a limit. */
struct gs_slice key_mask_feed(struct key_mask *m, struct gs_slice bytes, struct gs_buf *room);
/* The body is complete. Returns the bytes that were held back. If a body breaks off, it may do so
 * inside a key, so drop them instead. */
struct gs_slice key_mask_end(struct key_mask *m);
/* For a 200 whose body has turned out to be an error: masks all keys in its text. */
void key_mask_error(const struct key_mask *m, char *text, size_t len);
