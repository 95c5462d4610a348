/* real_names.h - asks the DNS whether a name, such as "db", already stands for a real host.
 * The hosts file would hide that host. New names are asked at once, and all again in rounds.
 * Control thread. */
#pragma once

#include <gossamer/base/resolve.h>

#include "mesh/capture/address_book.h"

#define SEARCH_DOMAINS_MAX 32

struct search_domain {
    struct gs_resolve lookup;
    struct gs_resolve probe; /* repeats the random label while that fails */
    struct real_names *owner;
    enum name_kind kind;
    bool is_searched;                /* it is in the search list, so its name server should work */
    char suffix[HOST_BYTES_MAX + 1]; /* ".corp.example.", or "." for the name alone */
    enum gs_resolved of_any_name;    /* for the random label; names are asked only after UNKNOWN */
};

struct real_names {
    struct gs_loop *loop;
    struct address_book *book;
    void (*changed)(struct real_names *r); /* a verdict has changed */
    struct search_domain *domains;         /* NULL: stopped */
    size_t domain_count, waiting;
    uint32_t asked; /* the address of the booking; 0: the random label is being asked */
    enum name_kind asked_kind;
    uint64_t next;   /* where the round goes on: an address x NAME_KINDS + a kind */
    size_t next_new; /* no name before it is new: an index x NAME_KINDS + a kind */
    enum { PASS_RUNS, PASS_REPEATS, PASS_DONE } pass; /* of this round over all names */
    uint64_t probe_ms;                                /* the pause before the next probe */
    struct gs_timer round, probe;
};

void real_names_init(struct real_names *r, struct gs_loop *loop, struct address_book *book,
                     void (*changed)(struct real_names *r));
void real_names_start(struct real_names *r); /* begins a round */
void real_names_stop(struct real_names *r);
void real_names_ask(struct real_names *r); /* call it when bookings may have new names */
