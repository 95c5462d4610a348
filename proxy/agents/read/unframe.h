/* unframe.h - takes JSON documents out of the two binary framings in which models respond. Both
 * readers accept any bytes, split in any way, and buffer no payload. Zero a reader's struct before
 * its first use. */
#pragma once

#include "proxy/agents/read/tokens.h"

/* ---- one direction of a WebSocket (RFC 6455 5.2) ---- */

struct unframe_socket {
    uint64_t left;   /* How many bytes of the current frame's payload are still to come. */
    bool in_message; /* a message has begun and not ended, so no other one may be inserted */
    bool in_payload;
    uint8_t head[14], head_len;
    uint8_t mask_at; /* the index of the mask's byte that applies to the next payload byte */
};

enum unframe_piece {
    UNFRAME_MORE,  /* all bytes are used */
    UNFRAME_BEGIN, /* the next byte begins a message; it is not used yet */
    UNFRAME_DATA,  /* *payload is a part of that message, still masked if a client has sent it */
    UNFRAME_END,   /* the message has ended */
};

/* Consumes *bytes up to the end of the next piece, and returns the kind of that piece. It skips
 * control frames, such as pings. */
enum unframe_piece unframe_next(struct unframe_socket *f, struct gs_slice *bytes,
                                struct gs_slice *payload);
/* Unmasks a client's payload into `out`, which needs payload.len bytes. Call it for all bytes of
 * each UNFRAME_DATA, in order. */
void unframe_unmask(struct unframe_socket *f, struct gs_slice payload, char *out);
/* Returns true if the socket is between two messages, so that the node could insert one of its
 * own. */
bool unframe_is_between(const struct unframe_socket *f);

/* ---- application/vnd.amazon.eventstream, in which Amazon Bedrock streams ----
 * Source: the specification "Amazon Event Stream" of Smithy. */

#define UNFRAME_AWS_TYPE "application/vnd.amazon.eventstream"

struct unframe_aws {
    /* ConverseStream has its documents as the payloads. InvokeModelWithResponseStream wraps each
     * one again, as {"bytes": "BASE64"}. */
    bool is_wrapped;
    /* Private to unframe.c. */
    uint8_t prelude[8]; /* the lengths of the frame and of its headers */
    uint8_t matched, bit_count;
    uint32_t at, bits;
    struct unframe_header {
        enum { HEADER_NAME_LENGTH, HEADER_NAME, HEADER_TYPE, HEADER_LENGTH, HEADER_VALUE } part;
        uint16_t left, value_len; /* `left` counts the bytes that the part still lacks */
        uint8_t name_len;
        char name[16];
    } header;
    uint8_t code_len;
    char code[48];   /* the name of the frame's exception */
    bool has_failed; /* that frame has ended, and with it the stream */
};

/* Feeds the documents in the frames to t, which must have is_list. Returns the same as
 * tokens_feed(). */
size_t unframe_feed_aws(struct unframe_aws *f, struct tokens *t, struct gs_slice bytes);

#define UNFRAME_ERROR_BYTES 80
/* A frame names its exception only in a header, and sets t->has_error. This returns that exception
 * as a JSON error for blame.h, in `out`. If there was none, it returns `body`. f may be NULL. */
struct gs_slice unframe_aws_error(const struct unframe_aws *f, struct gs_slice body,
                                  char out[static UNFRAME_ERROR_BYTES]);
