/* udp.h - datagrams between machines. They can be lost, delayed or duplicated. */
#pragma once

#include "tests/sim/path/machine.h"

struct udp;

struct udp_events {
    void (*came)(void *arg, const struct gs_addr *from, struct gs_slice bytes);
    void (*bounced)(void *arg, const struct gs_addr *to); /* ICMP port unreachable */
    void *arg;
};

struct udp *udp_open(const struct gs_addr *address); /* NULL: in use */
/* Deliver datagrams to this loop, including those that arrived before. */
void udp_read(struct udp *u, struct gs_loop *l, const struct udp_events *events);
void udp_stop_reading(struct udp *u, struct gs_loop *l);
void udp_send(struct udp *u, const struct gs_addr *to, struct gs_slice bytes);
void udp_close(struct udp *u);
void udp_kill(struct gs_loop *l); /* close all of its sockets */
