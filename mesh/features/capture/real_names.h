/* real_names.h - asks the DNS whether a name, such as "db", already stands for a real host, because
 * an entry in the hosts file would hide that host. A new name is looked up at once, and all names
 * are looked up again in periodic *rounds*. Control thread. */
#pragma once

#include <gossamer/base/resolve.h>

#include "mesh/features/capture/address_book.h"

#define SEARCH_DOMAINS_MAX 32

struct search_domain {
    struct gs_resolve lookup;
    /* While the lookup of a random label in this domain fails, this repeats it, to detect when the
     * domain responds again. */
    struct gs_resolve probe;
    struct real_names *owner;
    enum name_kind kind;
    /* The domain is in the resolver's search list, so its name server should work. */
    bool is_searched;
    char suffix[HOST_BYTES_MAX + 1]; /* ".corp.example.", or "." for the name alone */
    /* The result of looking up a random label in this domain. The names of services are looked up
     * in this domain only if that result is GS_RESOLVE_UNKNOWN. It shows that the name server
     * works, and that it does not return an address for every name. */
    enum gs_resolved of_any_name;
};

struct real_names {
    struct gs_loop *loop;
    struct address_book *book;
    void (*changed)(struct real_names *r); /* called when the DNS result for a name has changed */
    struct search_domain *domains;         /* NULL: stopped */
    size_t domain_count, waiting;
    /* The virtual address of the host whose name is being looked up. It is 0 while we look up a
     * random label instead, which tests the search domains. */
    uint32_t asked;
    enum name_kind asked_kind;
    /* Where this round of lookups continues, as the host's address * NAME_KINDS + the kind of
     * name. */
    uint64_t next;
    /* Where the search for names that have never been looked up continues, as the host's index in
     * the address book * NAME_KINDS + the kind of name. */
    size_t next_new;
    /* Each round of DNS lookups makes a pass over all names, and this is the state of that pass.
     * PASS_REPEATS means that another pass must follow, because a search domain that had failed now
     * responds again. */
    enum { PASS_RUNS, PASS_REPEATS, PASS_DONE } pass;
    /* The pause before we test again whether a search domain that has failed responds. */
    uint64_t probe_ms;
    struct gs_timer round, probe;
};

void real_names_init(struct real_names *r, struct gs_loop *loop, struct address_book *book,
                     void (*changed)(struct real_names *r));
void real_names_start(struct real_names *r); /* Begins a round of DNS lookups for all names. */
void real_names_stop(struct real_names *r);
/* Looks up the new names in the address book. Call it when hosts may have got new names. */
void real_names_ask(struct real_names *r);
