/* liar.c - passes lies to a core as if they had arrived in a verified session. */
#include "tests/sim/node/liar.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>

#include "gossip/core.h"
#include "tests/sim/node/gossip_sim.h"
#include "tests/sim/node/process.h"

#define ONE_OF(l, ...)                                                                             \
    ((const uint64_t[]){                                                                           \
        __VA_ARGS__ }[gs_rng_below(&(l)->rng, sizeof((const uint64_t[]){ __VA_ARGS__ }) / 8)])

struct lie {
    struct gossip_call call;
    struct gs_rng rng;
    struct gossip_record real; /* one of the victim's records; kept */
    struct gs_version version; /* forged */
    struct gossip *g;
    uint64_t now_ms, wall_ms;
    uint32_t mesh;
};

static const struct gs_addr nowhere = { 4, 4190, { 10, 9, 9, 200 } };

static void
deliver(struct lie *l, const struct wire_packet *p)
{
    gossip_process(l->g, l->now_ms, l->wall_ms,
                   &(struct source){ SOURCE_DATAGRAM, nowhere, 666, 0, ROLE_FULL }, p);
}

static void
forge_claim(struct lie *l, enum gossip_state state)
{
    struct wire_claim c = { .id = l->version.writer,
                            .state = state,
                            .boot = l->version.generation,
                            .incarnation =
                                (uint32_t)ONE_OF(l, 1, 9, INCARNATION_MAX - 1, INCARNATION_MAX) };
    char bytes[WIRE_CLAIM_BYTES];

    wire_put_claim(bytes, &c);
    deliver(l, &(struct wire_packet){ .claims = gs_slice(bytes, sizeof(bytes)) });
}

static void
forge_record(struct lie *l, uint16_t kind, struct gs_slice key, struct gs_slice value)
{
    struct wire_record w = { .r = { .class = GOSSIP_OWNER,
                                    .kind = kind,
                                    .key = key,
                                    .value = value,
                                    .tombstone = !value.ptr,
                                    .version = l->version } };
    struct version *v;

    GS_ASSERT(version_make(&w, &v) == GS_E_OK);
    deliver(l, &(struct wire_packet){ .records = &v->r.bytes, .record_count = 1 });
    version_free(v);
}

/* It keeps the victim's key and proof if it has them. */
static void
forge_address(struct lie *l)
{
    struct wire_node n = { .name = GS_SLICE("forged") };
    struct gs_buf value;

    if (l->real.kind == GOSSIP_KIND_NODE)
        GS_ASSERT(wire_read_node(l->real.value, &n) == GS_E_OK);
    n.address = nowhere;
    gs_buf_init(&value, NODE_RECORD_BYTES_MAX);
    GS_ASSERT(wire_put_node(&value, &n) == GS_E_OK);
    forge_record(l, GOSSIP_KIND_NODE, GS_SLICE("node"), gs_buf_slice(&value));
    gs_buf_fini(&value);
}

static void
run(struct gossip_call *call, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    struct lie *l = GS_CONTAINER(call, struct lie, call);
    uint64_t boot = l->real.version.generation;
    char key[32];

    l->g = g;
    l->now_ms = now_ms;
    l->wall_ms = wall_ms;
    l->version.writer = l->real.version.writer;
    l->version.generation = ONE_OF(l, 1, boot, boot, boot + 1, records_ceiling(wall_ms), BOOT_MAX);
    l->version.hlc = ONE_OF(l, 0, l->real.version.hlc, UINT64_MAX);
    switch (gs_rng_below(&l->rng, 8)) {
    case 0:
        forge_address(l);
        break;
    case 1:
        forge_record(l, l->real.kind, l->real.key, GS_SLICE_NONE);
        break;
    case 2:
        forge_record(l, (uint16_t)ONE_OF(l, 1, 99, l->real.kind), l->real.key, GS_SLICE("junk"));
        break;
    case 3:
        (void)snprintf(key, sizeof(key), "default/forged%u:80", gs_rng_below(&l->rng, 4));
        forge_record(l, l->real.kind, gs_slice_str(key),
                     ONE_OF(l, 0, 1) ? l->real.value : GS_SLICE_NONE);
        break;
    case 4: /* an id with the same prefix */
        l->version.writer.bytes[GS_ID_BYTES - 1] ^= 1;
        forge_address(l);
        forge_claim(l, GOSSIP_ALIVE);
        break;
    case 5: /* it deletes all older records */
        forge_record(l, GOSSIP_KIND_KEY_LIST, KEY_LIST_KEY, GS_SLICE("8 bytes!"));
        break;
    default:
        forge_claim(l, GOSSIP_ALIVE + gs_rng_below(&l->rng, 4));
    }
    gossip_check(g);
}

static void
on_done(struct gossip_call *call)
{
    struct lie *l = GS_CONTAINER(call, struct lie, call);

    gossip_record_drop(&l->real);
    gs_free(l);
}

void
liar_tell(struct node *to, const struct node *victim)
{
    const struct gossip *g = gossip_sim_core(process_gossip(victim->process));
    struct lie *l = gs_zalloc(sizeof(*l));
    struct gossip_record r;
    uint32_t seen = 0;

    gs_rng_init(&l->rng, gs_rng_next(&to->mesh->rng));
    for (size_t at = 0; gossip_next_record(g, &at, &r);) {
        if (records_is_own(&g->records, &r) && gs_rng_below(&l->rng, ++seen) == 0)
            l->real = r;
    }
    gossip_record_keep(&l->real);
    l->call = (struct gossip_call){ .run = run, .done = on_done };
    gossip_loop_call(process_gossip(to->process), &l->call);
    loop_touch(to->loop);
}

static void
claim_mesh(struct gossip_call *call, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    (void)wall_ms;
    GS_ASSERT(mesh_id_accepts(g, now_ms, &(struct source){ .address = nowhere, .role = ROLE_FULL },
                              GS_CONTAINER(call, struct lie, call)->mesh, WIRE_POLICY));
}

static void
set_mesh(struct gossip_call *call, struct gossip *g, uint64_t now_ms, uint64_t wall_ms)
{
    (void)now_ms;
    (void)wall_ms;
    mesh_id_set(g, GS_CONTAINER(call, struct lie, call)->mesh);
}

static void
free_lie(struct gossip_call *call)
{
    gs_free(GS_CONTAINER(call, struct lie, call));
}

static void
call_with_mesh(struct node *n, struct gossip_call call, uint32_t id)
{
    struct lie *l = gs_zalloc(sizeof(*l));

    l->mesh = id;
    l->call = call;
    gossip_loop_call(process_gossip(n->process), &l->call);
    loop_touch(n->loop);
}

void
liar_claim_mesh(struct node *to, uint32_t id)
{
    call_with_mesh(to, (struct gossip_call){ .run = claim_mesh, .done = free_lie }, id);
}

void
liar_move_to_mesh(struct node *n, uint32_t id)
{
    call_with_mesh(n, (struct gossip_call){ .run = set_mesh, .done = free_lie }, id);
}

/* A node never stores a record about itself that it did not write. */
bool
liar_is_corrected(const struct mesh *m)
{
    uint64_t first[WIRE_CLASSES], roots[WIRE_CLASSES];

    gossip_roots(gossip_sim_core(process_gossip(m->nodes[0].process)), first);
    for (uint32_t i = 1; i < m->node_count; i++) {
        gossip_roots(gossip_sim_core(process_gossip(m->nodes[i].process)), roots);
        if (memcmp(first, roots, sizeof(roots)) != 0)
            return false;
    }
    return true;
}
