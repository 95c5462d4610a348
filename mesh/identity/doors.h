/* doors.h - sends a new mesh key to the key doors of all members, and asks there for a key that
 * this node lacks. The key door is a TLS protocol on the inbound port. In one visit to it, each
 * side sends its handout: its newest key with the record of that rotation. Control thread. */
#pragma once

#include "mesh/identity/keychain.h"

struct doors_options {
    struct gs_loop *loop;
    struct keychain *keychain;
    /* Points to the node's pointer to its current struct trust, which decides which peers may
     * connect. The node replaces that struct at each change of keys or members. */
    struct trust *const *trust;
    void (*changed)(void *arg); /* a handout may have changed the keychain */
    void *arg;
};

struct doors *doors_new(const struct doors_options *o);
/* Aborts all connections to the members. Call it after the worker threads have stopped. */
void doors_close(struct doors *d);
void doors_free(struct doors *d); /* after the loop has ended; accepts NULL */

/* Call after this node has rotated the key: visits all members to hand it out. */
void doors_announce(struct doors *d);
/* This node has made an invite: visit the full members that lack it. */
void doors_share_invites(struct doors *d);
/* Call when this node may lack a key. It then asks some members soon, but at most every 10 s. The
 * member `first` is asked before the others; it may be NULL. */
void doors_ask(struct doors *d, const struct gs_id *first);
/* Call it when the node starts. It asks the members at once whether they have a newer key. */
void doors_start(struct doors *d);
/* Sets the seeds: further addresses at which this node may ask for a newer key, because a member
 * may have its inbound port there. The addresses are copied. `count` must be at most 2 *
 * GOSSIP_SEEDS_MAX. */
void doors_set_seeds(struct doors *d, const struct gs_addr *seeds, size_t count);
/* Call it every second. It detects that this node was paused or is alone, and so may have missed a
 * ban. The node then behaves as it does after a start: it asks several members before it accepts a
 * new key, because any single member might be the banned one. */
void doors_tick(struct doors *d);
/* The callback for proxy_options.on_handout. A member has connected to this node's key door, and
 * has sent its handout: its newest key with the record of that rotation. Any thread may call this
 * function. */
void doors_on_handout(void *doors, const struct gs_id *from, struct gs_slice handout);
/* The callback for proxy_options.on_invite. Any thread may call it. */
bool doors_on_invite(void *doors, struct gs_slice grant);
/* Returns true while this node is asking members for their keys, and some have yet to respond. */
bool doors_are_asking(const struct doors *d);
/* Returns true if, when this node last asked the members for their keys, it got only refusals and
 * no key. */
bool doors_locked_out(const struct doors *d);
uint64_t doors_malformed(const struct doors *d); /* how many unusable handouts have arrived */
