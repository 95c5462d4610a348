/* why.c - reports what happened to requests that failed, were retried or were slow, lists those
 * that are still open, and serves `gossamer tap`. Each node keeps its own records, and the node
 * that is asked gathers them from all nodes.
 *
 *     GET /api/v1/why[?id=&since=&until=&service=&namespace=]  {"why": [...], "missing"}
 *     GET /api/v1/requests[?...]                               {"why": [...]}: of this node
 *     GET /api/v1/why?slow=true&..., requests?slow=true&...    the same for the slowest requests
 *     GET /api/v1/why?open=true&..., open-requests?...         the same for those that are open
 *
 * id: a request id or a trace id, or its beginning. It finds slow and open requests, too.
 * overdue=true: of the open requests, list only those that are overdue. The list then also has the
 * services that are overloaded or fail at all instances, as overload_write() describes them.
 *
 *     GET /api/v1/tap?id=N[&service=&namespace=&caller=&method=&path=&status=&headers=]
 *                                  {"tap": [...], "missing"}: all requests since the last call
 *     GET /api/v1/tapped?...       the same of this node */
#include <gossamer/base/json_out.h>
#include <gossamer/limits/services.h>
#include <gossamer/proxy.h>

#include "mesh/node/api/gather.h"
#include "mesh/node/api/params.h"
#include "mesh/node/api/server_peers.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/recorder.h"
#include "mesh/node/node.h"
#include "mesh/node/overload.h"

#define TROUBLE_BYTES_MAX 8192

static struct gs_slice
asked_id(const struct admin_request *r)
{
    struct gs_slice id;

    return admin_query(r, "id", &id) ? id : GS_SLICE("");
}

/* Copies a parameter into `out`, if it is given. Returns false if it is too long. */
static bool
read_text(const struct admin_request *r, const char *name, char *out, size_t size)
{
    struct gs_slice value;

    return !admin_query(r, name, &value) ||
           (size_t)snprintf(out, size, "%.*s", GS_SLICE_FMT(value)) < size;
}

/* ---- why ---- */

struct question { /* in the arena of its call */
    struct node *node;
    struct admin_call *call;
    struct examples_filter filter;
    bool is_only_open, is_only_overdue;
    const char *path; /* what the other nodes are asked; NULL if another node asks this one */
    /* The workers' lists of open requests, or NULL if those are not wanted. */
    struct proxy_open *open;
    struct gs_timer poll;
    uint64_t until_ms;
    struct admin_turn turn;
};

static void
write_requests(struct node *n, void *arg, struct json_out *j)
{
    struct question *q = arg;

    if (!q->is_only_open)
        examples_write(recorder_examples(n->recorder), &q->filter, j);
    if (q->open)
        proxy_open_finish(q->open, j);
    if (q->is_only_overdue)
        overload_write(n, q->filter.ns, q->filter.service, TROUBLE_BYTES_MAX, j);
}

static void
respond(struct question *q)
{
    const struct gather g = { .list = "why",
                              .path = q->path,
                              .local = write_requests,
                              .arg = q,
                              .node_key = "at",
                              .minor_key = q->is_only_open ? "only_listens" : NULL,
                              .since_ms = q->is_only_open ? 0 : gather_since(q->filter.since_ms) };

    q->node->open_questions -= q->open != NULL;
    admin_on_left(q->call, NULL, NULL);
    if (q->path)
        gather_start(q->node, q->call, &g);
    else
        gather_reply(q->node, q->call, &g);
}

static void
on_turn(struct admin_turn *t)
{
    gs_list_remove(&t->link);
    respond(GS_CONTAINER(t, struct question, turn));
}

/* The response for another node is written in that node's turn, so that its time is counted. */
static void
on_poll(struct gs_timer *t)
{
    struct question *q = GS_CONTAINER(t, struct question, poll);

    if (!proxy_open_is_ready(q->open) && q->node->loop->now_ms < q->until_ms)
        gs_loop_arm(q->node->loop, t, 1);
    else if (q->path)
        respond(q);
    else
        admin_continue(q->call, &q->turn);
}

static void
on_left(void *arg)
{
    struct question *q = arg;

    gs_loop_disarm(q->node->loop, &q->poll);
    q->path = NULL;
    q->is_only_open = true; /* nobody reads the response, so skip the history */
    on_turn(&q->turn);
}

