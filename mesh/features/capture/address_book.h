/* address_book.h - gives each host a virtual address that never moves. A host with its address is a
 * *booking*. The search for a free address starts from a hash of the name, so nodes usually choose
 * the same one, but nothing depends on that. When a host is gone, its booking is *released*, and
 * its address goes to another host only when no unused one is left. Only address_book_load() does
 * any I/O. */
#pragma once

#include <gossamer/addresses.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/map.h>

#define ADDRESS_BOOK_FILE "addresses.state"

/* The two names of a service that a real host in the DNS could have too: the bare name "db", and
 * the cluster name "db.prod.svc.cluster.local". */
enum name_kind { NAME_BARE, NAME_CLUSTER, NAME_KINDS };

/* What the DNS has returned for a name. FREE: no real host has it, so the hosts file may have it.
 * REAL: a real host has it. UNSURE: the lookup failed, although that name server works for other
 * names. These numbers are saved in the file. */
enum name_state { NAME_UNASKED, NAME_FREE, NAME_REAL, NAME_UNSURE };

struct name_verdict {
    /* The name, borrowed from the last list of names for the hosts file (the plan). NULL if the
     * hosts file is not meant to have this name. */
    const char *name;
    enum name_state state;
    /* For NAME_REAL, the checksum of the DNS search domain in which a real host has this name. */
    uint32_t real_in;
    /* For NAME_REAL, how many rounds of lookups in a row have found the domain of `real_in` missing
     * from the DNS search list. */
    uint32_t misses;
};

struct booking {
    uint32_t ip;
    /* 0 while the host exists. Otherwise it is the value that the book's counter `releases` had
     * when the host left, so a lower value means longer ago. */
    uint64_t released;
    uint64_t revision; /* the book's revision when this booking was made */
    struct name_verdict verdicts[NAME_KINDS];
    bool seen; /* address_book_get() has returned it since the last sweep */
    char host[];
};

struct address_book {
    struct gs_addr range;
    uint8_t bits;
    GS_VEC(struct booking *) all; /* by address */
    struct gs_map by_host;
    /* The number of the book's current version. Code that changes anything that is saved in the
     * file must add 1 to it. */
    uint64_t revision;
    uint64_t releases;
    size_t live; /* bookings that are not released */
};

/* Returns NAME_KINDS for a name that ends in .mesh, which is of neither kind. */
enum name_kind address_book_kind(struct gs_slice name);

void address_book_init(struct address_book *b, const struct gs_addr *range, uint8_t bits);
void address_book_fini(struct address_book *b);
/* Finds or makes the booking (the virtual address) of a host, and marks it as seen, so that
 * address_book_sweep() keeps it. Returns NULL if all addresses are in use. */
struct booking *address_book_get(struct address_book *b, struct gs_slice host);
/* Releases the bookings that were not seen since the last call. */
void address_book_sweep(struct address_book *b);
/* The index of the first booking with this address or a higher one. */
size_t address_book_index(const struct address_book *b, uint32_t ip);
/* The table of addresses for a snapshot, with the bookings that were made up to this revision. The
 * caller owns one reference to it. */
struct address_table *address_book_table(const struct address_book *b, uint64_t revision);

void address_book_write(const struct address_book *b, struct gs_buf *out); /* initializes out */
/* Decodes one frame of the saved file, and adds the booking that it holds. A malformed frame is
 * skipped, and so is an address outside the range. */
void address_book_restore(struct address_book *b, struct gs_slice frame);
/* Adds the addresses from the lines that gossamer has written into a hosts file. So hosts keep
 * their addresses even if ADDRESS_BOOK_FILE is lost. */
void address_book_recover(struct address_book *b, struct gs_slice hosts);
bool address_book_load(struct address_book *b, const char *dir); /* false: there is no file */
