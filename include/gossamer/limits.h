/* limits.h - all limits, each with its reason. They are starting values; change them after
 * measuring. tests/reference.py makes a page of the manual from this file, so write for operators.
 * It takes the unit from the name, or from a comment that starts with "Bytes" or "bytes". */
#pragma once

/* ---- input and output of one event loop ---- */
/* The size of one read. 16 KiB reads cost 4x the CPU time of 256 KiB reads per GiB. */
#define LOOP_SCRATCH_BYTES (256 * 1024)
#define LOOP_TICK_MS 10       /* resolution of the timer wheel; no timeout needs a finer one */
#define LOOP_SLICE_MS 20      /* a longer turn pauses to measure and to free memory */
#define LOOP_WHEEL_SLOTS 1024 /* timer slots; a round takes 10.24 s, longer timers wait for more */
#define BLOCK_BYTES 16384     /* one block of a queue */
#define BLOCK_SMALL_BYTES 512 /* the first block of a queue, if the first write fits */
#define CACHE_KEPT_BYTES (1u << 20) /* small allocations per loop: for about 300 HTTP/2 requests */
#define BLOCKS_KEPT_MAX 64          /* free blocks per loop: 1 MiB */

/* ---- streams ---- */
#define STREAM_HIGH_BYTES (64 * 1024)  /* queued for a slow reader: pause reading the source */
#define STREAM_TIGHT_BYTES (14 * 1024) /* the same while memory is tight: one block */
#define STREAM_LOW_BYTES (12 * 1024)   /* queue has drained: continue reading */
#define STREAM_JOIN_BYTES 4096         /* smaller writes are joined until the end of the event */
#define STREAM_ACK_BYTES 4096 /* after a larger read, the sender is not waiting for an ACK */
#define ACCEPT_BATCH_MAX 32   /* connections per event, so that other events get their turn */
#define LISTEN_BACKLOG 4096   /* connections that wait to be accepted; limited by somaxconn */
#define DRAIN_IDLE_MS 300     /* a drain waits this long for a busy client's next request */
#define DESCRIPTORS_KEPT 16   /* file descriptors reserved for operators, instances and files */
#define DRAIN_PEER_MS 1000    /* time for a node to close its idle streams after a drain notice */
/* How often to check whether a half-closed client has left. The first check is early, because the
 * FIN of a closing client may arrive before its kernel has released the socket. */
#define LEFT_CHECK_MS 1000
#define LEFT_FIRST_MS 10        /* before the first of those checks */
#define LINGER_MS 2000          /* how long to read and discard input after a refusal */
#define LINGER_BYTES (1u << 20) /* how much input to discard after a refusal */
/* A peer's host that does not respond is considered dead; gossip needs 8 s. */
#define STREAM_DEAD_MS 16000
/* Idle time before a long-lived connection is probed. NAT forgets a half-closed one after 60 s. */
#define KEEP_ALIVE_S 45

/* ---- the kernel's buffers of a worker's sockets (mesh/base/os/socket_memory.h) ---- */
#define SOCKET_STEP_BYTES (64 * 1024)     /* read or written between two measurements, at most */
#define SOCKET_MEASURE_MS 50              /* between measurements of a socket that holds data */
#define SOCKET_UNSENT_BYTES (128 * 1024)  /* waiting for the peer's window: 100 us at 10 Gbit/s */
#define SOCKET_RECEIVE_BYTES (256 * 1024) /* the receive buffer for a near peer: one read */
#define SOCKET_NEAR_US 250      /* round trip to a near peer; the buffer allows 6 Gbit/s */
#define SOCKET_CLOSED_MS 120000 /* for a peer to read after we have closed; about as in Linux */

/* ---- HTTP heads ---- */
#define HEAD_BYTES_MAX (64 * 1024) /* first line and all headers; larger requests get 431 */
#define HEAD_LINE_MAX 16384        /* bytes of a request line; longer ones get 414 */
#define HEAD_FIELDS_MAX 500        /* headers; more get 431. HTTP/2 may send one per cookie */
#define HEAD_FIELDS_USUAL 80   /* safe header count; nodes add some, many servers reset above 100 */
#define HEAD_OPTIONS_MAX 100   /* names in Connection; each is compared with all headers */
#define TRAILER_BYTES_MAX 8192 /* all trailers of a message */
#define CHUNK_EXT_BYTES_MAX 4096              /* chunk extensions per message (CVE-2024-22019) */
#define CHUNK_SIZE_DIGITS_MAX 16              /* hex digits in the size of a chunk: 64 bits */
#define HEAD_BLANK_LINES_MAX 1                /* empty lines before a request */
#define HEAD_WRITTEN_MAX (8 * HEAD_BYTES_MAX) /* bytes of a head after rules have added headers */
#define INTERIM_MAX 250                       /* 1xx responses before the final one */

/* ---- DNS, and connections to host names ---- */
#define HOST_BYTES_MAX 255        /* a host name, as in DNS */
#define RESOLVED_MAX 32           /* addresses of a name that are used */
#define RESOLVE_TTL_MIN_MS 1000   /* shortest time to keep addresses; /etc/hosts has no TTL */
#define RESOLVE_TTL_MAX_MS 300000 /* longest time to keep addresses, whatever their TTL */
#define RESOLVE_RETRY_MS 2000     /* before a failed lookup is repeated */
#define RESOLVE_WAIT_MS 100       /* wait for new addresses, if there are old ones */
#define LOOKUPS_MAX 32            /* concurrent lookups of the control thread; each has a socket */
#define DIAL_CACHE_MAX 256 /* names and TLS contexts that a worker keeps without using them */
#define DIAL_MS 10000      /* added for lookup and handshake, unless policy sets a timeout */
#define PEM_FILE_BYTES_MAX (4u << 20) /* a certificate file; all public roots take 0.2 MiB */
#define PEM_FILE_CHECK_MS 2000        /* after this time, a new connection reads the files again */

