/* check_network.c - finds ports that a firewall blocks between this node and the others. A firewall
 * may block only one direction, so this node tests the ports of the others, and also asks a few of
 * them to test its own:
 *
 *     node A ── GET /api/v1/ports?node=ID of A ──▶ node B
 *            ◀─ tests of A's three ports ─────────
 *            ◀─ {"inbound", "gossip_tcp", "gossip_udp", "full_size"}
 *
 * Each value is "open", "refused", "timed out" or "not tested". "full_size" tests whether the path
 * also carries packets of full size. */
#include "mesh/node/api/check/check_parts.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/node/host/advertise.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/ports.h"
#include "mesh/node/peers/survey.h"
#include "mesh/node/api/limited.h"

#define GROUP "network"
/* The most tests that run for other nodes at the same time. Limited nodes can use half of them. */
#define TESTS_MAX 64

static const char *const kind_keys[PORT_KINDS] = { "inbound", "gossip_tcp", "gossip_udp" };
static const char *const result_texts[PORT_RESULTS] = { "not tested", "open", "refused",
                                                        "timed out" };

/* ---- for another node ---- */

struct test {
    struct node *node;
    struct admin_call *call;
    struct ports *ports;
};

static void
on_tested(void *arg)
{
    struct test *t = arg;
    const struct ports_node *found = ports_at(t->ports, 0);
    struct json_out *j = admin_json(t->call);

    for (size_t k = 0; k < PORT_KINDS; k++)
        json_kstr(j, kind_keys[k], result_texts[found ? found->results[k] : PORT_UNTESTED]);
    json_kstr(j, "full_size", result_texts[found ? found->full_size : PORT_UNTESTED]);
    admin_json_send(t->call);
    t->node->port_tests--;
    ports_free(t->ports);
    gs_free(t);
}

void
api_ports(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice text;
    struct gs_id id;
    struct test *t;

    if (!admin_query(r, "node", &text) || gs_id_parse(&id, text) != GS_E_OK) {
        admin_error(c, 400, "GS0400", "?node=ID", "the id of the node is missing or invalid");
        return;
    }
    if (!limited_may_name(n, c, r, &id))
        return;
    if (n->port_tests >= (r->limited ? TESTS_MAX / 2 : TESTS_MAX)) {
        admin_error(c, 503, "GS0503", NULL, "too many tests are in progress");
        return;
    }
    n->port_tests++;
    t = gs_alloc(sizeof(*t));
    *t = (struct test){ .node = n, .call = c };
    t->ports = ports_start(
        &n->peers, &(struct ports_options){ .only = &id,
                                            .host = r->limited ? &r->limited->address : NULL,
                                            .done = on_tested,
                                            .arg = t });
}

/* ---- findings ---- */

/* Does the node with this id have a healthy instance, and so expect requests? Only then is a closed
 * inbound port an error, because a node that is stopping closes its port on purpose. */
static bool
has_healthy_instance(const struct node *n, const struct gs_id *id)
{
    const struct snapshot *root = snapshot_current(n->hub);

    SNAPSHOT_EACH_ENDPOINT(s, e, root) {
        if (!e->origin && e->tier == TIER_HEALTHY && gs_id_eq(e->local ? &n->id : &e->owner, id))
            return true;
    }
    return false;
}

struct path {
    struct gs_slice from; /* the node that made the test */
    const struct ports_node *to;
    bool runs; /* the process of node `to` is known to be running */
};