static void
ask_workers(struct question *q, const struct admin_request *r)
{
    struct tap_filter f = { .headers = false };

    if (!params_switch(q->call, r, "overdue", &f.only_overdue))
        return;
    q->is_only_overdue = f.only_overdue;
    (void)read_text(r, "id", f.id, sizeof(f.id)); /* its beginning is enough */
    if (!read_text(r, "service", f.service, sizeof(f.service)) ||
        !read_text(r, "namespace", f.ns, sizeof(f.ns))) {
        admin_error(q->call, 400, "GS0400", NULL, "a filter is too long");
        return;
    }
    /* Viewers leave the last place to operators. */
    if (q->node->open_questions + (r->is_viewer ? 1 : 0) >= OPEN_QUESTIONS_MAX) {
        admin_error(q->call, 503, "GS0503", "try again",
                    "too many clients ask for the open requests at once");
        return;
    }
    q->node->open_questions++;
    q->turn.run = on_turn;
    gs_list_init(&q->turn.link);
    q->open = proxy_open_ask(q->node->proxy, &f);
    q->until_ms = q->node->loop->now_ms + OPEN_WAIT_MS;
    gs_timer_init(&q->poll, on_poll);
    gs_loop_arm(q->node->loop, &q->poll, 1);
    admin_on_left(q->call, on_left, q);
}

/* `route` is the one that the other nodes are asked, or NULL to respond for this node alone. */
static void
ask(struct node *n, struct admin_call *c, const struct admin_request *r, const char *route,
    bool is_only_open)
{
    struct question *q = gs_arena_alloc(r->arena, sizeof(*q));
    struct period p = { 0, UINT64_MAX };
    bool is_slow = false, is_about_past;

    if (!params_period(c, r, &p) || !params_switch(c, r, "slow", &is_slow))
        return;
    is_about_past = is_slow || p.since_ms > 0 || p.until_ms < UINT64_MAX;
    *q = (struct question){ n,
                            c,
                            { p.since_ms, p.until_ms, asked_id(r), .is_slow = is_slow },
                            is_only_open,
                            .path = route ? gather_path(r, route) : NULL };
    (void)admin_query(r, "namespace", &q->filter.ns);
    (void)admin_query(r, "service", &q->filter.service);
    if (is_only_open && is_about_past)
        admin_error(c, 400, "GS0400", "remove slow, since and until",
                    "open requests are those of this moment");
    else if (is_only_open || (q->filter.id.len > 0 && !is_about_past))
        ask_workers(q, r);
    else
        respond(q);
}

void
api_requests(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    ask(n, c, r, NULL, false);
}

void
api_open_requests(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    ask(n, c, r, NULL, true);
}

void
api_why(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    bool is_open = false;

    if (params_switch(c, r, "open", &is_open))
        ask(n, c, r, is_open ? "open-requests?" : "requests?", is_open);
}

/* ---- tap ---- */

struct tap_request {
    uint64_t id;
    struct tap_filter filter;
};

/* Reads the parameters of a tap. Returns false after it has sent an error. */
static bool
read_tap(struct admin_call *c, const struct admin_request *r, struct tap_request *t)
{
    struct tap_filter *f = &t->filter;

    if (!gs_slice_to_u64(asked_id(r), &t->id)) {
        admin_error(c, 400, "GS0400", "choose a number, and use it for each read",
                    "a tap needs ?id=");
        return false;
    }
    if (!read_text(r, "status", f->status, sizeof(f->status)) ||
        (f->status[0] && strspn(f->status, "0123456789x") != 3)) {
        admin_error(c, 400, "GS0400", "write 503 or 5xx", "not a status");
        return false;
    }
    if (!read_text(r, "service", f->service, sizeof(f->service)) ||
        !read_text(r, "namespace", f->ns, sizeof(f->ns)) ||
        !read_text(r, "caller", f->caller, sizeof(f->caller)) ||
        !read_text(r, "method", f->method, sizeof(f->method)) ||
        !read_text(r, "path", f->path, sizeof(f->path))) {
        admin_error(c, 400, "GS0400", NULL, "a filter is too long");
        return false;
    }
    return params_switch(c, r, "headers", &f->headers);
}

static void
write_tapped(struct node *n, void *arg, struct json_out *j)
{
    const struct tap_request *t = arg;

    if (!n->proxy || proxy_tap(n->proxy, t->id, &t->filter, n->loop->now_ms, j) == GS_E_OK)
        return;
    json_obj(j);
    json_kstr(j, "at", n->config->node);
    json_kstr(j, "refused", "has too many taps");
    json_obj_end(j);
}

void
api_tapped(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct tap_request t = { 0 };

    if (read_tap(c, r, &t))
        gather_reply(n, c, &(struct gather){ .list = "tap", .local = write_tapped, .arg = &t });
}

void
api_tap(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct tap_request t = { 0 };

    if (read_tap(c, r, &t))
        gather_start(n, c,
                     &(struct gather){ .list = "tap",
                                       .path = gather_path(r, "tapped?"),
                                       .local = write_tapped,
                                       .arg = &t,
                                       .node_key = "at" });
}
