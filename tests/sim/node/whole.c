/* whole.c - runs each node of mesh.h as a whole process. */
#include "tests/sim/node/whole.h"

#include <signal.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>
#include <gossamer/base/log.h>

#include "mesh/node/identity/identity.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"

#define SEEDS_MAX 32

struct killed { /* a killed node whose memory is not freed yet */
    struct node node;
    struct process *process;
};

/* ---- the configuration ---- */

static const char *
at_port(const struct node *n, uint16_t port, char out[GS_ADDR_TEXT])
{
    struct gs_addr a = n->mesh->setup.join ? (struct gs_addr){ .family = 4 } : n->machine->address;

    a.port = port;
    return gs_addr_text(&a, out);
}

static void
put_instances(const struct node *n, struct gs_buf *out)
{
    char text[GS_ADDR_TEXT];

    for (uint32_t i = 0; i < n->mesh->instance_count; i++) {
        const struct instance *at = &n->mesh->instances[i];

        if (at->machine != n->machine || !at->listed)
            continue;
        gs_buf_printf(out,
                      "  - { address: '%s', labels: { version: v%u%s%s }, "
                      "health: { interval: 500ms%s }",
                      gs_addr_text(&at->address, text), at->version,
                      at->template ? ", pod-template-hash: " : "", at->template ?: "",
                      n->mesh->setup.http_checks ? ", http: /healthz" : "");
        if (at->slots > 0)
            gs_buf_printf(out, ", slots: %u", at->slots);
        if (at->models)
            gs_buf_printf(out, ", models: %s", at->models);
        gs_buf_put_str(out, " }\n");
    }
}

static bool
hosts_any(const struct node *n)
{
    for (uint32_t i = 0; i < n->mesh->instance_count; i++) {
        if (n->mesh->instances[i].machine == n->machine && n->mesh->instances[i].listed)
            return true;
    }
    return false;
}

static const char *
identity_of(const struct node *n)
{
    const struct setup *s = &n->mesh->setup;

    if (n->identity || s->identity)
        return n->identity ? n->identity : s->identity;
    if (s->limited > 0)
        return "mode: mesh";
    /* --seed 1 has TLS either way */
    return (s->mostly_tls ? s->seed % 4 != 1 : s->seed % 4 == 2) ? "mode: mesh" : "mode: off";
}

static uint32_t
full_nodes(const struct mesh *m)
{
    return m->node_count - m->setup.limited;
}

void
whole_invite(const struct node *n, const uint8_t *key, const char *terms)
{
    struct gs_buf text;
    struct terms t;

    GS_ASSERT(terms_read(gs_slice_str(terms), &t, NULL) == GS_E_OK);
    gs_buf_init(&text, 65536);
    invites_write(key, &t, &text);
    disk_put(n->machine, WHOLE_KEY_FILE, gs_buf_slice(&text));
    gs_buf_fini(&text);
}

static void
write_key_file(const struct node *n)
{
    const struct mesh *m = n->mesh;
    char terms[64];

    (void)snprintf(terms, sizeof(terms), "n%u 1 default/tools", n->machine->index);
    if (n->terms || n->machine->index >= full_nodes(m))
        whole_invite(n, (const uint8_t *)WHOLE_KEY, n->terms ? n->terms : terms);
    else
        disk_put(n->machine, WHOLE_KEY_FILE,
                 GS_SLICE("MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\n"));
}

