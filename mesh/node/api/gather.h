/* gather.h - responds with one list that combines the items of all nodes. The node that an operator
 * asks calls gather_start(), and the other nodes respond to it with gather_reply().
 *
 *     operator ─▶ gather_start() ─┬─▶ local(), for this node's items
 *                                 └─▶ GET `path` on each other node ─▶ gather_reply() ─▶ local()
 *              ◀─ {LIST: [the items of all nodes], "missing": [the nodes that failed]} */
#pragma once

#include "mesh/node/api/server.h"

struct roster_node;
struct survey_answer;
struct tree;

struct gather {
    /* The key of the list, both in our response and in the other nodes' responses. */
    const char *list;
    /* The path that the other nodes are asked for; it is copied. It must be a route that routes.def
     * opens to full nodes (FULL). */
    const char *path;
    /* Writes the items of this node. */
    void (*local)(struct node *n, void *arg, struct json_out *j);
    /* Set these instead of `local` if the items are added up. merge() gets each item of the other
     * nodes. Then finish() writes the list into the open JSON object, and frees arg. */
    void (*merge)(void *arg, const struct tree *item);
    void (*finish)(void *arg, struct json_out *j);
    void *arg;
    /* Gets the items of limited nodes. If it is NULL, merge() gets those, too. It may raise *cost,
     * the bytes of the invite's share that the item takes (survey.h). */
    void (*merge_limited)(void *arg, struct tree *item, const struct survey_answer *from,
                          size_t *cost);
    /* The key under which an item names the node that it comes from, or NULL if items have no such
     * key. The gathering node sets this value itself, so that no node can put items under the name
     * of another. */
    const char *node_key;
    /* If this is set, a list that is too long keeps its oldest items instead of the newest, and
     * first loses those that have this key. */
    const char *minor_key;
    /* If the list covers the past, gather_since() of its period. "missing" then also has the nodes
     * that have stopped or left since, because their items are gone. If this is 0, the list is
     * about the present, and "missing" has only the members that are not running. */
    uint64_t since_ms;
    size_t nodes_max;   /* the most nodes to ask; 0: SURVEY_NODES_MAX */
    bool only_own_site; /* for questions about policy and budgets (site.h) */
    bool is_post;       /* the request changes the other nodes, so it must not be a GET */
    /* Selects the nodes to ask. If it is NULL, all nodes are asked. Otherwise "missing" has only
     * nodes that were asked. */
    bool (*is_asked)(const struct node *n, const struct roster_node *r);
    /* Optional, to write a long list in parts. It is called before finish(), once in each turn of
     * the loop, until it returns false. */
    bool (*write_some)(void *arg, struct json_out *j);
};

/* Returns gather.since_ms for a period that begins at since_ms, which is 0 if it has no start. */
static inline uint64_t
gather_since(uint64_t since_ms)
{
    return since_ms > 0 ? since_ms : 1;
}

/* Responds with {LIST: [...], "missing": [{"node", "why"}]}. Items are sorted by "time", if they
 * have it. "left_out" counts those that do not fit: first the items of limited nodes, then the
 * oldest. "unasked" counts the nodes beyond nodes_max. A limited node asks no other node, and adds
 * "only_this_node": true.
 * `local` is called before this returns. If c is NULL, there is no response, and finish() gets NULL
 * for it. */
void gather_start(struct node *n, struct admin_call *c, const struct gather *g);
/* Responds with {LIST: [...]} of this node alone, for another node that gathers. */
void gather_reply(struct node *n, struct admin_call *c, const struct gather *g);
/* Returns "/api/v1/" + prefix + the query of the request, in the request's arena. */
const char *gather_path(const struct admin_request *r, const char *prefix);
