/* month_files.h - the files that the team of month_releases.c keeps in git. */
#pragma once

#include <gossamer/base/buf.h>

#define PATHS 3

enum role { STABLE, CANARY, ROLES };

struct files {
    /* What a decision is about. With 100, the rules may also lack the canary. */
    uint32_t versions[ROLES], stable_weight;
    bool lists_canary;
    /* All else. */
    uint32_t route_name, subset_names, timeout_s;
    unsigned paths; /* one bit for each rule that stands before the general one */
    bool has_testers, is_canary_first;
    bool has_own_rule; /* the rule "own" has both versions, with weights that no other rule has */
};

const char *month_files_subset(const struct files *f, enum role role);
/* Each of these writes the member "spec" of one object, as JSON. A team has either the first two
 * objects, or an HTTPRoute with a Service for each version. */
void month_files_put_subsets(const struct files *f, struct gs_buf *out);
void month_files_put_route(const struct files *f, struct gs_buf *out);
void month_files_put_http_route(const struct files *f, struct gs_buf *out);
void month_files_put_stable(const struct files *f, struct gs_buf *out);
void month_files_put_canary(const struct files *f, struct gs_buf *out);