/* An invite sets the name of a group's node. */
void
whole_put_config(const struct node *n, struct gs_buf *out)
{
    const struct snapshot_settings *t = &n->mesh->setup.timeouts;
    char text[4][GS_ADDR_TEXT], forward[128] = "", buffer[32] = "";

    if (n->mesh->setup.forwards)
        (void)snprintf(forward, sizeof(forward), "{ listen: '%s', to: 'tools:80', remote: true }",
                       at_port(n, 4141, text[0]));
    if (t->buffer_mb > 0)
        (void)snprintf(buffer, sizeof(buffer), ", buffer_mb: %u", (unsigned)t->buffer_mb);
    if (!n->terms)
        gs_buf_printf(out, "node: n%u\n", n->machine->index);
    gs_buf_printf(out,
                  "state_dir: /var/lib/gossamer\n"
                  "proxy: { outbound: '%s', inbound: '%s', forward: [%s]%s, workers: %u }\n"
                  "admin: { listen: '%s', socket: " PROCESS_SOCKET " }\n"
                  "timeouts: { response: %llums, takeover: %llums }\n"
                  "gossip:\n%s  bind: '%s'\n  join:\n",
                  at_port(n, 4140, text[0]), at_port(n, 4143 + n->inbound_shift, text[1]), forward,
                  buffer, n->mesh->setup.workers ?: 1, at_port(n, 4191, text[2]),
                  (unsigned long long)t->response_ms, (unsigned long long)n->takeover_ms,
                  n->mesh->keeps_key ? "" : "  key_file: " WHOLE_KEY_FILE "\n",
                  at_port(n, 4190, text[3]));
    for (uint32_t i = 0; i < n->mesh->lost_seeds; i++)
        gs_buf_printf(out, "  - '10.0.0.%u:4190'\n", 200 + i);
    if (n->mesh->setup.join)
        gs_buf_printf(out, "  - %s\n", n->mesh->setup.join);
    for (uint32_t i = 0; !n->mesh->setup.join && i < full_nodes(n->mesh) && i < SEEDS_MAX; i++) {
        if (!n->mesh->setup.invites || !n->mesh->setup.invites[i])
            gs_buf_printf(out, "  - '%s'\n", at_port(&n->mesh->nodes[i], 4190, text[0]));
    }
    gs_buf_printf(out, "identity: { %s }\n", identity_of(n));
    if (n->mesh->setup.zones)
        gs_buf_printf(out, "zone: %s\n", n->mesh->setup.zones[n->machine->index]);
    if (n->mesh->setup.sites)
        gs_buf_printf(out, "site: %s\n", n->mesh->setup.sites[n->machine->index]);
    if (n->mesh->more_config)
        gs_buf_put_str(out, n->mesh->more_config);
    if (hosts_any(n) || n->mesh->setup.sites) {
        gs_buf_printf(out, "services:\n- name: tools\n  port: 80\n  protocol: %s\n%s%s",
                      workload_protocol_text(n->mesh->setup.protocol),
                      n->mesh->setup.sites ? "  export: true\n" : "",
                      hosts_any(n) ? "  instances:\n" : "");
        put_instances(n, out);
        gs_buf_put_str(out, n->mesh->more_services ? n->mesh->more_services : "");
    }
}

static void
write_config(const struct node *n)
{
    struct gs_buf out;

    gs_buf_init(&out, 65536);
    (n->mesh->setup.put_config ?: whole_put_config)(n, &out);
    disk_put(n->machine, PROCESS_CONFIG, gs_buf_slice(&out));
    if (disk_get(n->machine, WHOLE_KEY_FILE).len == 0)
        write_key_file(n);
    gs_buf_fini(&out);
}

/* ---- the program ---- */

static void start(struct node *n);
static void on_restart(void *arg);

static void
start_again(void *subject, uint64_t starts)
{
    struct node *n = subject;

    if (n->starts == starts && !n->process)
        start(n);
}

static void
use(struct node *n, struct process *p)
{
    struct process_parts parts = process_parts(p);

    n->process = p;
    n->loop = parts.loop;
    n->hub = parts.hub;
    n->trackers = parts.trackers;
    n->proxy = parts.proxy;
}

static void
start(struct node *n)
{
    struct gs_why why = { "" };
    struct process *p;

    if (!n->terms && n->mesh->setup.invites)
        n->terms = n->mesh->setup.invites[n->machine->index];
    if (!n->terms && n->machine->index >= full_nodes(n->mesh))
        n->terms = n->mesh->setup.terms;
    write_config(n);
    p = process_start(n->machine, &why);
    if (!p) { /* start again, like systemd */
        machine_trace(n->machine, NULL, "refuses", 0, 0);
        LOG_ERROR("node.refuses", "%s", why.text);
        machines_at(machines.now_ns + SECOND, start_again, n, n->starts);
        return;
    }
    use(n, p);
    process_on_end(p, on_restart, n); /* a clone stops by itself, to start again */
}

static void
publish(struct node *n)
{
    write_config(n);
    if (n->process)
        process_signal(n->process, SIGHUP);
}

static void
forget(struct node *n)
{
    n->process = NULL;
    n->loop = NULL;
    n->hub = NULL;
    n->trackers = NULL;
    n->proxy = NULL;
}

static void
killed_ended(void *arg)
{
    struct killed *g = arg;

    mesh_judge_rest(g->node.mesh, &g->node);
    process_free(g->process);
    g->node.mesh->dying--;
    gs_free(g);
}

