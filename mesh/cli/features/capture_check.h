/* capture_check.h - the part of `gossamer check` about capture, and about the guard, which is the
 * rules that refuse other hosts at the ports of instances. It runs in the process of the `gossamer
 * check` command instead of in the node, because it must see the machine as an application does. */
#pragma once

#include "mesh/node/api/check/check_lines.h"

struct tree;

/* The name of the finding that capture is off. It is no problem in itself, but `gossamer check`
 * shows it whenever there is a warning or an error. */
#define CHECK_CAPTURE_OFF "capture-off"

/* status: the response to GET /api/v1/capture. */
void check_capture(struct check_lines *l, const struct tree *status);
