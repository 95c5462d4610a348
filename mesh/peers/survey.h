/* survey.h - sends the same request to all other live nodes, for responses about the whole mesh.
 * Control thread.
 *
 *     survey_start ─▶ peer_query_ask for each node ─▶ done(arg) when all have responded or timed
 * out */
#pragma once

#include <gossamer/base/slice.h>
#include <gossamer/base/version.h>

struct peers;
struct survey;

struct survey_options {
    const char *path;        /* a route for other nodes in api/routes.def; copied */
    uint64_t wait_ms;        /* timeout for each node */
    size_t nodes_max;        /* 0: SURVEY_NODES_MAX */
    void (*done)(void *arg); /* called once from the loop; may free the survey */
    void *arg;
    enum { SURVEY_ALL, SURVEY_FULL, SURVEY_NOBODY } asks; /* full nodes always come first */
};

struct survey_answer {
    struct gs_slice node;
    struct gs_id id;
    bool is_limited;
    unsigned status;      /* 0: no response */
    struct gs_slice body; /* if the status is 200 */
    const char *why;      /* otherwise: a sentence about that node, without its subject */
};

/* Also calls done if there are no other nodes. */
struct survey *survey_start(struct peers *peers, const struct survey_options *o);
void survey_free(struct survey *s); /* at any time; accepts NULL */
/* for (size_t at = 0; survey_next(s, &at, &a);) - results are borrowed */
bool survey_next(const struct survey *s, size_t *at, struct survey_answer *out);
