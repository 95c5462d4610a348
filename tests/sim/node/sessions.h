/* sessions.h - what the scenarios about sessions in sessions.c and gray.c share. */
#pragma once

#include <gossamer/limits/io.h>

#include "tests/sim/path/mesh.h"

#define SESSION_PATIENCE_MS (STREAM_DEAD_MS + 1000) /* the last connect has to time out, too */

/* Starts a session of MCP, writes its header to `field`, and returns its instance. */
const struct instance *sessions_begin(struct mesh *m, char field[static 128]);
