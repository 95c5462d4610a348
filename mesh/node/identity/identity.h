/* identity.h - manages this node's keys and certificates, and decides which nodes it trusts
 * (mesh/ARCHITECTURE.md, "Trust"). Control thread.
 *
 *     gossip, the key service, operators ──▶ keychain ─┬─▶ the keys of gossip, keys.state
 *     files, the Workload API ─────────────────────────┴─▶ struct trust ─▶ workers */
#pragma once

#include <gossamer/base/work.h>

#include "mesh/node/identity/keychain.h"

struct config;
struct gossip;
struct gossip_event;
struct journal;
struct peers;

struct identity_options { /* everything that these point to must outlive the identity */
    struct peers *peers;
    const struct config *config;
    const struct crypto_node_key *key;
    struct journal *journal;
    /* These are called after identity_start(). */
    void (*on_trust)(void *arg); /* identity.trust was replaced */
    void (*on_meta)(void *arg);  /* the result of identity_meta() may have changed */
    void *arg;
};

/* Embed this to have changed() called after each identity_update(). Remove `link` from its list to
 * stop. */
struct identity_watch {
    struct gs_list link;
    void (*changed)(struct identity_watch *w);
    uint64_t seen; /* for invites_have_changed() */
};

struct former_identity { /* what the process that this one takes over from was using */
    /* The key with which the former process encrypted. This process continues with that key,
     * because some members may lack a newer one. */
    struct gs_digest sending;
    enum trust_level level;
};

struct identity { /* read-only outside this folder, except `watches` */
    struct identity_options o;
    enum { IDENTITY_NEW, IDENTITY_RUNNING, IDENTITY_RETIRED, IDENTITY_CLOSED } phase;
    bool paused; /* another process may use state_dir: write no file, and start no rotation */
    enum trust_level level;
    struct trust_raise raise;
    uint64_t cluster; /* see identity_set_cluster() */
    struct keychain keychain;
    struct trust *trust;
    struct keydist *keydist;
    /* Set when this node is refused because its invite is full. The refusal counts as current until
     * this time. */
    uint64_t no_room_ms;
    /* True while gossip accepts no policy, because a ban may have revoked this node's key. */
    bool holds_policy;
    struct gs_list watches;
    struct gs_timer tick;
    struct gs_defer update;
    uint64_t hour_ms; /* when recipients_on_hour() is due */
    /* From when the lowest accepted trust level (keychain.floor) may rise; 0: the node is not ready
     * yet. */
    uint64_t floor_ms;
    /* When the node stops waiting for the other nodes' tables of invites: see invites_settle(). */
    uint64_t partial_ms;
    uint64_t rotate_ms; /* when this node rotates the key by itself; 0: not planned */
    /* Until when the table of invites counts as current because it has come with a new key. */
    uint64_t fresh_until_ms;
    struct gs_digest logged_key;
    struct gs_id logged_rival;
    /* The state of issued.c. */
    struct source *source; /* where certificates come from; NULL unless the level is TRUST_ISSUED */
    struct credentials *issued; /* the certificates from that source; NULL: none yet */
    struct gs_why source_error; /* empty: the source works */
    enum expiry { EXPIRY_FAR, EXPIRY_NEAR, EXPIRY_PAST } logged_expiry;
    /* The state of key_files.c. */
    struct key_save *saving;  /* NULL: no write is in progress */
    uint64_t save_ms;         /* when keys.state must next be written; 0: nothing has changed */
    struct gs_why save_error; /* why the last write failed; empty if it did not */
};

/* Checks the key file, and starts the source of certificates. Writes no file. Close and free *out
 * even after an error.
 * returns  GS_E_INVALID, GS_E_IO: why has the file and a hint */
gs_err identity_new(const struct identity_options *o, struct identity **out, struct gs_why *why)
    GS_MUST_CHECK;
/* Loads the keys, or creates the first one. Blocks on disk I/O, and fails like identity_new().
 * `former` is NULL unless this process takes over from another. */
gs_err identity_load(struct identity *i, const struct former_identity *former, struct gs_why *why)
    GS_MUST_CHECK;
