/* ports.h - tests whether this node can reach the ports of others. Control thread.
 *
 * A TCP port gets a new connection, because firewalls usually let established ones pass. The UDP
 * port gets gossip pings. Neither makes the other node log anything.
 *
 * The gossip port also gets a frame that is too large, in packets of full size. A node closes the
 * connection when the first of them arrives. If it does not, the path drops such packets. */
#pragma once

#include <gossamer/gossip.h>

#define PORTS_WAIT_MS 1500 /* enough for one lost SYN */

struct peers;
struct ports;

enum port_kind { PORT_INBOUND, PORT_GOSSIP_TCP, PORT_GOSSIP_UDP, PORT_KINDS };
enum port_result { PORT_UNTESTED, PORT_OPEN, PORT_REFUSED, PORT_SILENT, PORT_RESULTS };

struct ports_node {
    struct gs_id id;
    char name[GOSSIP_NAME_MAX + 1];       /* empty: an address of gossip.join without a member */
    struct gs_addr addresses[PORT_KINDS]; /* family 0: unknown */
    enum port_result results[PORT_KINDS];
    enum port_result full_size; /* of packets to PORT_GOSSIP_TCP: open, silent or untested */
    bool is_dead;
};

struct ports_options {
    /* This member; copied. NULL: all members and seeds, up to SURVEY_NODES_MAX. */
    const struct gs_id *only;
    /* Connect only to this host; NULL: to any. A limited node could announce any address, and so
     * scan it from here. Copied. */
    const struct gs_addr *host;
    /* Is assumed for a seed with this node's gossip port. 0: unknown, so it is not tested. */
    uint16_t inbound_port;
    void (*done)(void *arg); /* called once from the loop, after at most PORTS_WAIT_MS */
    void *arg;
};

struct ports *ports_start(struct peers *peers, const struct ports_options *o);
void ports_free(struct ports *p);                                       /* in or after done */
const struct ports_node *ports_at(const struct ports *p, size_t index); /* NULL: the end */
