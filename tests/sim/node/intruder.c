/* intruder.c - builds the struct trust that an attacker would use. */
#include "tests/sim/node/intruder.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/limits/io.h>

#include "mesh/node/identity/keydist.h"
#include "tests/sim/node/trust.h"

static uint64_t
refusals(struct mesh *m, uint32_t node)
{
    struct proxy_counters c = node_counters(&m->nodes[node]);

    return c.refused[REASON_TLS_UNKNOWN_CA] + c.refused[REASON_TLS_NOT_MEMBER] +
           c.refused[REASON_TLS_INVITE_ENDED];
}

static struct trust *
trust_in(const struct mesh *m, uint32_t to)
{
    struct trust *t = trust_new(1);

    t->level = t->floor = TRUST_MESH;
    t->items[0] =
        (struct trust_member){ keys_of(m, to)->self->id, .level = TRUST_MESH,
                               .limited = keys_of(m, to)->limited, .listing = TRUST_LISTED };
    return t;
}

static struct stream *
connect_to(struct mesh *m, uint32_t from, uint32_t to)
{
    struct gs_addr port = proxy_inbound_addr(m->nodes[to].proxy);

    loop_touch(m->nodes[from].loop);
    return stream_tcp_connect(m->nodes[from].loop, &port, NULL, NULL);
}

/* ---- TLS ---- */

static size_t
on_room(void *sink)
{
    (void)sink;
    return STREAM_HIGH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    (void)sink;
    (void)bytes;
}

static void
on_ended(void *has_ended, enum stream_end how)
{
    (void)how;
    *(bool *)has_ended = true;
}

static void
on_nothing(void *sink)
{
    (void)sink;
}

static struct stream *
open_tls(struct mesh *m, uint32_t from, uint32_t to, const uint8_t *seed, const struct grant *grant,
         const char *service, bool *has_ended)
{
    static const struct stream_sink_ops ops = { on_room,    on_data,    on_ended,
                                                on_nothing, on_nothing, on_nothing };
    const uint8_t *key = keys_of(m, to)->keys[0].bytes;
    struct trust *t = trust_in(m, to);
    struct key_share share;
    struct credentials_ca ca = { .share = grant ? &share : NULL };
    struct crypto_node_key ca_key;
    struct stream *s;

    key_share_complete(key, &share);
    crypto_ca_key(key, &ca_key);
    ca.key = share.fingerprint;
    memcpy(ca.seed, ca_key.seed, sizeof(ca.seed));
    t->credentials[TRUST_MESH] = credentials_derive(
        &(struct credentials_mesh){ seed, "cluster.local", "intruder", &ca, 1, 0, grant });
    s = mutual_connect(connect_to(m, from, to), t, &t->items[0].id, service);
    stream_attach(s, &ops, has_ended);
    trust_unref(t);
    return s;
}

bool
intruder_connects_as(struct mesh *m, uint32_t from, uint32_t to, const struct grant *grant,
                     const char *service)
{
    bool has_ended = false;
    struct stream *s =
        open_tls(m, from, to, keys_of(m, from)->self->seed, grant, service, &has_ended);

    mesh_run(m, 200 * MS);
    expect(m, mutual_peer(s));
    loop_touch(m->nodes[from].loop);
    stream_abort(s);
    return !has_ended;
}

bool
intruder_opens_tls(struct mesh *m, uint32_t from, const struct grant *grant)
{
    uint64_t before = refusals(m, 0);
    bool is_accepted = intruder_connects_as(m, from, 0, grant, "default/tools");

    expect(m, is_accepted || refusals(m, 0) > before);
    return is_accepted;
}

static struct invite
invite_of(uint32_t node)
{
    struct gs_slice rest = disk_get(&machines.at[node], WHOLE_KEY_FILE), line;
    struct invite invite;

    while (gs_slice_cut(&rest, '\n', &line)) {
        if (invite_read(line, &invite))
            return invite;
    }
    GS_UNREACHABLE("the node has no invite");
}

