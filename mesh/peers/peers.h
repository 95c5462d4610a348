/* peers.h - access to the other nodes. Control thread. */
#pragma once

#include <gossamer/base/loop.h>

struct gossip_loop;
struct meshcalls;
struct roster;

struct peers {
    struct gs_loop *loop;
    struct gossip_loop *gossip; /* NULL: not started yet, or stopped */
    struct roster *members;
    struct meshcalls *calls;   /* requests to other nodes; NULL without a proxy */
    struct gs_list confirming; /* running confirmations (confirm.c) */
};
