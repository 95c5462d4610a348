/* resolv_conf.h - the search list and the options of resolv.conf(5), as the C library applies them.
 * Pure functions. */
#pragma once

#include <gossamer/base/slice.h>
#include <gossamer/limits/shared.h>

#define RESOLV_NAME_BYTES (HOST_BYTES_MAX + 2) /* with the final dot and the NUL */

struct resolv_conf {
    struct gs_slice search; /* domains, with blanks between them */
    unsigned ndots, timeout_s, attempts;
    bool rotates, uses_tcp, uses_edns, skips_ipv6, skips_bare_names;
    bool is_of_engine; /* the server is that of Docker or Podman, which has the containers' names */
};

struct resolv_sources { /* the result borrows from these */
    struct gs_slice file;
    const char *hostname;     /* its domain is the search list if there is no other one */
    const char *local_domain; /* the variable LOCALDOMAIN, or NULL */
    const char *options;      /* the variable RES_OPTIONS, or NULL */
};
struct resolv_conf resolv_conf_parse(const struct resolv_sources *from);

/* The names that are tried for a host, in order. To end the search list early, as after a timeout,
 * empty `domains`. The host itself is then still tried. */
struct resolv_search {
    struct gs_slice host, domains;
    bool host_is_due, host_is_first;
};
struct resolv_search resolv_conf_search(const struct resolv_conf *c, const char *host);
/* Writes the next name, with a final dot. Returns false if none is left. */
bool resolv_conf_next(struct resolv_search *s, char out[static RESOLV_NAME_BYTES]);
