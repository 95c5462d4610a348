/* commands.h - accepts connections on the proxy ports of the commands that `gossamer exec` runs.
 *
 * Java can be given a proxy's address and port, but no password. So each command has a port of its
 * own, and a connection to that port counts as if it had the command's credential.
 *
 *     worker ── connects to WORKLOAD_LEASE_SOCKET ──▶ gossamer exec (lease_port.c)
 *            ◀── a copy of the listening socket ────
 *
 * The socket belongs to `gossamer exec`, so no other user can take the port while the node
 * restarts. The worker closes its copy as soon as that process ends. */
#pragma once

struct gs_timer;
struct worker;

/* Asks for the ports of new commands, or closes all ports if the worker drains. */
void commands_update(struct worker *w);
void commands_on_timer(struct gs_timer *t); /* the callback of worker.clients.commands_timer */
