/* queue.h - future events in order of time, in nanoseconds. Events at the same time happen in the
 * order in which they were added, so a run depends only on its seed. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct tcp;
struct world;

enum event_type {
    EVENT_WAKE,        /* a timer of a host */
    EVENT_DATAGRAM,    /* `parcel` arrives at `host` */
    EVENT_UNREACHABLE, /* `host` receives an ICMP port unreachable error from `peer` */
    EVENT_CONNECT,     /* a connect for `stream` arrives at the other machine */
    EVENT_ACCEPT,      /* the process accepts it */
    EVENT_OPENED,      /* `end` learns that `stream` is connected */
    EVENT_FRAME,       /* `parcel` arrives at `end` of `stream` */
    EVENT_SENT,        /* the last frame of `end` was sent */
    EVENT_CLOSED,      /* `end` learns that the stream is closed */
    EVENT_CALL,        /* a callback of the scenario */
    EVENT_ACT,         /* act(subject, a): for machines that do not run gossip cores */
};

struct parcel { /* bytes in transit; duplicates share them */
    uint32_t refs, len;
    struct parcel *next_free; /* free parcels of packet size are reused */
    char bytes[];
};

typedef void (*event_call)(struct world *w, uint64_t a, uint64_t b);

struct event {
    uint64_t at_ns;
    enum event_type type;
    uint32_t host, peer; /* indices */
    uint32_t life;       /* number of the process that it is meant for */
    uint8_t end;         /* of the stream; 0: the end that connected */
    bool refused;        /* CLOSED: the connect was refused */
    struct parcel *parcel;
    struct tcp *stream;
    event_call call;
    void (*act)(void *subject, uint64_t a);
    void *subject;
    uint64_t a, b;
    struct event *next; /* in a pool, or waiting for a frozen host */
};

struct queue_cell { /* the sort key is next to the pointer */
    uint64_t at_ns, order;
    struct event *event;
};

struct queue {
    struct queue_cell *cells; /* binary heap, earliest first */
    size_t count, cap;
    uint64_t order;
    struct event *free_events;
    struct parcel *free_parcels;
    void **blocks; /* memory of the events */
    size_t block_count;
};

void queue_start(struct queue *q);
void queue_stop(struct queue *q); /* frees all remaining events too */
/* Returns a zeroed event. Fill it and put it into the queue, or drop it. */
struct event *queue_event(struct queue *q, enum event_type type);
void queue_put(struct queue *q, struct event *e, uint64_t at_ns);
struct event *queue_pop(struct queue *q);          /* NULL when empty; the caller must drop it */
uint64_t queue_next_ns(const struct queue *q);     /* UINT64_MAX when empty */
void queue_drop(struct queue *q, struct event *e); /* also releases its parcel */

struct parcel *parcel_new(struct queue *q, const char *bytes, size_t len); /* with one reference */
struct parcel *parcel_share(struct parcel *p);
void parcel_drop(struct queue *q, struct parcel *p);
