/* inference.h - the limits of instances that declare `models` or `slots`
 * (proxy/agents/inference). */
#pragma once

/* ---- models ---- */
/* Bytes of all names of one instance's models. All instances of a service on a node share one
 * record of OBJECT_BYTES_MAX, so this leaves room for 15 instances with the longest list. */
#define SERVED_MODELS_BYTES_MAX 4096
#define SERVED_RESPONSE_BYTES_MAX (256 * 1024) /* an instance's response to GET /v1/models */
/* Items in an instance's response to GET /v1/models, if each has to be compared with its `models`.
 * Of a longer list, the service shows only the declared names that are no patterns. */
#define SERVED_COMPARED_MAX 256
#define SERVED_STARS_MAX 64  /* stars in all patterns of one instance's `models` */
#define SERVED_READ_MS 30000 /* `models: auto` reads an instance's list this often */
#define SERVED_RETRY_MS 2000 /* after a failure, the list is read again after this time */

/* ---- slots ---- */
/* A request that has waited this long for a slot gets 503. If its route has a timeout, that applies
 * instead, up to SLOT_WAIT_MAX_MS. The SDKs of OpenAI and Anthropic wait just as long. */
#define SLOT_WAIT_MS 600000
#define SLOT_RETRY_AFTER_MS 60000 /* the longest Retry-After of that 503; SDKs ignore longer ones */
#define SLOT_WAIT_MAX_MS 3600000  /* the longest wait for a slot, whatever the route's timeout is */
/* Requests that wait for one instance. Beyond that, the caller with the most loses its newest. */
#define SLOT_WAITING_MAX 1024

/* ---- bids ---- */
/* The instances that are asked for a bid. Of more, a quarter is drawn at random, and the prompt's
 * first block selects the rest, so that all callers find the instances that have seen it. */
#define BIDDERS_MAX 32
#define BID_WAIT_MS 250 /* without any bid of another node in this time, the node stops waiting */
#define BID_LATE_MS 20  /* after the first bid of another node, the others get this long */
/* How often a request can be placed again, because its slot was taken, another instance has become
 * free, or its own is leaving. */
#define PLACEMENT_MOVES_MAX 5
/* After about this time in a queue, and then as often, a request looks for a free instance. */
#define RECHECK_MS 500
#define RECHECK_GAP_MS 100 /* each worker does that at most once in this time for a service */

/* ---- prompts ---- */
#define PREFIX_BLOCK_BYTES 2048 /* prompts are compared in blocks of this size */
#define PREFIX_HASHES_MAX 128   /* hashes of one prompt; they cover its first 4 MiB */
#define SEEN_BLOCKS_MAX 16384   /* blocks of prompts that a node remembers for each instance */
