/* peers.h - bundles what the control thread needs to reach the other nodes: the gossip loop, the
 * list of nodes, and the requests in progress. */
#pragma once

#include <gossamer/base/loop.h>

struct gossip_loop;
struct peer_queries;
struct roster;

struct peers {
    struct gs_loop *loop;
    struct gossip_loop *gossip; /* NULL: not started yet, or stopped */
    struct roster *members;
    struct peer_queries *calls; /* requests to other nodes; NULL without a proxy */
    struct gs_list confirming;  /* running confirmations (confirm.c) */
    struct gs_list reading;     /* surveys whose responses wait to be parsed (survey.c) */
    struct gs_timer read_turn;  /* armed while `reading` is not empty */
    uint32_t buffer_mb;         /* the node's memory limit; 0: it is unknown */
};