/* ---- requests, retries and ejection ---- */
#define REPLAY_BYTES_MAX (64 * 1024)       /* request bodies up to this size are kept for retries */
#define REPLAY_LARGE_BYTES_MAX (32u << 20) /* the same with `retries` or a failover of targets */
#define RECONNECTS_MAX 3        /* connects to the last usable endpoint after timeouts.connect */
#define ATTEMPTS_MAX 3          /* the first attempt and two retries, unless a rule sets more */
#define HOPS_MAX 16             /* times that a request may pass the mesh; stops loops */
#define TRIED_MAX 8             /* endpoints that a retry avoids */
#define RETRY_BUDGET_PERCENT 20 /* retries, of a service's requests in about the last 10 s */
#define RETRY_BUDGET_FLOOR_PER_S 10 /* retries per node, so that quiet services can retry */
#define RETRY_BUDGET_FLOOR_MAX 100  /* such retries that a service can accumulate */
#define OUTLIER_ERRORS 5            /* consecutive errors before an ejection; as in Envoy */
#define OUTLIER_INTERVAL_MS 10000   /* after each such time, one earlier ejection is forgotten */
#define OUTLIER_BASE_MS 30000       /* length of the first ejection; as in Envoy */
#define OUTLIER_MAX_MS 300000       /* longest ejection; as in Envoy */
/* Between failed tests of an ejected endpoint, for example while its node is starting. */
#define OUTLIER_RETRY_MS 1000
#define OUTLIER_TRIAL_MS 2000      /* a response that is good for so long re-admits its endpoint */
#define OUTLIER_MAX_PERCENT 30     /* endpoints that may be ejected, without outlierDetection */
#define OUTLIER_WRITTEN_PERCENT 10 /* the default with outlierDetection; as in Istio */
#define EXCHANGE_ARENA_BYTES 2048  /* memory that a request can use without another allocation */
#define EXCHANGES_KEPT_MAX 256     /* free exchanges per worker */
#define CONNECTIONS_MAX 16384      /* client connections per worker; further ones are closed */

/* ---- TCP connections ---- */
#define DETECT_MS 300 /* for a client's first bytes; then the server may speak first */
#define DETECT_BYTES_MAX HEAD_LINE_MAX /* read to detect the protocol, at most */
#define TCP_REPORT_MS 1000             /* a connection that lasts so long is logged as open */
#define TCP_REPORT_AGAIN_MS 10000      /* taps show it again at this interval */

/* ---- evidence that nodes share about endpoints, and model providers ---- */
#define EVIDENCE_FAILURES 2 /* failures in a row before a node publishes them; more do not count */
#define EVIDENCE_TTL_MS 30000      /* how long evidence counts after the last failure */
#define EVIDENCE_REFRESH_MS 5000   /* between rewrites; limits the error of a late record's times */
#define EVIDENCE_BURST 10          /* records that a node writes without a pause */
#define EVIDENCE_PAUSE_MS 500      /* between further records */
#define EVIDENCE_ITEMS_MAX 256     /* items that one node publishes: 7 KiB */
#define EVIDENCE_REPORTS_MAX 16384 /* items of all other nodes */
#define OBSERVATIONS_MAX 256       /* a worker's results that the control thread has not read yet */
#define COOLING_MAX_MS 300000      /* longest cool-down, whatever Retry-After asks for */
#define MODEL_NAMES_MAX 64         /* model names that one target maps */
#define MODEL_NAME_MAX 200         /* bytes of a model name; Bedrock's ARNs are the longest */
#define COOLINGS_MAX 4096 /* cool-downs of endpoints and keys; the first to end is replaced */

/* ---- lists of models ---- */

#define MODEL_LIST_WAIT_MS 5000         /* for the lists of all targets; later ones are left out */
#define MODEL_LIST_BYTES_MAX (4u << 20) /* of one target; a longer one is left out */

/* ---- asking a model for its usage ---- */
#define PROMPT_BYTES_MAX (4u << 20) /* longest body in which a node asks; 32 MiB under a budget */
#define PROMPT_REJECTED_MS 600000   /* how long a node stops asking a model that has rejected it */
#define PROMPT_REJECTIONS_MAX 256   /* models that a node remembers for that; others are asked */
#define USAGE_EVENT_BYTES_MAX 4096  /* longest event with a usage that a node hides from a caller */

/* ---- prices, and what was spent ---- */
#define PRICE_MODELS_MAX 1024 /* items of `models` in one Pricing object */
#define PRICE_NAMES_MAX 64    /* names in one of those items */
#define PRICE_ROWS_MAX 8192   /* names in all Pricing objects; a call may be compared with each */
#define PRICE_MAX 1000000     /* the price of a million tokens */

