/* check.c - runs the node's part of `gossamer check`. It fetches a copy of the gossip thread's
 * state, and then starts several tests at once. When all have ended, the other files of this
 * folder write their findings into the response.
 *
 *     GET /api/v1/check ─▶ this node ─┬▶ tests the ports of the other nodes
 *                                     ├▶ GET /api/v1/ports: a few nodes test this node's ports
 *                                     ├▶ GET /api/v1/report: the overview (../overview/)
 *                                     └▶ GET /api/v1/digest on the other nodes
 *                       ◀─ {"check": [findings], "node", "ready", "version", "commit"}
 *
 * The response to /api/v1/digest has "digest", a hash of the policy that the responding node routes
 * by. If the digests differ, a change may still be spreading, so the nodes are asked again, up to
 * TRIES_MAX times in all.
 *
 * Unless a limited node asks, that response also names problems that the responding node sees.
 * "refused" and "overflowed" have the callers that it refuses. "troubled" may lead to a second
 * question (check_recent.c). "stray_cards" has the services whose A2A agent card names a host that
 * bypasses the mesh. "doubtful" has the objects that may have been deleted while it was away.
 * "mesh_targets" is about the services that it shares (check_holders.c). */
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/limits/http.h>

#include "mesh/node/api/check/check_parts.h"
#include "mesh/node/api/overview/overview.h"
#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/node/host/advertise.h"
#include "mesh/node/host/build_text.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/core_view.h"
#include "mesh/node/peers/ports.h"
#include "mesh/node/peers/survey.h"

#define DIGEST_WAIT_MS 1000
#define TRIES_MAX 3
#define TRY_AGAIN_MS 200
/* The number of other nodes that test this node's ports. The gossip port accepts only a limited
 * number of TCP connections, so tests from all nodes at once would push out those that gossip
 * needs. */
#define WAYS_BACK 3

struct checking {
    struct core_view view;
    struct node *node;
    struct admin_call *admin;
    struct check_answers found;
    unsigned parts_open; /* how many of the tests in `found` are still running */
    struct gs_timer again;
    unsigned tries;
};

static void
respond(struct checking *k)
{
    const struct node *n = k->node;
    struct check_lines lines;
    struct json_out *j = admin_json(k->admin);
    size_t limited;
    bool is_banned, wrong_key;

    json_karr(j, "check");
    lines = (struct check_lines){ .j = j };
    is_banned = check_ban_put(&lines, n);
    wrong_key = is_banned || check_key_put(&lines, n, &k->view, k->found.ports);
    if (!is_banned)
        check_network_put(&lines, n, &k->found);
    check_node_put(&lines, n);
    check_traffic_put(&lines, n, &k->found);
    check_endpoints_put(&lines, k->found.overview);
    check_limits_put(&lines, n);
    check_elsewhere_put(&lines, k->found.overview);
    check_holders_put(&lines, n, k->found.digests);
    if (!wrong_key)
        check_alone_put(&lines, n, &k->view, k->found.ports);
    check_membership_put(&lines, n, &k->view);
    check_mesh_put(&lines, n, &k->view);
    limited = check_invites_put(&lines, n, &k->view);
    check_caps_put(&lines, n, &k->view);
    check_policy_put(&lines, n, &k->found);
    json_arr_end(j);
    json_kstr(j, "node", n->config->node);
    json_kstr(j, "file", n->config->file);
    json_kbool(j, "ready", gs_fsm_is(&n->phase, NODE_READY));
    json_ku64(j, "limited_nodes", limited);
    json_kstr(j, "identity", config_identity_name(n->config->identity.mode));
    json_kstr(j, "version", build_version());
    json_kstr(j, "commit", build_commit());
    admin_json_send(k->admin);
    core_view_fini(&k->view);
    survey_free(k->found.digests);
    survey_free(k->found.ways_back);
    survey_free(k->found.calls);
    overview_free(k->found.overview);
    ports_free(k->found.ports);
    gs_free(k);
}

static void
on_part(void *arg)
{
    struct checking *k = arg;

    if (--k->parts_open == 0)
        respond(k);
}

static void
on_overview(void *arg, struct overview *o, struct json_out *j GS_UNUSED)
{
    ((struct checking *)arg)->found.overview = o;
    on_part(arg);
}

