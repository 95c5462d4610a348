/* shared.h - the limits that widely included headers need, mostly as the sizes of arrays. Changing
 * one rebuilds most of the program. The sections have the same titles as in the other files. */
#pragma once

/* ---- input and output of one event loop ---- */
/* The size of one read. 16 KiB reads cost 4x the CPU time of 256 KiB reads per GiB. */
#define LOOP_SCRATCH_BYTES (256 * 1024)
/* Slots of the timer wheel. One round of the wheel takes 10.24 s, so a longer timer stays in its
 * slot for several rounds. */
#define LOOP_WHEEL_SLOTS 1024

/* ---- DNS, and connections to host names ---- */
#define HOST_BYTES_MAX 255 /* a host name, as in DNS */
#define RESOLVED_MAX 32    /* addresses of a name that are used */

/* ---- evidence that nodes share about endpoints, and model providers ---- */
/* Cool-downs (after Retry-After) that a node remembers, each for one endpoint and credential. If
 * there is no room, a new one replaces the one that ends first. */
#define COOLINGS_MAX 4096

/* ---- asking a model for its usage ---- */
/* How many models a node can remember as rejecting include_usage, the field that asks for the token
 * counts of a stream. Requests to any other model get the field. */
#define PROMPT_REJECTIONS_MAX 256
/* How many facts about servers of models a node remembers, such as that one marks the end of its
 * streams. It learns a forgotten one again from the next good response. */
#define MODEL_HABITS_MAX 1024

/* ---- rate limits ---- */
/* Gossip records in which one node keeps the budget usage of processes that have ended. Each holds
 * about 800 shares (spending.h). */
#define SPENDING_KEPT_RECORDS 24
/* Gossip records in which a full node publishes the budget usage of its own callers. */
#define SPENDING_OWN_RECORDS 12
/* Bytes of a user's name. A longer one is cut, and a hash is appended to it. */
#define SPENDING_VALUE_MAX 128

/* ---- services, endpoints and routes ---- */
#define WORKERS_MAX 64      /* worker threads of a node */
#define TRACKERS_MAX 262144 /* endpoints that this node can route to at the same time */
/* How many names of removed services a node remembers. A request for such a name must not pass
 * through to the DNS, where the name may belong to a stranger. */
#define FORMER_NAMES_MAX 4096

/* ---- callers, and labels that come from traffic; further ones are counted as "other" ---- */
#define CALLER_NAME_MAX 320 /* bytes of a caller's namespace and name */
/* Bytes for the name of a model or of an MCP tool in the traffic counters. */
#define STAT_MODEL_BYTES 96
#define TAPS_MAX 16 /* How many `gossamer tap` commands may run at the same time. */

/* ---- membership and packets ---- */
#define GOSSIP_KEYS_MAX 16    /* keys in a key ring; a key rotation needs two */
#define INVITE_BYTES_MAX 4096 /* bytes of an invite's terms, which name it and its services */
/* Nodes with a failed connection that the proxy can report to gossip at once. Gossip finds any
 * further dead nodes by its own probes. */
#define SUSPECT_HINTS_MAX 16