/* ---- rate limits ---- */
#define POLICY_RATES_MAX 64       /* limits in one RateLimit */
#define RATE_REQUESTS_MAX 1000000 /* requests per period, so that one request is at least 1 ns */
#define RATE_REFILL_DAYS_MAX 366 /* longest refill of a burst; keeps times in ns from overflowing */
#define POLICY_COUNT_MAX 10000000000000 /* tokens of a budget; a record has 46 bits */
#define POLICY_COST_MAX 10000000        /* money of a budget; it is counted in millionths */
#define SPENDING_OUTPUT_TOKENS 1000     /* reserved for the response of a model, until it ends */
#define SPENDING_UNREAD_TOKENS 4000     /* the most for a response without a count or events */
#define SPENDING_OWN_BYTES (48 * 1024)  /* usage by caller of one process: about 650 accounts */
#define SPENDING_KEPT_RECORDS 8     /* per node, for ended processes: about 800 shares in each */
#define SPENDING_ACCOUNTS_MAX 16384 /* budgets by caller and window, from other nodes */
#define SPENDING_SHARES_MAX 65536   /* their shares, one for each process; 56 bytes each */
#define SPENDING_INVITE_SHARES_MAX 4096 /* of those shares, for all nodes of an invite */
#define SPENDING_VALUE_MAX 64     /* bytes of a user's id in a budget; a longer one gets a hash */
#define SPENDING_VALUES_MAX 65536 /* of a budget per header on one node; others share one account */
#define SPENDING_ALL_VALUES_MAX 262144 /* the same for all budgets; about 250 bytes each */
#define SPENDING_VALUES_SENT 128       /* the largest ones of those, which a node gossips */
#define SPENDING_VALUES_LISTED 20      /* the largest ones of a budget, in `gossamer limits` */

/* ---- what was spent ---- */

#define COST_DAYS_MAX 400  /* days of totals in state_dir/costs; 13 months fit */
#define COST_USERS_MAX 100 /* the largest users of a node on one day; the others share a row */
#define COST_ROWS_MAX 8192 /* of a node on the present day; beyond that, the smallest are joined */
#define COST_RESULT_ROWS_MAX 32768      /* the same for one question */
#define COST_FULL_BYTES (1024 * 1024)   /* the totals of all full nodes on one day */
#define COST_LIMITED_BYTES (512 * 1024) /* the same for all limited nodes */
#define COST_INVITE_BYTES (128 * 1024)  /* of those, for the nodes of one invite */
#define RATE_BUCKETS 65536 /* token buckets per node, and as many for headers; 24 bytes each */

/* ---- authorization ---- */
#define AUTHZ_RULES_MAX 512   /* rules per policy; sources, operations or conditions per rule */
#define AUTHZ_VALUES_MAX 4096 /* values per field; lists of addresses are long */
#define AUTHZ_TARGETS_MAX 16  /* targetRefs per policy; as in Istio */
#define PATH_READ_MAX (HEAD_LINE_MAX + POLICY_URL_MAX) /* bytes of a path after a rewrite */
#define PATH_READINGS_MAX 64          /* ways to read one path; more count against the request */
#define PATH_READINGS_BYTES_MAX 65536 /* the same for the total length of those readings */
#define AUTHZ_JOINED_MAX 8192 /* bytes of a repeated header; more count against the request */
#define AUTHZ_COUNTS_MAX 4096 /* rules, services and results per worker; further ones: "other" */
#define AUTHZ_CLIENTS_MAX 64  /* plaintext clients that a worker names; further ones: "other" */

/* ---- rules and limits by MCP tool ---- */
#define MCP_BODY_BYTES_MAX (4u << 20) /* a request that is read; a larger one is unreadable */
#define MCP_NAME_BYTES_MAX 2048       /* a method, a name or a URI; a longer one is unreadable */
#define MCP_DEPTH_MAX 200    /* levels of nesting in a request; a deeper one is unreadable */
#define MCP_ID_BYTES_MAX 128 /* a request's id; with a longer one, a refusal has the real status */
#define MCP_HOLD_MS 300000   /* for the whole body to arrive; then the request gets 408 */
#define MCP_LIST_BYTES_MAX (4u << 20)   /* a list that is filtered; a larger one becomes an error */
#define MCP_LIST_ITEMS_MAX 10000        /* items of such a list, each of which needs a decision */
#define MCP_LIST_WORK_BYTES (32u << 20) /* its items, times the size of the request's head */
#define LOGIN_SCOPES_BYTES_MAX 2048     /* the scopes in a challenge; a client then asks in steps */

/* ---- tasks and conversations of agents ---- */
#define HANDLES_MAX 65536 /* tasks and conversations whose instance a node remembers */
#define SEARCH_FREE 8 /* instances that are asked for an unknown task; more need the retry budget */
#define SEARCH_MAX 32 /* the same, at most */
#define TASK_IDLE_MS 45000 /* deregister does not wait for a task that no request names so long */

