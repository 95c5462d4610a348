/* edit.h - one edit of an operator, from the request to the response. Control thread, except for
 * gossip_put.
 *
 *     objects, deletes -> model_check_change -> policy_encode -> gossip_put -> node_commit -> 200
 *                               | 422, 404          | 422          | 409, 404     | 500 not saved
 *                               +-------------------+--------------+  nothing was changed
 *
 * Before all that, the disk space for the result is reserved. Without it, the response is 507.
 *
 * Afterwards all other members are asked whether they use it (confirm.h). The response waits for
 * them and for this node, for at most wait_ms.
 *
 * An edit is one transaction. The edits of a node are handled one after the other up to
 * gossip_put, so each is checked against the result of the previous one. If the time is up
 * before every worker uses the change, the edit responds and ends later. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/policy.h>

#include "mesh/api/server.h"
#include "mesh/peers/confirm.h"
#include "mesh/node/node.h"

struct edit_outcome { /* of one object */
    struct model_key key;
    struct gs_version version; /* generation 0: none */
    struct gs_slice value;     /* encoded, in the arena; empty for a deletion */
    bool unchanged;
    uint32_t tag; /* of the version: see gossip_put_result */
};

/* NEW ─▶ QUEUED ──its turn──▶ RESERVING (disk) ─▶ ASKING (core) ─▶ COMMITTING ─▶ freed
 *
 * It can be refused and freed in each state before COMMITTING. A dry run reserves nothing. */
enum edit_state { EDIT_NEW, EDIT_QUEUED, EDIT_RESERVING, EDIT_ASKING, EDIT_COMMITTING };

struct edit {
    struct node *node;
    struct gs_list link; /* of node->edits, up to COMMITTING */
    enum edit_state state;
    struct admin_call *call; /* NULL after the response */
    struct gs_arena arena;
    bool allow_unsupported;   /* see struct manifest_options */
    struct manifest manifest; /* objects of files, and skipped documents */
    struct gs_problems problems;

    /* Sets the fields below when the edit's turn comes, from the model at that time. NULL: they
     * are set. */
    void (*plan)(struct edit *e);
    void *plan_arg;
    struct gs_slice ns; /* the operator named it, so nothing else may change; empty: any */

    /* the change */
    const struct policy_object *const *objects; /* to write; validated */
    size_t object_count;
    const struct model_key *deletes;
    size_t delete_count;
    bool force; /* even if others need a deleted object */
    bool dry_run;
    bool conditional;
    struct gs_version if_version; /* of the only object; generation 0: it must not exist */
    bool settle;                  /* the conflicts of the object are resolved by this version */
    uint64_t wait_ms;             /* for workers; the edit always waits for the disk */

    /* the result */
    struct edit_outcome *outcomes; /* objects, then deletes */
    uint64_t started_ns;
    struct persist_waiter space;
    bool holds_space;
    struct node_commit commit;
    struct confirm *others; /* NULL: nobody is asked, or no longer */
    bool committed;         /* on this node: in mesh.state, and all workers use it */
    bool heard;             /* all others have responded */
    struct gs_timer deadline;
};

struct edit *edit_new(struct node *n, struct admin_call *c);
void edit_free(struct edit *e);
void edit_set_change(struct edit *e, const struct model_change *c); /* for a plan */
/* Checks, writes, waits and responds; then the edit frees itself. It is refused if e->problems
 * has errors already. */
void edit_run(struct edit *e);

/* For changes other than policy: calls the handler if the disk has room, else responds with 507. */
void edit_if_writable(struct node *n, struct admin_call *c, const struct admin_request *r,
                      admin_fn handler);

/* ---- apply.c: parameters and bodies ---- */

/* An edit with its parameters. NULL: it was refused, and the request has its response. files:
 * the body is a file, or several. */
struct edit *edit_begin(struct node *n, struct admin_call *c, const struct admin_request *r,
                        bool files);
/* Adds an error about a parameter or field, so the edit will be refused. */
struct gs_problem *edit_bad_field(struct edit *e, const char *name, const char *text);
/* Reads a field of a JSON body. False: it is absent, or no text, which is an error. */
struct tree;
/* The field "namespace" of a body, or else the namespace of the node. Sets e->ns if it is given. */
struct gs_slice edit_read_namespace(struct edit *e, const struct tree *doc);
bool edit_read_text(struct edit *e, const struct tree *doc, const char *key, struct gs_slice *out);

/* ---- edit_answer.c ---- */

struct edit_confirmation {
    bool confirmed;
    const char *why; /* why this node has not */
    const struct confirm *others;
    double ms;
};

/* {"applied": [...], "deleted": [...], "skipped": [...], "warnings": [...], "asked": 5, ...} */
void edit_answer_json(const struct edit *e, const struct edit_confirmation *c, struct gs_buf *out);
/* The object that a problem is about: the last one in the file that begins before it. SIZE_MAX:
 * unknown. */
size_t edit_object_of(const struct policy_object *const *objects, size_t count,
                      const struct gs_problem *p);