static void
put_path(struct check_lines *l, const struct node *n, const struct path *p)
{
    const struct ports_node *to = p->to;
    const enum port_result *r = to->results;
    bool runs = p->runs || r[PORT_GOSSIP_UDP] == PORT_OPEN;
    bool fails = runs && r[PORT_INBOUND] > PORT_OPEN && has_healthy_instance(n, &to->id);
    struct check_names found = { .count = 0 }, ports = { .count = 0 };
    char host[GS_ADDR_TEXT], hint[256];
    const char *cause = "";

    for (size_t k = 0; k < PORT_KINDS; k++) {
        const char *protocol = k == PORT_GOSSIP_UDP ? "udp" : "tcp";

        if (r[k] <= PORT_OPEN)
            continue;
        check_names_add(&ports, "%u/%s", to->addresses[k].port, protocol);
        check_names_add(&found, "%u/%s (%s)", to->addresses[k].port, protocol,
                        k == PORT_GOSSIP_UDP ? "no response" : result_texts[r[k]]);
    }
    if (to->full_size == PORT_SILENT && r[PORT_GOSSIP_UDP] == PORT_OPEN)
        check_put(l, GROUP, "mtu", CHECK_ERROR,
                  "lower the MTU of both interfaces to that of the path, or let ICMP pass; find it "
                  "with ping -M do -s SIZE",
                  "small packets from %.*s reach %s, but those of full size do not: the path has a "
                  "smaller MTU. Large requests and responses hang",
                  GS_SLICE_FMT(p->from), to->name);
    if (found.count == 0)
        return;
    if (fails)
        cause = ". Requests cannot reach the instances there";
    else if (!runs && r[PORT_GOSSIP_TCP] == PORT_OPEN)
        cause = ". Either a firewall blocks that, or the node hangs or has another key";
    else if (!runs && r[PORT_INBOUND] != PORT_OPEN)
        cause = ". Either the node is down, or a firewall blocks it";
    (void)gs_addr_text(&to->addresses[PORT_GOSSIP_UDP], host);
    *strrchr(host, ':') = '\0';
    (void)snprintf(hint, sizeof(hint), "%sallow %.40s between the nodes, in both directions%s",
                   runs ? "" : "make sure that gossamer runs there, and ", ports.text,
                   runs || to->name[0] ? "" : "; or remove it from gossip.join");
    check_put(l, GROUP, "ports", fails ? CHECK_ERROR : CHECK_WARNING, hint,
              "%.*s cannot reach %s at %s on %s%s", GS_SLICE_FMT(p->from),
              to->name[0] ? to->name : "the node of gossip.join", host, found.text, cause);
}

static void
put_way_back(struct check_lines *l, const struct node *n, const struct survey_answer *a)
{
    struct ports_node self = {
        .id = n->id, .addresses = { advertise_inbound(n->config), n->gossip_addr, n->gossip_addr }
    };
    char text[CHECK_FIELD_TEXT];

    (void)snprintf(self.name, sizeof(self.name), "%s", n->config->node);
    for (size_t k = 0; k < PORT_KINDS; k++) {
        check_read_field(a, kind_keys[k], text);
        for (unsigned r = 0; r < PORT_RESULTS; r++) {
            if (strcmp(text, result_texts[r]) == 0)
                self.results[k] = (enum port_result)r;
        }
    }
    check_read_field(a, "full_size", text);
    if (strcmp(text, result_texts[PORT_SILENT]) == 0)
        self.full_size = PORT_SILENT;
    put_path(l, n, &(struct path){ a->node, &self, true });
}

static bool
has_responded(const struct survey *digests, const struct gs_id *id)
{
    struct survey_answer a;

    for (size_t at = 0; survey_next(digests, &at, &a);) {
        if (gs_id_eq(&a.id, id))
            return a.status == 200;
    }
    return false;
}

static bool
is_gone(const struct ports_node *n)
{
    return n->is_dead && n->results[PORT_INBOUND] != PORT_OPEN &&
           n->results[PORT_GOSSIP_TCP] != PORT_OPEN && n->results[PORT_GOSSIP_UDP] != PORT_OPEN;
}

void
check_network_put(struct check_lines *l, const struct node *n, const struct check_answers *found)
{
    size_t before = l->errors + l->warnings;
    struct check_names gone = { .count = 0 };
    const struct ports_node *to;
    struct survey_answer a;

    for (size_t at = 0; survey_next(found->ways_back, &at, &a);)
        put_way_back(l, n, &a);
    for (size_t i = 0; (to = ports_at(found->ports, i)); i++) {
        if (is_gone(to))
            check_names_add(&gone, "%s", to->name);
    }
    for (size_t i = 0; (to = ports_at(found->ports, i)); i++) {
        if (gone.count == 1 || !is_gone(to))
            put_path(l, n,
                     &(struct path){ gs_slice_str(n->config->node), to,
                                     has_responded(found->digests, &to->id) });
    }
    /* Several dead nodes share one finding, because an autoscaling group leaves many behind. */
    if (gone.count > 1)
        check_put(l, GROUP, "ports", CHECK_WARNING,
                  "if they still run, allow the ports of gossamer between the nodes",
                  "%s cannot reach any port of the dead nodes %s", n->config->node,
                  check_names_text(&gone));
    if (l->errors + l->warnings == before && ports_at(found->ports, 0))
        check_put(l, GROUP, "ports", CHECK_OK, NULL, "the ports of the other nodes can be reached");
}

bool
check_is_cut_off(const struct ports *ports, const struct gs_id *id)
{
    const struct ports_node *to;

    for (size_t i = 0; (to = ports_at(ports, i)); i++) {
        if (gs_id_eq(&to->id, id))
            return to->results[PORT_INBOUND] > PORT_OPEN;
    }
    return false;
}
