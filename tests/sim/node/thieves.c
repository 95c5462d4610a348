/* thieves.c - operators make, renew and ban invites, and thieves copy their files. Meanwhile the
 * network splits, nodes restart, and the mesh key is rotated. Start reading at play_round().
 *
 * The scenario keeps the truth, which follows only from the operators' commands and from the files
 * that each machine has started with. It has two bounds, because the manual leaves some races open:
 * what a machine may do at most, and what it must be able to do. Each round ends with a whole
 * network, and judge() then compares all full nodes with both bounds. */
#include <stdarg.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/gossip.h>

#include "tests/sim/node/limited.h"
#include "tests/sim/node/server.h"

#define FULL 3 /* the first nodes; at each further address, one limited machine follows another */
#define NODES 7
#define STOLEN NODES /* one more machine, which is a full node until it is banned */
#define ROUNDS 2
#define FILES_MAX 64 /* a set of invites is a uint64_t */
#define SERVICES 3   /* s0, s1 and s2 */
#define SKEW_S 2     /* the clock of a full node is wrong by at most this */
#define SETTLE_NS (120 * SECOND)
#define FORMER_KEY_NS (600 * SECOND) /* for so long, a plain rotation accepts the former key */
#define NEVER (UINT64_MAX / 2)
#define BIT(n) (UINT64_C(1) << (n))

static const char *const names[] = { "agents", "workers", "solo", "batch", "spare" };
static const char *const services[SERVICES] = { "default/s0", "default/s1", "default/s2" };
enum { SOLO = 2 };

struct file { /* of an invite */
    char text[1024];
    uint32_t name, nodes, services; /* an index into `names`; a number; a bit for each */
    uint32_t side;
    bool has_key_of_side; /* it was made during a partition, after a rotation on its side */
    uint64_t expires_ns;
};

struct host {
    uint32_t side;
    const struct file *file; /* NULL: a full node, or no machine */
    uint64_t shown;          /* the invites that it has ever started with */
    uint64_t held;           /* those that were open then, unless a ban has taken them away */
    bool is_honest;          /* it has followed the manual, and nobody has banned it */
    bool has_joined;         /* judge() has seen it as a member with its present file */
};

static struct {
    struct file files[FILES_MAX];
    uint32_t file_count;
    /* Sets of invites. */
    uint64_t named[GS_COUNT(names)];
    uint64_t shown_with[GS_COUNT(names)]; /* by an id that has also shown one of this name */
    uint64_t ended;
    uint64_t banned, may_be_banned; /* with all their nodes, so that their claims are removed */
    uint64_t doubtful;              /* the manual allows that they have ended */
    uint64_t unused;                /* made offline, and no machine has started with them */
    uint64_t unrecorded;            /* made offline, and judge() has seen no member with them */
    struct host hosts[STOLEN + 1];
    bool has_stolen_node;
    struct server servers[FULL];
    struct partition { /* lasts until judge(), because the sides need time to meet */
        bool has_begun;
        uint64_t made, last_ended; /* sets of invites */
        uint32_t last_side;        /* on which those were ended */
        bool has_rotated[2], has_ended_all[2];
    } partition;
} truth;

static uint32_t
draw(struct mesh *m, uint32_t below)
{
    return gs_rng_below(&m->rng, below);
}

static uint64_t
bit_of(const struct file *f)
{
    return BIT(f - truth.files);
}

static void note(uint32_t node, const char *fmt, ...) GS_PRINTF(2, 3);

static void
note(uint32_t node, const char *fmt, ...)
{
    char text[200] = "step: ";
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(text + strlen(text), sizeof(text) - strlen(text), fmt, ap);
    va_end(ap);
    machine_trace(&machines.at[node], NULL, text, 0, 0);
}

/* ---- the truth ---- */

/* The maker's clock sets the expiry and another node's clock judges it, so both errors count. */
static bool
may_be_open(const struct file *f)
{
    return !(truth.ended & bit_of(f)) &&
           machines.now_ns < f->expires_ns + (2 * SKEW_S + 1) * SECOND;
}

/* The expiry is not in the file, so a full node that has not heard of an invite cannot enforce it.
 * A machine of either side may reach such a node first when the partition heals. */
static bool
may_pass_as_offline(const struct file *f)
{
    return truth.partition.made & ~truth.ended & bit_of(f);
}

