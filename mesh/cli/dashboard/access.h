/* access.h - decides which requests the dashboard accepts. Each function checks one aspect, and
 * returns the response for a refusal. None of them uses a socket. */
#pragma once

#include <gossamer/head.h>

#define ACCESS_TOKEN_DIGITS 32

struct access {
    char token[ACCESS_TOKEN_DIGITS + 1];
    bool read_only;
    bool is_viewer; /* the node's socket is that of the viewers, which also has no `tap` */
};

struct access_refusal {
    unsigned status; /* 0: the request is accepted */
    const char *message;
};

/* Call it for every request. It refuses requests from other web pages, and any Host but localhost
 * or an IP address, because an attacker's DNS could point another name at this machine. */
struct access_refusal access_check_origin(const struct head *h);
/* Checks the bearer token. Call it for every request except those for the files of the page. */
struct access_refusal access_check_token(const struct access *a, const struct head *h);
/* Call both before a request is forwarded to the node. The first checks the method and the path,
 * and the second that an `apply` contains only routes. */
struct access_refusal access_check_route(const struct access *a, const struct head *h);
struct access_refusal access_check_body(const struct head *h, struct gs_slice body);
