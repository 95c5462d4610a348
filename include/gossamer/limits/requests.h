/* requests.h - the limits of requests, their retries and their memory. */
#pragma once

/* ---- requests, retries and ejection ---- */
#define REPLAY_BYTES_MAX (64 * 1024) /* request bodies up to this size are kept for retries */
/* Like REPLAY_BYTES_MAX, for a request whose rule has `retries`, or that can fail over to another
 * target. */
#define REPLAY_LARGE_BYTES_MAX (32u << 20)
/* If a connect exceeds timeouts.connect and no other endpoint is usable, a request tries the same
 * endpoint again, at most this many times. */
#define RECONNECTS_MAX 3
#define ATTEMPTS_MAX 3 /* the first attempt and two retries, unless a rule sets more */
#define HOPS_MAX 16    /* times that a request may pass the mesh; stops loops */
/* A retry avoids the endpoints that the request has already tried. This many of them are
 * remembered. */
#define TRIED_MAX 8
/* The retry budget: a node repeats one in this many requests to a subset, if an instance has read
 * them. It does not apply under a rule's `retries`. */
#define RETRY_BUDGET_CALLS 5
/* Retries per second that a node may make beyond that, so that services with few requests can
 * retry. */
#define RETRY_BUDGET_FLOOR_PER_S 10
/* The budget saves up this many retries, and one for each request in flight. */
#define RETRY_BUDGET_SAVED 100
/* While even the best instances fail, a node repeats only one request in this many, also under a
 * rule's `retries`. */
#define RETRY_SCARCE_CALLS 10
#define RETRY_SCARCE_SAVED 5 /* it can save up this many of those retries */
/* A service also counts as failing once its instances together have failed this often in a row. */
#define RETRY_FUTILE_FAULTS 8
/* The pairs of an instance and a kind of call for which a node knows how long such calls take.
 * Further kinds are compared with all calls of their instance. */
#define LATENCY_KINDS_MAX 1024
/* A request that has lost this many connections after it was sent is not repeated, because it may
 * be what crashes the instances. */
#define LOST_CONNECTIONS_MAX 2
/* The longest time for which one request waits because of Retry-After, over all its retries. */
#define RETRY_AFTER_MAX_MS 10000
#define OUTLIER_ERRORS 5 /* consecutive errors before an ejection; as in Envoy */
/* Each time that a re-admitted endpoint has been in use for this long, one of its earlier ejections
 * is forgotten. */
#define OUTLIER_INTERVAL_MS 10000
#define OUTLIER_BASE_MS 30000 /* length of the first ejection; as in Envoy */
#define OUTLIER_MAX_MS 300000 /* longest ejection; as in Envoy */
/* Between failed tests of an ejected endpoint, for example while its node is starting. */
#define OUTLIER_RETRY_MS 1000
/* A trial request tests an ejected endpoint. If its response goes on for this long without an
 * error, the endpoint is re-admitted. */
#define OUTLIER_TRIAL_MS 2000
/* The percentage of endpoints that may be ejected if the policy has no outlierDetection. */
#define OUTLIER_MAX_PERCENT 30
/* The default for that percentage if the policy has outlierDetection; as in Istio. */
#define OUTLIER_WRITTEN_PERCENT 10
/* How long an upload waits for a server that does not read it, unless timeouts.body_idle is set. A
 * server that works on one call at a time reads a large prompt only when its turn has come. */
#define UPLOAD_BLOCKED_MS 900000
#define EXCHANGE_ARENA_BYTES 2048 /* memory that a request can use without another allocation */
/* Finished exchanges (the state of one request) that a worker keeps for reuse. */
#define EXCHANGES_KEPT_MAX 256
#define CONNECTIONS_MAX 16384 /* client connections per worker; further ones are closed */

/* ---- evidence that nodes share about endpoints, and model providers ---- */
/* After this many failures of an endpoint in a row, a node publishes them to the other nodes.
 * Further failures do not raise the published count. */
#define EVIDENCE_FAILURES 2
/* How long evidence counts after the last failure, unless a success refutes it. At one call in ten
 * seconds, minutes can pass before the next node meets the same endpoint. */