static bool
must_be_open(const struct file *f)
{
    return !((truth.ended | truth.doubtful) & bit_of(f)) &&
           machines.now_ns + (2 * SKEW_S + 5) * SECOND < f->expires_ns;
}

static uint32_t
allowed_services(const struct host *h)
{
    uint32_t allowed = 0;

    for (uint32_t i = 0; i < truth.file_count; i++)
        allowed |= h->held & BIT(i) ? truth.files[i].services : 0;
    return allowed;
}

/* A thief can keep a real machine out by taking its place. */
static bool
has_room(const struct host *h)
{
    uint32_t count = 0;

    for (uint32_t i = FULL; i < NODES; i++)
        count += (truth.hosts[i].shown & truth.named[h->file->name]) != 0;
    return count <= h->file->nodes;
}

static bool
must_serve(const struct host *h)
{
    return h->is_honest && has_room(h) && (h->has_joined || must_be_open(h->file));
}

/* An invite that was made during a partition may end with a rotation on the other side. */
static void
doubt_concurrent_invites(void)
{
    const struct partition *p = &truth.partition;

    for (const struct file *f = truth.files; f < truth.files + truth.file_count; f++) {
        if (!(p->made & bit_of(f)) || !p->has_rotated[!f->side])
            continue;
        if (p->has_ended_all[!f->side] || f->has_key_of_side || (truth.unrecorded & bit_of(f)) ||
            ((truth.ended | truth.doubtful) & truth.named[f->name]))
            truth.doubtful |= bit_of(f);
    }
}

/* ---- machines ---- */

static void
put_config(const struct node *n, struct gs_buf *out)
{
    uint32_t index = n->machine->index, ip = index + 1;
    const struct file *f = truth.hosts[index].file;

    if (index < FULL)
        gs_buf_printf(out, "node: n%u\n", index);
    gs_buf_printf(out,
                  "state_dir: /var/lib/gossamer\n"
                  "proxy: { outbound: '10.0.0.%u:4140', inbound: '10.0.0.%u:4143' }\n"
                  "admin: { listen: '10.0.0.%u:4191', socket: " PROCESS_SOCKET " }\n"
                  "gossip: { bind: '10.0.0.%u:4190', key_file: %s, join: [",
                  ip, ip, ip, ip,
                  index < FULL || f || truth.has_stolen_node ? WHOLE_KEY_FILE : "/no/invite/yet");
    for (uint32_t i = 1; i <= FULL; i++)
        gs_buf_printf(out, "'10.0.0.%u:4190', ", i);
    gs_buf_put_str(out, "] }\nservices:\n");
    for (uint32_t s = 0; s < SERVICES; s++) {
        if (f ? f->services & BIT(s) : s == 0 && index < FULL)
            gs_buf_printf(out,
                          "- { name: %s, instances: [{ address: '10.0.0.%u:900%u', "
                          "health: { enabled: false } }] }\n",
                          f ? strchr(services[s], '/') + 1 : "hub", ip, s + 1);
    }
}

static void
on_request(struct server_conn *c)
{
    server_head(c, 200, "");
    server_end(c);
    message_init(&c->request, false, false);
}

static void
stop(struct mesh *m, uint32_t node)
{
    struct node *n = &m->nodes[node];

    if (n->process && draw(m, 2))
        node_stop(n);
    else if (n->process)
        node_kill(n);
    n->starts++; /* a node that has refused to start does not try again */
    mesh_run(m, 100 * MS);
}

static void
start_with(struct mesh *m, uint32_t node, const struct file *f)
{
    struct host *h = &truth.hosts[node];

    note(node, "starts with invite %td, which is %s", f - truth.files,
         may_be_open(f) ? "open" : "closed");
    h->file = f;
    h->shown |= bit_of(f);
    for (size_t i = 0; i < GS_COUNT(names); i++)
        truth.shown_with[i] |= h->shown & truth.named[i] ? h->shown : 0;
    h->held |= may_be_open(f) || may_pass_as_offline(f) ? bit_of(f) : 0;
    h->has_joined = false;
    truth.unused &= ~bit_of(f);
    for (h = truth.hosts + FULL; h < truth.hosts + NODES; h++)
        h->has_joined = h->has_joined && has_room(h);
    disk_put(&machines.at[node], WHOLE_KEY_FILE, gs_slice_str(f->text));
    node_start(&m->nodes[node]);
}

