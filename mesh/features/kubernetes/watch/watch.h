/* watch.h - keeps one collection of the API current. Control thread.
 *
 *     list, page by page ──▶ watch from its resourceVersion ──ends or fails──▶ watch again
 *              ▲                          │ 410 Gone, 404
 *              └──────────────────────────┘
 *
 * Source: "API Concepts" in the documentation of Kubernetes. */
#pragma once

#include "mesh/features/kubernetes/watch/client.h"

struct kube_watch;

struct kube_watch_events {
    void (*put)(struct kube_watch *w, const struct tree *object);
    void (*deleted)(struct kube_watch *w, const struct tree *object);
    /* A list is complete. Objects that were not put in this `epoch` no longer exist. */
    void (*listed)(struct kube_watch *w);
    void (*failed)(struct kube_watch *w); /* may be NULL */
    /* Whether the caller has no objects of this collection. Needed only with is_optional. */
    bool (*is_empty)(struct kube_watch *w);
};

struct kube_watch {
    /* Set by the caller, and borrowed. */
    const char *plural;
    const char *paths[4]; /* of the collection in each version, the newest first; then NULL */
    const char *selector; /* a fieldSelector; "": none */
    bool is_optional;     /* a CRD: if it does not exist, the collection is empty */
    const struct kube_watch_events *events;
    /* The current state of the watch. */
    /* Counts how often the collection has been listed. The caller stores this number with each
     * object that it gets. After a later list, an object with an older number no longer exists. */
    uint32_t epoch;
    bool is_listed; /* a list has completed since this process started */
    /* The server has the collection in none of the API versions in `paths`, because the CRD is not
     * installed. */
    bool is_missing;
    uint64_t failing_ms; /* since when the collection has not been current; 0: it is current */
    /* When the current request began. Listing a collection may take one request for each API
     * version, and this is then the time of the first one. */
    uint64_t started_ms;
    unsigned last_status; /* the HTTP status of the last failure */
    struct gs_why error;  /* of the last failure */
    /* For watch.c. */
    /* When the last request was sent. Unlike started_ms, it is updated for each API version that is
     * tried. */
    uint64_t sent_ms;
    struct kube_request request;
    struct gs_timer timer;
    unsigned version, failures, misses;
    /* When the first of the `misses` happened. A miss is a list that got 404 for all API
     * versions. */
    uint64_t missed_ms;
    bool is_watching, is_renewing;
    /* Where the watch continues. If it is "", the collection has to be listed first. */
    char resource_version[64];
    char *next_page;
};

void kube_watch_start(struct kube_watch *w, struct kube_client *c);
void kube_watch_stop(struct kube_watch *w); /* w must outlive the loop */
/* Whether the collection is known to be current as of since_ms. That needs a connection which was
 * opened after that time, because one that looks idle may be dead. If there is none, this opens one
 * and returns false, so call it again later. */
bool kube_watch_confirm(struct kube_watch *w, uint64_t since_ms);
/* Makes the watch list its collection again. Does nothing and returns false if no watch is open. */
bool kube_watch_list_again(struct kube_watch *w);
/* Asserts the invariants of the watch. Tests call it between events. */
void kube_watch_check(const struct kube_watch *w);
