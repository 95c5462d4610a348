/* check_endpoints.c - reports what any node finds wrong with an endpoint, or with itself. */
#include "mesh/node/api/check/check_parts.h"

#include <stdlib.h>

#include "mesh/node/api/overview/overview.h"

#define GROUP "data plane"
#define ELSEWHERE_MAX 8

enum fault { UNHEALTHY, EJECTED, UNCONNECTED, KEY_REFUSED, SYMPTOM, FAULTS };

struct search {
    struct check_lines *lines;
    enum fault fault;
    struct check_names names;
};

/* Returns what one node has to say about this fault, or NULL. */
static const char *
words_of(const struct overview_endpoint *e, const struct sighting *s, enum fault fault)
{
    bool is_of_holder = e->service->is_shared && s->is_key_refused;

    if (fault == EJECTED) /* the other findings say why */
        return s->is_ejected && !s->connect_failure && !s->symptom ? "" : NULL;
    if (fault == UNCONNECTED)
        return s->connect_failure;
    return is_of_holder == (fault == KEY_REFUSED) ? s->symptom : NULL;
}

static void
add_unhealthy(struct search *s, const struct overview_endpoint *e)
{
    if (e->is_external || e->state->is_pod || (e->tier != TIER_UNHEALTHY && !e->state->why))
        return;
    check_about(s->lines, "%.*s at %s on %.*s is unhealthy", GS_SLICE_FMT(e->service->name),
                e->address, GS_SLICE_FMT(e->node));
    check_names_add(&s->names, "%.*s at %s (%s) on %.*s", GS_SLICE_FMT(e->service->name),
                    e->address, e->state->why ?: "no reason is known", GS_SLICE_FMT(e->node));
}

/* An instance is named with its own node, and a provider with the nodes on which it fails. */
static void
add_endpoint(void *search, const struct overview_endpoint *e)
{
    struct search *s = search;
    struct check_names nodes = { .count = 0 };
    struct gs_slice service = e->service->name, on = e->node;
    const char *words = NULL;
    bool is_only_key = true; /* an outage is news although some node's key is refused */

    if (s->fault == UNHEALTHY) {
        add_unhealthy(s, e);
        return;
    }
    for (const struct sighting *at = e->state->sightings; at; at = at->next) {
        if (!words_of(e, at, s->fault) || (s->fault == EJECTED && e->tier != TIER_HEALTHY))
            continue;
        words = words ?: words_of(e, at, s->fault);
        is_only_key &= at->is_key_refused;
        check_names_add(&nodes, "%s", at->node);
    }
    if (!words)
        return;
    if (e->is_external) {
        on = gs_slice_str(check_names_text(&nodes));
        check_about(s->lines, "%.*s at %s %s", GS_SLICE_FMT(service), e->address,
                    is_only_key ? "refuses the key" : "fails");
    } else {
        check_about(s->lines, "%.*s at %s on %.*s fails", GS_SLICE_FMT(service), e->address,
                    GS_SLICE_FMT(on));
    }
    if (s->fault == KEY_REFUSED)
        check_names_add(&s->names, "%.*s/%s on %.*s", GS_SLICE_FMT(service), e->address,
                        GS_SLICE_FMT(on));
    else if (s->fault == EJECTED)
        check_names_add(&s->names, "%.*s at %s on %.*s (by %u of %u callers)",
                        GS_SLICE_FMT(service), e->address, GS_SLICE_FMT(on), e->state->ejected_by,
                        e->state->callers);
    else if (e->is_external)
        check_names_add(&s->names, "%.*s at %s (%s) on %.*s", GS_SLICE_FMT(service), e->address,
                        words, GS_SLICE_FMT(on));
    else
        check_names_add(&s->names, "%.*s at %s on %.*s (%s)", GS_SLICE_FMT(service), e->address,
                        GS_SLICE_FMT(on), words);
}

void
check_endpoints_put(struct check_lines *l, const struct overview *o)
{
    for (enum fault fault = 0; fault < FAULTS; fault++) {
        struct search s = { l, fault };
        const char *names;

        overview_each(o, add_endpoint, NULL, &s);
        if (s.names.count == 0)
            continue;
        names = check_names_text(&s.names);
        if (fault == UNHEALTHY)
            check_put(l, GROUP, "instances", CHECK_WARNING, "gossamer endpoints",
                      "these instances fail their health check: %s", names);
        else if (fault == EJECTED)
            check_put(l, GROUP, "ejected", CHECK_WARNING, "gossamer why",
                      "these endpoints fail, and are ejected: %s", names);
        else if (fault == UNCONNECTED)
            check_put(l, GROUP, "external", CHECK_WARNING, "gossamer why",
                      "the last connection to these external endpoints failed: %s", names);
        else if (fault == KEY_REFUSED)
            check_put(l, GROUP, "holder-keys", CHECK_WARNING,
                      "check the headers_file on those nodes, and the account at the provider",
                      "a provider refuses the key or the account of these holders: %s", names);
        else
            check_put(l, GROUP, "endpoints", CHECK_WARNING, "gossamer why",
                      "these endpoints give no successful responses: %s", names);
    }
}

/* ---- other nodes ---- */

static int
compare_findings(const void *x, const void *y)
{
    const struct overview_remark *a = x, *b = y;

    return strcmp(a->subject, b->subject) ?: strcmp(a->node, b->node) ?: strcmp(a->text, b->text);
}

/* Nodes with the same kind of finding share a line. One that this node has in the same words is
 * left out. The hint is our own, because a limited node could suggest any command. */
void
check_elsewhere_put(struct check_lines *l, const struct overview *o)
{
    const struct overview_remark *all = o->findings.items;
    size_t own = 0, lines = 0;
    GS_ARENA_LOCAL(arena, 1024);
    GS_MAP_LOCAL(said, 0);

    for (; own < o->findings.count && all[own].is_own; own++)
        (void)gs_map_put(&said, gs_slice_str(all[own].text), l);
    if (own < o->findings.count)
        qsort(o->findings.items + own, o->findings.count - own, sizeof(*all), compare_findings);
    for (size_t at = own; at < o->findings.count && lines < ELSEWHERE_MAX;) {
        const struct overview_remark *first = NULL, *last = NULL;
        struct check_names nodes = { .count = 0 };

        for (const char *kind = all[at].subject;
             at < o->findings.count && strcmp(all[at].subject, kind) == 0; at++) {
            if (gs_map_find(&said, gs_slice_str(all[at].text)) ||
                (last && last->node == all[at].node))
                continue;
            first = first ?: &all[at];
            last = &all[at];
            check_about(l, "node %s has the finding %s", last->node, kind);
            check_names_add(&nodes, "%s", last->node);
        }
        if (!first)
            continue;
        lines++;
        check_put(l, "mesh", "elsewhere", CHECK_WARNING,
                  gs_arena_printf(&arena, "run the same check on node %s", first->node),
                  "on node %s: %.700s%s%s", first->node, first->text,
                  nodes.count > 1 ? ". These nodes have such a finding: " : "",
                  nodes.count > 1 ? check_names_text(&nodes) : "");
    }
}
