/* drain.h - the ways in which the proxy can shut down, from the gentlest to the hardest. They
 * differ in who has the listening sockets afterwards. proxy_drain() starts one of them, and
 * proxy_escalate() can move on to a harder one. */
#pragma once

struct gs_loop;

enum proxy_end {
    PROXY_RUN,
    /* A new process has taken over the listeners. It also gets the open connections of
     * applications, each at a moment between two requests. */
    PROXY_RETIRE,
    /* The service manager, such as systemd, keeps the listeners for applications open. So new
     * connections wait in their queues for the next process. */
    PROXY_RELEASE,
    /* No other process has the listeners. Applications are served until the requests in flight have
     * ended. */
    PROXY_CLOSE,
    PROXY_ABORT, /* abort the remaining requests */
};

struct proxy_drain_events {
    struct gs_loop *loop; /* the loop on which the callbacks run */
    void (*done)(void *arg);
    /* With PROXY_RETIRE, takes a connection that the new process should pass to proxy_adopt(). */
    void (*hand_over)(void *arg, int fd, const char *tunnel);
    void *arg;
    /* Called when the last request has ended; may be NULL. If it is set, the control thread can
     * still reach other nodes, and the drain ends only when that thread has closed its connection
     * for such requests (proxy_options.control_fds). */
    void (*idle)(void *arg);
};