#define EVIDENCE_TTL_MS 600000
/* How often a node rewrites its record of evidence. The times in the record are relative, so this
 * limits how wrong they are for a node that gets the record late. Old evidence is rewritten
 * less often, after a quarter of its age. */
#define EVIDENCE_REFRESH_MS 5000
/* How many times in a row a node may rewrite its record of evidence without a pause. */
#define EVIDENCE_BURST 10
#define EVIDENCE_PAUSE_MS 500      /* between further records, after EVIDENCE_BURST */
#define EVIDENCE_ITEMS_MAX 256     /* observations that one node publishes: 7 KiB */
#define EVIDENCE_REPORTS_MAX 16384 /* observations that a node keeps of all other nodes */
/* Observations about endpoints that one worker can queue for the control thread. */
#define OBSERVATIONS_MAX 256
#define COOLING_MAX_MS 300000 /* longest cool-down, whatever Retry-After asks for */
/* For this long after a cool-down, an instance's calls go round robin. */
#define COOLING_RECENT_MS 60000
/* An instance then also gets its turn if its cool-down ends within this time. */
#define COOLING_SHORT_MS 1000
/* Model names in the `models` map, or in the `serves` list, of one configured target (a server
 * outside the mesh). */
#define MODEL_NAMES_MAX 64
#define MODEL_NAME_MAX 200 /* bytes of a model name; Bedrock's ARNs are the longest */

/* ---- memory for traffic (proxy/state/overload.h), and connections to the inbound port ---- */
/* The default for the setting proxy.buffer_mb if the node cannot find out how much memory it
 * has. */
#define MEMORY_LIMIT_MB 44
/* A worker reports its memory use to the other workers whenever that has changed by this much. */
#define OVERLOAD_STEP_BYTES (128 * 1024)
#define OVERLOAD_CHECK_MS 500 /* a connection without progress for this long is stalled */
/* Like OVERLOAD_CHECK_MS, if its client is not known to be the cause. A busy server takes a while
 * to read an upload. */
#define OVERLOAD_QUIET_MS 5000
/* If a worker's memory for traffic has peaked above this size and has then fallen to below a
 * quarter of the peak, the worker returns its free memory to the system. */
#define OVERLOAD_BURST_BYTES (2u << 20)
/* The memory that a large upload is expected to need if the node only passes it on: the queue and
 * the buffers of two sockets. */
#define INTAKE_STREAMED_BYTES (512 * 1024)
/* An upload that is read whole gives up its turn if less than this arrives in OVERLOAD_CHECK_MS. It
 * asks for another one with its next bytes. */
#define INTAKE_SLOW_BYTES (64 * 1024)
/* If uploads wait for memory and none was admitted for this long, one may use the reserve below the
 * level at which connections are closed. */
#define INTAKE_STUCK_MS 5000
#define INTAKE_WAIT_MS 300000 /* how long an upload waits for memory; it then gets 503 */
/* Requests and bodies up to this size are accepted and kept even if memory is short. */
#define OVERLOAD_SMALL_BYTES 4096
/* When memory is short, long waits make a request more likely to be closed. For a request that
 * holds at most this much, the wait for the server does not count. */
#define OVERLOAD_WAITING_BYTES (16 * 1024)
/* Reserved for each stream of a peer that is not a full member of the mesh. */
#define OVERLOAD_STRANGER_BYTES (24 * 1024)
/* The memory that is counted for the state of each HTTP/2 stream that a peer has opened. */
#define OVERLOAD_STREAM_BYTES 1536
/* The state of a connection from a peer that is not a full member. */
#define OVERLOAD_LINK_BYTES (32 * 1024)
/* The memory that nghttp2 usually needs for one HTTP/2 session, without its streams. */
#define OVERLOAD_SESSION_BYTES (54 * 1024)
/* The memory that nghttp2 usually needs for each stream of a session. */
#define OVERLOAD_SESSION_STREAM_BYTES 512
/* The usual state of a TLS connection, with its certificates and the buffers for two TLS
 * records. */
#define OVERLOAD_TLS_BYTES (96 * 1024)
/* Connections from one address of a member, per worker. A member needs many, because it opens one
 * for each of its workers, and with certificates from an outside issuer also for each service
 * account. */
