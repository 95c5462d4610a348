/* server.h - serves the page, and forwards its requests to the admin socket of the node.
 *
 *     browser ─▶ server_conn ─▶ access.h ─▶ a file, /dashboard.json, or fetch.h ─▶ node */
#pragma once

#include <gossamer/base/loop.h>

#include "mesh/cli/dashboard/access.h"

/* Serves until the process ends. Takes ownership of the listening socket, and borrows the rest. */
void dashboard_serve(struct gs_loop *loop, int fd, const char *socket, const struct access *access);
