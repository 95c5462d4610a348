/* end.h - simulated TCP connections: bytes in order, a window, FIN and RST. */
#pragma once

#include <sys/uio.h>

#include "tests/sim/path/machine.h"

struct packet;

enum end_state {
    END_OPENING, /* no response to the SYN yet */
    END_REFUSED,
    END_OPEN,
};

struct tcp_end {
    struct tcp_end *peer; /* the other end of the connection */
    struct machine *machine;
    struct gs_addr address;          /* of the listener that the connection was opened to */
    void (*news)(struct tcp_end *e); /* NULL: no process has it yet */
    void *owner;
    enum end_state state;
    struct packet *first, *last; /* received, not read yet */
    size_t unread;               /* bytes received, but not read yet */
    size_t coming;               /* bytes in transit to this end */
    size_t window;               /* limit of unread + coming */
    uint64_t came, written;      /* bytes received and sent in total */
    uint64_t acknowledged;       /* bytes that the peer had received when it sent its FIN */
    uint64_t acked, acked_ns; /* bytes that the peer's kernel has acknowledged so far, and when */
    uint64_t arrives_ns; /* of the last packet that it sent; the next one must not arrive earlier */
    struct packet *held, *held_last; /* packets that it sent, held back by a cut */
    uint32_t syn;                    /* number of SYNs sent */
    bool wants_window;               /* a write was limited by the window */
    bool stranded;                   /* its packets vanish, although the machines are not cut */
    bool watched;                    /* keep-alive: detects a dead peer */
    bool fin_came, reset_came, fin_sent;
    bool closed; /* by the process; packets are answered with RST */
};

/* Connect from a machine to an address. Calls news() when the state changes. */
struct tcp_end *end_connect(struct machine *from, const struct gs_addr *to);
struct tcp_end *end_pair(struct machine *m); /* an open connection inside a machine */
/* Returns the number of accepted bytes. */
size_t end_write(struct tcp_end *e, const struct iovec *iov, int count);
size_t end_room(const struct tcp_end *e); /* bytes that end_write() would accept */
size_t end_read(struct tcp_end *e, char *out, size_t max);
void end_shutdown(struct tcp_end *e);
/* Send FIN, or RST if `reset` is true or unread data is left. The caller must not use the end any
 * more. True: the whole connection was freed. */
bool end_close(struct tcp_end *e, bool reset);
struct tcp_end *end_at(struct gs_list *connection, int side); /* of machines.connections */
void end_watch(struct tcp_end *e);
/* Updates e->acked. Acknowledgements take no time here, but a cut stops them. */
void end_take_acks(struct tcp_end *e);

/* From now on, the packets of all open connections from this machine to others vanish, as when a
 * firewall has lost its state. New connections work. */
void ends_strand(const struct machine *m);
void ends_on_cut(struct machine *from, struct machine *to);
void ends_on_joined(struct machine *from, struct machine *to);
size_t ends_open(void); /* number of ends that processes have open */
void ends_forget(void);

/* listener_sim.c: a SYN has arrived. */
enum welcome { WELCOME_ACCEPTED, WELCOME_REFUSED, WELCOME_DROPPED };
enum welcome listener_welcome(struct tcp_end *e);