/* ---- end users' tokens (JWT) ---- */
#define JWT_RULES_MAX 64  /* jwtRules per RequestAuthentication; items of each list in a rule */
#define JWT_TOKENS_MAX 8  /* tokens in one request */
#define JWT_CHECKS_MAX 32 /* tokens parsed and keys tried for one request; then it gets 401 */
#define JWT_HEADER_BYTES_MAX (16 * 1024) /* a token's header; a usual one has less than 1 KiB */
#define JWT_VALUES_MAX 512 /* JSON values in a token's header; top-level claims of a token */
#define JWT_LEEWAY_S 60    /* for `exp` and `nbf`, because clocks differ; as in Istio */
#define JWT_CACHE_MAX 1024 /* verified tokens that a worker keeps; it verifies others again */
#define JWT_CACHE_BYTES (8u << 20)      /* the memory of those tokens; a usual one takes 4 KiB */
#define JWT_KEYS_MAX 100                /* usable keys of an issuer */
#define JWT_KEYS_BYTES_MAX (512 * 1024) /* a fetched key set or discovery document */
#define JWT_SOURCES_MAX 256       /* key sets that one node uses; tokens for further ones get 401 */
#define JWT_TENANT_SOURCES_MAX 16 /* of those, for one tenant on Kubernetes */
#define JWT_REFRESH_MS 300000     /* between fetches of an issuer's keys */
#define JWT_UNKNOWN_KEY_MS 10000  /* after an unknown key has caused a fetch in vain, none does */
#define JWT_WAIT_MS 5000          /* a request waits this long for keys */
#define JWT_FETCH_MS 5000         /* for a fetch, unless the rule has a `timeout`; as in Istio */
#define JWT_FETCH_MAX_MS 60000    /* the longest `timeout`, and the longest pause after a failure */
#define JWT_REDIRECTS_MAX 3       /* redirects that a fetch follows */
#define JWT_KEYS_KEPT_DAYS 7 /* keys stay in use after the last successful fetch; as in Istio */

/* ---- memory for traffic (proxy/state/budget.h), and connections to the inbound port ---- */
#define BUDGET_MB 44                   /* proxy.buffer_mb if the size of the memory is unknown */
#define BUDGET_STEP_BYTES (128 * 1024) /* a worker reports changes of this size to the others */
#define BUDGET_CHECK_MS 500            /* a connection without progress for this long is stalled */
#define BUDGET_BURST_BYTES (2u << 20)  /* after a larger peak, free memory returns to the system */
/* Requests and bodies up to this size are accepted and kept even if memory is short. */
#define BUDGET_SMALL_BYTES 4096
#define BUDGET_WAITING_BYTES (16 * 1024)  /* a request this small does not count as stalled */
#define BUDGET_STRANGER_BYTES (24 * 1024) /* reserved for each stream of a peer that is no member */
#define BUDGET_STREAM_BYTES 1536          /* the state of a stream that a peer has opened */
#define BUDGET_LINK_BYTES (32 * 1024)     /* the state of a connection of such a peer */
#define BUDGET_SESSION_BYTES (54 * 1024)  /* the usual state of an HTTP/2 session */
#define BUDGET_SESSION_STREAM_BYTES 512   /* the usual state of an HTTP/2 stream */
#define BUDGET_TLS_BYTES (96 * 1024)      /* a TLS connection, with certificates and two records */
#define LINKS_PER_ADDRESS_MAX 512   /* per worker; a member connects once per worker and caller */
#define STRANGER_LINKS_MAX 256      /* connections from addresses of no member, per process */
#define CALLS_MAX 128               /* requests of other nodes to the admin API, per worker */
#define CALLS_PER_LINK_MAX 64       /* such requests on one connection */
#define CALLS_PER_INVITE_MAX 32     /* such requests from the nodes of one invite, per worker */
#define CALL_READ_MS 3000           /* for the other node to read the response */
#define ADMIN_HELD_BYTES (8u << 20) /* unread responses; as much again for request bodies */

/* ---- mirrors: beyond these limits, copies of requests are dropped ---- */
#define MIRRORS_MAX 1024                  /* copies in flight per worker; each holds a connection */
#define MIRROR_BACKLOG_BYTES (1u << 20)   /* body that a mirror has not read yet; as in Envoy */
#define MIRRORS_BACKLOG_BYTES (16u << 20) /* the same per worker */
#define MIRROR_TIMEOUT_MS 300000 /* for a copy whose rule has no timeout; no client would end it */

/* ---- upstream pools ---- */
#define POOL_IDLE_MAX 1024       /* idle connections per endpoint and worker */
#define POOL_IDLE_MS 1500        /* idle time; shorter than the keep-alive of common servers */
#define POOL_TLS_IDLE_MS 20000   /* idle time with TLS; a handshake with a distant server is slow */
#define POOL_HTTP2_IDLE_MS 60000 /* idle time with HTTP/2, whose servers announce their close */
#define POOL_QUIET_SEARCH 32     /* connections that are searched for one that needs no check */
#define POOL_CHECK_AFTER_MS 2    /* after a longer idle time, look for a FIN before reuse */
#define FAIR_CALLERS 64          /* callers with a share of their own in a connectionPool */
#define FAIR_ACTIVE_MS 10000     /* a caller has a share for this time after its last request */
#define POOL_WAITERS_MAX 4096    /* exchanges per worker that wait to connect; egress: half */
#define POOL_CONNECTS_MAX 1024   /* pending connects per endpoint and worker */

