/* addresses.c - searches 127.0.0.11 to 127.0.0.250 for a block of ten addresses whose ports are
 * free. If there is none, it shifts all ports and searches again, because a program that listens on
 * 0.0.0.0 takes its port on every address. */
#include "mesh/cli/demo/addresses.h"

#include <stdio.h>
#include <sys/un.h>
#include <unistd.h>

#include <gossamer/base/check.h>
#include <gossamer/base/listener.h>

#define FIRST 11
#define LAST 241
#define SHIFT_STEP 100
#define SHIFT_MAX 1000

/* Claims the block by binding a socket that is named after it. Returns -1 if another demo has it.
 * The socket is abstract, so it leaves no file, and disappears with this process. */
static int
claim(const struct addresses *a)
{
    struct sockaddr_un un = { .sun_family = AF_UNIX };
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    (void)snprintf(un.sun_path + 1, sizeof(un.sun_path) - 1, "gossamer-demo-%u-%u", a->first,
                   a->port_shift);
    if (fd >= 0 && bind(fd, (struct sockaddr *)&un, sizeof(un)) != 0) {
        (void)close(fd);
        fd = -1;
    }
    return fd;
}

struct gs_addr
addresses_get(const struct addresses *a, unsigned node, uint16_t port)
{
    GS_ASSERT(node >= 1);
    GS_ASSERT(node <= ADDRESSES_MAX);
    return (struct gs_addr){ .family = 4,
                             .port = (uint16_t)(port + a->port_shift),
                             .ip = { 127, 0, 0, (uint8_t)(a->first + node - 1) } };
}

static bool
all_free(const struct addresses *a, const uint16_t *ports, size_t count, struct gs_why *why)
{
    for (size_t i = 0; i < count * ADDRESSES_MAX; i++) {
        struct gs_addr at = addresses_get(a, (unsigned)(i / count) + 1, ports[i % count]);
        int fd = gs_listen_tcp(&at, false, why);

        if (fd < 0)
            return false;
        (void)close(fd);
    }
    return true;
}

gs_err
addresses_find(struct addresses *a, const uint16_t *ports, size_t count, struct gs_why *why)
{
    for (a->port_shift = 0; a->port_shift <= SHIFT_MAX; a->port_shift += SHIFT_STEP) {
        for (a->first = FIRST; a->first <= LAST; a->first += ADDRESSES_MAX) {
            a->claim = claim(a);
            if (a->claim >= 0 && all_free(a, ports, count, why))
                return GS_E_OK;
            addresses_release(a);
        }
    }
    return GS_E_IN_USE; /* *why describes the last address that could not be bound */
}

void
addresses_release(struct addresses *a)
{
    if (a->claim >= 0)
        (void)close(a->claim);
    a->claim = -1;
}
