/* status.c - serves /live and /ready, and reports the version and the configuration of the node. */
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/metrics.h"
#include "mesh/node/api/params.h"
#include "mesh/node/api/server.h"
#include "mesh/node/host/build_text.h"
#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/node.h"
#include "mesh/node/reload.h"

static void
reply_text(struct admin_call *c, unsigned status, const char *text)
{
    struct gs_buf out = { .max = 256 };

    gs_buf_put_str(&out, text);
    admin_reply(c, status, "text/plain; charset=utf-8", &out);
}

void
api_live(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    (void)n; /* if this handler runs, the control loop is alive */
    reply_text(c, 200, "live\n");
}

/* Has the node's own certificate expired? The certificate of a service does not count for
 * readiness, because the other services still work without it. */
static bool
has_expired(const struct identity *i)
{
    struct credentials_info own;

    return i->issued && credentials_leaf(i->issued, 0, &own) &&
           own.not_after_ms <= gs_clock_wall_ms();
}

const char *
status_why_not_ready(const struct node *n)
{
    if (gs_fsm_is(&n->phase, NODE_DRAINING))
        return "draining\n";
    if (!identity_is_ready(n->identity))
        return "not ready: the Workload API has issued no certificate yet\n";
    if (has_expired(n->identity))
        return "not ready: the certificate of this node has expired\n";
    if (identity_is_locked_out(n->identity))
        return "not ready: the full nodes refuse this node; see gossamer check\n";
    if (gs_fsm_is(&n->phase, NODE_NOT_READY))
        return "closed: the routing policy was not received yet\n";
    return n->collisions.id_lost ? "closed: this node is a clone and needs a new id\n" : NULL;
}

void
api_ready(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    const char *why = status_why_not_ready(n);

    reply_text(c, why ? 503 : 200, why ? why : "ready\n");
}

void
api_version(struct node *n GS_UNUSED, struct admin_call *c, const struct admin_request *r)
{
    struct json_out *j = admin_json(c);

    build_json(j);
    if (r->is_viewer)
        json_kbool(j, "viewer", true);
    admin_json_send(c);
}

void
api_config(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct json_out *j = admin_json(c);

    config_show_json(n->config, j);
    json_kstr(j, "file", n->config->file);
    json_key(j, "reload");
    node_reload_json(n->reload, j);
    admin_json_send(c);
}

struct reloading {
    struct node *node;
    struct admin_call *call;
};

static void
on_reloaded(void *arg, bool has_run)
{
    struct reloading *r = arg;

    if (has_run) {
        struct json_out *j = admin_json(r->call);

        json_kstr(j, "file", r->node->config->file);
        json_key(j, "reload");
        node_reload_json(r->node->reload, j);
        admin_json_send(r->call);
    } else {
        admin_error(r->call, 503, "GS0503", "start it again", "node %s is stopping",
                    r->node->config->node);
    }
    gs_free(r);
}

void
api_reload(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct reloading *reloading;

    if (!params_known(c, r, NULL, 0))
        return;
    reloading = gs_alloc(sizeof(*reloading));
    *reloading = (struct reloading){ n, c };
    node_reload_then(n->reload, on_reloaded, reloading);
}
