/* api.h - the limits of the admin API. */
#pragma once

/* ---- admin API ---- */
#define ADMIN_BODY_MAX (1u << 20) /* bytes of a request's body */
#define ADMIN_CONNECTIONS_MAX 64  /* connections per listener of the admin API */
/* Requests of viewers that a node works on at once. Further ones wait, and so does a preview while
 * another viewer's preview runs. */
#define VIEWER_CALLS_MAX 8
#define BACKUP_BYTES_MAX (512u << 20) /* the file of `gossamer backup` */
/* The files of an operator's `gossamer apply`. A viewer's preview has only ADMIN_BODY_MAX. */
#define APPLY_BYTES_MAX (128u << 20)
#define APPLY_OBJECTS_MAX 16384 /* objects in one `gossamer apply`; no mesh holds more */
#define VIEWER_OBJECTS_MAX 256  /* objects in a viewer's preview */
/* Objects in one transaction of gossip. A larger change is a ring of transactions. */
#define TRANSACTION_OBJECTS_MAX 256
/* The memory for the objects of one `gossamer apply`, with their aliases expanded. */
#define APPLY_MEMORY_MAX (64u << 20)
/* The work that one analysis may spend on comparing the matches of routes, in steps of a regex.
 * That takes a few tenths of a second. Further rules that are never used get no warning. */
#define ANALYZE_STEPS_MAX 50000000
#define OBJECT_BYTES_MAX (64 * 1024) /* one encoded object */
#define PROBLEMS_MAX 200 /* errors and warnings in one report; further ones are counted */
#define JOURNAL_MAX 1024 /* events kept for `gossamer events` */
/* Events that limited nodes (grant.h) have caused. They are kept in addition to JOURNAL_MAX. */
#define JOURNAL_LIMITED_MAX 512
#define JOURNAL_INVITE_MAX 256 /* How many of those events the nodes of one invite may have. */

/* ---- the work of one apply or preview, during which the control thread does nothing else ---- */
/* Files beyond ADMIN_BODY_MAX get this many times the memory, the values and the states. A change
 * beyond VIEWER_OBJECTS_MAX gets this many times the steps. */
#define APPLY_BULK_FACTOR 8
/* Values in all files of one `gossamer apply`, with their aliases expanded. */
#define APPLY_VALUES_MAX 1000000
/* States of all regular expressions of one `gossamer apply`. Each expression counts 16 more, and a
 * rewrite counts 80. */
#define APPLY_REGEX_STATES_MAX 500000
/* The work for finding the WeightOverrides that fit the routes of one `gossamer apply`. A step
 * stands for a simple comparison, or for a byte of memory. */
#define APPLY_OVERRIDE_STEPS_MAX 50000000
/* The work for checking the objects of one change against each other and against the stored ones.
 * That takes about half a second. A change that needs more is refused, unless it has `--force`. */
#define APPLY_CHECK_STEPS_MAX 100000000
