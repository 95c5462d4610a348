/* issuers.h - keeps the keys that verify end users' tokens (JWTs), for the instances of this node.
 * A *source* is where a JWT rule of a policy gets its keys: a URL, an issuer whose URL is found by
 * discovery, or the policy itself. A source is in use if the policy of a local instance names it.
 * This feature runs on the control thread, and gives the workers the keys in the snapshot.
 *
 *     policy ─▶ sources in use ─▶ download, state_dir or peers ─▶ snapshot ─▶ workers
 *                                    ▲                                           │
 *                                    └───────── a token has an unknown key ──────┘ */
#pragma once

#include <pthread.h>

#include <gossamer/base/vec.h>
#include <gossamer/base/work.h>

#include "mesh/features/issuers/download.h"
#include "mesh/features/issuers/saved.h"
#include "mesh/node/feature.h"

#define ISSUERS_PATH "/api/v1/issuer-keys?source="

struct peer_keys {         /* the newest key set that the nodes of a survey have sent so far */
    struct jwt_keys *keys; /* NULL: none */
    uint64_t age_ms;
    struct gs_slice node; /* The node that has sent these keys. The survey owns the text. */
};

struct issuer { /* one source of keys */
    struct issuers *all;
    struct gs_slice name; /* The name of the source, as jwt_source_name() builds it; owned. */
    uint64_t id;
    bool is_fetched; /* its keys come from a URL, and not from the policy */
    /* The policy of one of this node's instances names this source. If false, the keys are only
     * kept for later use and for other nodes. */
    bool is_used;
    /* Used during issuers_update(): the policy of an instance in the new snapshot names this
     * source. */
    bool is_selected;
    struct jwt_keys *keys;
    /* Wall clock times. fetched_ms is when the keys were last fetched, and saved_ms is the value of
     * fetched_ms that was last saved to the file. */
    uint64_t fetched_ms, saved_ms;

    uint64_t timeout_ms;
    /* The earliest time at which a token with an unknown key may cause a new download. */
    uint64_t next_fetch_ms;
    bool is_wanted; /* A token with an unknown key has caused the next or the current download. */
    /* Starts the next download. During a download, it fires when it is time to ask the peers. */
    struct gs_timer timer;
    struct download *download; /* NULL: none is running */
    /* Asks other nodes for their keys. NULL if no survey is running. */
    struct survey *survey;
    struct peer_keys offer;
    unsigned failures;   /* in a row */
    struct gs_why error; /* of the last failure */
    uint64_t succeeded, failed;
};

struct issuers {
    struct node *node;
    GS_VEC(struct issuer *) sorted; /* by name */
    size_t used;
    /* The policies of this node's instances name more sources of keys than the limits allow, so
     * some sources are not used. */
    bool has_left_out;
    enum { ISSUERS_CREATED, ISSUERS_RUNNING, ISSUERS_STOPPED } phase;
    uint64_t last_id;
    struct download_context downloads;
    /* Protects `wake`, because workers may still call on_wanted() while or after `wake` is
     * closed. */
    pthread_mutex_t wake_lock;
    struct gs_wake *wake;
    struct {
        struct gs_work work;
        const char *dir;
        struct gs_buf bytes; /* empty: no save is running */
        bool again;          /* another save must follow the running one */
        struct gs_why error; /* The error of the save. The thread that writes the file sets it. */
        bool has_failed;
    } save;
};

extern const struct feature issuers_feature;

void *issuers_new(struct node *n); /* NULL: the node has no proxy */
void issuers_start(void *issuers);
/* Updates which sources of keys are in use. Call it when the policies of this node's instances may
 * have changed. */
void issuers_update(struct issuers *all);
void issuers_stop(void *issuers);
uint64_t issuers_on_drained(void *issuers); /* ends all downloads; returns 0 */
void issuers_free(void *issuers);

/* Fills *out with the issuer's keys and their age, to save them or to send them to another node.
 * Returns false if the issuer has no fetched keys, or if they are too old. */
bool issuers_saved(const struct issuer *i, struct saved_keys *out);
/* Returns the hash of a source's name. A request to ISSUERS_PATH identifies the source by this
 * hash. */
uint64_t issuers_hash(struct gs_slice name);
/* The URL without its query, which may be secret. */
struct gs_slice issuers_url(const struct issuer *i);