/* ---- HTTP/2, and the transport between nodes ---- */
#define H2_STREAMS_MAX 256          /* streams per connection; HTTP/2 recommends at least 100 */
#define H2_CLIENT_STREAMS_MAX 16384 /* streams per connection of an application that needs more */
/* Initial window of a stream, and the memory that a stalled one can use. */
#define H2_WINDOW_BYTES (64 * 1024)
#define H2_WINDOW_NEAR_MAX (1u << 20) /* bytes of a fast reader's window: 80 Gbit/s at 100 us */
#define H2_WINDOW_MAX (16u << 20) /* bytes of a window for a long round trip: 1.6 Gbit/s at 80 ms */
/* Bytes of a connection's window. It is credited on receipt, so it only covers data in transit. */
#define H2_CONNECTION_WINDOW (64u << 20)
#define H2_OUT_HIGH_BYTES (256 * 1024) /* queued for a peer: stop producing frames */
#define H2_CONGESTED_MS 100  /* after congestion for this long, open a second connection */
#define H2_STALLED_MS 30000  /* a peer that reads nothing for this long is considered dead */
#define H2_SETTINGS_MS 10000 /* for a server's first SETTINGS; a JVM that starts needs seconds */
#define H2_SILENT_MS 1000 /* a server that ignores all requests for so long gets a new connection */
#define H2_PROBE_MS 20000 /* for the response to a keep-alive probe; gRPC's default */
#define H2_PROBE_QUIET_MS 900  /* idle time before a probe; gRPC's shortest interval is 1 s */
#define H2_PROBE_PAUSE_MS 5000 /* between the probes that an application gets on a connection */
#define H2_GOAWAY_MS 2000      /* from the first GOAWAY to the final one, if the client is silent */
#define MUX_STREAM_IDLE_MS 30000  /* idle time of a stream that is kept for the next request */
#define MUX_IDLE_MS 60000         /* idle time of a connection between nodes, without streams */
#define MUX_SERVER_IDLE_MS 90000  /* the same at the accepting node, if the other has not closed */
#define MUX_CONNECTIONS_MAX 4096  /* connections with full nodes per process, both directions */
#define INVITE_LINKS_MAX 4096     /* further ones with limited nodes; less with a small budget */
#define MUX_HEADER_BYTES_MAX 8192 /* names and values per stream; ours need less than 1 KiB */
#define MUX_HEADER_FIELDS_MAX 32  /* headers of a stream between nodes */
#define H2_SETTINGS_MAX 32        /* entries per frame (CVE-2020-11080) */
#define H2_CONTINUATIONS_MAX 8    /* CONTINUATION frames after a HEADERS frame (CVE-2024-28182) */
#define H2_ACKS_MAX 256           /* unsent acks of PING and SETTINGS (CVE-2019-9512, -9515) */
#define H2_HEADS_AT_ONCE_BYTES 65536 /* decoded from one read; then other clients get a turn */
/* DATA frames of one read while the worker has to free memory; then the connection pauses. */
#define H2_OVERRUN_FRAMES 32
#define H2_FRAMES_QUEUED_MAX 4096 /* unsent frames without data */
#define H2_IDLE_FRAMES_BURST 2000 /* frames without data at once, such as PING or SETTINGS */
#define H2_IDLE_FRAMES_PER_S 200  /* such frames after the burst (CVE-2019-9512, -9515, -9518) */
#define H2_RESETS_BURST 20000     /* RST_STREAM frames of a peer at once (CVE-2023-44487) */
#define H2_RESETS_PER_S 5000      /* after the burst; high, as each client that leaves causes one */
/* Larger heads get other connections. Servers such as nginx announce no limit, and close the
 * connection when a head exceeds theirs. */
#define H2_SHARED_HEAD_BYTES 8192
/* Streams that we reset before a connection is replaced. Servers take more for an attack, and close
 * the connection: Netty after 200, nghttp2 after 1,000. Open streams may double the number. */
#define H2_RESETS_SENT_MAX 100
#define MUX_RESETS_SENT_MAX (H2_RESETS_BURST / 2) /* the same for another node */
#define REACH_PROBE_MS 500   /* between attempts to connect to an unreachable node */
#define REACH_WATCH_MS 250   /* a request waits this long before its node gets a PING */
#define REACH_SILENT_MS 1000 /* for the response to that PING, or timeouts.connect if longer */
#define MESH_SWEEP_MS 1000   /* between checks for idle and stalled connections */
#define MESH_HANDOFF_MAX 256 /* accepted connections that were not yet passed to another worker */
#define PEER_QUERY_BYTES_MAX (4u << 20) /* a list from another node, such as its traffic */
#define PEER_QUERY_SMALL_BYTES 4096     /* other responses of a node, such as a confirmation */
#define PEER_QUERY_INVITE_MAX 64   /* requests in flight to the nodes of one invite; others wait */
#define PEER_QUERY_LIMITED_MAX 192 /* the same for all invites; the rest is for full nodes */
#define PEER_QUERY_GRACE_MS 300    /* for network latency, added to the timeout of a response */
#define CONFIRM_RETRY_MS 200       /* before a silent member is queried again; it may restart */
#define ANNOUNCE_MS 2000           /* for members to use a new state of our services */
#define CONFIRM_RESTART_MS 1500    /* how long to wait for a restarting node */
#define SURVEY_NODES_MAX 256 /* nodes queried for one response to an operator; others are counted */
#define SURVEY_BYTES_MAX (64u << 20)     /* responses to one question, before and after parsing */
#define SURVEY_INVITE_BYTES (8u << 20)   /* of those, from the nodes of one invite */
#define SURVEY_LIMITED_BYTES (16u << 20) /* of those, from all limited nodes */
#define SURVEY_TURN_BYTES (128 * 1024)   /* parsed in one turn of the control thread: about 10 ms */
#define SURVEY_ITEM_BYTES (256 * 1024)   /* one item of a list; a row with 512 long names fits */
#define SURVEY_ITEM_VALUES 4096          /* JSON values in such an item */
#define GATHER_LIST_BYTES (16u << 20)    /* the list of `why`, `tap` or `events`; older items go */

