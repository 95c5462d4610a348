/* survey.h - sends the same request to all other live nodes and collects their responses, for
 * commands that report on the whole mesh. Control thread.
 *
 *     survey_start ─▶ peer_query_ask for each node ─▶ read(), piece by piece ─▶ done()
 *
 * The other nodes choose how much they send, so a survey holds at most SURVEY_BYTES_MAX of their
 * responses. It asks SURVEY_WINDOW nodes at a time, and frees each response once it is parsed. The
 * caller must limit what it keeps of the responses of full nodes.
 *
 * Nodes that have joined with an invite are called limited. All nodes of one invite together may
 * use only SURVEY_INVITE_BYTES, or less if this node has little memory. That applies twice: to the
 * bytes that arrive, and to the memory of what is parsed from them. A node whose response does not
 * fit is reported as not having responded, with the size as the reason. So are the nodes that are
 * left after SURVEY_MS. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/base/version.h>

struct peers;
struct roster_node;
struct survey;

struct survey_answer {
    struct gs_slice node;
    struct gs_id id;
    bool is_limited;
    unsigned status;      /* 0: no response */
    struct gs_slice body; /* if the status is 200; empty once read() has finished with it */
    const char *why; /* if the status is not 200, the reason, worded to follow the node's name */
};

enum survey_piece { SURVEY_PIECE, SURVEY_END, SURVEY_INVALID };

struct survey_options {
    const char *path;        /* a route for other nodes in api/routes.def; copied */
    uint64_t wait_ms;        /* timeout for each node, from when it is asked */
    size_t nodes_max;        /* 0: SURVEY_NODES_MAX, or SURVEY_AT_ONCE_MAX without read() */
    void (*done)(void *arg); /* called once from the loop; may free the survey */
    void *arg;
    uint64_t limit_ms; /* for the whole survey; 0: SURVEY_MS */
    /* Which nodes are asked. Full nodes are always asked before limited ones. */
    enum { SURVEY_ALL, SURVEY_FULL, SURVEY_NOBODY } asks;
    bool only_own_site; /* for questions about policy and budgets (site.h) */
    bool is_post;       /* the request changes the other nodes, so it must not be a GET */
    /* The cost that read() reports is time and not memory, so a small node allows as much of it. */
    bool costs_time;
    /* If this is not NULL, a node is asked only if it returns true. */
    bool (*is_asked)(void *arg, const struct roster_node *r);
    /* Parses responses. If it is NULL, a response may have only PEER_QUERY_SMALL_BYTES, and done()
     * can parse them all at once. Otherwise a response may have PEER_QUERY_BYTES_MAX, and is parsed
     * over several turns of the loop.
     *
     * read() is called repeatedly for each response with status 200, one response after the other.
     * Full nodes come first, in the order in which their responses arrive.
     * It parses the piece at *at, which is 0 at first, and advances *at. It sets *cost to the bytes
     * of the quota that the piece takes. It must not free the survey. */
    enum survey_piece (*read)(void *arg, const struct survey_answer *a, size_t *at, size_t *cost);
};

/* Starts asking. done is called from the loop, even if there is no node to ask. */
struct survey *survey_start(struct peers *peers, const struct survey_options *o);
void survey_free(struct survey *s); /* at any time; accepts NULL */
/* Iterates over the results, which are borrowed. Set *at to 0 to start. */
bool survey_next(const struct survey *s, size_t *at, struct survey_answer *out);
/* How many nodes were not asked because of nodes_max. */
size_t survey_unasked(const struct survey *s);
/* Writes an item of the list in which a response names the nodes that it lacks. */
void survey_put_missing(struct json_out *j, struct gs_slice node, const char *why);
/* Writes such an item for each node that has not responded with 200. s may be NULL. */
void survey_put_failed(const struct survey *s, struct json_out *j);
