/* outages.c - writes outages to the journal, and sums up those of a period. Start reading at
 * outages_reply(). */
#include "mesh/features/capture/outages.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/api.h>

#include "mesh/node/api/gather.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/roster.h"

#define EVENT "refusal.ended"

struct outage { /* all outages of one service in the period */
    const char *service, *ns;
    double from_s, to_s, count;
};

struct summary {
    struct node *node;
    void (*put_more)(const struct node *n, struct json_out *j);
    GS_VEC(struct outage *) all;
    struct gs_map by_name;
    struct gs_arena arena;
};

void
outages_record(struct node *n, struct gs_slice ns, struct gs_slice service, uint64_t for_ms)
{
    const struct journal_field fields[] = { journal_text("service", service),
                                            journal_text("ns", ns),
                                            journal_number("for_ms", for_ms) };

    journal_add(n->journal, gs_clock_wall_ms(), GS_LOG_INFO, EVENT, fields, GS_COUNT(fields));
}

/* Widens the service's item to include these times. Returns it, or NULL if the list is full. */
static struct outage *
add(struct summary *s, const char *service, const char *ns, double from_s, double to_s)
{
    GS_ARENA_LOCAL(arena, 512);
    struct gs_slice key = GS_ARENA_SLICE(&arena, "%s/%s", ns, service);
    struct outage *o = gs_map_find(&s->by_name, key);

    if (!o && s->all.count == JOURNAL_MAX)
        return NULL;
    if (!o) {
        *GS_VEC_PUSH(&s->all) = o = gs_arena_alloc(&s->arena, sizeof(*o));
        *o = (struct outage){ gs_arena_strdup(&s->arena, gs_slice_str(service)),
                              gs_arena_strdup(&s->arena, gs_slice_str(ns)), from_s, to_s };
        (void)gs_map_put(&s->by_name, gs_arena_copy(&s->arena, key), o);
    }
    o->from_s = GS_MIN(o->from_s, from_s);
    o->to_s = GS_MAX(o->to_s, to_s);
    return o;
}

static void
read_journal(struct summary *s, struct period p)
{
    struct journal_line line;
    GS_ARENA_LOCAL(arena, 1024);

    for (uint64_t at = 0; journal_next(s->node->journal, &at, &line); gs_arena_reset(&arena)) {
        const struct tree *e;
        struct outage *o;
        double from_ms;

        if (line.time_ms < p.since_ms || !gs_slice_contains(line.json, "\"event\":\"" EVENT "\"") ||
            !(e = tree_from_json(line.json, &arena)))
            continue;
        from_ms = (double)line.time_ms - tree_number(e, "for_ms");
        if (from_ms < (double)p.until_ms &&
            (o = add(s, tree_text_or(e, "service", ""), tree_text_or(e, "ns", ""), from_ms / 1000,
                     (double)line.time_ms / 1000)))
            o->count++;
    }
}

/* All nodes see the same outages, so their counts are not added up. */
static void
merge(void *arg, const struct tree *item)
{
    struct outage *o =
        add(arg, tree_text_or(item, "service", ""), tree_text_or(item, "namespace", ""),
            tree_number(item, "from"), tree_number(item, "to"));

    if (o)
        o->count = GS_MAX(o->count, tree_number(item, "count"));
}

static int
latest_first(const void *x, const void *y)
{
    const struct outage *a = *(struct outage *const *)x, *b = *(struct outage *const *)y;

    return GS_CMP(b->to_s, a->to_s);
}

static void
finish(void *arg, struct json_out *j)
{
    struct summary *s = arg;

    if (s->put_more)
        s->put_more(s->node, j);
    GS_VEC_SORT(&s->all, latest_first);
    json_karr(j, "outages");
    GS_VEC_EACH_POINTER(const struct outage, o, &s->all) {
        json_obj(j);
        json_kstr(j, "service", o->service);
        json_kstr(j, "namespace", o->ns);
        json_kdouble(j, "from", o->from_s);
        json_kdouble(j, "to", o->to_s);
        json_kdouble(j, "count", o->count);
        json_obj_end(j);
    }
    json_arr_end(j);
    gs_free(s->all.items);
    gs_map_fini(&s->by_name);
    gs_arena_fini(&s->arena);
    gs_free(s);
}

/* A limited node could claim an outage of any service, so it is not asked. */
static bool
is_full_node(const struct node *n GS_UNUSED, const struct roster_node *r)
{
    return !terms_are_limited(&r->terms);
}

void
outages_reply(struct node *n, struct admin_call *c, const struct admin_request *r, bool asks_mesh,
              void (*put_more)(const struct node *n, struct json_out *j))
{
    struct period p = { 0, UINT64_MAX };
    struct summary *s;

    if (!params_period(c, r, &p))
        return;
    s = gs_zalloc(sizeof(*s));
    s->node = n;
    s->put_more = put_more;
    gs_arena_init(&s->arena, NULL, 0, 4096);
    read_journal(s, p);
    if (asks_mesh) {
        gather_start(n, c,
                     &(struct gather){ .list = "outages",
                                       .path = gather_path(r, "own-outages?"),
                                       .merge = merge,
                                       .finish = finish,
                                       .arg = s,
                                       .only_own_site = true,
                                       .is_asked = is_full_node });
        return;
    }
    finish(s, admin_json(c));
    admin_json_send(c);
}