/* ---- examples of slow requests, for `gossamer why` ---- */
#define SLOW_MIN_MS 100      /* nobody complains of a faster request, so it costs no further work */
#define SLOW_OF_A_CALLER 8   /* a worker keeps the slowest of each caller and service in 10 s */
#define SLOW_OF_A_WORKER 512 /* of all callers; beyond half of that, each gets only one place */
#define SLOW_BYTES_MAX (512u << 10) /* about 700 examples on a node, shared evenly by services */

/* ---- services, endpoints and routes ---- */
#define WORKERS_MAX 64   /* worker threads of a node */
#define SLOTS_MAX 262144 /* endpoints that this node can route to at the same time */
#define SHARED_INSTANCES (SLOTS_MAX / 2) /* instances; beyond it, each node may add only a few */
#define SERVICES_MAX 16384               /* services in the mesh */
#define FORMER_NAMES_MAX 4096 /* names of removed services, which must not pass through */
#define EXTERNAL_SERVICES_MAX (SERVICES_MAX / 2) /* external services; leaves room for the others */
#define VIRTUAL_HOSTS_MAX 32768                  /* hosts and ports with rules */
#define SERVICE_PORTS_MAX 256      /* ports of one service on one node; they share a record */
#define SERVICE_ENDPOINTS_MAX 4096 /* endpoints of one service; further ones are left out */
#define GROUPS_MAX 100 /* priorities or localities of a subset; a request may look at each */
#define ROLLOUT_BRAKES_MAX 1024  /* slots for the brakes of canaries that fail at the same time */
#define ROLLOUT_BRAKE_PERCENT 1  /* the share of a canary that keeps failing */
#define ROLLOUT_KEYS_MAX 65536   /* sessions and hash keys; one that is displaced counts again */
#define STICKY_CLIENTS_MAX 32768 /* pairs of client and Service; others go by their hash alone */
#define HASH_TABLE_MAX 65537 /* entries for consistent hashing, rebuilt at each change; a prime */
#define LOST_KEPT_MS (600 * UINT64_C(1000)) /* keep a dead node's endpoints through a partition */
/* After a successful request, ignore claims that the endpoint's node is dead. */
#define TRUSTED_MS 5000
#define STAT_CELLS_MAX 65536 /* sets of traffic counters of a node */
/* How long the counters of a removed service are kept. */
#define STAT_KEPT_MS (3600 * UINT64_C(1000))
#define ROUTE_RULES_MAX 256   /* rules per service */
#define ROUTE_MATCHES_MAX 64  /* matches per rule */
#define ROUTE_MIRRORS_MAX 16  /* mirrors per rule */
#define ROUTE_BACKENDS_MAX 64 /* destinations per rule */
#define SUBSETS_MAX 128       /* subsets per service */

/* ---- callers, and labels that come from traffic; further ones are counted as "other" ---- */
#define CALLER_NAMES_MAX 1024      /* callers on other nodes, per worker */
#define CALLER_NAME_MAX 320        /* bytes of a caller's namespace and name */
#define STAT_OUTSIDE_MAX 512       /* outside hosts that pods call, with counters of their own */
#define STAT_CALLERS_MAX 32        /* callers per subset, direction and worker */
#define STAT_MODELS_MAX 32         /* models for each of those callers */
#define STAT_MODEL_BYTES 96        /* the name of a model or an MCP tool */
#define STAT_TOOLS_MAX 64          /* names of MCP tools, per service */
#define STAT_TOOL_SERVICES_MAX 256 /* services with their own names of tools: 130 KiB */
#define STAT_TOOL_CELLS_MAX 4096   /* tools by caller and version, per worker: 4 MiB */
#define STAT_LABELS_MAX 4096       /* callers and models of a worker together: 11 MiB */
#define TRAFFIC_ROWS_MAX 16384     /* rows of one `gossamer stat`: about 20 MiB while it runs */
#define TAPS_MAX 16                /* `gossamer tap` at the same time */
#define TAP_LEASE_MS 5000          /* a tap that is not read for this long ends */
#define TAP_BYTES_MAX (128 * 1024) /* requests between two reads; further ones are counted */

/* ---- regular expressions ---- */
#define REGEX_BYTES_MAX 1024  /* one expression; as in Istio */
#define REGEX_STATES_MAX 1024 /* states of one expression; limits the steps per input byte */

/* ---- admin API ---- */
#define ADMIN_BODY_MAX (1u << 20)    /* bytes of a request's body, such as one `gossamer apply` */
#define ADMIN_CONNECTIONS_MAX 64     /* connections per listener of the admin API */
#define APPLY_OBJECTS_MAX 256        /* objects in one `gossamer apply` */
#define OBJECT_BYTES_MAX (64 * 1024) /* one encoded object */
#define PROBLEMS_MAX 200        /* errors and warnings in one report; further ones are counted */
#define JOURNAL_MAX 1024        /* events kept for `gossamer events` */
#define JOURNAL_LIMITED_MAX 512 /* further events, which limited nodes have caused */
#define JOURNAL_INVITE_MAX 256  /* of those, for one invite */

/* ---- documents (YAML, JSON) ---- */
#define TREE_DEPTH_MAX 64     /* levels of nesting */
#define TREE_NODES_MAX 100000 /* values; aliases count as their content, which stops alias bombs */
#define TREE_ALIASES_MAX 1000 /* uses of YAML aliases */
#define TREE_TEXT_MAX (1u << 20)      /* bytes of one file */
#define TREE_RESPONSE_MAX (64u << 20) /* bytes of an admin API response, which may list the mesh */
#define TREE_DOCS_MAX 1024            /* YAML documents in one file */

