/* client.h - requests to the API server, as the pod's service account. Control thread. */
#pragma once

#include <gossamer/base/resolve.h>
#include <gossamer/base/tree.h>

#include "mesh/model/config/config.h"
#include "mesh/node/fetch/fetch.h"
#include "mesh/features/kubernetes/watch/items.h"

struct kube_client {
    struct gs_loop *loop;
    const struct config *config;
    struct config_target server;
    const char *authority;
    const char *ns; /* of the service account; "" if its file is missing */
    struct h1_pool *pool;
    struct fetch_tls tls;
    uint64_t roots_hash;
    /* Counts the requests that got no response. The count selects which address of the server is
     * tried next. */
    unsigned failures;
    struct gs_addr known; /* the address that was chosen last; family 0: none */
    struct gs_arena arena;
};

void kube_client_init(struct kube_client *c, struct gs_loop *loop, const struct config *config);
void kube_client_fini(struct kube_client *c); /* after the loop has ended */

/* One request. The caller embeds it, and zeroes it at first. It can be used again once it is
 * done. */
struct kube_request {
    struct kube_client *client;
    /* on_item and on_envelope may be NULL, and are called only for a 2xx status. The trees are
     * borrowed. The `item` of on_envelope is the object of a watch event, or else NULL. */
    /* Called for each item of a list. */
    void (*on_item)(struct kube_request *r, const struct tree *item);
    void (*on_envelope)(struct kube_request *r, const struct tree *envelope,
                        const struct tree *item);
    void (*done)(struct kube_request *r); /* from the loop; not after kube_request_stop() */
    /* The result, as far as it is known. */
    unsigned status; /* 0: no response */
    /* A POST got 403 from RBAC, and not because of a quota or a namespace that is being deleted. */
    bool lacks_permission;
    uint64_t retry_after_ms; /* 0: not given */
    uint64_t heard_ms;       /* when the last bytes arrived */
    struct gs_why error;     /* empty: the response is complete and successful */
    /* For client.c. */
    bool is_active, is_stopped;
    const char *method;
    char *path, *body;
    struct gs_resolve *lookup;
    struct fetch *fetch;
    struct gs_defer failed;
    struct items items;
};

/* Copies path and body, which is JSON or empty. The token and the CA are read for each request,
 * because kubelet replaces them. */
void kube_request_start(struct kube_request *r, const char *method, const char *path,
                        struct gs_slice body);
/* Ends the request with this error. `done` is called later, from the loop. */
void kube_request_fail(struct kube_request *r, const char *why);
/* Fails a request whose response has stalled. Call it regularly. The requests of a kube_watch do
 * not need it, because a watch has a timeout of its own. */
void kube_request_expire(struct kube_request *r);
/* Ends the request for good, without calling `done`. r must outlive the loop. */
void kube_request_stop(struct kube_request *r);

/* These read a value from an object, by a path such as "metadata.name". If the value is missing,
 * null or of another type, they return "", 0 or an empty list. */
const char *kube_text(const struct tree *t, const char *dotted_path);
uint64_t kube_number(const struct tree *t, const char *dotted_path);
uint64_t kube_time_ms(const struct tree *t, const char *dotted_path); /* since 1970 */
bool kube_is(const struct tree *t, const char *dotted_path, const char *text);
const struct tree *kube_list(const struct tree *t, const char *dotted_path); /* never NULL */
#define KUBE_EACH(item, t, path)                                                                   \
    for (struct tree *const *item = kube_list(t, path)->items, *const *item##_end =                \
                                                                   item +                          \
                                                                   kube_list(t, path)->count;      \
         item < item##_end; item++)
/* Parses the complete item in s. If the parser refuses it, for example for a huge number, the
 * result has only its metadata, or is empty. It is never NULL, because one tenant's object must not
 * stop a watch. */
struct tree *kube_parse_item(struct items *s, struct gs_arena *arena);
