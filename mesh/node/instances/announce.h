/* announce.h - publishes changes of this node's services, and waits until all nodes route requests
 * by them. The wait ends when all nodes have confirmed the changed records (confirm.h), or after
 * ANNOUNCE_MS. Control thread.
 *
 *     announce_start ─▶ the model is flushed, gossip writes the records ─▶ nodes confirm ─▶ done
 *                                                                      after ANNOUNCE_MS ────▲ */
#pragma once

#include <gossamer/base/slice.h>

struct announce;
struct node;

/* What an announcement waits for. With each of these values, it also waits for the condition of
 * ANNOUNCE_ROUTED. */
enum announce_until {
    ANNOUNCE_ROUTED,  /* no node sends new requests to draining instances */
    ANNOUNCE_WORKERS, /* the workers of this node use the change, too */
    /* Like ANNOUNCE_WORKERS, but also waits until applications can find the services by name. */
    ANNOUNCE_NAMED,
    /* Like ANNOUNCE_WORKERS, but also waits until the earlier requests to the draining instances
     * have ended, so that these instances can be stopped. ANNOUNCE_WORKERS is not enough for that,
     * because another node may already use the change while its last request is still in
     * transit. */
    ANNOUNCE_ANSWERED,
};

struct announce_options {
    const char *what; /* names the change in the log, for example "drain" */
    enum announce_until until;
    /* Called once from the loop, when all living nodes have reached `until`, or after ANNOUNCE_MS.
     * May call announce_free(). */
    void (*done)(void *arg);
    void *arg;
    /* Which of this node's records to wait for. NULL means those that are written from now on.
     * Otherwise it is the record with this key, or all records if the key is "", even if they were
     * written earlier. The key is copied. */
    const char *key;
    /* A command reports the result, so ask even if there are more than ANNOUNCE_NODES_MAX nodes. */
    bool asks_all;
};

struct announce *announce_start(struct node *n, const struct announce_options *o);
/* Allowed at any time; done is not called afterwards. Accepts NULL. */
void announce_free(struct announce *a);
/* Call these after `done`. The first returns how many other nodes were asked, and the second how
 * many of them have confirmed that they use the change. */
size_t announce_asked(const struct announce *a);
size_t announce_confirmed(const struct announce *a);
/* Call after `done`. Iterates over the nodes that have not confirmed the change, each with the
 * reason. Set *at to 0 to start. Returns false after the last one. */
bool announce_next_lagging(const struct announce *a, size_t *at, struct gs_slice *name,
                           const char **why);