/* ---- records ---- */
/* Policy and the records of nodes each have a store of their own, so neither crowds the other out.
 * The store of nodes holds this many times RECORDS_MAX and RECORDS_SHARED_MAX. */
#define NODE_RECORDS_FACTOR 8
#define NODE_SHARED_BYTES_FACTOR 3        /* the same for RECORDS_SHARED_BYTES */
#define RECORDS_MAX 16384                 /* records of policy; beyond it, new keys are refused */
#define RECORDS_BYTES_MAX (64u << 20)     /* all versions; former ones are dropped to make room */
#define RECORDS_RESERVED_DIV 16           /* one part in this many is reserved for deletions */
#define RECORD_KEY_MAX 384                /* bytes of a key: kind, namespace (63) and name (253) */
#define RECORD_VALUE_MAX OBJECT_BYTES_MAX /* bytes of a value */
#define RECORD_LIST_MAX (256 * 1024)      /* bytes of a transaction's list of keys */
#define RECORD_HISTORY_MAX 8              /* former versions per key */
#define RECORD_LINEAGE_MAX 32             /* ancestors listed in a version, 4 bytes each */
/* Generations and boots may be this far above the wall clock in ms. So the limit rises, and
 * every accepted value can be exceeded. It is wide enough for a clock that shows 1970. */
#define GENERATION_AHEAD (UINT64_C(1) << 46)
#define OWNER_RECORDS_MAX 2048     /* records about one node: twice the services that it can have */
#define OWNER_BYTES_MAX (4u << 20) /* all records about one node */
/* Records in the part of a store that any writer may fill. Beyond it, each member has a quota. */
#define RECORDS_SHARED_MAX (RECORDS_MAX / 4 * 3)
#define RECORDS_SHARED_BYTES (16u << 20)               /* the size of that part */
#define WRITER_RECORDS_MAX 512                         /* records in a member's quota */
#define WRITER_BYTES_MAX (1u << 20)                    /* the size of that quota */
#define TOMBSTONE_KEPT_MS (24 * 3600 * UINT64_C(1000)) /* keep deletions through a partition */
#define TOMBSTONE_DIGEST_MS (TOMBSTONE_KEPT_MS / 2)    /* older deletions are not in digests */
#define TOMBSTONES_MIN 1024                            /* deletions kept even with fewer records */
#define GOSSIP_NOTICES_MAX 64                          /* queued events; more are only counted */
#define HLC_AHEAD_MS 60000 /* how far another node's clock can move ours */

