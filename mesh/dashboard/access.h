/* access.h - decides which requests the dashboard accepts. It uses no sockets. */
#pragma once

#include <gossamer/head.h>

#define ACCESS_TOKEN_DIGITS 32

struct access {
    char token[ACCESS_TOKEN_DIGITS + 1];
    bool read_only;
};

struct access_refusal {
    unsigned status; /* 0: the request is accepted */
    const char *message;
};

/* For every request: refuses a host name that an attacker's DNS could serve, and other origins. */
struct access_refusal access_check_origin(const struct head *h);
/* For everything but the files of the page. */
struct access_refusal access_check_token(const struct access *a, const struct head *h);
/* For a request to the node: first its head, then its body. */
struct access_refusal access_check_route(const struct access *a, const struct head *h);
struct access_refusal access_check_body(const struct head *h, struct gs_slice body);