uint32_t
intruder_holds_links(struct mesh *m, uint32_t from, enum intruder_ids ids, uint32_t count,
                     void (*meanwhile)(struct mesh *m))
{
    struct {
        struct stream *stream;
        bool has_ended;
    } *links = gs_calloc(count, sizeof(*links));
    struct invite invite = invite_of(from);
    uint32_t open = 0;

    for (uint32_t i = 0; i < count; i++) {
        struct crypto_node_key key = *keys_of(m, from)->self;
        struct grant grant;

        if (ids == INTRUDER_NEW_IDS) {
            gs_put_be(key.seed, i, 4);
            crypto_node_key_derive(&key);
        }
        grant = invite_grant(&invite, key.public_key);
        links[i].stream =
            open_tls(m, from, 0, key.seed, &grant, "default/tools", &links[i].has_ended);
        mesh_run(m, 10 * MS);
    }
    mesh_run(m, 200 * MS);
    if (meanwhile)
        meanwhile(m);
    loop_touch(m->nodes[from].loop);
    for (uint32_t i = 0; i < count; i++) {
        open += !links[i].has_ended;
        stream_abort(links[i].stream);
    }
    mesh_run(m, 200 * MS);
    gs_free(links);
    return open;
}

/* ---- the key service ---- */

struct client_session {
    struct keydist_session session;
    struct trust *trust;
    size_t received;
};

static const struct trust *
on_trust(struct keydist_session *d)
{
    return GS_CONTAINER(d, struct client_session, session)->trust;
}

static void
on_closed(struct keydist_session *d, struct gs_slice received)
{
    GS_CONTAINER(d, struct client_session, session)->received = received.len;
}

/* The record is perfect: it follows the newest key by its secret name, and lists all members. */
static void
write_bundles(const struct mesh *m, uint32_t from, const uint8_t *key, struct trust *t)
{
    struct keychain k = { .self = keys_of(m, from)->self };
    struct crypto_keyring ring = { .count = 0 };

    GS_ASSERT(crypto_keyring_add(&ring, keys_of(m, 0)->keys[0].bytes, NULL) == GS_E_OK);
    keychain_set_file(&k, 1, 1, &ring);
    for (uint32_t i = 0; key && i < m->node_count; i++) {
        struct gs_digest terms = crypto_digest(keychain_grant(keys_of(m, i)).terms.text);
        struct recipient *h = recipients_put(&k, &keys_of(m, i)->self->id);

        if (!h)
            continue;
        h->member.listing = TRUST_LISTED;
        recipient_set_role(h, keys_of(m, i)->limited ? &terms : NULL);
        if (gs_id_eq(&h->member.id, &t->items[0].id))
            t->items[0].terms_hash = terms;
    }
    if (key) {
        rotation_write(&k, 1, 1, key);
        crypto_ca_key(key, &t->ca);
    }
    rotation_bundle(&k, &t->bundle);
    rotation_bundle_limited(&k, &t->limited_bundle);
    keychain_fini(&k);
}

static bool
fetches_key(struct mesh *m, uint32_t as, uint32_t from, uint32_t to, const uint8_t *key,
            bool is_news)
{
    struct client_session v = { { on_trust, is_news ? KEY_BUNDLE_NEW : 0, on_closed },
                                trust_in(m, to) };
    uint64_t before = refusals(m, to);

    v.trust->keydist_credentials =
        credentials_self_signed(keys_of(m, as)->self->seed, GS_SLICE_NONE);
    write_bundles(m, as, key, v.trust);
    keydist_session_start(&v.session, mutual_connect_keydist(connect_to(m, from, to), v.trust));
    mesh_until(m, !v.session.stream);
    GS_ASSERT(!v.session.stream);
    expect(m, v.received > 0 || refusals(m, to) > before);
    trust_unref(v.trust);
    return v.received > 0;
}

bool
intruder_fetches_key(struct mesh *m, uint32_t from, uint32_t to, const uint8_t *key, bool is_news)
{
    return fetches_key(m, from, from, to, key, is_news);
}

bool
intruder_fetches_key_as(struct mesh *m, uint32_t victim, uint32_t from, uint32_t to)
{
    return fetches_key(m, victim, from, to, NULL, false);
}

void
intruder_serves_key(struct mesh *m, uint32_t node, const uint8_t *key)
{
    struct gs_buf *bundle = &process_identity(m->nodes[node].process)->trust->bundle;
    struct trust *forged = trust_in(m, 0);

    write_bundles(m, node, key, forged);
    bundle->len = 0;
    gs_buf_put_slice(bundle, gs_buf_slice(&forged->bundle));
    gs_put_be(bundle->ptr, KEY_BUNDLE_NEW, 8);
    trust_unref(forged);
    loop_touch(m->nodes[0].loop);
    keydist_announce(process_identity(m->nodes[0].process)->keydist);
    mesh_run(m, SECOND);
}
