/* address_book.h - gives each host a virtual address that never moves. The address starts from a
 * hash of the name, so nodes usually agree, but nothing depends on that. The address of a host that
 * is gone is given to another one only when no unused one is left. Pure, except for loading. */
#pragma once

#include <gossamer/addresses.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/map.h>

#define ADDRESS_BOOK_FILE "addresses.state"

/* Does the DNS have the first label of a host as a name? These numbers are in the file. */
enum bare_name { BARE_UNASKED, BARE_FREE, BARE_REAL };

struct booking {
    uint32_t ip;
    uint64_t released; /* 0: the host exists; else the higher, the later it went */
    uint64_t revision; /* of the book when it was made */
    enum bare_name bare;
    uint32_t real_in; /* BARE_REAL: the checksum of the search domain */
    bool wants_bare;  /* it would be published */
    bool seen;        /* since the last sweep */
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

void address_book_init(struct address_book *b, const struct gs_addr *range, uint8_t bits);
void address_book_fini(struct address_book *b);
/* Finds or makes a booking, and marks it as seen. NULL: all addresses are in use. */
struct booking *address_book_get(struct address_book *b, struct gs_slice host);
/* Releases the bookings that were not seen since the last call. */
void address_book_sweep(struct address_book *b);
size_t address_book_index(const struct address_book *b, uint32_t ip); /* of this or the next one */
/* The bookings up to a revision. The result has one reference. */
struct address_table *address_book_table(const struct address_book *b, uint64_t revision);

void address_book_write(const struct address_book *b, struct gs_buf *out); /* initializes out */
/* One frame of the file. A malformed one, or one of another range, is skipped. */
void address_book_restore(struct address_book *b, struct gs_slice frame);
bool address_book_load(struct address_book *b, const char *dir); /* false: there is no file */
