/* spending.h - the limits of rate limits, budgets and cost. */
#pragma once

/* ---- prices, and what was spent ---- */
#define PRICE_MODELS_MAX 1024 /* items of `models` in one Pricing object */
#define PRICE_NAMES_MAX 64    /* model names in one item of `models` */
#define PRICE_TIERS_MAX 8     /* `tiers` in one item of `models` */
/* Model names in all Pricing objects together. They are limited because finding the price of a call
 * may compare its model with every name. */
#define PRICE_ROWS_MAX 8192
/* The highest price that a million tokens may have, in units of the currency. */
#define PRICE_MAX 1000000

/* Background responses whose usage a node awaits. Beyond that, the oldest keeps its estimate. */
#define BACKGROUND_CALLS_MAX 4096
#define BACKGROUND_POLLS_MAX 256 /* usages from polls that wait to be passed on to other nodes */
/* Callers under a budget that a node tracks because they have called an unknown path. Further ones
 * are refused on such paths. */
#define UNKNOWN_CALLERS_MAX 4096
/* How long a caller's unknown paths are refused after a response without a usage. */
#define UNKNOWN_REFUSED_MS 86400000

/* ---- rate limits ---- */
#define POLICY_RATES_MAX 64 /* limits in one RateLimit */
/* Requests per period. With more, the time that one request uses up could be less than 1 ns. */
#define RATE_REQUESTS_MAX 1000000
/* The longest time that a rate limit may need to refill its whole `burst`. The limit keeps times in
 * ns from overflowing. */
#define RATE_REFILL_DAYS_MAX 366
/* The largest budget in tokens. It must fit into the 46 bits that a count has in a gossip
 * record. */
#define POLICY_COUNT_MAX 10000000000000
/* The largest budget in money, in units of the currency. Budgets count in millionths of a unit. */
#define POLICY_COST_MAX 10000000
/* Tokens that a call reserves for its output if it states no limit, such as `max_tokens`. */
#define SPENDING_OUTPUT_TOKENS 16384
#define SPENDING_OUTPUT_TOKENS_MAX 1000000 /* the most that a call reserves for its output */
/* How long a call waits while calls in flight have reserved the rest of its budget. */
#define SPENDING_WAIT_MS 60000
/* A process renews its reservations at this interval. Those of a process that has missed three
 * turns no longer count. */
#define SPENDING_RENEW_MS 10000
/* The output that is charged for each second of an unstreamed call whose caller has left. */
#define SPENDING_TOKENS_PER_SECOND 50
/* If a model's response has neither a token count nor stream events, its output tokens are
 * estimated from its size. This is the highest such estimate. */
#define SPENDING_UNREAD_TOKENS 4000
/* Bytes of the gossip records in which one process reports how much each caller has used of each
 * budget. About 9,500 accounts fit. Further callers share one allowance. */
#define SPENDING_OWN_BYTES (720 * 1024)
#define SPENDING_LIMITED_BYTES (48 * 1024) /* The same on a limited node: about 650 accounts. */
/* The part of SPENDING_OWN_BYTES that the budgets of untrusted Kubernetes namespaces may use. Each
 * takes at most half of the room that it finds. Beyond that, its budgets refuse their calls. */
#define SPENDING_TENANT_BYTES (40 * 1024)
/* An account counts one budget for one caller in one window of time (spending.h). A node that has
 * this many accounts takes no further ones from other nodes. */
#define SPENDING_ACCOUNTS_MAX 16384
/* Shares in all accounts together. An account has one share, of 56 bytes, for each process that has
 * charged it. */
#define SPENDING_SHARES_MAX 65536
#define SPENDING_INVITE_SHARES_MAX 4096 /* how many shares the nodes of one invite may have */
/* A budget can have an account for each value of a header, such as a user's id. This is how many of
 * those one budget may have on one node, or with per.caller each of its callers. Further values
 * share one account. */
#define SPENDING_VALUES_MAX 65536
/* Accounts of header values on one node, for all budgets together. Each takes about 250 bytes. */
#define SPENDING_ALL_VALUES_MAX 262144
/* Shares of other processes in the accounts of header values, which mostly keepers have. Each takes
 * about 100 bytes, apart from its account. */
