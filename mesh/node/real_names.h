/* real_names.h - asks the DNS whether a bare name, such as "db", already stands for a real host.
 * The hosts file would hide that host. New names are asked at once, and all again in rounds.
 * Control thread. */
#pragma once

#include <gossamer/base/resolve.h>

#include "mesh/node/address_book.h"

#define SEARCH_DOMAINS_MAX 32

struct search_domain {
    struct gs_resolve lookup;
    struct real_names *owner;
    char suffix[HOST_BYTES_MAX + 1]; /* ".corp.example.", or "." for the name alone */
    enum gs_resolved of_any_name;    /* only a domain with GS_RESOLVE_UNKNOWN is asked further */
};

struct real_names {
    struct gs_loop *loop;
    struct address_book *book;
    void (*changed)(struct real_names *r); /* booking.bare has changed */
    struct search_domain *domains;         /* NULL: stopped */
    size_t domain_count, waiting;
    uint32_t asked;   /* the address of the booking; 0: a name that cannot exist */
    uint32_t next_ip; /* where the round goes on; 0: it has ended */
    struct gs_timer round;
};

void real_names_init(struct real_names *r, struct gs_loop *loop, struct address_book *book,
                     void (*changed)(struct real_names *r));
void real_names_start(struct real_names *r); /* begins a round */
void real_names_stop(struct real_names *r);
void real_names_ask(struct real_names *r); /* bookings may have got wants_bare */
