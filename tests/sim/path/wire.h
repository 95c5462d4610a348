/* wire.h - byte-exact dialogues between a client and an instance through a node; see wire.c. */
#pragma once

#include <gossamer/base/buf.h>

#include "tests/sim/path/mesh.h"

#define WIRE_CUTS_MAX 120 /* positions at which a dialogue is split; long ones at every nth byte */
#define WIRE_SINGLE_MAX 6000 /* dialogues up to this size are also sent byte by byte */

/* Run one dialogue, given without its name, with an instance HERE or THERE. False: *why has the
 * line and what arrived instead. */
bool wire_run(struct gs_slice lines, enum place place, struct gs_buf *why);
