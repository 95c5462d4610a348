/* list.h - prints a list of the admin API as a table. A struct list_column names the JSON field of
 * each column, how its value is formatted, and when the column is shown. */
#pragma once

#include "mesh/cli/ask.h"

struct list_period {
    const char *since, *until; /* NULL: not given */
};

/* clang-format off */
#define LIST_PERIOD_OPTIONS(p)                                                                     \
    { 0, "since", CLI_TEXT, &(p).since, "TIME",                                                    \
      "from this time on: 20m, yesterday, or 2026-01-31T14:00:00Z" },                              \
    { 0, "until", CLI_TEXT, &(p).until, "TIME", "up to this time" }
/* clang-format on */

/* Adds ?since= and ?until=. A time without a zone is local to this command, not to the node. */
const char *list_period_path(struct ask *a, const char *path, const struct list_period *p);
/* Returns a time of day as seconds since 1970, and any other text, or NULL, as it is. */
const char *list_time_for_node(struct ask *a, const char *text);

enum list_form {
    LIST_TEXT,
    /* A service or a caller, as list_service_text(). The key "service" gets the row's namespace. */
    LIST_SERVICE,
    LIST_STATE, /* adds the field `why`, if any: "unhealthy: GET /healthz: 404" */
    /* Why a request failed, followed by the field `not_retried` if there is one. For a request
     * without a failure, it shows the field `retried`. */
    LIST_WHY,
    LIST_SUCCESS, /* as LIST_SHARE; "-" if the field `requests` is 0 */
    LIST_SHARE,   /* as list_share_text() */
    LIST_PERCENT, /* the same, for a field that goes from 0 to 100 */
    LIST_MS,      /* as list_ms_text(); 0 is "-", because nothing was measured */
    LIST_RATE,    /* "12.5/s"; a low rate is "3/min", "2/h" or "1/d" */
    LIST_BYTES,   /* 1536 is "1.5 KiB" */
    LIST_TOKENS,  /* adds the field estimated_KEY, and a mark if that is not 0: "~1540" */
    LIST_COST,    /* the same for money; a remark below the table reports unpriced_tokens */
    LIST_AMOUNT,  /* of a budget: money if the field `unit` is "cost", and otherwise text */
    /* The field is a time in seconds since 1970, and is shown as its age, such as "3m20s". */
    LIST_AGE,
    LIST_AGE_MS, /* like LIST_AGE, but the field is in milliseconds */
    /* The field is a time in seconds since 1970, and is shown as the time left until then. */
    LIST_UNTIL,
    LIST_ITEMS,   /* a list, or an object as name:value, joined by commas */
    LIST_VERSION, /* The version of an object. It is shortened, except in wide tables. */
};

/* When a default table shows the column. With -o wide, all columns are shown, except that
 * LIST_IF_PRESENT still applies. */
enum list_shown {
    LIST_ALWAYS,
    LIST_WIDE,           /* only with -o wide */
    LIST_IF_ANY,         /* if some row has a value other than 0 */
    LIST_IF_NOT_DEFAULT, /* if a row has another value than "default" */
    LIST_IF_PRESENT,     /* if some row has a text for it */
};

struct list_column {
    const char *header, *key;
    enum list_form form;
    enum list_shown shown;
};

/* Fetches a list, filtered by a service and a namespace; either may be NULL. `name` is the key of
 * the list in the response, and also the command's name for errors. The service may include its
 * namespace, as in "web.prod". If it does not exist, the error suggests a similar name. Returns as
 * ask_node() does. */
int list_fetch(struct ask *a, const char *path, const char *name, const char *service,
               const char *ns);
void list_print(const struct list_column *columns, size_t count, struct tree *const *rows,
                size_t row_count, enum cli_format format);
/* Formats an amount with two decimals: "1.18 USD". Below 0.1 it has two significant digits, because
 * most single calls would show as 0.00. The currency is that of the last response that was passed
 * to list_use_currency(), as list_get() does. */
const char *list_money_text(struct gs_arena *arena, double amount);
void list_use_currency(const struct tree *root);
/* Formats a service as commands take it: "web" in the namespace "default", and otherwise
 * "web.shop". A domain becomes "shop/api.example.com". If ns is NULL, the name may be "shop/web".
 * Other names, such as "node/a1", stay as they are. */
const char *list_service_text(struct gs_arena *arena, const char *name, const char *ns);
/* 0.998 is "99.80%". Only exactly 0 and 1 are shown as "0.00%" and "100.00%". */
const char *list_share_text(struct gs_arena *arena, double share);
/* Formats a duration as options take it: "1.2ms", "3.4s", "3m20s" or "5h10m". */
const char *list_ms_text(struct gs_arena *arena, double ms);
const char *list_bytes_text(struct gs_arena *arena, double bytes); /* as LIST_BYTES */
/* The same for whole seconds: "45s", "3m20s" or "12d3h". */
const char *list_age_text(struct gs_arena *arena, double seconds);
enum list_time { LIST_DATE_TIME, LIST_CLOCK }; /* "2026-01-31 14:00:00", "14:00:00" */
/* Formats a time, given in seconds since 1970, in the local time zone. */
const char *list_time_text(struct gs_arena *arena, double seconds, enum list_time form);
/* Prints to standard error which nodes have not responded, from the list "missing" of a
 * response. */
void list_print_missing(const struct tree *root);
/* Call it after an empty result. If the namespace `ns` is not NULL, it prints to standard error
 * that other namespaces were left out, because the kubectl plugin adds that filter by itself. */
void list_print_filter(const char *ns);

/* Sends a GET for this path, filtered by a service and a namespace; either may be NULL. Returns as
 * ask_node() does. */
int list_get(struct ask *a, const char *path, const char *service, const char *ns);