void identity_prepare(struct identity *i, struct gossip *core); /* just before gossip runs */
void identity_start(struct identity *i);                        /* once gossip runs */
void identity_close(struct identity *i); /* after the workers have stopped; accepts NULL */
void identity_free(struct identity *i);  /* after the loop has ended; accepts NULL */

void identity_pause(struct identity *i);
void identity_save(struct identity *i); /* writes pending changes now, and ends a pause */
/* After a take-over, the old process still serves its open requests, so it must follow changes of
 * keys and bans. It calls identity_retire() once. The new process then sends it the result of
 * identity_export(), which is secret, and it passes that to identity_follow(). */
void identity_export(const struct identity *i, struct gs_buf *out);
void identity_retire(struct identity *i);
/* Returns false if the exported bytes are malformed. */
bool identity_follow(struct identity *i, struct gs_slice exported);

/* Call for every gossip event, including those about restored state. */
void identity_on_event(struct identity *i, const struct gossip_event *e);
/* Sets this node's Kubernetes cluster, from site_cluster_of(). The workers need it to recognize the
 * calls of other clusters. */
void identity_set_cluster(struct identity *i, uint64_t cluster);
/* Passes all changes on to the workers, gossip and the disk now, instead of later in this turn of
 * the loop. */
void identity_update(struct identity *i);
void identity_meta(const struct identity *i, struct codec_meta *out); /* sets out->identity */
/* Returns this node's own certificates, or NULL if identity is off or the Workload API has issued
 * none yet. */
const struct credentials *identity_credentials(const struct identity *i);
/* Does this node have the certificates that its identity.mode needs? */
bool identity_is_ready(const struct identity *i);
/* Returns true if this node is locked out of the mesh. That is so if none of the full members that
 * it trusts is live, and the full nodes have refused it when it asked them for the mesh key. It
 * does not count as locked out if it was recently refused because its invite already has as many
 * nodes as it allows. */
bool identity_is_locked_out(const struct identity *i);
/* Returns the terms of the invite of this node or of a member, also of one that was only restored
 * from disk. The result is valid until the next event. It is NULL for a full node or an unknown
 * id. */
const struct terms *identity_terms(const struct identity *i, const struct gs_id *node);
/* Returns the member whose key record conflicts with ours (see keychain.rival), or NULL. */
const struct recipient *identity_rival(const struct identity *i);

struct identity_rotation {
    const uint8_t *key;          /* the new key, CRYPTO_KEY_BYTES long; NULL for a random one */
    const struct gs_id *without; /* members to ban */
    size_t without_count;
    /* If false, all nodes that share an invite with a banned member are banned too. */
    bool only;
    const struct gs_slice *invites; /* names of invites to end; their members are in `without` */
    size_t invite_count;
    /* End all invites, for example after a leak; their members stay in the mesh. */
    bool ends_invites;
};

/* Returns the listing that this member will have after the rotation r. Only a member that is
 * TRUST_LISTED gets the new key. */
enum trust_listing identity_rotation_listing(const struct identity *i,
                                             const struct identity_rotation *r,
                                             const struct recipient *h);
/* Returns true if the rotation r will end all invites. That happens if r asks for it, or if some
 * full node does not get the new key. */
bool identity_rotation_ends_all(const struct identity *i, const struct identity_rotation *r);
/* Returns a hash of the list of who gets the new key and who is banned. With it, a caller can
 * detect that the list has changed since an operator confirmed it.
 *
 * For limited nodes, the hash covers the terms of their invite and not their ids. So nodes with
 * that invite may join or leave in the meantime without changing the hash. Their ids count only if
 * r bans some of them and not the whole invite. */
struct gs_digest identity_rotation_plan(const struct identity *i,
                                        const struct identity_rotation *r);
/* Checks whether the rotation r is possible. Returns GS_E_INVALID if it would cut off other
 * members, or if the key cannot be used; why then has the reason and a hint. */
gs_err identity_may_rotate(const struct identity *i, const struct identity_rotation *r,
                           struct gs_why *why) GS_MUST_CHECK;
void identity_rotate(struct identity *i, const struct identity_rotation *r);

/* ---- invites.c ---- */

/* Builds the terms of an invite from the name, number of nodes and services that an operator has
 * typed. The name may end in @SITE; otherwise the invite is for own_site. *out points into the
 * arena. Errors as for terms_read(). */
