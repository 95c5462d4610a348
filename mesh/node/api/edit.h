/* edit.h - an edit is one change of policy by an operator, from the request to the response. It
 * runs on the control thread, except for gossip_put().
 *
 *     objects, deletes -> model_check_change -> policy_encode -> gossip_put -> node_commit -> 200
 *                               | 422, 404          | 422          | 409, 404     | 500 not saved
 *                               +-------------------+--------------+  nothing was changed
 *
 * Before these steps, the disk space for the result is reserved. If there is none, the response is
 * 507.
 *
 * After the write, all other members are asked whether they use the change
 * (mesh/node/peers/confirm.h). The response waits for them and for this node, for at most wait_ms.
 *
 * An edit takes effect as a whole. A node handles its edits one after the other up to gossip_put(),
 * so each is checked against the result of the previous one. If the time is up before every worker
 * of this node uses the change, the edit responds anyway, and is freed once they do. */
#pragma once

#include <gossamer/base/loop.h>
#include <gossamer/policy.h>

#include "mesh/node/api/preview/edit_preview.h"
#include "mesh/node/api/server.h"
#include "mesh/node/peers/confirm.h"
#include "mesh/node/node.h"

struct edit_outcome { /* what an edit has done to one object */
    struct model_key key;
    /* The object's version after the edit; generation 0 means that it has none. */
    struct gs_version version;
    struct gs_slice value; /* encoded, in the arena; empty for a deletion */
    bool unchanged;
    /* Identifies the written version, so that we can later ask whether another version descends
     * from it. See struct gossip_put_result. */
    uint32_t tag;
};

/* The states of an edit:
 *
 *     NEW ─▶ QUEUED ──its turn──▶ RESERVING ─▶ ASKING ─▶ COMMITTING ─▶ freed
 *
 *   NEW         a handler fills in the edit
 *   QUEUED      it waits in node->edits until the edits before it are written or refused. A split
 *               or a Rollout also waits for changes from Kubernetes that are about to take effect
 *   RESERVING   it waits for disk space, and is then planned and checked; a dry run needs no space
 *   ASKING      the gossip thread writes the objects, or only looks them up for a dry run. Before
 *               a write, security policy is tested against past calls (preview/edit_preview.h)
 *   COMMITTING  it waits for this node's disk and workers, and for the other nodes
 *
 * An edit can be refused and freed in each state before COMMITTING. */
enum edit_state { EDIT_NEW, EDIT_QUEUED, EDIT_RESERVING, EDIT_ASKING, EDIT_COMMITTING };

struct edit;

/* What a restore adds to an edit. Its objects are written as they are, weights included. */
struct edit_sequel {
    void (*choose)(struct edit *e); /* may change the objects, when the edit's turn has come */
    /* Called once the objects are written. The response waits for edit_end_sequel(). */
    void (*start)(struct edit *e);
    void (*put_result)(const struct edit *e, struct json_out *j); /* adds to the response */
    size_t disk_bytes;                                            /* that start() will write */
    bool is_running;
    const char *error;
};

struct edit {
    struct node *node;
    struct gs_list link; /* in node->edits, until the state is COMMITTING */
    enum edit_state state;
    struct admin_call *call; /* NULL after the response */
    struct gs_arena arena;
    /* Skip unsupported fields, objects and kinds with a warning, unless they are about security.
     * See struct manifest_options. */
    bool allow_unsupported;
    /* The objects that were read from the request's files, and the documents that were skipped. */
    struct manifest manifest;
    struct gs_problems problems;

    /* Some changes, such as those of `gossamer split`, depend on the current policy. For those,
     * this callback computes the objects to write and delete. It runs when the edit reaches the
     * front of the queue, and uses the model at that time. It is NULL if the handler has filled in
     * those objects already. */
    void (*plan)(struct edit *e);
    void *plan_arg;
    struct edit_sequel *sequel; /* or NULL */
    /* The namespace that the operator has named, or empty if there is none. The edit must not
     * change an object in another namespace. */
    struct gs_slice ns;

    /* The set that the objects of the files join, or empty. With `prune`, the edit also deletes the
     * members of that set that the files lack. See mesh/model/admin/sets.h. */
    struct gs_slice set;
    bool prune;
    /* Only for an edit without `plan`: the change as it will route requests, with the weights of
     * the WeightOverrides that outlast it. See mesh/model/admin/reapply.h. */
    struct model_change in_effect;
    bool names_override; /* the operator has named a WeightOverride, not only its route */

