/* check_overdue.c - reports the services that hang, from the overdue calls of all nodes
 * (proxy/telemetry/overdue.h).
 *
 * Suppose that an agent calls a gateway, which calls a provider, and the provider hangs. Then the
 * calls to the gateway are overdue too, but the operator should look at the provider. So the
 * finding names a service as the cause only if none of its own calls are overdue. The field
 * "overdue" of a node's digest has its calls as "NS/CALLER>NS/SERVICE:COUNT,...". */
#include "mesh/api/check/check_parts.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>

#include "mesh/history/sampler.h"
#include "mesh/node/node.h"
#include "mesh/peers/survey.h"

#define EDGES_MAX 64 /* further pairs of a caller and a service are left out */
#define LINES_BYTES_MAX (1u << 20)

struct edges {
    struct gs_arena *arena;
    size_t count;
    struct edge {
        struct gs_slice caller, service;
        uint64_t calls;
    } items[EDGES_MAX];
};

static void
add_edge(struct edges *all, struct edge new)
{
    GS_VEC_EACH(struct edge, e, all) {
        if (gs_slice_eq(e->caller, new.caller) && gs_slice_eq(e->service, new.service)) {
            e->calls += new.calls;
            return;
        }
    }
    if (all->count < EDGES_MAX)
        all->items[all->count++] =
            (struct edge){ gs_arena_copy(all->arena, new.caller),
                           gs_arena_copy(all->arena, new.service), new.calls };
}

static void
add_sample(void *edges, const struct sample *s)
{
    struct edges *all = edges;
    const struct gs_slice *texts = s->key.texts;

    if (s->overdue > 0 && s->key.direction == STAT_OUTBOUND)
        add_edge(all, (struct edge){ texts[HISTORY_CALLER],
                                     GS_ARENA_SLICE(all->arena, "%.*s/%.*s",
                                                    GS_SLICE_FMT(texts[HISTORY_NAMESPACE]),
                                                    GS_SLICE_FMT(texts[HISTORY_SERVICE])),
                                     s->overdue });
}

static void
write_own(const struct node *n, struct gs_buf *out)
{
    GS_ARENA_LOCAL(arena, 1024);
    struct edges all = { &arena };

    sampler_totals(&(struct sampler_source){ n->stat_names, n->proxy }, add_sample, &all);
    GS_VEC_EACH(const struct edge, e, &all)
        (void)gs_buf_printf(out, "%.*s>%.*s:%" PRIu64 ",", GS_SLICE_FMT(e->caller),
                            GS_SLICE_FMT(e->service), e->calls);
}

void
check_overdue_write(const struct node *n, struct json_out *j)
{
    GS_BUF_LOCAL(text, CHECK_FIELD_TEXT - 1);

    write_own(n, &text);
    json_kslice(j, "overdue", gs_buf_slice(&text));
}

static void
read_edges(struct edges *all, struct gs_slice rest)
{
    struct gs_slice number;
    struct edge e;

    while (gs_slice_cut(&rest, '>', &e.caller) && gs_slice_cut(&rest, ':', &e.service) &&
           gs_slice_cut(&rest, ',', &number) && gs_slice_to_u64(number, &e.calls) &&
           e.calls <= UINT32_MAX)
        add_edge(all, e);
}

/* Does the service itself wait for another one? */
static bool
waits(const struct edges *all, struct gs_slice service)
{
    return GS_ANY(i, all->count,
                  gs_slice_eq(all->items[i].caller, service) &&
                      !gs_slice_eq(all->items[i].service, service));
}

void
check_overdue_judge(struct check_lines *l, struct gs_slice lines)
{
    GS_ARENA_LOCAL(arena, 1024);
    struct edges all = { &arena }, services = { &arena };
    struct check_names causes = { 0 }, victims = { 0 };
    bool has_cause;

    for (struct gs_slice line; gs_slice_cut(&lines, '\n', &line);)
        read_edges(&all, line);
    GS_VEC_EACH(const struct edge, e, &all)
        add_edge(&services, (struct edge){ GS_SLICE(""), e->service, e->calls });
    /* Services that call each other in a circle all wait. */
    has_cause = GS_ANY(i, services.count, !waits(&all, services.items[i].service));
    GS_VEC_EACH(const struct edge, s, &services)
        check_names_add(has_cause && waits(&all, s->service) ? &victims : &causes,
                        "%" PRIu64 " to %.*s", s->calls, GS_SLICE_FMT(s->service));
    if (causes.count > 0)
        check_put(
            l, "data plane", "requests-overdue", CHECK_WARNING, "gossamer why",
            "calls have been open for far longer than usual: %s%s%s", check_names_text(&causes),
            victims.count > 0 ? ". Services that wait for those have overdue calls too: " : "",
            check_names_text(&victims));
}

void
check_overdue_put(struct check_lines *l, const struct node *n, const struct survey *digests)
{
    GS_BUF_LOCAL(lines, LINES_BYTES_MAX);
    char text[CHECK_FIELD_TEXT];
    struct survey_answer a;

    write_own(n, &lines);
    for (size_t at = 0; survey_next(digests, &at, &a);) {
        check_read_field(&a, "overdue", text);
        (void)gs_buf_printf(&lines, "\n%s", text);
    }
    check_overdue_judge(l, gs_buf_slice(&lines));
}
