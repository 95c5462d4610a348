/* channel.h - messages and descriptors between two processes on this machine, over a unix socket.
 * Messages arrive in order. Events come only from the loop. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/base/loop.h>
#include <gossamer/base/slice.h>

#define CHANNEL_BYTES_MAX (64u << 20) /* of one message, and of all that wait to be sent */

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
    /* Borrows the bytes, and owns the descriptor. May close the channel. */
    void (*received)(void *arg, const struct gs_message *m);
    /* The last event; close the channel. GS_E_CLOSED; GS_E_MALFORMED: the peer speaks another
     * protocol; GS_E_LIMIT: it does not read. */
    void (*ended)(void *arg, gs_err e);
    void *arg;
};

/* Takes ownership of a connected, non-blocking descriptor. */
struct gs_channel *gs_channel_new(struct gs_loop *l, int fd,
                                  const struct gs_channel_events *events);
/* Connects, and sends a short greeting as it is. NULL: that failed; see errno. */
struct gs_channel *gs_channel_connect(struct gs_loop *l, const char *path, struct gs_slice greeting,
                                      const struct gs_channel_events *events);
/* Copies the bytes, and takes ownership of the descriptor. */
void gs_channel_send(struct gs_channel *c, const struct gs_message *m);
/* Messages that the kernel has not accepted yet are lost. No events follow. */
void gs_channel_close(struct gs_channel *c);

/* ---- the process that has connected ---- */

bool gs_channel_peer_is_owner(const struct gs_channel *c); /* it is root, or the same user */
uint32_t gs_channel_peer_uid(const struct gs_channel *c);
int gs_channel_peer_pid(const struct gs_channel *c); /* 0: in another namespace */
void gs_channel_kill_peer(struct gs_channel *c);     /* SIGKILL, if that is permitted */