    /* the change */
    const struct policy_object *const *objects; /* to write; validated */
    size_t object_count;
    const struct model_key *deletes;
    size_t delete_count;
    /* Make the change even if requests will fail, or other objects need a deleted one. */
    bool force;
    bool dry_run;
    bool conditional;
    /* If `conditional` is set, the edit's only object must currently have this version. Generation
     * 0 means that the object must not exist. */
    struct gs_version if_version;
    /* The edit also resolves the object's conflicts, so versions that lost against a concurrent
     * edit are no longer reported. */
    bool settle;
    /* How long the response waits for the workers and the other nodes. It always waits for the
     * disk. */
    uint64_t wait_ms;

    /* the result */
    struct edit_outcome *outcomes; /* one for each written object, then one for each deleted one */
    uint64_t started_ns;
    struct persist_waiter space;
    bool holds_space;
    struct node_commit commit;
    /* Asks the other nodes to confirm the change. NULL if no node is asked, or the time is up. */
    struct confirm *others;
    bool committed; /* this node has saved the change, and all its workers use it */
    bool heard;     /* all other nodes have responded */
    struct gs_timer deadline;
    struct edit_preview *preview; /* NULL unless the edit changes security policy */
};

struct edit *edit_new(struct node *n, struct admin_call *c);
void edit_free(struct edit *e);

/* Sets the objects that the edit writes and deletes. The callback e->plan() calls this with the
 * change that it has computed. */
static inline void
edit_set_change(struct edit *e, const struct model_change *c)
{
    e->objects = c->objects;
    e->object_count = c->object_count;
    e->deletes = c->deletes;
    e->delete_count = c->delete_count;
}

/* Runs the edit: checks the change, writes it, waits until the nodes use it, and responds. The edit
 * then frees itself. If e->problems has errors already, the edit is refused instead. */
void edit_run(struct edit *e);

/* `error` is NULL, or why the sequel could not save its part. The edit may be freed in here. */
void edit_end_sequel(struct edit *e, const char *error);

/* For changes other than policy: calls the handler if the disk has room, else responds with 507. */
void edit_if_writable(struct node *n, struct admin_call *c, const struct admin_request *r,
                      admin_fn handler);

/* ---- apply.c: parameters and bodies ---- */

/* Returns a new edit with the parameters of the request, or NULL after it has sent an error. Set
 * `files` if the body consists of manifest files, which allows the parameters for those. */
struct edit *edit_begin(struct node *n, struct admin_call *c, const struct admin_request *r,
                        bool files);

/* Adds an error about a parameter or field, so the edit will be refused. */
static inline void
edit_bad_field(struct edit *e, const char *name, const char *text)
{
    gs_problems_add(&e->problems, GS_SEV_ERROR, "GS0400", NULL, 0, 0, name, "%s", text);
}

/* The field "namespace" of a body, or else the namespace of the node. Sets e->ns if it is given. */
struct gs_slice edit_read_namespace(struct edit *e, const struct tree *doc);
/* Copies a text field of a JSON body into the edit's arena. Returns false if the field is absent.
 * Also returns false, and adds an error, if the value is empty or not text. */
bool edit_read_text(struct edit *e, const struct tree *doc, const char *key, struct gs_slice *out);

/* ---- edit_files.c ---- */

/* Reads the parameters `applyset` and `prune`. Returns false after it has sent an error. */
bool edit_read_set(struct edit *e, const struct admin_request *r);
/* Completes an edit without `plan`, when its turn has come: adds the pruned objects and the
 * WeightOverrides that end, and sets e->in_effect. Errors go into e->problems. */
void edit_plan_files(struct edit *e);
/* Turns the warnings about values that never match, and without c->force about routes that lack a
 * backend, into errors. It spares the objects that are stored or restored. m may be NULL. */
void edit_refuse_mistakes(const struct model *m, const struct model_change *c,
                          struct gs_problems *problems);
/* Does Kubernetes own the object of e->outcomes[i], and have it as the file does? Its record would
 * differ anyway, because the nodes add annotations. */
bool edit_matches_cluster(const struct edit *e, size_t i);
/* For a dry run, writes the manifests "before" and "after" of e->outcomes[i], if it changes. */
void edit_difference_json(struct json_out *j, const struct edit *e, size_t i);

/* ---- edit_answer.c ---- */

struct edit_confirmation {
    bool confirmed;
    const char *why; /* if !confirmed: why this node has not confirmed the change */
    const struct confirm *others;
    double ms;
};

/* Writes the response to an edit: {"applied": [...], "deleted": [...], "skipped": [...],
 * "warnings": [...], "asked": 5, ...} */
void edit_answer_json(const struct edit *e, const struct edit_confirmation *c, struct gs_buf *out);
/* Returns the index of the object that a problem is about, which is the last object that begins
 * before the problem's place in its file. Returns SIZE_MAX if there is none. */
size_t edit_object_of(const struct policy_object *const *objects, size_t count,
                      const struct gs_problem *p);
