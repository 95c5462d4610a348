/* services.h - the limits of services and their callers. */
#pragma once

#include <gossamer/limits/shared.h>

/* ---- services, endpoints and routes ---- */
/* Until the mesh has this many instances, any node may add more. Beyond that, each node may have
 * only a few, so that one node cannot take all trackers. */
#define SHARED_INSTANCES (TRACKERS_MAX / 2)
#define SERVICES_MAX 16384 /* services in the mesh */
/* Services that ServiceEntries may define. They get only half of SERVICES_MAX, so that there is
 * room for the services inside the mesh. */
#define EXTERNAL_SERVICES_MAX (SERVICES_MAX / 2)
/* Combinations of host and port that have routing rules or rate limits. */
#define VIRTUAL_HOSTS_MAX 32768
/* Hosts in the VirtualServices of all untrusted Kubernetes namespaces together. */
#define TENANT_HOSTS_MAX 7168
#define SERVICE_PORTS_MAX 256      /* ports of one service on one node; they share a record */
#define SERVICE_ENDPOINTS_MAX 4096 /* endpoints of one service; further ones are left out */
/* Priorities or localities of a subset. The number is small because a request may have to look at
 * each of them to choose an endpoint. */
#define GROUPS_MAX 100
/* A node brakes a canary that keeps failing: it sends it only a few requests
 * (proxy/exchange/canary.h). This is the size of the table for the canaries that are braked at the
 * same time. */
#define ROLLOUT_BRAKES_MAX 1024
#define ROLLOUT_BRAKE_PERCENT 1 /* the percentage of requests that a braked canary still gets */
/* A rollout counts each session or hash key only once. This is the size of the table of keys that
 * it has counted; a key that is displaced from the table is counted again. */
#define ROLLOUT_KEYS_MAX 65536
/* Pairs of client and Service for which a node remembers the chosen endpoint. For any other pair,
 * the client's hash alone selects the endpoint. */
#define STICKY_CLIENTS_MAX 32768
/* Entries of a table for consistent hashing, which has to be rebuilt at each change. The number is
 * a prime. */
#define HASH_TABLE_MAX 65537
/* How long the endpoints of a dead node are kept, because the node may only be cut off by a
 * partition. */
#define LOST_KEPT_MS (600 * UINT64_C(1000))
/* After a successful request to an endpoint, claims that its node is dead are ignored for this
 * long. */
#define TRUSTED_MS 5000
/* Sets of traffic counters on a node. Each combination of service, subset and direction needs one
 * set (stats.h). */
#define STAT_CELLS_MAX 65536
/* How long the counters of a removed service are kept. */
#define STAT_KEPT_MS (3600 * UINT64_C(1000))
#define ROUTE_RULES_MAX 256   /* rules per service */
#define ROUTE_MATCHES_MAX 64  /* matches per rule */
#define ROUTE_MIRRORS_MAX 16  /* mirrors per rule */
#define ROUTE_BACKENDS_MAX 64 /* destinations per rule */
#define SUBSETS_MAX 128       /* subsets per service */

/* ---- instances and callers that have a host name, such as containers ---- */
/* Host names that the services of one node may declare. Each new caller makes the node look up all
 * of them. */
#define HOST_NAMES_MAX 256
#define OWN_ADDRESSES_MAX 512   /* addresses of the node that those of a name are compared with */
#define CONTAINER_FRESH_MS 1000 /* how old an answer of the DNS may be that identifies a caller */
/* How long a new connection waits for such an answer. Its caller then counts as unknown. */
#define CONTAINER_WAIT_MS 3000
#define CONTAINER_WAITING_MAX 8192      /* connections that wait on one worker; more are closed */
#define CONTAINER_WAITING_EACH_MAX 1024 /* those of them that come from one address */
#define CONTAINER_ADDRESSES_MAX 1024    /* addresses that they may come from */

/* ---- callers, and labels that come from traffic; further ones are counted as "other" ---- */
/* Names of callers on other nodes that a worker remembers, in order to label its counters with
 * them. */
#define CALLER_NAMES_MAX 4096
/* A holder publishes the names of its targets, so that `gossamer drain` accepts them on any node.
 * Those that do not fit into this many bytes need --force there. */
#define HOLDER_NAMES_BYTES_MAX 2048
/* The most bytes with which a node describes a caller's labels to a holder. A caller with more
 * meets every limit by labels. */
#define HOLDER_LABELS_BYTES_MAX 4096
#define STAT_OUTSIDE_MAX 512 /* outside hosts that pods call, with counters of their own */
/* Pairs of a caller and a called version or provider that have traffic counters of their own, for
 * each subset, direction (such as inbound) and worker. */
#define STAT_CALLERS_MAX 4096
/* Models that have counters of their own, for each caller that STAT_CALLERS_MAX allows. */
#define STAT_MODELS_MAX 32
/* MCP tools that are counted under their own name, per service. The same limit applies to its gRPC
 * methods. */
#define STAT_NAMES_MAX 64
/* Services that each have their own STAT_NAMES_MAX names; further services share the names of
 * another. The table takes 130 KiB for tools, and as much for methods. */
#define STAT_NAMED_SERVICES_MAX 256
/* Counters per worker, one for each combination of tool, caller and version. They take 4 MiB. The
 * same limit applies to routes. */
#define STAT_PARTS_MAX 4096
/* Bytes for the name of a routing rule, and for that of a gRPC method, in the traffic counters. */
#define STAT_ROUTE_BYTES 128
/* Counters for callers and for models together, per worker. Each takes up to 2.7 KiB once it is
 * used. */
#define STAT_LABELS_MAX 16384
#define TRAFFIC_ROWS_MAX 16384 /* rows of one `gossamer stat`: about 20 MiB while it runs */
#define TAP_LEASE_MS 5000      /* a tap that is not read for this long ends */
/* Bytes of requests that a tap buffers between two reads. Further requests are only counted. */
#define TAP_BYTES_MAX (128 * 1024)
/* No call counts as overdue before it has waited this long without any progress. */
#define OVERDUE_MIN_MS 20000
/* A call is overdue only after this many times the longest recent answer to a call of its kind. */
#define OVERDUE_RATIO 3
/* The wait after which a call is overdue if no call of its kind was answered recently. It also
 * holds for a call to a model whose endpoint answers other calls. */
#define OVERDUE_UNKNOWN_MS 120000
#define OVERDUE_REMEMBERED_MS 3600000 /* for how long a node remembers that longest answer */
#define OVERDUE_KINDS_MAX 1024        /* the kinds of call for which it does */
/* `gossamer why --open` gets this many of a worker's oldest requests that have no response yet, and
 * as many whose response has begun. Further ones are only counted. */
#define OPEN_REQUESTS_MAX 200
#define OPEN_LISTENERS_MAX 50 /* the same for streams and connections that only listen */
/* The bytes of one node's list of open requests, which its workers share equally. It is well below
 * PEER_QUERY_BYTES_MAX, so that requests with long paths cannot make the list too large to send. */
#define OPEN_BYTES_MAX (2u << 20)
/* The lists of open requests that a node makes at once. Further questions get 503. */
#define OPEN_QUESTIONS_MAX 4
/* After this time, `gossamer why --open` reports a worker as missing. It is half of the time for
 * which another node waits for this one. */
#define OPEN_WAIT_MS 500
