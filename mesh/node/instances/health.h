/* health.h - active health checks of the instances on this node. Other nodes do not check them.
 * Control thread. */
#pragma once

#include <gossamer/base/addr.h>
#include <gossamer/h1.h>
#include <gossamer/base/loop.h>

struct health;

/* One instance, and how to check it. health_put() copies the strings. */
struct health_check {
    const char *ns, *service;
    uint16_t port;
    struct gs_addr address;
    const char *http; /* path; NULL: no HTTP request */
    bool http2;       /* that request uses HTTP/2 */
    /* The service name of a gRPC check, "" for the whole server, or NULL. If `http` is NULL too,
     * the check only connects. */
    const char *grpc;
    const char *host; /* the Host header; NULL: the service's name, as its callers write it */
    uint64_t interval_ms, timeout_ms;
    uint32_t rise, fall;  /* consecutive results that change the status */
    uint16_t other_port;  /* the port to check instead of that of `address`; 0: none */
    bool is_off;          /* each check passes without a connection */
    bool is_localhost;    /* connect to gs_listen_localhost(), not to `address` */
    const char *statuses; /* with which an HTTP check passes, as "200 204"; NULL: 200 to 399 */
};

enum health_verdict {
    HEALTH_UP,
    HEALTH_DOWN,    /* the instance is unhealthy, but was healthy before */
    HEALTH_NEVER,   /* The instance has never been healthy, so it is published only as pending. */
    HEALTH_UNKNOWN, /* no check has decided yet */
};
/* Called for the first result of an instance, and whenever its status changes. `why` is a text such
 * as "GET /healthz: status 404". */
typedef void (*health_changed_cb)(void *arg, const struct health_check *check,
                                  enum health_verdict verdict, const char *why);

struct health *health_new(struct gs_loop *loop, struct h1_pool *pool, health_changed_cb changed,
                          void *arg);
/* Called after each check, before the status changes. To make the check count as failed, the
 * callback returns a reason; otherwise it returns NULL. */
typedef const char *(*health_checked_cb)(void *arg, const struct health_check *check, bool passed);
void health_on_checked(struct health *h, health_checked_cb checked);
/* Check an instance now, unless a check is running. */
void health_check_now(struct health *h, const struct health_check *check);
/* Add an instance, or change the settings of one with the same (ns, service, port, address). A new
 * instance is checked at once; an existing one keeps its status. */
void health_put(struct health *h, const struct health_check *check);
/* Read and set the status of an instance, for a take-over. Setting it causes no callback. */
enum health_verdict health_get(const struct health *h, const struct health_check *check);
void health_restore(struct health *h, const struct health_check *check, enum health_verdict v);
/* Have all checks of the instance timed out for STREAM_DEAD_MS? */
bool health_is_silent(const struct health *h, const struct health_check *check);
/* Whether the checks have decided the status of every instance. */
bool health_is_known(const struct health *h);
/* Stop checking an instance, if it exists. Uses only ns, service, port and address of `check`. */
void health_remove(struct health *h, const struct health_check *check);
/* Returns why the instance last failed its check, such as "connect: connection refused". Returns
 * NULL if the instance is healthy, has not been checked yet, or is unknown. `service` has the form
 * "NS/NAME:PORT", as in struct endpoint. */
const char *health_failure(const struct health *h, struct gs_slice service,
                           const struct gs_addr *address);
/* Stop all checks. When all connections are closed, frees h and calls closed(arg). */
void health_close(struct health *h, void (*closed)(void *arg));
