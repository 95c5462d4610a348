/* check_machine.h - `gossamer check --pre`: can a node with this configuration start here? */
#pragma once

#include "mesh/api/check/check_lines.h"

struct config;
struct tree;

/* Creates and changes nothing; ports are bound for a moment.
 * running   the list of GET /api/v1/config if this node runs already, else NULL. Its lock and its
 *           ports are not problems. */
void check_machine(struct check_lines *l, const struct config *c, const struct tree *running);
/* The value of a key in such a list; empty: none. */
const char *check_machine_setting(const struct tree *running, const char *key);
/* Root can read everything, so root checks the files of the system's node as the service's user. */
void check_machine_owners(struct check_lines *l, const struct config *c);