static void
kill_it(struct node *n)
{
    struct killed *g = gs_zalloc(sizeof(*g));

    g->node = *n;
    g->process = n->process;
    n->mesh->dying++;
    process_on_end(g->process, killed_ended, g);
    process_kill_all(n->machine);
    forget(n);
}

/* ---- take-overs ---- */

struct sibling { /* a process that is not the main one of its node, yet or any more */
    struct node *node;
    struct process *process;
};

static void
sibling_ended(void *arg)
{
    struct sibling *s = arg;
    struct node copy = *s->node;

    use(&copy, s->process);
    if (copy.proxy)
        mesh_judge_rest(copy.mesh, &copy);
    process_free(s->process);
    copy.mesh->dying--;
    gs_free(s);
}

static void
on_taken_over(void *arg)
{
    struct sibling *s = arg;
    struct node *n = s->node;
    struct process *old = n->process;

    use(n, s->process);
    process_on_end(n->process, on_restart, n);
    s->process = old;
    process_on_end(old, sibling_ended, s);
}

struct process *
whole_take_over(struct node *n)
{
    struct sibling *s = gs_zalloc(sizeof(*s));

    machine_trace(n->machine, NULL, "take-over", 0, 0);
    write_config(n);
    n->mesh->dying++;
    s->node = n;
    s->process = process_take_over(n->machine, on_taken_over, s);
    GS_ASSERT(s->process);
    process_on_end(s->process, sibling_ended, s);
    return s->process;
}

const char *
whole_split(uint32_t v1, uint32_t v2)
{
    static char text[1024];

    (void)snprintf(text, sizeof(text),
                   "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
                   "metadata: { name: tools }\nspec:\n  host: tools\n  subsets:\n"
                   "  - { name: v1, labels: { version: v1 } }\n"
                   "  - { name: v2, labels: { version: v2 } }\n---\n"
                   "apiVersion: networking.istio.io/v1\nkind: VirtualService\n"
                   "metadata: { name: tools }\nspec:\n  hosts: [tools]\n  http:\n  - route:\n"
                   "    - { destination: { host: tools, subset: v1 }, weight: %u }\n"
                   "    - { destination: { host: tools, subset: v2 }, weight: %u }\n",
                   v1, v2);
    return text;
}

void
whole_use_policy(struct mesh *m, const char *policy)
{
    char yaml[1024];

    (void)snprintf(yaml, sizeof(yaml),
                   "apiVersion: networking.istio.io/v1\nkind: DestinationRule\n"
                   "metadata: { name: tools }\nspec: { host: tools, trafficPolicy: { %s } }\n",
                   policy);
    converge_within(m, 10 * SECOND);
    expect(m, apply(&m->nodes[0], yaml) == 200);
}

void
whole_publish(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    mesh_publish(m);
    mesh_run(m, 2 * SECOND);
}

static void
on_restart(void *arg)
{
    struct node *n = arg;

    mesh_judge_rest(n->mesh, n);
    process_free(n->process);
    forget(n);
    node_start(n);
}

void
whole_restart(struct node *n)
{
    process_on_end(n->process, on_restart, n);
    process_signal(n->process, SIGTERM);
}

static void
on_left(struct apply *a)
{
    gs_free(a);
}

void
whole_leave(struct node *n)
{
    struct apply *a = gs_zalloc(sizeof(*a));

    process_on_end(n->process, on_restart, n);
    a->done = on_left;
    operator_post(a, n, "/api/v1/leave", "");
}

static void
on_replaced(void *node)
{
    disk_lose(((struct node *)node)->machine);
    on_restart(node);
}

void
whole_replace(struct node *n)
{
    whole_leave(n);
    process_on_end(n->process, on_replaced, n);
}

void
whole_signal(struct node *n, int signum)
{
    process_signal(n->process, signum);
}

static void
on_stopped(void *arg)
{
    ((struct node *)arg)->drained = true;
}

static void
await_end(struct node *n)
{
    process_on_end(n->process, on_stopped, n);
    mesh_until(n->mesh, n->drained);
    GS_ASSERT(n->drained);
    mesh_judge_rest(n->mesh, n);
    process_free(n->process);
    forget(n);
}

static void
stop(struct node *n)
{
    process_signal(n->process, SIGTERM);
    await_end(n);
}

void
whole_leave_for_good(struct node *n)
{
    whole_leave(n);
    await_end(n);
}

const struct program whole_program = { start, publish, kill_it, stop };
