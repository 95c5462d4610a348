/* keepers.h - reports what a node has counted to three other nodes, so that it outlives the
 * machine. The *keepers* of a site are its live full nodes with the lowest ids. Every node finds
 * them in its own list of members, so there is no election, and no request ever waits for one.
 *
 * Users' usage, cost and departures are *topics*. Each has a struct keepers, and a table whose
 * entries merge by their maximum. Each change of an entry gets the next *position*. There is one
 * rule: a node sends each keeper the entries after the position that this keeper has acknowledged,
 * also those of other nodes. That covers reports, copies between keepers, a new keeper, and the end
 * of a partition.
 *
 *     request:   the sender's id | epoch:u64 | heard:u64 | the bytes of the topic
 *     response:                    epoch:u64 | heard:u64 | the bytes of the topic
 *
 * The *epoch* is a random number of the keeper's process. If it changes, the sender starts over.
 * `heard` is a position in the keeper's news, which the sender returns in its next request. */
#pragma once

#include <gossamer/gossip.h>

#include "mesh/node/api/server.h"
#include "mesh/node/peers/peer_query.h"
#include "mesh/node/peers/roster.h"

#define KEEPERS 3

struct keepers;

struct keepers_report { /* as a keeper receives it */
    struct gs_slice bytes;
    const struct roster_node *limited; /* the sender, or NULL if that is a full node */
    uint64_t heard;                    /* take() may advance it */
    struct gs_buf response;            /* take() may append up to KEEPERS_REPORT_BYTES */
};

enum keepers_pace {
    KEEPERS_OFF, /* there is nothing to send or to hear, until keepers_hurry() */
    KEEPERS_SLOW,
    KEEPERS_FAST,
};

struct keepers_topic {
    const char *path;
    /* Called before each round of reports. */
    enum keepers_pace (*prepare)(struct keepers *k);
    /* Appends up to KEEPERS_REPORT_BYTES of the entries after *position, and advances that. Returns
     * true if more entries are left. */
    bool (*write)(struct keepers *k, uint64_t *position, struct gs_buf *out);
    /* Merges a report. If this returns false, the sender repeats the report later. */
    bool (*take)(struct keepers *k, struct keepers_report *r);
    void (*hear)(struct keepers *k, struct gs_slice response); /* may be NULL */
    /* All sites share the entries. So if the own site has too few full nodes, as when its last
     * machine leaves, those of other sites get the last reports. */
    bool spans_sites;
    uint64_t needs; /* the bits of enum meta_feature that a keeper needs beside META_KEEPS */
    void (*on_response)(struct keepers *k); /* a report has succeeded or failed; may be NULL */
};

struct keeper {         /* another node, to which this one reports */
    struct keepers *of; /* NULL: this item is unused */
    struct gs_id id;
    struct gs_addr address;
    struct peer_query query;
    struct gs_buf report; /* empty unless a report is in flight */
    uint64_t epoch, heard;
    uint64_t acknowledged, sent; /* positions */
    bool has_more;               /* another report must follow the one in flight */
    bool has_failed;             /* the last report got no acknowledgement */
};

struct keepers {
    struct node *node;
    const struct keepers_topic *topic;
    enum { KEEPERS_CLOSED, KEEPERS_OPEN, KEEPERS_HANDING_OVER } state;
    struct keeper items[KEEPERS];
    struct gs_id highest; /* no node with a higher id is a keeper */
    bool is_keeper;       /* this node is one itself */
    bool is_beyond_site;  /* the own site has no more candidates, so `highest` is of other sites */
    uint64_t passed;      /* the highest position that any keeper has acknowledged */
    uint64_t close_ms;    /* when the hand-over ends at the latest */
    struct gs_timer timer;
    uint64_t round_ms; /* when the last round of reports began */
    /* A topic that may have lost entries changes this, so that all nodes send theirs again. */
    uint64_t epoch;
    uint64_t failed; /* reports that got no acknowledgement */
};

void keepers_open(struct keepers *k, struct node *n, const struct keepers_topic *topic);
/* Starts the next round as early as the fast pace allows. Accepts a zeroed k. */
void keepers_hurry(struct keepers *k);
void keepers_report_now(struct keepers *k); /* starts a round, whatever the pace */
void keepers_on_event(struct keepers *k, const struct gossip_event *e);
/* Updates k->items and k->is_keeper from the list of members. */
void keepers_choose(struct keepers *k);
struct keeper *keepers_find(struct keepers *k, const struct gs_id *id);
/* Handles the request of another node to topic->path. */
void keepers_serve(struct keepers *k, struct admin_call *c, const struct admin_request *r);
/* Sends the last reports, closes k, and then calls features_handed_over(). */
void keepers_hand_over(struct keepers *k);
void keepers_close(struct keepers *k); /* may be called twice */
/* Has a keeper acknowledged the entries up to this position? True if no other keeper works. */
bool keepers_have_passed(const struct keepers *k, uint64_t position);