#define LINKS_PER_ADDRESS_MAX 512
/* Connections per process that come from addresses at which no member of the mesh is known. */
#define STRANGER_LINKS_MAX 256
#define CALLS_MAX 128 /* requests of other nodes to the admin API, per worker */
/* Requests to the admin API that another node may have in flight on one connection. */
#define CALLS_PER_LINK_MAX 64
/* Requests to the admin API that all nodes that joined with one invite may have in flight, per
 * worker. */
#define CALLS_PER_INVITE_MAX 32
#define CALL_BODY_MAX (128 * 1024) /* bytes of the body of such a request */
/* How long another node has to read the response to its request to the admin API. A POST must also
 * get its response within this time, so that an unfinished body does not hold memory. */
#define CALL_READ_MS 3000
/* Bytes of admin API responses that clients have not read yet. Request bodies have a separate limit
 * of the same size. */
#define ADMIN_HELD_BYTES (8u << 20)

/* ---- mirrors: beyond these limits, copies of requests are dropped ---- */
#define MIRRORS_MAX 1024 /* copies in flight per worker; each holds a connection */
/* Bytes of a request's body that are buffered for one mirror that has not read them yet; as in
 * Envoy. A part of the body that the node has held before the mirror began does not count. */
#define MIRROR_BACKLOG_BYTES (1u << 20)
/* Like MIRROR_BACKLOG_BYTES, for all mirrored requests of a worker together. */
#define MIRRORS_BACKLOG_BYTES (16u << 20)
/* The timeout of a mirrored request whose rule has none. It needs one because it has no client that
 * could give up. */
#define MIRROR_TIMEOUT_MS 300000

/* ---- upstream pools ---- */
#define POOL_IDLE_MAX 1024 /* idle connections per endpoint and worker */
/* How long an idle connection stays in the pool. That is shorter than the keep-alive timeout of
 * common servers. */
#define POOL_IDLE_MS 1500
/* Replaces POOL_IDLE_MS with TLS. It is longer, because a new handshake is slow, but still below
 * the 5 s after which uvicorn and Node.js close. */
#define POOL_TLS_IDLE_MS 4000
/* Replaces POOL_IDLE_MS with HTTP/2 over TLS. The load balancers in front of such servers often
 * close after a minute. */
#define POOL_HTTP2_TLS_IDLE_MS 20000
/* Replaces POOL_IDLE_MS with HTTP/2. It can be long, because an HTTP/2 server announces that it
 * closes a connection. */
#define POOL_HTTP2_IDLE_MS 60000
/* How many idle connections are searched for one that the last poll found quiet. Such a connection
 * can be reused without a system call that looks for a FIN. */
#define POOL_QUIET_SEARCH 32
#define POOL_CHECK_AFTER_MS 2 /* after a longer idle time, look for a FIN before reuse */
/* The limits of a connectionPool are divided among its active callers (proxy/upstream/fair.h). This
 * many callers can each have their own share. */
#define FAIR_CALLERS 64
#define FAIR_ACTIVE_MS 10000 /* a caller has a share for this time after its last request */
/* Requests per worker that wait for a connection. For requests to hosts outside the mesh, the limit
 * is half as high. */
#define POOL_WAITERS_MAX 4096
/* So many streams to one endpoint that only listen are exempt from a node's connectionPool. Further
 * ones keep their places, so that the limits still protect the endpoint from a flood of streams. */
#define POOL_LISTENERS_MAX 1024
#define POOL_CONNECTS_MAX 1024 /* pending connects per endpoint and worker */

/* ---- examples of slow requests, for `gossamer why` ---- */
/* A faster request is never kept as an example, and so causes no further work. Nobody complains
 * about such a request. */
#define SLOW_MIN_MS 100
/* For each pair of caller and service, a worker keeps this many of the slowest requests of each 10
 * s. */
#define SLOW_OF_A_CALLER 8
/* The slow requests that a worker keeps for all callers together. Once half of these places are
 * used, each further pair of caller and service gets only one. */
#define SLOW_OF_A_WORKER 512
/* Bytes of all examples of slow requests that a node keeps, which is enough for about 700. The
 * services share this space evenly. */
#define SLOW_BYTES_MAX (512u << 10)
