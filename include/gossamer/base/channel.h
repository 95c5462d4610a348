/* channel.h - a channel carries messages and file descriptors between two processes on this
 * machine, over a unix socket. Messages arrive in order. The callbacks are called only from the
 * event loop, never from inside a call on the channel. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/slice.h>

/* The size limit for one message, and also for all messages that wait to be sent. */
#define CHANNEL_BYTES_MAX (64u << 20)

struct gs_channel;

struct gs_message_header { /* precedes the bytes on the socket; in host byte order */
    uint32_t len, type;
};

struct gs_message {
    uint16_t type;
    int fd; /* -1: none, or the receiver has run out of descriptors */
    struct gs_slice bytes;
};

struct gs_channel_events {
    /* A message has arrived. The callback borrows its bytes and owns its descriptor, and may close
     * the channel. */
    void (*received)(void *arg, const struct gs_message *m);
    /* The last event, after which the owner must close the channel. `e` is GS_E_CLOSED,
     * GS_E_MALFORMED if the peer speaks another protocol, or GS_E_LIMIT if the peer does not
     * read. */
    void (*ended)(void *arg, gs_err e);
    void *arg;
};

/* Takes ownership of a connected, non-blocking descriptor. */
struct gs_channel *gs_channel_new(struct gs_loop *l, int fd,
                                  const struct gs_channel_events *events);
/* Connects to the socket at `path`, and sends a short greeting without a message header. Returns
 * NULL and sets errno if the connection fails. "@NAME" is an abstract socket. */
struct gs_channel *gs_channel_connect(struct gs_loop *l, const char *path, struct gs_slice greeting,
                                      const struct gs_channel_events *events);
/* Copies the bytes, and takes ownership of the descriptor. */
void gs_channel_send(struct gs_channel *c, const struct gs_message *m);
/* Messages that the kernel has not accepted yet are lost. No events follow. */
void gs_channel_close(struct gs_channel *c);

/* ---- the process that has connected ---- */

/* does the peer run as root or as our user? */
bool gs_channel_peer_is_owner(const struct gs_channel *c);
uint32_t gs_channel_peer_uid(const struct gs_channel *c);
int gs_channel_peer_pid(const struct gs_channel *c); /* 0 if the peer is in another PID namespace */
void gs_channel_kill_peer(struct gs_channel *c);     /* SIGKILL, if that is permitted */
