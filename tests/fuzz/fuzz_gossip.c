/* fuzz_gossip.c - the datagrams and frames of a limited node that was admitted, and is now
 * compromised. The input has their bodies, and the target encrypts them with that node's sessions.
 * Between the steps (steps.h), the node goes on as an honest member. N selects an honest node.
 *
 *   dN BODY  sends a datagram to N          oN  opens an exchange with N
 *   r_ BODY  replaces its next frame        iN  N opens an exchange with it
 *   f_ BODY  adds a frame to an open stream pN  N writes a record, and policy if it is full
 *   wN       2^N ms pass                    kN  N restarts
 *   uN       its network loses UDP (1), TCP (2), both (3) or nothing (0)
 *
 * After each step, the invariants of all nodes hold. No honest node has policy that the operator
 * did not write, or a forged record of another honest node. */
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/steps.h"
#include "tests/unit/roles.h"

#define HONEST 3 /* two full nodes and a limited one */
#define LIAR HONEST
#define TIME_MAX_MS 40000
#define TRUTH "written by its owner"

static struct cores *mesh;
static struct gs_slice lies[STEPS_MAX]; /* the bodies that replace the liar's next frames */
static size_t lies_told, lie_count;

static char *
encrypt(struct session_to to, struct gs_slice body, size_t *len)
{
    char *bytes = gs_alloc(body.len + PACKET_OVERHEAD);

    *len = session_encrypt(mesh->at[LIAR].g->sessions, &to, body, bytes);
    return bytes;
}

/* The input cannot know the challenge that a frame must echo. So if the body can be decoded, it
 * gets the handshake fields of the stream. */
static char *
encrypt_frame(struct session_stream *s, struct gs_slice body, size_t *len)
{
    static struct gs_slice records[WIRE_PACKET_RECORDS_MAX];
    struct session_tokens t = session_stream_tokens(s);
    GS_BUF_LOCAL(patched, FRAME_BYTES_MAX);
    struct wire_packet p;

    if ((t.challenge != 0 || t.echo != 0) && wire_read_packet(body, &p, records) == GS_E_OK) {
        p.challenge = t.challenge;
        p.echo = t.echo;
        p.public_key = p.public_key ?: mesh->at[LIAR].key->public_key;
        if (wire_put_packet(&patched, &p) == GS_E_OK)
            body = gs_buf_slice(&patched);
    }
    return encrypt((struct session_to){ .stream = s }, body, len);
}

typeof(transmit_encrypt) __real_transmit_encrypt, __wrap_transmit_encrypt;

char *
__wrap_transmit_encrypt(struct gossip *g, struct session_stream *s, struct wire_packet *p,
                        size_t *len)
{
    if (lies_told < lie_count && g == mesh->at[LIAR].g)
        return encrypt_frame(s, lies[lies_told++], len);
    return __real_transmit_encrypt(g, s, p, len);
}

static void
send_datagram(unsigned to, struct gs_slice body)
{
    size_t len;
    char *bytes = encrypt((struct session_to){ short_id(&mesh->at[to].id) }, body, &len);

    cores_post(mesh, (struct letter){ DATAGRAM, LIAR, to }, gs_slice(bytes, len));
    gs_free(bytes);
}

static void
add_frame(struct gs_slice body)
{
    GS_EACH(struct sync, s, mesh->at[LIAR].g->syncs.all, SYNCS_MAX) {
        const struct pipe_end *to = s->used ? cores_other_end(mesh, LIAR, s->stream) : NULL;
        size_t len;
        char *bytes;

        if (!to)
            continue;
        bytes = encrypt_frame(&s->session, body, &len);
        cores_post(mesh, (struct letter){ FRAME, LIAR, to->node, .stream = to->stream },
                   gs_slice(bytes, len));
        gs_free(bytes);
        return;
    }
}

static void
open_exchange(unsigned from, unsigned to)
{
    (void)!sync_start(mesh->at[from].g, mesh->now_ms, &mesh->at[to].address, false);
    core_drain(mesh, from);
}

static void
write_records(unsigned node)
{
    core_put_own(mesh, node, "shop/web", TRUTH);
    if (node == F0 || node == F1)
        (void)core_put(mesh, node, "policy", GS_SLICE(TRUTH), false);
}

static void
take_step(struct step s, uint64_t until_ms)
{
    unsigned node = s.number % HONEST;

    if (s.bytes.len > (s.kind == 'd' ? PACKET_BYTES_MAX : FRAME_BYTES_MAX) - PACKET_OVERHEAD)
        return;
    if (s.kind == 'd') {
        send_datagram(node, s.bytes);
    } else if (s.kind == 'r') {
        lies[lie_count++] = s.bytes;
    } else if (s.kind == 'f') {
        add_frame(s.bytes);
    } else if (s.kind == 'o') {
        open_exchange(LIAR, node);
    } else if (s.kind == 'i') {
        open_exchange(node, LIAR);
    } else if (s.kind == 'p') {
        write_records(node);
    } else if (s.kind == 'u') {
        isolate(mesh, LIAR, s.number & CUT_ALL);
    } else if (s.kind == 'k') {
        core_kill(mesh, node, false);
        start_again(mesh, node, node == F0 ? F1 : F0);
    }
    cores_run(mesh,
              s.kind == 'w' && mesh->now_ms + (1u << s.number) < until_ms ? 1u << s.number : 1);
}

/* A node that restarts deletes those of its own records which it does not write again. Its first
 * process has the life 1. */
static bool
is_withdrawn(const struct gossip_record *r)
{
    return r->class != GOSSIP_OPERATOR && r->tombstone &&
           GS_ANY(i, HONEST, mesh->at[i].life > 1 && gs_id_eq(&r->version.writer, &mesh->at[i].id));
}

static void
check(void)
{
    struct gossip_record r;

    for (unsigned i = 0; i < HONEST; i++) {
        gossip_check(mesh->at[i].g);
        for (size_t at = 0; gossip_next_record(mesh->at[i].g, &at, &r);) {
            bool is_by_liar = gs_id_eq(&r.version.writer, &mesh->at[LIAR].id);

            if (r.class == GOSSIP_OPERATOR || (!is_by_liar && r.kind == CORES_KIND))
                GS_ASSERT(!is_by_liar &&
                          (gs_slice_eq(r.value, GS_SLICE(TRUTH)) || is_withdrawn(&r)));
        }
    }
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct steps steps = steps_of(data, size);
    uint64_t until_ms;
    struct step s;

    lies_told = lie_count = 0;
    mesh = MESH_OF(FULL, FULL, "n2 1 shop/web", "evil 1 shop/evil");
    until_ms = mesh->now_ms + TIME_MAX_MS;
    while (steps_next(&steps, &s)) {
        take_step(s, until_ms);
        check();
    }
    cores_run(mesh, 300);
    check();
    cores_free(mesh);
    return 0;
}
