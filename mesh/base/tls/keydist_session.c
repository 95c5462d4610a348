/* keydist_session.c - runs one session with the key service, the TLS protocol by which nodes pass
 * on a new mesh key. The handshake proves the id of each node. Then both sides send their key
 * bundle (a key record and its key) at the same time, and read the other's:
 *
 *     client ◀── TLS handshake, with the ALPN gossamer-key/1 ───────────────▶ server
 *            ◀── key bundle, [new grant], [table of invites], close_notify ─▶
 *
 * Only a limited peer gets a grant, and only a full node sends the table. A key bundle has no
 * length field, because close_notify ends it. mesh/node/identity/ builds key bundles and acts on
 * them. */
#include <gossamer/trust.h>

#include <gossamer/base/cursor.h>
#include <gossamer/limits/io.h>

#include "mesh/base/tls/parts.h"

#define LIMITED_KEPT_BYTES 256

static size_t
on_room(void *sink GS_UNUSED)
{
    return STREAM_HIGH_BYTES;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct keydist_session *d = sink;

    /* A limited peer does not have the mesh key, so it has none to send us. We keep only the start
     * of its message, which is enough to detect whether it has tried to send a key anyway. */
    if (d->limited) {
        size_t room = LIMITED_KEPT_BYTES - d->received.len;

        bytes.len = bytes.len < room ? bytes.len : room;
    }
    if (gs_buf_put_slice(&d->received, bytes) != GS_E_OK)
        stream_abort(d->stream);
}

/* Closes the stream once the peer's key bundle is complete and ours is sent. If ours is
 * long and is still being sent, the code that started the exchange may close the stream instead,
 * when its timeout expires. */
static void
on_drained(void *sink)
{
    struct keydist_session *d = sink;

    if (d->complete && !stream_has_unsent(d->stream))
        stream_close(d->stream);
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct keydist_session *d = sink;

    if (how != STREAM_EOF) {
        d->refusal = mutual_refusal(d->stream);
        stream_close(d->stream);
        return;
    }
    d->complete = true;
    on_drained(d);
}

/* Sends our key bundle, which starts with 8 bytes of flags. A limited peer also gets the signature
 * of a new grant, which certifies the peer's terms (its name and the services that it may run). We
 * take those terms from the key record if it lists the peer, and otherwise from the invite that the
 * peer has shown. */
static void
send_bundle(struct keydist_session *d, const struct trust *t, const struct trust_peer *peer)
{
    const struct trust_member *m = trust_find(t, &d->peer);
    bool is_listed = m && m->listing == TRUST_LISTED;
    uint8_t signature[CRYPTO_SIGNATURE_BYTES], flags[8];
    struct gs_slice bundle;

    /* Decide whether the peer is limited (has only an invite) or full (has the mesh key). If the
     * key record lists the peer, that record decides. Otherwise there are two cases. If this node
     * is full, the peer must have shown an invite, and so is limited. If this node is limited, it
     * has opened the connection itself, and it connects only to full nodes, so the peer is full. */
    d->limited = is_listed ? m->limited : !t->limited;
    bundle = gs_buf_slice(d->limited ? &t->limited_bundle : &t->bundle);
    gs_put_be(flags, gs_get_be(bundle.ptr, sizeof(flags)) | d->flags, sizeof(flags));
    stream_write_slice(d->stream, gs_slice(flags, sizeof(flags)));
    stream_write_slice(d->stream, gs_slice_from(bundle, sizeof(flags)));
    if (d->limited) {
        grant_sign(&t->ca, GRANT_RENEWED, d->peer_key,
                   is_listed ? &m->terms_hash : &peer->grant.terms, signature);
        stream_write_slice(d->stream, gs_slice(signature, sizeof(signature)));
    }
    if (t->appendix.len > 0)
        stream_write_slice(d->stream, gs_buf_slice(&t->appendix));
}

static void
on_connected(void *sink)
{
    struct keydist_session *d = sink;
    const struct trust_peer *peer = mutual_peer(d->stream);
    const struct trust *t = d->trust(d);

    GS_ASSERT(peer->is_keydist);
    d->peer = peer->node;
    GS_ASSERT(svid_public_key(SSL_get0_peer_certificate(tls_find(d->stream)->ssl), d->peer_key));
    if (trust_judge(t, peer, 0) != TRUST_KEEP) {
        stream_abort(d->stream);
        return;
    }
    send_bundle(d, t, peer);
    stream_shutdown(d->stream);
}

static void
on_closed(void *sink)
{
    struct keydist_session *d = sink;
    struct gs_buf received = d->received;

    d->stream = NULL;
    d->closed(d, d->complete ? gs_buf_slice(&received) : GS_SLICE_NONE);
    gs_buf_wipe(&received);
}

void
keydist_session_start(struct keydist_session *d, struct stream *s)
{
    static const struct stream_sink_ops ops = { on_room,    on_data,      on_ended,
                                                on_drained, on_connected, on_closed };

    tls_find(s)->has_secrets = true;
    (void)SSL_set_options(tls_find(s)->ssl, SSL_OP_CLEANSE_PLAINTEXT); /* its own copies */
    d->stream = s;
    d->complete = false;
    gs_buf_init_secret(&d->received, KEY_BUNDLE_MAX);
    stream_attach(s, &ops, d);
    if (mutual_peer(s))
        on_connected(d);
}
