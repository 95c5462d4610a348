/* confirm.h - finds out whether all live members that have a proxy already use a write of this
 * node. It sends each of them one request, and the member responds as soon as its workers use the
 * written versions. Control thread.
 *
 *     edit.c, announce.c ─▶ confirm_start ─▶ GET /api/v1/confirm?wait=&list= ─▶ api/confirm.c there
 *                  done ◀── {"state": "active" | ..., "why"} ◀── when its workers use the version
 *
 * The list in the request names objects that an operator has written. If the request has &owner=,
 * the list names this node's own records instead. Each item has a hash of the key, and the lowest
 * acceptable version. 256 items must fit into a request line (MUX_HEADER_BYTES_MAX).
 *
 * A member that has a higher version adds "superseded". That may be a later edit, or a concurrent
 * one against which the write has lost. So that member gets a second request, which asks which of
 * the two it is (api/lost.c). */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/gossip.h>
#include <gossamer/base/version.h>

struct peers;

/* ---- confirm_list.c: the list ---- */

#define CONFIRM_DELETED 1 /* flag: the write has deleted the object */
/* Flag: the object is pending on this node too, so a member where it is pending counts as
 * confirmed. */
#define CONFIRM_PENDING 2

struct confirm_item {
    uint64_t key; /* 48 bits of a hash of the record's key */
    /* The record's generation, at most CONFIRM_GENERATION_MAX. For a node's own records, it is the
     * node's boot number. */
    uint64_t generation;
    /* The time of the write, on the hybrid logical clock. For a node's own records, it is the
     * sequence number instead. */
    uint64_t hlc;
    /* The first 2 bytes of the writer's id; they distinguish writes of the same instant. */
    uint16_t writer;
    uint8_t flags;
};

#define CONFIRM_GENERATION_MAX ((UINT64_C(1) << 48) - 1)

uint64_t confirm_key(struct gs_slice key);
struct confirm_item confirm_item(struct gs_slice key, const struct gs_version *v, uint8_t flags);
/* Makes an item for a request to /api/v1/lost. The item's fields are reused: `generation` holds the
 * `tag` that identifies the written version, and `hlc` holds a hash of the value. */
struct confirm_item confirm_content(struct gs_slice key, uint32_t tag, struct gs_slice value,
                                    uint8_t flags);
bool confirm_item_superseded(const struct confirm_item *wanted, const struct gs_version *v);
/* Is this version the expected one or a later one? */
bool confirm_item_met(const struct confirm_item *wanted, const struct gs_version *v);
void confirm_list_put(struct gs_buf *out, const struct confirm_item *items, size_t count);
/* Decodes a list into `items`, which must have room for TRANSACTION_OBJECTS_MAX, and sorts it by
 * key. Returns GS_E_MALFORMED for an invalid list, and GS_E_LIMIT for one that is too long. */
gs_err confirm_list_read(struct gs_slice text, struct confirm_item *items, size_t *count)
    GS_MUST_CHECK;
/* Returns the index of the item with this key in a list from confirm_list_read(), or `count` if the
 * list has none. */
size_t confirm_list_find(const struct confirm_item *items, size_t count, struct gs_slice key);

/* ---- confirm.c: asking members ---- */

struct confirm;

struct confirm_options {
    const struct confirm_item *items; /* copied */
    /* The confirm_content() of each item; copied. If it is NULL, members are not asked whether a
     * write has lost against a concurrent one. */
    const struct confirm_item *contents;
    size_t count; /* up to TRANSACTION_OBJECTS_MAX */
    /* The node whose own records the items name, or NULL if they name objects that an operator has
     * written. */
    const struct gs_id *owner;
    bool answered; /* also wait until requests to draining endpoints have ended, if time allows */
    /* Also wait until applications on each member can call the services by name, if time allows. */
    bool named;
    uint64_t wait_ms;
    /* Called once from the loop, when every member has confirmed or is lagging. It may free the
     * confirm. */
    void (*done)(void *arg);
    void *arg;
};

/* Starts asking all live members. Returns NULL if there is nobody to ask, or nothing to wait for;
 * done is then not called. */
struct confirm *confirm_start(struct peers *peers, const struct confirm_options *o);
void confirm_free(struct confirm *c); /* at any time; accepts NULL */
/* These return 0 for NULL. */
size_t confirm_asked(const struct confirm *c);
size_t confirm_confirmed(const struct confirm *c);
/* Returns true if a member has reported that our write of this key has lost against a concurrent
 * write with other content. */
bool confirm_is_lost(const struct confirm *c, struct gs_slice key);
/* Iterates over the members that have not confirmed, each with the reason:
 *
 *     for (size_t at = 0; confirm_next_lagging(c, &at, &name, &why);) */
bool confirm_next_lagging(const struct confirm *c, size_t *at, struct gs_slice *name,
                          const char **why);
/* Call when the state of a member has changed. If it is dead or has left, all confirmations stop
 * waiting for it. */
void confirm_on_member(struct peers *peers, const struct gossip_node *g);