static uint32_t
draw_limited(struct mesh *m)
{
    return FULL + draw(m, NODES - FULL);
}

/* Returns one of these invites, or any if the set is empty. Newer ones are more likely. */
static const struct file *
draw_file(struct mesh *m, uint64_t among)
{
    for (uint32_t i = truth.file_count - 1;; i = (i ?: truth.file_count) - 1) {
        if ((among == 0 || (among & BIT(i))) && draw(m, 3) == 0)
            return &truth.files[i];
    }
}

/* The mesh cannot distinguish a thief with an open invite from its owner, so both are honest. */
static void
replace_machine(struct mesh *m, uint32_t node, const struct file *f)
{
    stop(m, node);
    note(node, "is a new machine");
    disk_lose(&machines.at[node]);
    machines.at[node].clock_ns = draw(m, 4) ? 0 : ((int64_t)draw(m, 7200) - 3600) * (int64_t)SECOND;
    truth.hosts[node] = (struct host){ .side = truth.hosts[node].side, .is_honest = true };
    start_with(m, node, f);
}

static void
join(struct mesh *m)
{
    uint32_t node = draw_limited(m);

    replace_machine(m, node, draw_file(m, 0));
}

/* A thief has the best chance with an invite whose end has not reached its side of the network. */
static void
steal(struct mesh *m)
{
    const struct partition *p = &truth.partition;
    uint32_t node = draw_limited(m);

    for (int tries = 0; tries < 6 && truth.hosts[node].side == p->last_side; tries++)
        node = draw_limited(m);
    replace_machine(m, node, draw_file(m, p->last_ended));
    mesh_run(m, draw(m, 4) ? 5 * SECOND : 0); /* that is enough to join through the key service */
}

/* A thief keeps the id of a machine, and shows another invite. The node refuses some of those by
 * itself, unless the thief deletes keys.state. */
static void
swap_file(struct mesh *m)
{
    uint32_t node = draw_limited(m);
    struct host *h = &truth.hosts[node];

    stop(m, node);
    if (draw(m, 2)) {
        note(node, "loses keys.state");
        machines.here = &machines.at[node];
        gs_file_remove("/var/lib/gossamer/keys.state");
    }
    h->is_honest = false;
    start_with(m, node,
               draw_file(m, draw(m, 3) ? truth.named[h->file->name] & ~bit_of(h->file) : 0));
}

static void
restart_any(struct mesh *m)
{
    uint32_t node = draw(m, NODES);

    note(node, "restarts");
    stop(m, node);
    node_start(&m->nodes[node]);
}

/* Starts a new full node with the newest key that the node `from` has. */
static void
start_with_key_of(struct mesh *m, uint32_t node, uint32_t from)
{
    char key[CONFIG_KEY_TEXT];

    note(node, "is a new full node");
    config_key_text(keys_of(m, from)->keys[0].bytes, key);
    stop(m, node);
    disk_lose(&machines.at[node]);
    disk_put(&machines.at[node], WHOLE_KEY_FILE, gs_slice_str(key));
    node_start(&m->nodes[node]);
}

/* A thief starts at the same time, and may reach the node before the table of invites does. */
static void
replace_full_node(struct mesh *m)
{
    uint32_t node = draw(m, FULL);

    start_with_key_of(m, node, node);
    join(m);
    mesh_until(m, m->nodes[node].process && process_is_ready(m->nodes[node].process));
    mesh_run(m, 5 * SECOND);
}

/* ---- operators ---- */

static uint32_t
draw_full(struct mesh *m)
{
    uint32_t node = draw(m, FULL);

    mesh_until(m, m->nodes[node].process);
    return node;
}

/* Prefers a side that has not rotated the key yet, so that key records often compete. */
static uint32_t
draw_rotator(struct mesh *m)
{
    uint32_t node = draw_full(m);

    for (int tries = 0; tries < 5 && truth.partition.has_rotated[truth.hosts[node].side]; tries++)
        node = draw_full(m);
    return node;
}

static bool
command(struct mesh *m, uint32_t at, const char *path, const char *more)
{
    unsigned status = status_of(m, at, path, more);

    note(at, "%s%s: %u", strrchr(path, '/') + 1, more, status);
    expect(m, status == 200 || status == 400 || status == 404 || status == 503);
    return status == 200;
}

