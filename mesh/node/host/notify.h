/* notify.h - sends messages to the service manager (systemd), as sd_notify(3) does. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/base/check.h>

#define NOTIFY_FDS_START 3 /* the first descriptor of $LISTEN_FDS */

struct notify {           /* zeroed: there is no service manager, and nothing is sent */
    char socket[108];     /* $NOTIFY_SOCKET */
    char invocation[33];  /* $INVOCATION_ID, which all processes of a running unit share */
    uint64_t watchdog_ms; /* $WATCHDOG_USEC in ms; 0: there is no watchdog */
    /* The service manager can keep our descriptors open during a restart ($FDSTORE). */
    bool has_store;
};

/* Reads the environment. Returns the number of sockets that this process was given. */
unsigned notify_init(struct notify *n);
/* Sends lines of the form NAME=VALUE to the service manager. If that takes more than a second, the
 * message is dropped. */
void notify_send(const struct notify *n, const char *fmt, ...) GS_PRINTF(2, 3);
/* Puts a copy of the descriptor into the service manager's store. If fd is -1, it removes all
 * descriptors with this name instead. */
void notify_store(const struct notify *n, const char *name, int fd);
/* Sends RELOADING=1. Send READY=1 when reloading has finished. */
void notify_reloading(const struct notify *n);
