/* ports.h - tests whether this node can reach the ports of other nodes. Control thread.
 *
 * A TCP port gets a new connection, because firewalls usually let established ones pass. The UDP
 * port gets gossip pings. Neither makes the other node log anything.
 *
 * A further test finds paths that drop large packets. The gossip port gets a frame that is too
 * large, in packets of full size. A node closes the connection when the first of them arrives. If
 * the connection stays open, the path drops such packets. */
#pragma once

#include <gossamer/gossip.h>
#include <gossamer/limits/gossip.h>

#define PORTS_WAIT_MS 1500 /* enough for one lost SYN */

struct peers;
struct ports;

enum port_kind { PORT_INBOUND, PORT_GOSSIP_TCP, PORT_GOSSIP_UDP, PORT_KINDS };
enum port_result { PORT_UNTESTED, PORT_OPEN, PORT_REFUSED, PORT_SILENT, PORT_RESULTS };

struct ports_node {
    struct gs_id id;
    /* Empty if the target is an address of gossip.join at which there is no member. */
    char name[GOSSIP_NAME_MAX + 1];
    struct gs_addr addresses[PORT_KINDS]; /* family 0: unknown */
    enum port_result results[PORT_KINDS];
    /* Whether packets of full size reach PORT_GOSSIP_TCP: open, silent or untested. */
    enum port_result full_size;
    bool is_dead;
};

struct ports_options {
    /* Test only this member; copied. If it is NULL, all members and seeds are tested, up to
     * SURVEY_AT_ONCE_MAX. */
    const struct gs_id *only;
    /* If this is set, TCP connections are opened only to this host. The address is copied. Without
     * this restriction, a limited node could announce any address as its own, and so make this node
     * scan that address. */
    const struct gs_addr *host;
    /* The inbound port to test at a seed, if the seed has the same gossip port as this node. With
     * 0, that port is not tested. */
    uint16_t inbound_port;
    void (*done)(void *arg); /* called once from the loop, after at most PORTS_WAIT_MS */
    void *arg;
};

struct ports *ports_start(struct peers *peers, const struct ports_options *o);
void ports_free(struct ports *p); /* call it in done(), or later */
/* Returns the results for one tested node, or NULL if index is past the last one. */
const struct ports_node *ports_at(const struct ports *p, size_t index);