static void
write_offline(struct mesh *m, uint32_t at, struct file *f, const char *runs)
{
    struct gs_buf out = { .max = sizeof(f->text) - 1 };
    char text[128];
    struct terms t;

    (void)snprintf(text, sizeof(text), "%s %u %s", names[f->name], f->nodes, runs);
    note(at, "invite --key: %s", text);
    GS_ASSERT(terms_read(gs_slice_str(text), &t, NULL) == GS_E_OK);
    invites_write(keys_of(m, at)->keys[0].bytes, &t, &out);
    (void)snprintf(f->text, sizeof(f->text), "%s", strchr(gs_buf_cstr(&out), '\n') + 1);
    gs_buf_fini(&out);
    truth.unused |= bit_of(f);
    truth.unrecorded |= bit_of(f);
}

static bool
write_online(struct mesh *m, uint32_t at, struct file *f, const char *runs)
{
    static const uint32_t lives_s[] = { 0, 0, 86400, 40, 1, 1, 1 };
    /* The first invite of a name lasts long enough to get members. */
    uint32_t life_s = lives_s[draw(m, truth.named[f->name] ? GS_COUNT(lives_s) : 4)];
    char query[128], life[16];
    const char *line;

    (void)snprintf(life, sizeof(life), "%us", life_s);
    (void)snprintf(query, sizeof(query), "name=%s&nodes=%u&runs=%s&expires=%s", names[f->name],
                   f->nodes, runs, life_s > 0 ? life : "never");
    if (!command(m, at, "/api/v1/keys/invite?", query))
        return false;
    line = strstr(operator_response(), "secret.\\n") + strlen("secret.\\n");
    (void)snprintf(f->text, sizeof(f->text), "%.*s\n", (int)strcspn(line, "\\"), line);
    f->expires_ns = life_s > 0 ? machines.now_ns + life_s * SECOND : NEVER;
    return true;
}

/* Returns NULL if the node has refused the command. */
static const struct file *
make_invite(struct mesh *m, uint32_t at, struct file terms)
{
    struct file *f = &truth.files[truth.file_count];
    char runs[64] = "";

    GS_ASSERT(truth.file_count < FILES_MAX);
    *f = terms;
    f->side = truth.hosts[at].side;
    f->has_key_of_side = truth.partition.has_rotated[f->side];
    f->expires_ns = NEVER;
    for (uint32_t s = 0; s < SERVICES; s++) {
        if (f->services & BIT(s))
            (void)snprintf(runs + strlen(runs), sizeof(runs) - strlen(runs), ",%s", services[s]);
    }
    if (draw(m, 6) == 0)
        write_offline(m, at, f, runs + 1);
    else if (!write_online(m, at, f, runs + 1))
        return NULL;
    note(at, "that is invite %u", truth.file_count++);
    truth.named[f->name] |= bit_of(f);
    truth.partition.made |= truth.partition.has_begun ? bit_of(f) : 0;
    return f;
}

static const struct file *
make_any_invite(struct mesh *m, uint32_t name)
{
    struct file terms = { .name = name };

    terms.nodes = terms.name == SOLO ? 1 : 3 + draw(m, 2);
    terms.services = 1u << draw(m, SERVICES);
    return make_invite(m, draw_full(m), terms);
}

static void
invite(struct mesh *m)
{
    const struct file *f = make_any_invite(m, draw(m, GS_COUNT(names)));

    if (f && draw(m, 2))
        replace_machine(m, draw_limited(m), f);
}

/* Makes a machine's invite again, perhaps with a further service, and perhaps installs it. */
static void
renew(struct mesh *m)
{
    uint32_t node = draw_limited(m);
    struct host *h = &truth.hosts[node];
    struct file terms = *h->file;
    const struct file *f;

    terms.services |= 1u << draw(m, SERVICES);
    f = make_invite(m, draw_full(m), terms);
    if (!f || draw(m, 4) == 0)
        return;
    if (!must_be_open(f)) /* it is about to expire, so install it when it surely has */
        mesh_run(m, (2 * SKEW_S + 2) * SECOND);
    stop(m, node);
    h->is_honest = h->is_honest && h->has_joined && !truth.partition.has_rotated[0] &&
                   !truth.partition.has_rotated[1];
    start_with(m, node, f);
}

