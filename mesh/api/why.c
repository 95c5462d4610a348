/* why.c - reports what happened to requests that failed, were retried or were slow, and serves
 * `gossamer tap`. Each node keeps its own records, and the node that is asked gathers them from all
 * nodes.
 *
 *     GET /api/v1/why[?id=&since=&until=&service=&namespace=]  {"why": [...], "missing"}
 *     GET /api/v1/requests[?...]                               {"why": [...]}: of this node
 *     GET /api/v1/why?slow=true&..., requests?slow=true&...    the same for the slowest requests
 *
 * id: a request id or a trace id, or its beginning. It finds slow requests, too.
 *
 *     GET /api/v1/tap?id=N[&service=&namespace=&caller=&method=&path=&status=&headers=]
 *                                  {"tap": [...], "missing"}: all requests since the last call
 *     GET /api/v1/tapped?...       the same of this node */
#include <gossamer/base/json_out.h>
#include <gossamer/proxy.h>

#include "mesh/api/gather.h"
#include "mesh/api/params.h"
#include "mesh/config/config.h"
#include "mesh/history/recorder.h"
#include "mesh/node/node.h"

static struct gs_slice
asked_id(const struct admin_request *r)
{
    struct gs_slice id;

    return admin_query(r, "id", &id) ? id : GS_SLICE("");
}

static bool
read_filter(struct admin_call *c, const struct admin_request *r, struct examples_filter *f)
{
    struct period p = { 0, UINT64_MAX };

    if (!params_period(c, r, &p))
        return false;
    *f = (struct examples_filter){ p.since_ms, p.until_ms, asked_id(r) };
    (void)admin_query(r, "namespace", &f->ns);
    (void)admin_query(r, "service", &f->service);
    return params_switch(c, r, "slow", &f->is_slow);
}

static void
write_requests(struct node *n, void *filter, struct json_out *j)
{
    examples_write(recorder_examples(n->recorder), filter, j);
}

void
api_requests(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct examples_filter f;

    if (read_filter(c, r, &f))
        gather_reply(n, c, &(struct gather){ .list = "why", .local = write_requests, .arg = &f });
}

void
api_why(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct examples_filter f;

    if (!read_filter(c, r, &f))
        return;
    gather_start(n, c,
                 &(struct gather){ .list = "why",
                                   .path = gather_path(r, "requests?"),
                                   .local = write_requests,
                                   .arg = &f,
                                   .node_key = "at" });
}

/* Nodes of version 0.4.0 ask for the slowest requests under this route, with slow=true. */
void
api_slowest(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    api_requests(n, c, r);
}

/* ---- tap ---- */

struct tap_request {
    uint64_t id;
    struct tap_filter filter;
};

/* Copies a parameter into `out`, if it is given. Returns false if it is too long. */
static bool
read_text(const struct admin_request *r, const char *name, char *out, size_t size)
{
    struct gs_slice value;

    return !admin_query(r, name, &value) ||
           (size_t)snprintf(out, size, "%.*s", GS_SLICE_FMT(value)) < size;
}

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
