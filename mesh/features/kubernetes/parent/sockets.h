/* sockets.h - creates sockets in captured pods for the node; see base/netns.h. A separate thread
 * does this, because a worker of the node blocks until it gets the reply. */
#pragma once

#include <pthread.h>

#include <gossamer/base/vec.h>

#include "mesh/features/kubernetes/parent/sandbox.h"

struct sockets {
    int ends[2]; /* a socket pair: the thread's end, and the node's */
    pthread_t thread;
    pthread_mutex_t lock; /* protects `allowed` */
    GS_VEC(struct allowed_netns {
        uint64_t netns;
        int fd;
    })
    allowed;
    /* Counts the attempts to bind the socket of a knock, which is a handshake that only tests
     * NetworkPolicy. The count selects the next source port to try. */
    unsigned knocks;
};

gs_err sockets_start(struct sockets *s, struct gs_why *why) GS_MUST_CHECK;
void sockets_stop(struct sockets *s);
/* These allow and forbid the node to get sockets in a pod's network namespace. s->allowed borrows
 * box->fd until sockets_forbid(). Both calls may be repeated. */
void sockets_allow(struct sockets *s, const struct sandbox *box);
void sockets_forbid(struct sockets *s, const struct sandbox *box);
