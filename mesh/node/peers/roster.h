/* roster.h - the list of nodes on the control thread. Gossip events update it, and each change is
 * written to the journal. It is used to find names for ids.
 *
 *     core ──NODE, FORGOTTEN──▶ roster_on_event ─┬─▶ the list
 *                                                └─▶ journal_add
 *
 * The core's member table (members/member.h) belongs to the gossip thread. This list also has the
 * decoded metadata of each node. It does not include this node. Control thread. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/gossip.h>
#include <gossamer/site.h>

struct config;
struct journal;

struct roster_node {
    struct gs_id id;
    enum gossip_state state;
    uint64_t since_ms; /* wall clock time of the last change of state, as seen here */
    uint64_t boot;
    uint32_t incarnation;
    bool restarting; /* alive, but it has announced a restart */
    struct gs_addr address;
    struct gs_slice name; /* see roster_name(); not necessarily unique */
    bool shares_name;     /* another live node of its site has the same name */
    bool has_meta; /* false if its metadata could not be decoded, so the fields below are unknown */
    struct gs_slice version; /* version of gossamer */
    struct gs_slice commit;  /* the commit of that build; empty if the node does not publish one */
    struct gs_slice zone;
    /* Id of its Kubernetes cluster; empty if the node is a VM, or has not published one. */
    struct gs_slice cluster;
    struct gs_slice inbound; /* "10.0.0.1:4143"; empty: the node has no proxy */
    uint32_t services;
    uint64_t features;    /* the bits of enum meta_feature */
    bool is_incompatible; /* its build lacks a feature of META_REQUIRED */
    /* The terms of the invite with which the node has joined. Zeroed for a full node, which has
     * joined without an invite. */
    struct terms terms;
    char site[SITE_NAME_MAX + 1]; /* that of this node, until the member has published its own */
    bool is_in_other_site;        /* so it has other policy and budgets than this node */
};

struct roster_options {
    struct gs_id self;
    struct gs_slice name;    /* of this node; copied */
    struct journal *journal; /* outlives the roster; NULL: write only to the log */
    struct gs_slice site;    /* of this node; copied; empty: SITE_DEFAULT */
};

struct roster *roster_new(const struct roster_options *o);
void roster_free(struct roster *r);

/* Handles GOSSIP_EVENT_NODE and _FORGOTTEN, and ignores other events. Do not call this for events
 * restored from disk. */
void roster_on_event(struct roster *r, const struct gossip_event *e, uint64_t wall_ms);
/* Adds a member that the last process knew, without logging it. since_ms: wall clock. */
void roster_restore(struct roster *r, const struct gossip_node *g, uint64_t since_ms);

/* Iterates over the members in the order of their ids. Set *at to 0 to start. *out is borrowed
 * until the next event. */
bool roster_next(const struct roster *r, size_t *at, const struct roster_node **out);
/* Returns any member that is alive, or NULL if there is none. r may be NULL. */
const struct roster_node *roster_any_alive(const struct roster *r);
bool roster_have_all_left(const struct roster *r); /* also true without members */
size_t roster_count(const struct roster *r);       /* of members in any state */
size_t roster_count_live(const struct roster *r);  /* of those that are alive or suspect */
const struct roster_node *roster_find(const struct roster *r, const struct gs_id *id); /* or NULL */
/* Returns the node's name if that would be a valid value for the setting `node:` in the
 * configuration. Otherwise writes the node's id to out, and returns that. Names are checked because
 * any member can send any bytes, and they are printed on operators' terminals. */
struct gs_slice roster_name(const struct gossip_node *g, char out[GS_ID_TEXT]);
/* Does `word`, which an operator has typed, refer to the node with this name and id? If the word is
 * the id of a member, it refers only to that member, even if another node has chosen it as its
 * name. */
bool roster_means(const struct roster *r, struct gs_slice word, struct gs_slice name,
                  const struct gs_id *id);
/* The name of a node for log lines, also for this node; its id if the name is unknown; "-" for no
 * id. The string belongs to the roster or is in out. r: may be NULL. */
struct gs_slice roster_label(const struct roster *r, const struct gs_id *id, char out[GS_ID_TEXT]);

/* Append this node's metadata to out, at most GOSSIP_META_MAX bytes. `reached` is an address under
 * which other nodes reach this host; it is published if the proxy listens on a wildcard address.
 * `identity` has the values for codec_meta.identity, and `features` has further bits. */
void roster_meta(const struct config *c, struct gs_slice zone, const char *cluster, size_t services,
                 const struct gs_addr *reached, const uint64_t *identity, uint64_t features,
                 struct gs_buf *out);