gs_err invites_read_terms(struct gs_arena *arena, struct gs_slice name, const char *own_site,
                          struct gs_slice nodes, struct gs_slice runs, struct terms *out,
                          struct gs_why *why) GS_MUST_CHECK;
/* Makes an invite, records it, and appends the content of its file, which is secret. Then call
 * identity_update() and keydist_share_invites(), to pass it on to the other full nodes.
 * life_ms: for how long it admits new machines; 0: without an end.
 * GS_E_LIMIT: the table of invites is full. */
gs_err invites_make(struct identity *i, const struct terms *t, uint64_t life_ms, struct gs_buf *out,
                    struct gs_why *why) GS_MUST_CHECK;
/* Did the rotation to the newest key end this invite? The result is certain only on the node that
 * wrote that rotation. */
bool invites_has_just_ended(const struct identity *i, const struct invite_entry *e);
void invites_log_ended(const struct identity *i); /* after this node has written a rotation */
/* Checks whether the mesh can admit a limited node with these terms. If not, returns GS_E_INVALID,
 * and why has the reason and a hint. */
gs_err invites_check(const struct identity *i, const struct terms *t, struct gs_why *why)
    GS_MUST_CHECK;
/* Appends the file of an invite that is made offline, from the mesh key alone. No node has such an
 * invite in its table until it is first used. */
void invites_write(const uint8_t key[CRYPTO_KEY_BYTES], const struct terms *t, struct gs_buf *out);
/* Call when this node has detected that another process has the same id, as after a disk was
 * cloned. Returns true if this node may continue with a new id. A limited node may do so only if
 * its invite is valid and has room for one more member. */
bool invites_allow_new_id(const struct identity *i);
/* After its start, a node's table of invites may be incomplete, so it admits no machine with an
 * unknown invite (keychain.rules.is_partial). This function clears that flag once the node has had
 * the time to get the table from the other nodes. */
void invites_settle(struct identity *i);
/* Does r end this invite, by its name or by banning one of its nodes? */
bool invites_is_ended_by(const struct identity *i, const struct identity_rotation *r,
                         const struct invite_entry *e);
/* Returns true if the rotation r bans the invite that this member has joined with, and the member
 * no longer announces any invite in gossip. So a limited node cannot escape a ban by hiding its
 * invite. */
bool invites_ban_hidden(const struct identity *i, const struct identity_rotation *r,
                        const struct trust_member *m);
/* Lists the names whose claims no longer count: all their invites are banned, and none of their
 * machines is a member. What follows from that cannot be undone, so use it only on a ready node,
 * which knows the members. The list is empty while this node may have missed a new invite. key_of()
 * gives the number under which the caller counts an invite. Free the result's items. */
struct invite_bans invites_banned(const struct identity *i,
                                  uint64_t (*key_of)(const struct terms *t));
/* Returns true if the newest key or its invites have changed since the last call for this watch.
 * Act on a ban at that moment, because the operator may invite the name again at once. */
bool invites_have_changed(const struct identity *i, struct identity_watch *w);
void invites_on_event(struct identity *i, const struct gossip_event *e); /* logs refusals */

/* ---- issued.c ---- */

gs_err issued_start(struct identity *i, struct gs_why *why) GS_MUST_CHECK;
void issued_tick(struct identity *i);
/* Returns how close to its expiry the most urgent certificate in c is. *which describes that
 * certificate. */
enum expiry issued_expiry(const struct credentials *c, uint64_t wall_ms,
                          struct credentials_info *which);

/* ---- key_files.c ---- */

gs_err key_files_load(struct identity *i, struct gs_why *why) GS_MUST_CHECK;
/* Uses keys from another source as if they were in the key file. Returns false, and changes
 * nothing, if the mesh has already retired the first of them. */
bool identity_offer_keys(struct identity *i, const struct crypto_keyring *keys);
void key_files_reload(struct identity *i); /* reads the key file again, in the background */
/* Starts writing keys.state in the background, if save_ms has come. */
void key_files_save(struct identity *i);
bool key_files_is_outdated(const struct identity *i); /* gossip.key_file has a retired key */
