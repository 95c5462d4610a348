/* codec.h - encodes and decodes the values that are not manifests: the instances of a service, the
 * metadata of a node, and the active version of an object in mesh.state. For manifests, see
 * policy_encode() in policy.h. */
#pragma once

#include <gossamer/base/quarantine.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/version.h>
#include <gossamer/grant.h>
#include <gossamer/site.h>

struct codec_active {
    struct gs_slice key, value;
    struct gs_version version;
    uint64_t born_hlc;
    struct gs_digest hash;
};

/* The record of one service on one node (endpoints.h). codec_read_endpoints() does not check the
 * content; its result is in `arena`. */
struct endpoints;
gs_err codec_put_endpoints(const struct endpoints *e, struct gs_buf *out) GS_MUST_CHECK;
gs_err codec_read_endpoints(struct gs_slice bytes, struct gs_arena *arena, struct endpoints *out)
    GS_MUST_CHECK;

gs_err codec_put_active(const struct codec_active *a, struct gs_buf *out) GS_MUST_CHECK;
/* Slices point into bytes. */
gs_err codec_read_active(struct gs_slice bytes, struct codec_active *out) GS_MUST_CHECK;

/* Objects of Kubernetes are copied into gossip for nodes outside the cluster. This appends such a
 * copy to out: `value`, which is from policy_encode(), with one more field that names the cluster.
 * policy_decode() skips that field. `cluster` is from site_cluster_of(). */
#define CODEC_CLUSTER_BYTES 11
void codec_put_copy(struct gs_slice value, uint64_t cluster, struct gs_buf *out);
/* Undoes codec_put_copy(): appends the original value, and returns the cluster, or 0 if the copy
 * names no cluster. */
uint64_t codec_read_copy(struct gs_slice copy, struct gs_buf *value);

/* The numbers that a node publishes about its keys and certificates. mesh/node/identity sets them.
 * A number that does not apply to the node is 0. */
enum meta_identity {
    META_LEVEL,     /* enum trust_level */
    META_PRINCIPAL, /* trust_principal_hash() of an issued SPIFFE ID */
    META_KEY_NUMBER,
    META_KEY_PROOF, /* keychain_proof() of the node's newest mesh key */
    /* keychain_proof() of the next mesh key, which is in the node's key file but not in use yet. */
    META_NEXT_PROOF,
    /* keychain_proof() of the newest gossip key, and of the next one. Limited nodes lack the mesh
     * key, but they do have the gossip keys. */
    META_GOSSIP_PROOF,
    META_NEXT_GOSSIP_PROOF,
    META_RETIRED, /* unused; it keeps the numbers of the fields after it */
    /* The invite_table_digest() of the node's table of invites. Only full nodes publish it. */
    META_INVITES,
    META_IDENTITY_FIELDS,
};

/* What a node's build can do. Never change or reuse a bit. */
enum meta_feature {
    META_KEEPS = 1 << 0, /* it takes reports as a keeper (mesh/features/budgets/keepers.h) */
    META_POSTS = 1 << 1, /* it uses POST for the counts of rollouts and for resets of budgets */
    /* Its streams name their service account, and its proof of its id signs the key shares. */
    META_ACCOUNTS = 1 << 2,
    /* This one is about the process: it has stopped with cost that no other node has taken. */
    META_HOLDS_COUNTS = 1 << 3,
    /* Only 0.5.0 tests these two, so they are sent for as long as a mesh can upgrade from it. */
    META_KEEPS_CALLS = 1 << 4,  /* as a keeper, it also takes the calls that a node has seen */
    META_USES_HOLDERS = 1 << 5, /* it can call a service that other nodes share */
    /* It answers questions about reservations (mesh/features/budgets/asks.h), and reads
     * folded shares and the names of users. */
    META_ANSWERS = 1 << 6,
};
/* A member that lacks one of these features is reported as incompatible. If you change what nodes
 * send each other, and do not support the former way, add a bit here. */
#define META_REQUIRED (META_POSTS | META_ACCOUNTS)

struct codec_meta {
    struct gs_slice version, commit, zone, inbound, cluster, site; /* empty: not published */
    uint32_t services;
    uint64_t identity[META_IDENTITY_FIELDS];
    uint64_t features; /* the bits of enum meta_feature */
};

gs_err codec_put_meta(const struct codec_meta *a, struct gs_buf *out) GS_MUST_CHECK;
/* Returns the subject under which this metadata is looked up with gs_quarantined(), to find out
 * whether it has crashed the node. */
struct gs_subject codec_meta_subject(struct gs_slice bytes);
/* Decodes the metadata that another node has published. The texts are copied into the arena, and
 * only the size of `bytes` limits their length. Returns GS_E_MALFORMED if the bytes are not valid
 * metadata, or are quarantined. */
gs_err codec_read_meta(struct gs_slice bytes, struct gs_arena *arena, struct codec_meta *out)
    GS_MUST_CHECK;
/* Returns where a member is. `meta` is NULL if its metadata is missing or damaged, and the name of
 * the site is then empty. A limited node is in the site of its invite and in no cluster, whatever
 * it publishes. */
struct site_place codec_place(const struct codec_meta *meta, const struct terms *terms);
