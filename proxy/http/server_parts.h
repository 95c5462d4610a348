/* server_parts.h - a client's connection, shared by server.c and server_time.c. */
#pragma once

#include <gossamer/base/fsm.h>
#include <gossamer/h1.h>
#include <gossamer/http.h>

#include "proxy/http/body_writer.h"

enum conn_state { CONN_IDLE, CONN_HEAD, CONN_BUSY, CONN_LINGER, CONN_CLOSING, CONN_STATES };

enum request_state {
    REQUEST_RECEIVING,
    REQUEST_UNWANTED, /* the handler ignores the rest; the connection closes after the response */
    REQUEST_ENDED,
};
enum response_state { RESPONSE_AWAITED, RESPONSE_STREAMING, RESPONSE_ENDED };

#define PREFACE_DECIDED UINT8_MAX

struct server_conn {
    struct conn conn;
    struct side response; /* the handler writes here */
    struct side *request; /* the handler's side; NULL once it wants no more of the request */
    struct gs_loop *loop;
    const struct http_server_options *opts;
    struct gs_timer timer; /* its meaning depends on the state */
    struct gs_defer next;  /* A deferred call that parses the input that waits in `pipelined`. */
    struct gs_defer deferred_free;
    struct gs_buf pipelined; /* start of the next request, received with this one */
    uint64_t input_ms;       /* when the client last sent input */
    uint64_t request_end_ms; /* when the last byte of the current request was read */
    uint64_t opened_ms;      /* when the connection, or its tunnel, was opened */
    uint64_t sent_before;    /* stream->sent when the timer was armed */
    /* Identifies the endpoint that the connection's memory counts for. It is side_endpoint() at the
     * start of the last response. */
    uintptr_t endpoint;
    uint32_t charged; /* bytes of `pipelined` that are charged to the memory limit */
    uint32_t linger_bytes;
    struct gs_fsm fsm;
    uint8_t request_state;
    uint8_t response_state;
    uint8_t minor;         /* the request's minor HTTP version */
    uint8_t preface_bytes; /* bytes of the HTTP/2 preface seen so far, or PREFACE_DECIDED */
    uint8_t early_bytes;   /* of the next head, which server_test_client() has sent ahead */
    bool is_head;          /* the method of the request is HEAD */
    bool keep_alive;       /* keep the connection open after this response */
    bool is_last;          /* the request has no body, and announces that no other follows */
    bool handing_over;
    bool is_adopted;  /* the connection is from another process, which may have served requests */
    bool expects_100; /* the client sends the body after an interim response */
    bool is_paused;   /* the handler had no room for the body, and has not resumed since */
    bool feeding;     /* inside h1_feed */
    bool shut;        /* the client has sent FIN, and waits for responses */
    bool eof;         /* The client has sent FIN, and all of its input was read. */
    bool is_in_doubt; /* its FIN came late, so it has probably given up; see server_test_client() */
    bool has_left;    /* the client closed the whole connection right after its request */
    bool switched;    /* the connection has switched to another protocol */
    bool relays;      /* it has switched to relaying a TCP connection, which has no timeouts here */
    bool fin_sent;    /* our FIN was sent, or is queued */
    bool connecting;  /* the current request is an accepted CONNECT */
    char *requested;  /* the destination of the last CONNECT, until that is accepted; or NULL */
    struct body_writer body; /* of the response */
    struct h1 codec;
};

/* Call this before a client's connection is reset. Usually its queued output is sent before the
 * reset. But a client that policy forbids must get no more bytes. And a connection that is closed
 * to make room for new ones (REASON_LIMIT) must free its descriptor now. */
static inline void
server_prepare_reset(struct stream *s, enum reason why)
{
    s->forbidden = why == REASON_DENIED || why == REASON_PLAINTEXT || why == REASON_BAD_TOKEN ||
                   why == REASON_NO_TOKEN;
    s->lacked_memory = why == REASON_MEMORY;
    if (s->forbidden || why == REASON_LIMIT)
        stream_end_on_exit(s, STREAM_EOF);
}

/* server.c */
/* Closes the connection, with a reset if `abort` is set. A request in flight is reset with
 * `why`. */
void server_close(struct server_conn *c, enum reason why, bool abort);
void server_linger(struct server_conn *c);
void server_refuse(struct server_conn *c, enum reason r, const char *details);
void server_reset_request(struct server_conn *c, enum reason why);
void server_arm(struct server_conn *c, uint64_t ms); /* 0: disarm */
void server_arm_busy(struct server_conn *c, uint64_t ms);

/* The following are defined in server_time.c. */
extern const struct conn_protocol server_protocol;
/* Counts the refusal, and closes without a response. */
void server_refuse_silently(struct server_conn *c, enum reason r);
void server_on_timer(struct gs_timer *t);
void server_close_if_last(struct server_conn *c); /* call it after server_linger() */
void server_try_hand_over(struct server_conn *c); /* call it in the state IDLE */
/* After a FIN: has the client closed its whole socket while a response is still due? If the
 * response has been sent, this is false, so that the server still gets the rest of the upload. */
bool server_is_abandoned(const struct server_conn *c);
/* Call this when the input ends. Returns true if the client has waited for a response for more than
 * HALF_CLOSE_MS, so that its FIN probably means that it has given up. */
bool server_fin_is_late(const struct server_conn *c);
/* Begins to find out whether the client of a late FIN still reads. If not, its host resets the
 * connection. Returns false if that cannot be tested. */
bool server_test_client(struct server_conn *c);
/* Arms the timer to call server_is_abandoned() again later. */
void server_watch_leaving(struct server_conn *c);
