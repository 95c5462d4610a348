/* addr.h - an IPv4 or IPv6 address with a port, the functions that parse, print and compare such
 * addresses, and the owner of a socket. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>

#define GS_ADDR_TEXT 64        /* enough for any "address:port" and the NUL */
#define GS_UID_NONE UINT32_MAX /* the owner of a socket is not known */

struct gs_owner {    /* the process that created a socket */
    uint32_t uid;    /* GS_UID_NONE: not known */
    uint64_t cgroup; /* id in the cgroup v2 hierarchy; 0: not known, as before Linux 5.8 */
};
#define GS_OWNER_NONE ((struct gs_owner){ GS_UID_NONE, 0 })

struct gs_addr {
    uint8_t family; /* 0 none, 4, 6 */
    uint16_t port;  /* host order */
    uint8_t ip[16]; /* network order; IPv4 uses the first four bytes */
};

/* "1.2.3.4:80", "[::1]:80", "*:80" (any IPv4). Port 0 is allowed. */
gs_err gs_addr_parse(struct gs_addr *a, struct gs_slice text, struct gs_why *why) GS_MUST_CHECK;
bool gs_addr_parse_ip(struct gs_addr *a, struct gs_slice text); /* "1.2.3.4", "::1"; port 0 */
/* Parses "10.0.0.0/8" into an address and a prefix length. A plain IP address is a range of one,
 * with *bits set to 32 or 128. */
bool gs_addr_parse_range(struct gs_addr *a, uint8_t *bits, struct gs_slice text);
bool gs_addr_in_range(const struct gs_addr *a, const struct gs_addr *range, uint8_t bits);
const char *gs_addr_text(const struct gs_addr *a, char out[GS_ADDR_TEXT]);    /* returns out */
const char *gs_addr_ip_text(const struct gs_addr *a, char out[GS_ADDR_TEXT]); /* no port */
/* The same with a buffer of their own, for use as an argument, such as in a log line. The text
 * lasts until the enclosing block or `if` statement ends. */
#define GS_ADDR_TEXT_OF(a) gs_addr_text(a, (char[GS_ADDR_TEXT]){ 0 })
#define GS_ADDR_IP_TEXT_OF(a) gs_addr_ip_text(a, (char[GS_ADDR_TEXT]){ 0 })
bool gs_addr_eq(const struct gs_addr *a, const struct gs_addr *b);
/* As for qsort(): by family, then by IP address. gs_addr_cmp() also compares the ports. */
int gs_addr_cmp_ip(const struct gs_addr *a, const struct gs_addr *b);
int gs_addr_cmp(const struct gs_addr *a, const struct gs_addr *b);
int gs_addr_cmp_port_first(const struct gs_addr *a, const struct gs_addr *b);
bool gs_addr_is_any(const struct gs_addr *a); /* 0.0.0.0 or ::, whatever the port */
bool gs_addr_is_loopback(const struct gs_addr *a);
/* Where a client on this machine reaches a listener: on loopback, if it is bound to all
 * addresses. */
struct gs_addr gs_addr_local(struct gs_addr bound);
/* Is this a link-local address, or another address at which a cloud serves the credentials of a
 * machine? */
bool gs_addr_is_metadata(const struct gs_addr *a);
/* Does a socket that is bound to `bound` receive what is sent to `to`? */
bool gs_addr_covers(const struct gs_addr *bound, const struct gs_addr *to);
socklen_t gs_addr_to_sockaddr(const struct gs_addr *a, struct sockaddr_storage *out);
/* ::ffff:1.2.3.4 (IPv4 on an IPv6 socket) becomes 1.2.3.4, so that each host has one address. */
gs_err gs_addr_from_sockaddr(struct gs_addr *a, const struct sockaddr *sa) GS_MUST_CHECK;
/* Identifies a peer by its user and cgroup, or by its IP address if those are not known. */
uint64_t gs_owner_hash(struct gs_owner owner, const struct gs_addr *addr);