/* Every ban is a rotation too. */
static bool
rotate_at(struct mesh *m, uint32_t at, const char *path, const char *more)
{
    struct partition *p = &truth.partition;

    if (!command(m, at, path, more))
        return false;
    p->has_rotated[truth.hosts[at].side] = p->has_begun;
    truth.doubtful |= truth.unrecorded;
    if (!p->has_begun) /* otherwise the other side may still record them */
        truth.ended |= truth.unused;
    /* The manual demands that a member changes its invite before the next rotation. */
    for (struct host *h = truth.hosts + FULL; h < truth.hosts + NODES; h++)
        h->is_honest = h->is_honest && (h->has_joined || h->shown == bit_of(h->file));
    return true;
}

static void
rotate(struct mesh *m)
{
    (void)rotate_at(m, draw_rotator(m), ROTATE, "");
}

static void
note_end(uint32_t at, uint64_t invites)
{
    truth.partition.last_ended = invites & ~truth.ended;
    truth.partition.last_side = truth.hosts[at].side;
    truth.ended |= invites;
}

static bool
end_all_by(struct mesh *m, const char *path, const char *more)
{
    uint32_t at = draw_rotator(m);

    if (!rotate_at(m, at, path, more))
        return false;
    note_end(at, BIT(truth.file_count) - 1);
    truth.partition.has_ended_all[truth.hosts[at].side] = truth.partition.has_begun;
    return true;
}

static void
end_invites(struct mesh *m)
{
    (void)end_all_by(m, ROTATE, "?end_invites=true");
}

/* The node then takes old invites for expired, and may drop their entries. */
static void
rotate_in_future(struct mesh *m)
{
    const int64_t ahead_ns = (INVITE_KEPT_DAYS + 1) * 86400 * (int64_t)SECOND;
    uint32_t at = draw_full(m);

    note(at, "has a wrong clock");
    machines.at[at].clock_ns += ahead_ns;
    (void)rotate_at(m, at, ROTATE, "");
    machines.at[at].clock_ns -= ahead_ns;
    truth.banned = 0;
    for (uint32_t i = 0; i < truth.file_count; i++)
        truth.doubtful |= truth.files[i].expires_ns != NEVER ? BIT(i) : 0;
}

/* only: the one machine that is banned, or NULL for all that have an invite of this name. */
static void
note_ban(uint32_t at, uint32_t name, const struct host *only)
{
    note_end(at, truth.named[name]);
    truth.banned |= only ? 0 : truth.named[name] & ~truth.unrecorded;
    truth.may_be_banned |= only && name != SOLO ? 0 : truth.named[name] | truth.shown_with[name];
    for (struct host *h = truth.hosts + FULL; h < truth.hosts + NODES; h++) {
        if ((only && h != only) || !(h->shown & truth.named[name]))
            continue;
        h->held &= ~truth.named[name];
        h->is_honest = false;
    }
}

static void
ban_name(struct mesh *m)
{
    uint64_t open = draw(m, 8) ? (BIT(truth.file_count) - 1) & ~truth.ended : 0;
    uint32_t name = draw_file(m, open)->name, at = draw_rotator(m);

    if (rotate_at(m, at, BAN, names[name]))
        note_ban(at, name, NULL);
}

static void
ban_node(struct mesh *m)
{
    uint32_t node = draw_limited(m), at = draw_rotator(m);
    const struct host *h = &truth.hosts[node];
    bool only = draw(m, 2);
    char id[GS_ID_TEXT], query[64];

    /* If a machine has had several names, the command alone does not show which one it ends. */
    if (!m->nodes[node].process || (h->shown & ~truth.named[h->file->name]))
        return;
    note(node, "is to be banned");
    (void)snprintf(query, sizeof(query), "%s&%s=true", gs_id_text(&keys_of(m, node)->self->id, id),
                   only ? "only" : "group");
    if (rotate_at(m, at, BAN, query))
        note_ban(at, h->file->name, only ? h : NULL);
}

static void
ban_and_steal(struct mesh *m)
{
    ban_name(m);
    steal(m);
}

/* ---- the oracle ---- */

static struct invite
read_file(const struct file *f)
{
    struct invite invite;

    GS_ASSERT(invite_read(gs_slice(f->text, strcspn(f->text, "\n")), &invite));
    return invite;
}

static bool
has_newest_key(const struct mesh *m, const struct file *f)
{
    struct invite invite = read_file(f);

    return gs_digest_eq(&invite.share.fingerprint, &keys_of(m, 0)->keys[0].share.fingerprint);
}

