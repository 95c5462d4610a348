/* address_book.h - gives each host a virtual address that never moves. The address starts from a
 * hash of the name, so nodes usually agree, but nothing depends on that. The address of a host that
 * is gone is given to another one only when no unused one is left. Pure, except for loading. */
#pragma once

#include <gossamer/addresses.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/map.h>

#define ADDRESS_BOOK_FILE "addresses.state"

/* The names of a host that the DNS may have too: "db", and "db.prod.svc.cluster.local". */
enum name_kind { NAME_BARE, NAME_CLUSTER, NAME_KINDS };

/* These numbers are in the file. NAME_UNSURE: a name server that works has failed for this name. */
enum name_state { NAME_UNASKED, NAME_FREE, NAME_REAL, NAME_UNSURE };

struct name_verdict {
    const char *name; /* borrowed from the last plan; NULL: it is not wanted */
    enum name_state state;
    uint32_t real_in; /* NAME_REAL: the checksum of the search domain */
    uint32_t misses;  /* rounds in a row in which that domain was not in the search list */
};

struct booking {
    uint32_t ip;
    uint64_t released; /* 0: the host exists; else the value of `releases` when the host left */
    uint64_t revision; /* of the book when this booking was made */
    struct name_verdict verdicts[NAME_KINDS];
    bool seen; /* since the last sweep */
    char host[];
};

struct address_book {
    struct gs_addr range;
    uint8_t bits;
    GS_VEC(struct booking *) all; /* by address */
    struct gs_map by_host;
    uint64_t revision; /* add 1 with every change that belongs in the file */
    uint64_t releases;
    size_t live; /* bookings that are not released */
};

enum name_kind address_book_kind(struct gs_slice name); /* NAME_KINDS: it ends in .mesh */

void address_book_init(struct address_book *b, const struct gs_addr *range, uint8_t bits);
void address_book_fini(struct address_book *b);
/* Finds or makes a booking, and marks it as seen. NULL: all addresses are in use. */
struct booking *address_book_get(struct address_book *b, struct gs_slice host);
/* Releases the bookings that were not seen since the last call. */
void address_book_sweep(struct address_book *b);
/* The index of the first booking with this address or a higher one. */
size_t address_book_index(const struct address_book *b, uint32_t ip);
/* The bookings up to a revision. The result has one reference. */
struct address_table *address_book_table(const struct address_book *b, uint64_t revision);

void address_book_write(const struct address_book *b, struct gs_buf *out); /* initializes out */
/* One frame of the file. A malformed one, or one of another range, is skipped. */
void address_book_restore(struct address_book *b, struct gs_slice frame);
/* Takes the addresses from our lines in a hosts file, so that they survive the loss of the file. */
void address_book_recover(struct address_book *b, struct gs_slice hosts);
bool address_book_load(struct address_book *b, const char *dir); /* false: there is no file */