/* ---- membership and packets ---- */
#define GOSSIP_NAME_MAX 253          /* bytes of a node's name, as in DNS */
#define GOSSIP_META_MAX 512          /* bytes of a node's metadata */
#define GOSSIP_SEEDS_MAX 64          /* addresses to join */
#define GOSSIP_KEYS_MAX 16           /* keys in a key ring; a key rotation needs two */
#define MEMBERS_MAX 14336            /* nodes in a mesh; further ones are rejected and counted */
#define INVITE_NODES_MAX 4096        /* members that one invite can allow */
#define INVITE_SERVICES_MAX 64       /* services that one invite can name */
#define INVITE_BYTES_MAX 4096        /* all names in an invite */
#define INVITES_BYTES_MAX (1u << 20) /* the recorded invites of a mesh: about 3,500 */
#define INVITE_SINGLE_MS 86400000    /* an invite for one machine admits a new one for this long */
#define INVITE_KEPT_DAYS 30          /* an invite that admits nobody is listed for this long */
#define INVITE_ROTATIONS_MAX 1000    /* rotations of the mesh key that an invite survives */
#define INVITE_PORTS_MAX 1024        /* service ports that all nodes of an invite offer together */
#define INVITE_INSTANCES_MAX 16384   /* their instances; each counts once for each port */
#define INVITE_NEW_PORTS_MAX 2048    /* ports that they add in an hour; counters outlive a port */
#define INVITE_POLICY_MB 16          /* copies of policy for the ports that an invite adds */
#define INVITES_POLICY_MB 64         /* the same for all invites together */
#define INVITE_RECORD_BYTES 8388608  /* records of an invite, in equal parts for its nodes */
#define LIMITED_RECORD_BYTES_MIN 16384  /* the smallest such part */
#define INVITE_STORED_BYTES (16u << 20) /* all those parts together, also in a very large group */
#define INVITE_RECORDS_MAX 32768   /* records of an invite; a third of the room for all nodes */
#define ADMIT_BURST 64             /* new members per source address that have not responded yet */
#define ADMIT_EVERY_MS 1000        /* between further new members from that address */
#define FORGOTTEN_MAX MEMBERS_MAX  /* removed members that are remembered; all may go at once */
#define PACKET_BYTES_MAX 1200      /* UDP payload that no tunnel fragments */
#define FRAME_BYTES_MAX (1u << 20) /* a frame over TCP; claims about MEMBERS_MAX members fit */
#define PROBE_MS 1000              /* between a node's probes of other members */
#define PROBE_TIMEOUT_MS 500       /* longest wait for a direct ack while this node is healthy */
#define PROBE_TIMEOUT_MIN_MS 20    /* shortest wait for a direct ack */
#define PROBE_HELPERS 3            /* members that send indirect pings */
#define HEALTH_MAX 8               /* maximum of Lifeguard's local health score */
#define SUSPECT_MIN_MS 2000        /* shortest suspicion before a member is declared dead */
#define SUSPECT_MAX_FACTOR 6    /* a suspicion that nobody confirms lasts this many times longer */
#define SUSPECT_CONFIRMATIONS 3 /* confirmations for the shortest suspicion; K in Lifeguard */
#define STALL_MS 50          /* a tick that is later than this means that the process was stalled */
#define RUMOR_COALESCE_MS 4  /* news waits this long, so that it can share a packet */
#define RUMOR_REPEAT_MS 30   /* between rounds of news */
#define RUMOR_FANOUT 4       /* members that get each round */
#define RUMOR_RECENT_MAX 512 /* records that are sent before all older news; two full applies */
#define RUMOR_BURST 8        /* with more records to send, announce them instead */
#define RUMOR_DUPLICATES 3   /* after receiving a record this often, only announce it */
#define DIGEST_BUCKETS 64    /* checksums by which two nodes compare a store */
#define SYNC_ENTRIES_MAX 16384 /* entries of a digest per frame; the others follow in more frames */
#define SYNC_OUT_MAX 2         /* concurrent syncs that a node starts; two more to join or pull */
#define SYNC_IN_MAX 4          /* concurrent syncs that a node serves */
#define SYNC_ACCEPTED_MAX 16   /* accepted gossip connections; each buffers at most one frame */
#define SYNC_LIFE_MS 30000     /* longest sync; the next one continues where it ended */
#define SYNC_TIMEOUT_MS 5000   /* a sync ends after this time without a frame */
#define STREAM_CHUNK_BYTES (64 * 1024) /* approximate size of records per frame */
#define PROBE_STREAMS_MAX 8            /* concurrent TCP probes */
#define READY_WAIT_MS 2000             /* wait for a ready peer, before a node may start alone */
#define CREATE_WAIT_MS 3000            /* wait for an existing mesh, before new nodes create one */
#define DEAD_CONTACT_MS 2000 /* between attempts to contact a dead member, by all nodes together */
#define DEAD_KEPT_MS (24 * 3600 * UINT64_C(1000)) /* how long a dead member is kept */
#define LEFT_KEPT_MS (3600 * UINT64_C(1000))      /* how long a member that left is kept */
#define CHALLENGE_EVERY_MS 1000                   /* between challenges to one unverified sender */
#define SESSIONS_MAX 20480      /* encryption sessions: all members, and some that restarted */
#define REPLAY_WINDOW_BITS 1024 /* recent packets per sender that are checked for replays */
#define LEAVE_MS 1000           /* how long a node announces that it leaves, at most */
#define SUSPECT_HINTS_MAX 16    /* nodes reported at once; others are found by probing */
#define SUSPECT_HINTS_MS 100    /* between hints to gossip */
#define BLOCKED_MAX 512         /* addresses blocked by `debug block`, two per node */
#define RESTART_GRACE_MS 5000   /* how long a restarting node is not suspected; once per boot */
#define RESTART_ANNOUNCE_MS 500 /* how long a restart is announced, at most */
#define BOOT_MAX (UINT64_C(1) << 48) /* boots are milliseconds since 1970, or slightly more */

/* ---- policy objects and other record values (mesh/model/records/fields.def) ---- */
#define PACK_DEPTH_MAX 14      /* nesting of a record's value */
#define PACK_OBJECTS_MAX 65536 /* items in a record's value; msgpack-c needs 24 bytes for each */
#define POLICY_HOSTS_MAX 64    /* hosts per VirtualService */
#define POLICY_ENTRY_MAX 256   /* hosts, addresses or endpoints of a ServiceEntry */
#define POLICY_PORTS_MAX 64    /* portLevelSettings per policy; Istio allows 4096 */
#define POLICY_LABELS_MAX 64   /* labels per subset or object */
#define POLICY_HEADERS_MAX 32  /* conditions per match, headers that a rule sets */
#define POLICY_CORS_HEADERS_MAX 128 /* names in allowHeaders or exposeHeaders */
#define POLICY_URL_MAX 2048         /* bytes of a host or path that a rule sets */
/* States of all expressions of an object or a service, because a request may pass all of them. */
#define POLICY_REGEX_STATES_MAX 4096
#define POLICY_REGEX_MB 32    /* all compiled expressions; a usual one takes 2.4 KiB */
#define POLICY_RULES_MB 192   /* all routes and rate limits; a usual rule takes 3 KiB */
#define NOTE_BYTES_MAX 4096   /* the text of a note */
#define MAINT_TEXT_MAX 256    /* bytes of a maintenance's reason or author, one line each */
#define MAINT_WEIGHT_MAX 1000 /* percent of the normal weight */
#define TRANSACTIONS_MAX 1024 /* incomplete transactions that the model keeps */

/* ---- state files ---- */
#define STATE_BYTES_MAX (160u << 20) /* all records and the overhead of frames */
#define STATE_FRAMES_MAX (1u << 19)  /* entries: current and former versions, and some others */
#define STATE_BAD_KEPT_MAX 4         /* damaged files kept per name, the newest ones */
#define QUARANTINE_CRASHES 2 /* crashes or hangs on one version of a record; then it is not used */
#define QUARANTINE_MAX 1024  /* records whose crashes are remembered; the oldest are tried again */

/* ---- node configuration (counts of its lists are rows of mesh/config/schema.def) ---- */
#define CONFIG_KEY_FILE_BYTES_MAX 8192 /* a key file, with its comments */