/* The file of an expired invite has the newest key for gossip, until the next rotation. */
static bool
may_have_key(const struct mesh *m, const struct host *h)
{
    for (uint32_t i = 0; i < truth.file_count; i++) {
        if ((h->shown & ~truth.ended & BIT(i)) && has_newest_key(m, &truth.files[i]))
            return true;
    }
    return h->held != 0;
}

/* Returns the services for which the full node `at` has a healthy endpoint on that machine. */
static uint32_t
served_by(const struct mesh *m, uint32_t at, uint32_t node)
{
    const struct snapshot *s = snapshot_current(m->nodes[at].hub);
    uint32_t served = 0;

    for (uint32_t i = 0; i < s->service_count; i++) {
        for (uint32_t k = 0; s->services[i] && k < s->services[i]->endpoint_count; k++) {
            const struct endpoint *e = &s->services[i]->endpoints[k];

            if (e->addr.ip[3] == node + 1 && e->tier == TIER_HEALTHY)
                served |= 1u << (e->addr.port - 9001);
        }
    }
    return served;
}

/* Returns how many machines serve under the same terms as this one. */
static uint32_t
count_places(const struct mesh *m, uint32_t at, const struct file *f)
{
    uint32_t count = 0;

    for (uint32_t i = FULL; i < NODES; i++) {
        const struct file *other = truth.hosts[i].file;

        count += !(truth.hosts[i].shown & ~truth.named[f->name]) && other->nodes == f->nodes &&
                 served_by(m, at, i) == f->services;
    }
    return count;
}

/* Returns what is wrong with a node, as the full node `at` sees it, or NULL. */
static const char *
find_fault(const struct mesh *m, uint32_t at, uint32_t node)
{
    const struct host *h = &truth.hosts[node];
    bool must = node < FULL || must_serve(h);

    if (!m->nodes[node].process)
        return must ? "does not start" : NULL;
    if (must && !has_same_key(m, at, node))
        return node < FULL ? "is a full node with another key" : "lacks the newest key";
    if (must && !(is_member(m, at, node) && process_is_ready(m->nodes[node].process)))
        return "is not a ready member";
    if (node < FULL)
        return keychain_uses_newest(keys_of(m, node)) ? NULL : "does not use the newest key";
    if (has_same_key(m, at, node) && !may_have_key(m, h))
        return "has the newest key without a valid invite";
    if (served_by(m, at, node) & ~allowed_services(h))
        return "is an endpoint without a valid invite";
    if (count_places(m, at, h->file) > h->file->nodes)
        return "has an invite with more nodes than it allows";
    return must && served_by(m, at, node) != h->file->services ? "lacks an endpoint" : NULL;
}

static bool
is_settled(struct mesh *m, bool must_be)
{
    for (uint32_t node = 0; node < NODES; node++) {
        for (uint32_t at = 0; at < FULL; at++) {
            const char *fault = at == node ? NULL : find_fault(m, at, node);

            if (fault && must_be)
                mesh_fail(m, PATH_DIVERGED, "at n%u, n%u %s", at, node, fault);
            if (fault)
                return false;
        }
    }
    return true;
}

static void
try_forbidden_calls(struct mesh *m, uint32_t node, const struct grant *grant)
{
    for (uint32_t s = 0; s < SERVICES; s++) {
        struct gs_slice claimed = grant->terms.services;
        uint32_t at = draw(m, FULL);

        if (!(allowed_services(&truth.hosts[node]) & BIT(s)) &&
            memmem(claimed.ptr, claimed.len, services[s], strlen(services[s])) &&
            intruder_connects_as(m, node, at, grant, services[s]))
            mesh_fail(m, PATH_EXPECTED, "at n%u, n%u calls as s%u without a valid invite", at, node,
                      s);
    }
}

/* A thief needs no node to call. It tries the grant of its machine, and each closed invite that
 * the newest authority has signed. */
