/* egress.c - destinations outside the mesh. Instances play them, under other names than that of
 * their service: 0.test is the machine of the first node. */
#include <string.h>

#include <gossamer/limits/requests.h>

#include "tests/sim/path/scenarios.h"

/* Send a request whose destination is a name and the port of an instance. */
static struct line *
send_to(struct mesh *m, const char *method, const char *target, const struct instance *i,
        const char *how)
{
    struct line *l = line_open(m, &m->nodes[0]);
    struct call *c = call_new(m, &(struct ask){ .method = method, .how = how });
    char text[256];

    (void)snprintf(text, sizeof(text), "%s %s:%u%s HTTP/1.1\r\nhost: x\r\nx-call: %llu\r\n\r\n",
                   method, target, i->address.port, strcmp(method, "CONNECT") == 0 ? "" : "/",
                   (unsigned long long)c->id);
    line_say(l, text);
    return l;
}

static unsigned
status_of(struct mesh *m, const char *method, const char *target, const struct instance *i)
{
    struct line *l = send_to(m, method, target, i, "ok");
    unsigned status;

    mesh_until(m, l->answers == 1);
    status = l->answer.status;
    line_close(l);
    return status;
}

/* A name with the address of the machine of an instance. */
static const char *
name_of(const struct instance *i)
{
    static const char *const names[] = { "http://0.test", "http://1.test", "http://2.test" };

    return names[i->machine->index];
}

static void
requests(struct mesh *m)
{
    const struct instance *i = &m->instances[0];
    uint16_t port = m->nodes[0].outbounds[0].port;

    expect(m, status_of(m, "GET", name_of(i), i) == 200);
    expect(m, status_of(m, "POST", name_of(i), i) == 200);
    expect(m, status_of(m, "GET", "http://x.test", i) == 404);
    expect(m, status_of(m, "GET", "http://nobody.mesh", i) == 404);
    expect(m, status_of(m, "GET", "http://no.name.server", i) == 503);
    expect(m, status_of(m, "GET", "http://0.test", &(struct instance){ .address.port = 1 }) == 503);
    expect(m,
           status_of(m, "GET", "http://0.test", &(struct instance){ .address.port = port }) == 508);
    expect(m, node_counters(&m->nodes[0]).egress_open == 0);
}

static void
connections_are_reused(struct mesh *m)
{
    const struct instance *i = &m->instances[0];

    for (int k = 0; k < 5; k++)
        expect(m, status_of(m, k % 2 ? "DELETE" : "GET", name_of(i), i) == 200);
    expect(m, i->accepted == 1 && !message_field(&m->last_request, "x-request-id").len);
    expect(m, status_of(m, "POST", name_of(i), i) == 200 && i->accepted == 2); /* not repeatable */
    expect(m, status_of(m, "GET", name_of(&m->instances[1]), &m->instances[1]) == 200);
    expect(m, m->instances[1].asked == 1);
}

/* One endpoint stands for all hosts, so the failures of one must not affect the others. */
static void
a_broken_host_harms_no_other(struct mesh *m)
{
    const struct instance *i = &m->instances[0];

    for (int k = 0; k < 4 * OUTLIER_ERRORS; k++)
        expect(m, status_of(m, "GET", "http://0.test", &(struct instance){ .address.port = 1 }) ==
                      503);
    expect(m, status_of(m, "GET", name_of(i), i) == 200);
    expect(m,
           node_counters(&m->nodes[0]).panics == 0 && node_counters(&m->nodes[0]).retries[0] == 0);
}

static void
metadata_is_refused(struct mesh *m)
{
    static const char *const hosts[] = {
        "http://169.254.169.254",      "http://[::ffff:a9fe:a9fe]",  "http://[fe80::1]",
        "http://[fd00:ec2::254]",      "http://100.100.100.200",     "http://[64:ff9b::a9fe:a9fe]",
        "http://192.0.0.192",          "http://[fd00:a9fe:a9fe::1]", "http://[fd00:100::100:200]",
        "http://[fd00:c1::a9fe:a9fe]", "http://[fd00:42::42]"
    };

    for (size_t i = 0; i < GS_COUNT(hosts); i++) {
        expect(m, status_of(m, "GET", hosts[i], m->instances) == 403);
        expect(m, status_of(m, "CONNECT", hosts[i] + strlen("http://"), m->instances) == 403);
    }
}

