/* check_machine.h - checks whether a node with this configuration can start on this machine, for
 * `gossamer check --pre`. */
#pragma once

#include "mesh/node/api/check/check_lines.h"

struct config;
struct tree;

/* Adds the findings about this machine. It creates and changes nothing, but it binds the ports for
 * a moment. If this node is already running, pass the list of GET /api/v1/config as `running`, so
 * that its own lock and ports are not reported. Otherwise pass NULL. */
void check_machine(struct check_lines *l, const struct config *c, const struct tree *running);
/* Returns the value of a key in the list of GET /api/v1/config, or "" if it has none. */
const char *check_machine_setting(const struct tree *running, const char *key);
/* Checks that the user "gossamer", as which the systemd service runs, can read the files of the
 * system-wide node. Root can read everything, so the function switches to that user for the test.
 * It does nothing unless it runs as root, and c comes from the system-wide configuration file. */
void check_machine_owners(struct check_lines *l, const struct config *c);
