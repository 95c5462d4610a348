/* keydist.h - sends a new mesh key to the key services of all members, and asks there for a key
 * that this node lacks. The key service is a TLS protocol on the inbound port. In one session with
 * it, each side sends its key bundle: its newest key with the record of that rotation. Control
 * thread. */
#pragma once

#include "mesh/node/identity/keychain.h"

struct journal;

struct keydist_options {
    struct gs_loop *loop;
    struct keychain *keychain;
    /* Points to the node's pointer to its current struct trust, which decides which peers may
     * connect. The node replaces that struct at each change of keys or members. */
    struct trust *const *trust;
    void (*changed)(void *arg); /* a key bundle may have changed the keychain */
    struct journal *journal;
    void *arg;
};

struct keydist *keydist_new(const struct keydist_options *o);
/* Aborts all connections to the members. Call it after the worker threads have stopped. */
void keydist_close(struct keydist *d);
void keydist_free(struct keydist *d); /* after the loop has ended; accepts NULL */

/* Call after this node has rotated the key: sends it to all members. */
void keydist_announce(struct keydist *d);
/* This node has made an invite: send it to the full members that lack it. */
void keydist_share_invites(struct keydist *d);
/* Call when this node may lack a key. It then asks some members soon, but at most every 10 s. The
 * member `first` is asked before the others; it may be NULL. */
void keydist_ask(struct keydist *d, const struct gs_id *first);
/* Call it when the node starts. It asks the members at once whether they have a newer key. */
void keydist_start(struct keydist *d);
/* Sets the seeds: further addresses at which this node may ask for a newer key, because a member
 * may have its inbound port there. The addresses are copied. `count` must be at most 2 *
 * GOSSIP_SEEDS_MAX. */
void keydist_set_seeds(struct keydist *d, const struct gs_addr *seeds, size_t count);
/* Call it every second. It detects that this node was paused or is alone, and so may have missed a
 * ban. The node then behaves as it does after a start: it asks several members before it accepts a
 * new key, because any single member might be the banned one. */
void keydist_tick(struct keydist *d);
/* The callback for proxy_options.on_key_bundle. A member has connected to this node's key service,
 * and has sent its key bundle: its newest key with the record of that rotation. Any thread may call
 * this function. */
void keydist_on_bundle(void *keydist, const struct gs_id *from, struct gs_slice bundle);
/* The callback for proxy_options.on_invite. Any thread may call it. */
bool keydist_on_invite(void *keydist, struct gs_slice grant);
/* The callback for proxy_options.on_key_fetched. Any thread may call it. */
void keydist_on_fetched(void *keydist, const struct gs_id *by, const struct gs_addr *from);
/* Returns true while this node is asking members for their keys, and some have yet to respond. */
bool keydist_is_asking(const struct keydist *d);
/* Returns true if, when this node last asked the members for their keys, it got only refusals and
 * no key. */
bool keydist_locked_out(const struct keydist *d);
uint64_t
keydist_malformed(const struct keydist *d); /* how many unusable key bundles have arrived */