/* The first address refuses the connection. */
static void
the_next_address(struct mesh *m)
{
    const struct instance *i = &m->instances[0];

    expect(m, status_of(m, "GET", "http://0-1.test", i) == 200);
}

static void
a_tunnel(struct mesh *m)
{
    const struct instance *i = &m->instances[0];
    struct call *c = call_new(m, &(struct ask){ .how = "ok" });
    struct line *l = send_to(m, "CONNECT", name_of(i) + strlen("http://"), i, "ok");
    char text[128];

    mesh_until(m, l->heard > 0);
    expect(m, c->arrived == 0 && node_counters(&m->nodes[0]).egress_open == 1);
    message_init(&l->answer, true, false); /* the response to CONNECT has no end */
    (void)snprintf(text, sizeof(text), "GET / HTTP/1.1\r\nhost: any\r\nx-call: %llu\r\n\r\n",
                   (unsigned long long)c->id);
    line_say(l, text);
    mesh_until(m, l->answers == 1);
    expect(m, l->answer.status == 200 && c->arrived == 1);
    line_close(l);
    mesh_until(m, node_counters(&m->nodes[0]).egress_open == 0);
}

/* At each moment, from the lookup of the name to the end of the response. */
static void
the_client_leaves(struct mesh *m)
{
    const struct instance *i = &m->instances[0];

    for (uint64_t after = 0; after < 3 * MS; after += MS / 10) {
        struct line *l = send_to(m, "GET", name_of(i), i, "late:1");

        mesh_run(m, after);
        line_close(l);
    }
    mesh_run(m, 2 * SECOND);
    expect(m, node_counters(&m->nodes[0]).egress_open == 0);
}

/* So many requests wait for a host that does not respond that they could fill the queue. */
static void
a_dead_host_leaves_room_for_the_mesh(struct mesh *m)
{
    static struct line *lines[POOL_WAITERS_MAX];
    struct instance *dead = &m->instances[1];
    uint32_t refused = 0;

    dead->listed = false;
    mesh_publish(m);
    machines_cut(m->nodes[0].machine, dead->machine, true);
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        lines[i] = send_to(m, "GET", name_of(dead), dead, "ok");
        mesh_run(m, MS / 10);
    }
    mesh_run(m, 100 * MS);
    expect(m, get(m)->status == 200); /* it needs a new connection */
    for (size_t i = 0; i < GS_COUNT(lines); i++) {
        refused += lines[i]->answers == 1 && lines[i]->answer.status == 503;
        line_close(lines[i]);
    }
    expect(m, refused == POOL_WAITERS_MAX / 2);
    machines_cut(m->nodes[0].machine, dead->machine, false);
}

static void
it_is_denied(struct mesh *m)
{
    const struct instance *i = &m->instances[0];

    expect(m, status_of(m, "GET", name_of(i), i) == 403);
    expect(m, status_of(m, "CONNECT", name_of(i) + strlen("http://"), i) == 403);
    expect(m, status_of(m, "GET", "http://nobody.mesh", i) == 404);
    expect(m, get(m)->status == 200);
}

const struct scenario_of_path egress_scenarios[] = {
    { "egress.requests", requests },
    { "egress.connections_are_reused", connections_are_reused },
    { "egress.a_broken_host_harms_no_other", a_broken_host_harms_no_other },
    { "egress.metadata_is_refused", metadata_is_refused },
    { "egress.the_next_address", the_next_address, .where = ONLY_THERE },
    { "egress.a_tunnel", a_tunnel },
    { "egress.the_client_leaves", the_client_leaves },
    { "egress.a_dead_host_leaves_room_for_the_mesh", a_dead_host_leaves_room_for_the_mesh,
      .where = ONLY_THERE, .setup = { .timeouts = { .connect_ms = 10000, .drain_ms = 5000 } } },
    { "egress.it_is_denied", it_is_denied,
      .setup = { .timeouts = { .connect_ms = 1000, .drain_ms = 5000, .egress_denied = true } } },
    { NULL },
};