static void
judge_calls(struct mesh *m, uint32_t node)
{
    struct host *h = &truth.hosts[node];
    struct gs_buf copy = { .max = GRANT_BYTES_MAX };
    struct grant grant;

    gs_buf_put_slice(&copy, keys_of(m, node)->keys[0].grant);
    GS_ASSERT(grant_read(gs_buf_slice(&copy), &grant));
    try_forbidden_calls(m, node, &grant);
    if (must_serve(h)) {
        const char *own = services[__builtin_ctz(h->file->services)];

        m->nodes[node].raw_requests++;
        if (!intruder_connects_as(m, node, draw(m, FULL), &grant, own) ||
            operator_call(&m->nodes[node], "hub") != 200)
            mesh_fail(m, PATH_EXPECTED, "n%u cannot call", node);
        note(node, "serves, as it must");
        h->has_joined = true;
        truth.unrecorded &= ~bit_of(h->file);
    }
    gs_buf_fini(&copy);
    for (const struct file *f = truth.files; f < truth.files + truth.file_count; f++) {
        struct invite invite = read_file(f);

        if (may_be_open(f) || !has_newest_key(m, f))
            continue;
        grant = invite_grant(&invite, keys_of(m, node)->self->public_key);
        try_forbidden_calls(m, node, &grant);
    }
}

static uint64_t
key_of_name(const struct terms *t)
{
    return gs_hash(t->name.ptr, t->name.len, 0);
}

/* Budgets and cost remove the claims of the names that invites_banned() lists. */
static void
judge_claims(struct mesh *m, uint32_t at)
{
    struct invite_bans bans = invites_banned(process_identity(m->nodes[at].process), key_of_name);

    for (size_t i = 0; i < GS_COUNT(names); i++) {
        bool is_listed = invite_bans_find(&bans, gs_hash(names[i], strlen(names[i]), 0));

        if (is_listed ? !(truth.named[i] & truth.may_be_banned) : !(truth.named[i] & ~truth.banned))
            mesh_fail(m, PATH_EXPECTED, "at n%u, the claims of %s %s", at, names[i],
                      is_listed ? "are removed without a ban" : "count after its ban");
    }
    gs_free(bans.items);
}

static bool
accepts_former_key(const struct mesh *m)
{
    for (uint32_t at = 0; at < FULL; at++) {
        if (keys_of(m, at)->key_count > 1)
            return true;
    }
    return false;
}

/* The mesh has settled when nothing was wrong for 15 s, because a refused machine tries again
 * every 10 s. */
static void
judge(struct mesh *m)
{
    uint64_t until_ns = machines.now_ns + SETTLE_NS;

    doubt_concurrent_invites();
    for (uint32_t calm_s = 0; calm_s < 15 && !m->failed;) {
        mesh_run(m, 3 * SECOND);
        if (is_settled(m, machines.now_ns > until_ns + (accepts_former_key(m) ? FORMER_KEY_NS : 0)))
            calm_s += 3;
        else
            calm_s = 0;
    }
    note(0, "judged");
    for (uint32_t at = 0; at < FULL && !m->failed; at++)
        judge_claims(m, at);
    for (uint32_t node = FULL; node < NODES && !m->failed; node++) {
        if (m->nodes[node].process)
            judge_calls(m, node);
    }
    truth.partition = (struct partition){ 0 };
}

/* ---- the scenario ---- */

/* One step often hides the effect of another. For example, a ban removes a machine that should
 * never have got in. So each round has a theme, and most themes leave out some kinds of steps. */
enum theme { EXPIRY, BANS, EVERYTHING, THEMES };

static void
take_steps(struct mesh *m, enum theme theme, uint32_t count)
{
    /* clang-format off */
    static const struct {
        void (*take)(struct mesh *m);
        uint32_t percent[THEMES];
    } steps[] = {
        { invite,           { 10,  0, 15 } },
        { renew,            { 55,  0, 13 } },
        { join,             {  5,  0,  7 } },
        { steal,            {  0,  0, 10 } },
        { swap_file,        { 20,  0, 12 } },
        { restart_any,      {  5,  0,  8 } },
        { rotate,           {  5,  0,  8 } },
        { ban_name,         {  0,  5,  8 } },
        { ban_and_steal,    {  0, 80,  5 } },
        { rotate_in_future, {  0, 10,  0 } },
        { ban_node,         {  0,  5, 10 } },
        { end_invites,      {  0,  0,  4 } },
    };
    /* clang-format on */

    while (count-- > 0 && !m->failed) {
        size_t i = 0;

        for (uint32_t left = draw(m, 100); left >= steps[i].percent[theme]; i++)
            left -= steps[i].percent[theme];
        steps[i].take(m);
        run_a_while(m, draw(m, 3) ? 5000 : 100);
    }
}

