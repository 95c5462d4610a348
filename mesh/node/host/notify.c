/* notify.c - implements the sd_notify protocol: datagrams of NAME=VALUE lines, sent to the unix
 * socket in $NOTIFY_SOCKET. We do not use libsystemd, because it has no static library. */
#include "mesh/node/host/notify.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/descriptor.h>
#include <gossamer/base/slice.h>

#define NOTIFY_BYTES_MAX 1024

static const char *
text_of(const char *name)
{
    const char *text = getenv(name);

    return text ? text : "";
}

static uint64_t
number_of(const char *name)
{
    uint64_t n;

    return gs_slice_to_u64(gs_slice_str(text_of(name)), &n) ? n : 0;
}

unsigned
notify_init(struct notify *n)
{
    uint64_t pid = (uint64_t)getpid(), watched = number_of("WATCHDOG_PID");
    uint16_t sockets = number_of("LISTEN_PID") == pid ? (uint16_t)number_of("LISTEN_FDS") : 0;
    const char *path = text_of("NOTIFY_SOCKET");

    *n = (struct notify){ .has_store = number_of("FDSTORE") > 0 };
    if (strlen(path) < sizeof(n->socket) && (path[0] == '/' || path[0] == '@'))
        memcpy(n->socket, path, strlen(path));
    (void)snprintf(n->invocation, sizeof(n->invocation), "%s", text_of("INVOCATION_ID"));
    if (watched == 0 || watched == pid)
        n->watchdog_ms = number_of("WATCHDOG_USEC") / 1000;
    return sockets;
}

/* Sends the text to the service manager, with the descriptor `stored` unless that is -1. n->socket
 * is a path, or a name in the abstract namespace, written with @ instead of the leading NUL. */
static void
send_text(const struct notify *n, char *text, int stored)
{
    struct sockaddr_un to = { .sun_family = AF_UNIX };
    socklen_t len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(n->socket));
    int fd = n->socket[0] ? socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) : -1;

    if (fd < 0)
        return;
    memcpy(to.sun_path, n->socket, strlen(n->socket));
    if (n->socket[0] == '@')
        to.sun_path[0] = '\0';
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){ .tv_sec = 1 },
                     sizeof(struct timeval));
    if (connect(fd, (struct sockaddr *)&to, len) == 0)
        (void)gs_send_with_fd(fd, gs_slice_str(text), stored, 0);
    close(fd);
}

void
notify_send(const struct notify *n, const char *fmt, ...)
{
    char text[NOTIFY_BYTES_MAX];

    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    send_text(n, text, -1);
}

void
notify_store(const struct notify *n, const char *name, int fd)
{
    char text[NOTIFY_BYTES_MAX];

    (void)snprintf(text, sizeof(text), "%s=1\nFDNAME=%s", fd >= 0 ? "FDSTORE" : "FDSTOREREMOVE",
                   name);
    for (char *colon; (colon = strchr(text, ':'));) /* FDNAME must not contain a colon */
        *colon = '_';
    send_text(n, text, fd);
}

void
notify_reloading(const struct notify *n)
{
    notify_send(n, "RELOADING=1\nMONOTONIC_USEC=%" PRIu64, gs_clock_ns() / 1000);
}
