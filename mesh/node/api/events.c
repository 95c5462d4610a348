/* events.c - serves the events of the mesh, such as a node that has died, from this node's journal.
 *
 *     GET /api/v1/events             {"events": [the latest ones]}
 *     GET /api/v1/events?follow=1    one JSON object per line: the latest ones, then new ones
 *
 * ?since= and ?until= choose a period instead of the latest EVENTS_SHOWN events. ?mesh=true lists
 * the events of all nodes, which each node serves at /api/v1/journal. Each event then has a field
 * "at" with the name of the node that recorded it.
 *
 * If the journal drops an event before a follower has read it, the stream ends with the line
 * {"event": "events.cut", "lost": N, ...}. If the stream ends with "events.moved", a new process
 * has taken over, and the client should repeat its request. */

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/gather.h"
#include "mesh/node/api/params.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/journal.h"
#include "mesh/node/node.h"

#define EVENTS_SHOWN 256

struct choice {
    struct period period;
    uint64_t first; /* the number of the first line of the journal to send */
    bool names_node;
};

struct follower {
    struct admin_stream stream;
    struct journal_follower news;
    const struct node *node;
    struct journal *journal;
    uint64_t since_ms;
};

static void
end(struct follower *f, const char *event, const char *why)
{
    GS_BUF_LOCAL(out, 512);

    struct json_out j = { &out };
    json_obj(&j);
    json_kdouble(&j, "time", (double)gs_clock_wall_ms() / 1000);
    json_kstr(&j, "event", event);
    json_kstr(&j, "why", why);
    if (f->news.lost > 0)
        json_ku64(&j, "lost", f->news.lost);
    json_obj_end(&j);
    (void)gs_buf_put(&out, "\n", 1);
    admin_stream_write(&f->stream, gs_buf_slice(&out));
    journal_unfollow(&f->news);
    admin_stream_end(&f->stream);
    gs_free(f);
}

static void
push(struct follower *f)
{
    struct journal_line line;

    if (f->news.lost > 0) {
        end(f, "events.cut", "this reader was too slow");
        return;
    }
    while (admin_stream_room(&f->stream) && journal_next(f->journal, &f->news.at, &line)) {
        if (line.time_ms < f->since_ms)
            continue;
        admin_stream_write(&f->stream, line.json);
        admin_stream_write(&f->stream, GS_SLICE("\n"));
    }
}

static void
on_told(struct journal_follower *news)
{
    push(GS_CONTAINER(news, struct follower, news));
}

static void
on_room(struct admin_stream *s)
{
    push(GS_CONTAINER(s, struct follower, stream));
}

static void
on_gone(struct admin_stream *s)
{
    struct follower *f = GS_CONTAINER(s, struct follower, stream);

    journal_unfollow(&f->news);
    gs_free(f);
}

static void
on_stop(struct admin_stream *s)
{
    struct follower *f = GS_CONTAINER(s, struct follower, stream);

    if (f->node->duty == NODE_RETIRED)
        end(f, "events.moved", "a new process has taken over");
    else
        end(f, "events.end", "the node stops");
}

static void
follow(struct node *n, struct admin_call *c, const struct choice *k)
{
    struct follower *f = gs_zalloc(sizeof(*f));

    f->stream = (struct admin_stream){ .resume = on_room, .gone = on_gone, .stop = on_stop };
    f->news.on_line = on_told;
    f->node = n;
    f->journal = n->journal;
    f->news.at = k->first;
    f->since_ms = k->period.since_ms;
    if (!admin_stream_begin(c, "application/x-ndjson", &f->stream)) {
        gs_free(f);
        return;
    }
    journal_follow(n->journal, &f->news);
    push(f);
}

static bool
read_choice(const struct node *n, struct admin_call *c, const struct admin_request *r,
            struct choice *out)
{
    struct journal_line line;

    *out = (struct choice){ { 0, UINT64_MAX } };
    if (!params_period(c, r, &out->period) || !params_switch(c, r, "mesh", &out->names_node))
        return false;
    if (out->period.since_ms == 0 && out->period.until_ms == UINT64_MAX)
        out->first = journal_latest(n->journal, EVENTS_SHOWN);
    for (uint64_t at = out->first;
         journal_next(n->journal, &at, &line) && line.time_ms < out->period.since_ms;)
        out->first = at;
    return true;
}

static void
write_events(struct node *n, void *arg, struct json_out *j)
{
    const struct choice *k = arg;
    struct journal_line line;

    for (uint64_t at = k->first; journal_next(n->journal, &at, &line);) {
        if (line.time_ms < k->period.since_ms || line.time_ms >= k->period.until_ms)
            continue;
        json_raw(j, gs_slice_head(line.json, line.json.len - k->names_node));
        /* The event was written without its closing brace, so that "at" can be added. Node names
         * need no escapes. */
        if (k->names_node)
            (void)gs_buf_printf(j->out, ",\"at\":\"%s\"}", n->config->node);
    }
}

void
api_journal(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct choice k;

    if (read_choice(n, c, r, &k))
        gather_reply(n, c, &(struct gather){ .list = "events", .local = write_events, .arg = &k });
}

void
api_events(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct choice k;
    struct gather g = { "events", gather_path(r, "journal?"), write_events, .arg = &k,
                        .node_key = "at" };
    struct gs_slice value;

    if (!read_choice(n, c, r, &k))
        return;
    g.since_ms = gather_since(k.period.since_ms);
    if (admin_query(r, "follow", &value) && !gs_slice_eq(value, GS_SLICE("0")))
        follow(n, c, &k);
    else if (k.names_node)
        gather_start(n, c, &g);
    else
        gather_reply(n, c, &g);
}
