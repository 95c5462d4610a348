/* message.h - a strict HTTP/1.1 parser for simulated clients and instances. It shares no code with
 * the product's parser, which is under test. */
#pragma once

#include <gossamer/base/slice.h>

#define MESSAGE_HEAD_MAX 8192

enum message_state {
    MESSAGE_HEAD,
    MESSAGE_BODY,  /* `left` more bytes */
    MESSAGE_CHUNK, /* the size of the next chunk */
    MESSAGE_CRLF,  /* after the data of a chunk */
    MESSAGE_TRAILERS,
    MESSAGE_UNTIL_CLOSE,
    MESSAGE_WHOLE,
    MESSAGE_WRONG, /* malformed or unexpected */
};

struct message {
    enum message_state state;
    bool response, to_head; /* to_head: a response to HEAD has no body */
    char head[MESSAGE_HEAD_MAX];
    size_t head_len, line_len;
    char line[256]; /* current line: a chunk size or a trailer */
    unsigned status, interim;
    uint64_t left, length; /* of the body: bytes still expected; bytes received */
    uint64_t key;          /* expected body: see body_fill() */
    bool spoilt;           /* the body differs from the expected one */
    uint64_t grpc_status;  /* in the trailers */
    uint64_t trailer;      /* x-sum */
};

void message_init(struct message *m, bool response, bool to_head);
/* Returns the number of bytes that belong to the message: fewer than all if it ends before. */
size_t message_feed(struct message *m, struct gs_slice bytes);
/* The connection has ended, which completes a body without a length. */
void message_ended(struct message *m);
struct gs_slice message_word(const struct message *m, unsigned n); /* of the first line */
/* The value of a header, trimmed; empty: there is none. name: in lower case. */
struct gs_slice message_field(const struct message *m, const char *name);
uint64_t message_number(const struct message *m, const char *name); /* 0: none */

/* Each body is a function of its key, so lost, repeated and foreign bytes are detected. */
void body_fill(char *out, size_t len, uint64_t key, uint64_t at);
