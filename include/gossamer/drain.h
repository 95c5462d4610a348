/* drain.h - the ways in which the data plane can end, from gentle to hard. */
#pragma once

struct gs_loop;

enum proxy_end {
    PROXY_RUN,
    /* Another process has the listeners. It also gets the connections of applications, each between
     * two requests. */
    PROXY_RETIRE,
    /* The service manager has the listeners of applications, so new connections wait there. */
    PROXY_RELEASE,
    /* Nobody else has them. Applications are served until the requests in flight have ended. */
    PROXY_CLOSE,
    PROXY_ABORT, /* abort the remaining requests */
};

struct proxy_drain_events {
    struct gs_loop *loop; /* calls these */
    void (*done)(void *arg);
    /* PROXY_RETIRE: takes a connection for proxy_adopt(). */
    void (*hand_over)(void *arg, int fd, const char *tunnel);
    void *arg;
};