static struct survey *
ask_site(struct checking *k, const char *path, void (*done)(void *arg))
{
    return survey_start(&k->node->peers, &(struct survey_options){ .path = path,
                                                                   .wait_ms = DIGEST_WAIT_MS,
                                                                   .only_own_site = true,
                                                                   .done = done,
                                                                   .arg = k });
}

static void
ask_calls(struct checking *k)
{
    GS_BUF_LOCAL(path, PEER_QUERY_SMALL_BYTES);

    (void)gs_buf_put_str(&path, "/api/v1/digest?calls=");
    if (check_recent_choose(k->node, k->found.digests, &k->found.troubled, &path))
        k->found.calls = ask_site(k, gs_buf_cstr(&path), on_part);
    else
        on_part(k);
}

static void
on_digests(void *arg)
{
    struct checking *k = arg;

    if (++k->tries < TRIES_MAX && !gs_fsm_is(&k->node->phase, NODE_DRAINING) &&
        check_differing(k->node, k->found.digests) > 0)
        gs_loop_arm(k->node->loop, &k->again, TRY_AGAIN_MS);
    else
        ask_calls(k);
}

static void
ask_digests(struct gs_timer *t)
{
    struct checking *k = GS_CONTAINER(t, struct checking, again);

    survey_free(k->found.digests);
    k->found.digests = ask_site(k, "/api/v1/digest", on_digests);
}

static void
on_view(struct core_view *v)
{
    struct checking *k = GS_CONTAINER(v, struct checking, view);
    struct node *n = k->node;
    char path[32 + GS_ID_TEXT], id[GS_ID_TEXT];
    const struct survey_options back = { .path = path,
                                         .wait_ms = PORTS_WAIT_MS + 500,
                                         .nodes_max = WAYS_BACK,
                                         .done = on_part,
                                         .arg = k };
    uint16_t inbound[2];
    bool is_known = n->proxy && advertise_seed_ports(n->config, inbound) == 1;
    const struct ports_options ports = { .inbound_port = is_known ? inbound[0] : 0,
                                         .done = on_part,
                                         .arg = k };

    (void)snprintf(path, sizeof(path), "/api/v1/ports?node=%s", gs_id_text(&n->id, id));
    k->parts_open = 4;
    k->parts_open += features_refresh(n, on_part, k);
    overview_gather(n, NULL,
                    &(struct report_question){ REPORT_ENDPOINTS | REPORT_CALLS | REPORT_FINDINGS,
                                               GS_SLICE(""), GS_SLICE(""),
                                               period_recent(gs_clock_wall_ms(), 60) },
                    false, on_overview, k);
    k->found.ports = ports_start(&n->peers, &ports);
    k->found.ways_back = survey_start(&n->peers, &back);
    ask_digests(&k->again);
}

void
api_check(struct node *n, struct admin_call *c, const struct admin_request *r GS_UNUSED)
{
    struct checking *k = gs_zalloc(sizeof(*k));

    k->node = n;
    k->admin = c;
    gs_timer_init(&k->again, ask_digests);
    core_view_get(&n->peers, &k->view, on_view);
}

static void
send_calls(const struct node *n, struct admin_call *c, struct gs_slice services)
{
    GS_BUF_LOCAL(calls, PEER_QUERY_SMALL_BYTES);

    check_recent_write_calls(n, services, &calls);
    json_kstr(admin_json(c), "calls", gs_buf_cstr(&calls));
    admin_json_send(c);
}

void
api_digest(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct check_names cards = { 0 }, doubtful = { 0 };
    struct check_names refusals[CHECK_RESULTS] = { 0 };
    char digest[CHECK_DIGEST_TEXT];
    struct gs_slice services;
    struct json_out *j;

    if (!r->limited && admin_query(r, "calls", &services)) {
        send_calls(n, c, services);
        return;
    }
    check_digest(n, digest);
    if (!r->limited) {
        check_find_refusals(n, refusals);
        check_find_stray_cards(n, &cards);
        check_find_doubtful(n, &doubtful);
    }
    j = admin_json(c);
    json_kstr(j, "digest", digest);
    json_kstr(j, "refused", check_names_text(&refusals[CHECK_WARNING]));
    json_kstr(j, "overflowed", check_names_text(&refusals[CHECK_ERROR]));
    if (!r->limited) {
        check_recent_put_troubled(n, j);
        check_holders_write(n, j);
    }
    json_kstr(j, "stray_cards", check_names_text(&cards));
    json_kstr(j, "doubtful", check_names_text(&doubtful));
    admin_json_send(c);
}