#define SPENDING_KEPT_VALUES_MAX 524288
/* Shares in the account of one header value. With more, their sum could overflow. */
#define SPENDING_VALUE_SHARES_MAX 32768
/* Bytes of entries in a report to a keeper, or in its response. CALL_BODY_MAX also has room for the
 * header. */
#define KEEPERS_REPORT_BYTES (120 * 1024)
/* Changes to the usage of users that a node has taken from one invite, and not yet passed on to a
 * keeper. Further reports are refused, and their senders repeat them. */
#define KEEPERS_INVITE_BACKLOG_MAX 8192
/* Accounts of header values that `gossamer budgets` lists for one budget, or with per.caller for
 * each of its callers. It chooses the largest. */
#define SPENDING_VALUES_LISTED 20

/* ---- what was spent ---- */
#define COST_DAYS_MAX 400 /* days of totals in state_dir/costs; 13 months fit */
/* In a node's totals for one day, this many users with the highest spending keep their own rows.
 * All other users share one row. */
#define COST_USERS_MAX 100
/* Like COST_USERS_MAX, for a holder of a shared provider, which counts for all nodes. It reports
 * fewer users if their rows exceed COST_BLOCK_BYTES. */
#define COST_SHARED_USERS_MAX 2000
/* Rows in a node's totals for the current day. Beyond that, the smallest rows are merged. */
#define COST_ROWS_MAX 8192
#define COST_RESULT_ROWS_MAX 32768 /* Like COST_ROWS_MAX, for the result of one query. */
/* Bytes that the stored totals of one day may take, for all full nodes (grant.h) together. */
#define COST_FULL_BYTES (3 * 1024 * 1024)
#define COST_LIMITED_BYTES (512 * 1024) /* Like COST_FULL_BYTES, for all limited nodes together. */
/* The part of COST_LIMITED_BYTES that the nodes that joined with one invite may use. */
#define COST_INVITE_BYTES (128 * 1024)
/* Bytes of the rows of a block, which has the totals of one process on one day. A node joins rows
 * until they fit, so that the block fits into a report to a keeper. */
#define COST_BLOCK_BYTES (64 * 1024)
/* Bytes of recent blocks that a keeper holds in memory, from full nodes. As much
 * again may wait to be written. */
#define COST_RECENT_FULL_BYTES (16u << 20)
#define COST_RECENT_LIMITED_BYTES (4u << 20) /* The same for limited nodes. */
/* What a block counts beyond its rows, there and in a report. So tiny blocks cannot be numerous. */
#define COST_BLOCK_EXTRA_BYTES 2048
#define COST_GAPS_MAX 256 /* lines in which `cost` names a node whose last calls may be missing */
/* Token buckets of rate limits per node, of 32 bytes each. Limits per header value have a second
 * table of the same size. gossamer_rate_limit_overflows_total rises when a table is too full. */
#define RATE_BUCKETS 65536
/* In each window of a budget by user, this many users get an event at 80 %, and as many when they
 * have used it up. One further event reports that there are more. */
#define SPENDING_EVENTS_MAX 20

/* ---- the call journal ---- */

#define JOURNAL_DAYS 35 /* days with calls that a node's call journal keeps */
/* Bytes of the call journal's tables. With its write-ahead log, it stays below 256 MiB. */
#define JOURNAL_TABLES_BYTES (232u << 20)
/* Calls that may wait for the journal's next commit. Further ones are only in the totals. */
#define JOURNAL_QUEUED_MAX 16384
#define JOURNAL_BATCH_ROWS 256 /* so many waiting calls are committed at once, to save memory */
#define JOURNAL_PROCESSES 16   /* earlier processes of a node whose spending the journal restores */
#define JOURNAL_RUNS_LISTED 50 /* runs that `cost --by run` lists */
#define JOURNAL_CANDIDATES 128 /* runs that each node proposes for that list */
/* Calls of one run that a node reports one by one. It merges further ones if they repeat. */
#define JOURNAL_RUN_ROWS 2000
#define JOURNAL_RUN_FOLDS 256             /* kinds of those further calls that stay apart */
#define JOURNAL_RUN_LINES 5000            /* lines of `why RUN`; further calls are (others) */
#define JOURNAL_RESPONSE_BYTES (3u << 20) /* of one node's response to a question */
#define JOURNAL_INQUIRY_BYTES (32u << 20) /* of the responses of all nodes together */
