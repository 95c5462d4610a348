/* access.h - the limits of authorization and end users' tokens. */
#pragma once

#include <gossamer/limits/http.h>
#include <gossamer/limits/policy.h>

/* ---- authorization ---- */
#define AUTHZ_RULES_MAX 512   /* rules per policy; sources, operations or conditions per rule */
#define AUTHZ_VALUES_MAX 4096 /* values per field; lists of addresses are long */
#define AUTHZ_TARGETS_MAX 16  /* targetRefs per policy; as in Istio */
#define PATH_READ_MAX (HEAD_LINE_MAX + POLICY_URL_MAX) /* bytes of a path after a rewrite */
/* Servers interpret a path in different ways, called readings, and a policy must hold for all of
 * them (base/path.h). If a path has more readings than this, conditions on it are decided against
 * the request. */
#define PATH_READINGS_MAX 64
/* Like PATH_READINGS_MAX, for the total length of all readings of one path. */
#define PATH_READINGS_BYTES_MAX 65536
/* Bytes of a repeated header, with its lines joined by commas. If the result is longer, conditions
 * on that header are decided against the request. */
#define AUTHZ_JOINED_MAX 8192
/* Counters of authorization results per worker, one for each rule, service and result. Further ones
 * are counted as "other". */
#define AUTHZ_COUNTS_MAX 4096
/* Counters per worker that name the address of a client that sends plaintext. Further clients are
 * counted as "other". */
#define AUTHZ_CLIENTS_MAX 64
/* Counters per worker that name a caller whom a dry run would deny. Further callers are counted as
 * "other". */
#define AUTHZ_CALLERS_MAX 512

/* ---- the calls that authorization has seen, and previews of policy ---- */
/* The kinds of calls that a worker counts at one time, by caller, service, labels, method and
 * tool. The callers of further ones are merged, and a preview cannot tell about them. */
#define SEEN_RECORDS_MAX 4096
#define SEEN_CLIENTS_MAX 256   /* the part of SEEN_RECORDS_MAX for callers without a principal */
#define SEEN_POD_PORTS_MAX 512 /* the part of SEEN_RECORDS_MAX for ports without a Service */
#define SEEN_IDLE_MS 3600000 /* after this time without a call, a kind may make room for another */
/* Bytes of an instance's labels. If they are longer, a preview cannot tell about its calls. */
#define SEEN_LABELS_BYTES_MAX 4096
#define SEEN_KEY_BYTES_MAX 8192 /* all facts of one kind of call, with the labels and a principal */
/* The kinds of calls that one preview or suggestion takes from all nodes. It reports how many it
 * has left out. */
#define SEEN_GATHERED_MAX 32768
#define SEEN_GATHERED_BYTES_MAX (16u << 20) /* the bytes of those kinds of calls */
/* The nodes that have stopped or left in the last day, and that a node can name. Limited nodes may
 * use only the first half. */
#define DEPARTURES_MAX 2048
#define DEPARTURES_INVITE_MAX 256 /* the part of DEPARTURES_MAX for one invite */
/* The bytes of the calls that those nodes have handed over, with their keys written out. Limited
 * nodes may use only the first half. A node whose calls do not fit is named as missing. */
#define DEPARTURES_BYTES_MAX (16u << 20)
#define DEPARTURES_INVITE_BYTES_MAX (1u << 20) /* the part of those bytes for one invite */
/* The calls of one such node as they are sent, which are about 2,000 kinds. */
#define DEPARTURE_CALLS_BYTES_MAX (112 * 1024)
/* How long a real change waits for its preview. The nodes and the calls that are left by then are
 * reported as not tested. */
#define PREVIEW_MS 200
#define PREVIEW_DRY_RUN_MS 5000 /* how long a dry run waits for its preview */
/* How long `authz suggest` works on one service. If it has not finished by then, it leaves the
 * service open, and names it. */
#define SUGGEST_SERVICE_MS 500
#define SUGGEST_MS 5000         /* like SUGGEST_SERVICE_MS, for all services together */
#define PREVIEW_WARNINGS_MAX 20 /* a preview's warnings about callers; its JSON has the others */
#define PREVIEW_ROWS_MAX 2048   /* the rows in the JSON of a preview; denied calls come first */
/* The hosts that a node lists as connected straight to its instances, and those that it lists as
 * refused by the guard. A host counts once for each port. */
#define DIRECT_CLIENTS_MAX 256

/* ---- end users' tokens (JWT) ---- */
/* Limits both the jwtRules of a RequestAuthentication and the items of each list in such a rule,
 * such as `audiences`. */
#define JWT_RULES_MAX 64
#define JWT_TOKENS_MAX 8 /* tokens in one request */
/* The work for one request: the tokens that are parsed plus the keys that are tried. A request that
 * needs more gets 401. */
#define JWT_CHECKS_MAX 32
#define JWT_HEADER_BYTES_MAX (16 * 1024) /* a token's header; a usual one has less than 1 KiB */
/* Limits both the JSON values in a token's header and the number of the token's top-level
 * claims. */
#define JWT_VALUES_MAX 512
#define JWT_LEEWAY_S 60    /* for `exp` and `nbf`, because clocks differ; as in Istio */
#define JWT_CACHE_MAX 1024 /* verified tokens that a worker keeps; it verifies others again */
#define JWT_CACHE_BYTES (8u << 20)      /* the memory of those tokens; a usual one takes 4 KiB */
#define JWT_KEYS_MAX 100                /* usable keys of an issuer */
#define JWT_KEYS_BYTES_MAX (512 * 1024) /* a fetched key set or discovery document */
#define JWT_SOURCES_MAX 256 /* key sets that one node uses; tokens for further ones get 401 */
/* The part of JWT_SOURCES_MAX that one tenant (an untrusted Kubernetes namespace) may use. */
#define JWT_TENANT_SOURCES_MAX 16
#define JWT_REFRESH_MS 300000 /* between fetches of an issuer's keys */
/* A token with an unknown key makes the node fetch the issuer's keys again. If that brings no new
 * key, tokens cannot cause another fetch for this long. */
#define JWT_UNKNOWN_KEY_MS 10000
#define JWT_WAIT_MS 5000 /* a request waits this long for keys */
/* The timeout for fetching an issuer's keys, unless the rule sets a `timeout`; as in Istio. */
#define JWT_FETCH_MS 5000
/* The longest `timeout` that a rule may set for fetching keys. It is also the longest pause after a
 * failed fetch. */
#define JWT_FETCH_MAX_MS 60000
#define JWT_REDIRECTS_MAX 3 /* redirects that a fetch follows */
/* How long keys stay in use after the last successful fetch; as in Istio. */
#define JWT_KEYS_KEPT_DAYS 7
