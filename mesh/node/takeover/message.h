/* message.h - defines the messages that two processes of one node send each other, during and after
 * a take-over. takeover.h shows their order. The processes may be of different versions, so add
 * fields only at the end of a message. Unknown types and trailing bytes are ignored. */
#pragma once

#include <gossamer/gossip.h>

#include "mesh/node/host/listeners.h"
#include "mesh/node/host/notify.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/instances/services.h"
#include "mesh/node/instances/workloads.h"

#define MESSAGE_VERSION 1 /* processes that differ in this cannot work together */

/* A "+" marks the messages that carry a file descriptor. */
enum message_type {
    MESSAGE_FAILED = 1,   /* from either process: the take-over is off; .text has the reason */
    MESSAGE_LISTENER = 2, /* + a listener, from the old process */
    MESSAGE_HELLO = 3,    /* + the lock of state_dir; follows the last listener */
    /* From the new process. .text lists its external services (external_list()). */
    MESSAGE_PREPARED = 4,
    /* + the descriptor of a connection to a still older process, which the old process passes to
     * the new one. */
    MESSAGE_OLDER = 5,
    MESSAGE_GO = 6,
    MESSAGE_READY = 7,
    MESSAGE_DONE = 8, /* the old process has retired */
    /* To a retired process: */
    /* A gossip event. takeover_pass_record() also sends this message from a retired process to the
     * newest one. */
    MESSAGE_EVENT = 9,
    MESSAGE_KEYS = 10,
    /* Carries the descriptor of a connection to the newest process. The receiver uses it from now
     * on, instead of the connection on which this message came. The newest process has received the
     * other end in MESSAGE_OLDER. */
    MESSAGE_FOLLOW = 11,
    MESSAGE_STOP = 12,
    /* The receiver must end the requests and connections that it has to one local instance; see
     * node_instances_close(). */
    MESSAGE_CLOSE = 18,
    /* From a retired process: */
    /* + the descriptor of an application's connection. .text has the destination of the
     * connection's CONNECT request, or is empty. */
    MESSAGE_CONNECTION = 13,
    MESSAGE_BYE = 14,    /* nothing follows, so close the connection */
    MESSAGE_RELOAD = 15, /* the retired process has got SIGHUP */
    MESSAGE_REPORT = 16, /* pid, age and requests in flight, for `gossamer check` */
    /* .text lists the local instances that the process still uses (model_instances_in_use()). It is
     * sent after each change. */
    MESSAGE_IN_USE = 17,
    MESSAGE_OPEN = 19,    /* open connections; sent with each REPORT, and after FOLLOW */
    MESSAGE_LEARNED = 20, /* tasks and conversations of agents, after each change */
};

struct handed_ejection {
    uint64_t endpoint; /* The hash of the endpoint's key (tracker_evidence.id). */
    /* When the ejection ends, by the monotonic clock, which is the same for both processes. */
    uint64_t until_ms;
    uint32_t times;
};

struct handed_name { /* the addresses of an instance's host name, or of a host outside the mesh */
    const char *host;
    const struct gs_addr *addrs;
    uint32_t count;
};

struct handed_state { /* the content of GO: state that is not in the state files */
    uint64_t boot;
    bool has_policy;
    struct {
        struct gossip_node *items;
        size_t count;
    } members;
    struct former_services former;
    struct {
        struct handed_ejection *items; /* sorted by endpoint */
        size_t count;
    } ejections;
    struct former_identity identity;
    struct instance_owners owners;
    struct gs_slice learned; /* what proxy_export() has written */
    struct {
        struct handed_name *items;
        size_t count;
    } names;
};

struct message {
    enum message_type type;
    union {
        const char *text;
        struct listener listener;
        struct {
            uint64_t version;
            const char *state_dir;
            struct notify notify;
        } hello;
        struct handed_state go;
        uint64_t limit_ms;  /* In READY and FOLLOW: the new process's setting timeouts.takeover. */
        uint64_t reload_ms; /* RELOAD: when the SIGHUP came */
        struct {
            uint64_t pid, retired_ms, in_flight;
        } report;
        struct gossip_event event;
        struct instance_key instance;
        struct gs_slice keys; /* Keys and bans, as identity_export() has written them. */
        /* The requests and connections in flight, as sampler_write_open() has written them. */
        struct gs_slice open;
        /* The changed tasks and conversations of agents, as proxy_export_changes() has written
         * them. */
        struct gs_slice learned;
    };
};

void message_write(const struct message *m, struct gs_buf *out);
/* Decodes a message, or returns GS_E_MALFORMED. What *out points to is in the arena, except for
 * .keys, which borrows the bytes. */
gs_err message_read(unsigned type, struct gs_slice bytes, struct gs_arena *arena,
                    struct message *out) GS_MUST_CHECK;