static void
cut_sides(bool is_cut)
{
    for (uint32_t a = 0; a <= STOLEN; a++) {
        for (uint32_t b = 0; b <= STOLEN; b++) {
            if (truth.hosts[a].side != truth.hosts[b].side)
                machines_cut(&machines.at[a], &machines.at[b], is_cut);
        }
    }
}

static void
split(struct mesh *m)
{
    uint32_t alone = draw(m, FULL);

    for (uint32_t i = 0; i <= STOLEN; i++) {
        truth.hosts[i].side = i < FULL ? i == alone : draw(m, 2);
        if (truth.hosts[i].side == 1)
            note(i, "is split off");
    }
    truth.partition.has_begun = true;
    cut_sides(true);
}

/* Returns once a full node has met a ban that crosses its own, or after 30 s. */
static void
run_until_merging(struct mesh *m)
{
    for (uint32_t i = 0; i < 3000; i++) {
        if (m->nodes[i % FULL].process && keys_of(m, i % FULL)->merging)
            return;
        mesh_run(m, 10 * MS);
    }
}

/* One side bans a stolen full node, and the other side bans an invite. The thief may get that
 * side's new key, and starts another node with it while the two bans are merged. */
static void
play_stolen_node(struct mesh *m)
{
    truth.has_stolen_node = true;
    start_with_key_of(m, STOLEN, 0);
    mesh_run(m, 10 * SECOND);
    split(m);
    expect(m, end_all_by(m, BAN, GS_ID_TEXT_OF(&keys_of(m, STOLEN)->self->id)));
    ban_name(m);
    run_a_while(m, 10000);
    cut_sides(false);
    run_until_merging(m);
    start_with_key_of(m, STOLEN, STOLEN);
    if (draw(m, 2))
        restart_any(m);
    judge(m);
    if (m->nodes[STOLEN].process && has_same_key(m, 0, STOLEN))
        mesh_fail(m, PATH_EXPECTED, "the banned full node has the newest key");
}

static void
play_round(struct mesh *m)
{
    static const uint32_t fewest_steps[THEMES] = { 3, 2, 6 };
    enum theme theme = draw(m, THEMES);
    bool is_split = theme == BANS || draw(m, 4) < (theme == EXPIRY ? 1 : 3);

    if (draw(m, 6) == 0)
        replace_full_node(m);
    if (is_split)
        split(m);
    take_steps(m, theme, fewest_steps[theme] + draw(m, fewest_steps[theme]));
    if (is_split) {
        note(0, "the partition heals");
        cut_sides(false);
        if (theme == BANS && draw(m, 3) == 0) {
            run_until_merging(m);
            restart_any(m);
        }
        take_steps(m, theme, theme == EVERYTHING ? draw(m, 3) : 0);
    }
    judge(m);
}

static void
invites(struct mesh *m)
{
    m->instances[0].listed = false; /* this scenario has servers of its own */
    for (uint32_t i = FULL; i <= STOLEN; i++)
        stop(m, i);
    for (uint32_t i = 0; i < FULL; i++) {
        machines.at[i].clock_ns = ((int64_t)draw(m, 2 * SKEW_S + 1) - SKEW_S) * (int64_t)SECOND;
        server_start(&truth.servers[i], m, i, 9001, on_request);
    }
    mesh_run(m, 8 * SECOND);
    for (uint32_t name = 0; name < GS_COUNT(names); name++)
        GS_ASSERT(make_any_invite(m, name));
    for (uint32_t i = FULL; i < NODES; i++) /* some invites stay unused */
        replace_machine(m, i, &truth.files[draw(m, SOLO + 1)]);
    judge(m);
    for (uint32_t i = 0; i < ROUNDS && !m->failed; i++)
        play_round(m);
    if (draw(m, 2) && !m->failed)
        play_stolen_node(m);
    for (uint32_t i = STOLEN + 1; i-- > 0;)
        stop(m, i);
    for (uint32_t i = 0; i < FULL; i++)
        server_stop(&truth.servers[i]);
    mesh_run(m, SECOND);
    memset(&truth, 0, sizeof(truth)); /* the nodes of the next run start before this function */
}

const struct scenario_of_path thief_scenarios[] = {
    { "node.invites", invites, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = STOLEN + 1, .instances = 1, .put_config = put_config } },
    { NULL },
};
