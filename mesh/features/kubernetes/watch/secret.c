/* secret.c - keeps the mesh key in a Secret. The manifest ships the Secret empty, and the nodes
 * fill it. Each update names the version that it replaces, so if several nodes try, only one
 * succeeds. A node acts on what it finds in the Secret:
 *
 *     empty, or with a retired key  ─▶ a node writes its current key; a new cluster generates one
 *     with an unknown key           ─▶ it is used like a new key in gossip.key_file */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/base64.h>
#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/log.h>

#include "mesh/node/host/dir.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/identity/identity.h"
#include "mesh/features/kubernetes/watch/parts.h"

#define FIELD "mesh.key"
#define UPDATE_AGAIN_MS 5000
/* A node without a key generates one only when the Secret has been empty for this long, so that a
 * node that has the key can fill it first. */
#define REFILL_MS 2000
#define POLL_MS 50

static void
clear(struct kube_secret *s)
{
    gs_buf_wipe(&s->json);
    crypto_keyring_wipe(&s->keys);
    s->keys.count = 0;
    s->invalid.text[0] = '\0';
}

static void
read_keys(struct kube_secret *s, struct gs_slice encoded)
{
    char *text = gs_alloc(encoded.len + 1);
    ptrdiff_t len = base64_decode(encoded, BASE64_STANDARD, text);
    struct config_keys keys = { NULL };
    GS_PROBLEMS_LOCAL(problems);

    if (config_parse_keys(gs_slice(text, len > 0 ? (size_t)len : 0), NULL, &keys, &problems) !=
        GS_E_OK)
        (void)gs_refuse(&s->invalid, GS_E_INVALID, "field " FIELD " of Secret %.100s: %s",
                        s->update.client->config->kubernetes.key_secret, problems.items[0].message);
    for (size_t i = 0; i < keys.count; i++)
        (void)!crypto_keyring_add(&s->keys, keys.items[i], NULL);
    config_keys_fini(&keys);
    explicit_bzero(text, encoded.len);
    gs_free(text);
}

static void
on_put(struct kube_watch *w, const struct tree *t)
{
    struct kube_secret *s = GS_CONTAINER(w, struct kube_secret, watch);
    const struct tree *data = tree_find(t, "data"), *key = data ? tree_find(data, FIELD) : NULL;
    struct json_out j = { &s->json };

    clear(s);
    s->epoch = w->epoch;
    s->update_ms = 0;
    gs_buf_init_secret(&s->json, TREE_TEXT_MAX);
    json_tree(&j, t);
    if (key && key->text.len > 0)
        read_keys(s, key->text);
}

static void
on_deleted(struct kube_watch *w, const struct tree *t GS_UNUSED)
{
    clear(GS_CONTAINER(w, struct kube_secret, watch));
}

static void
on_listed(struct kube_watch *w)
{
    struct kube_secret *s = GS_CONTAINER(w, struct kube_secret, watch);

    if (s->epoch == w->epoch)
        return;
    clear(s);
    LOG_WARN("kubernetes.secret_missing", "secret=%s/%s hint=\"apply the manifests again\"",
             s->update.client->ns, s->update.client->config->kubernetes.key_secret);
}

static void
on_updated(struct kube_request *r)
{
    if (!r->error.text[0])
        LOG_INFO("kubernetes.secret_filled", "secret=%s", r->client->config->kubernetes.key_secret);
    else if (r->status != 409)
        LOG_WARN("kubernetes.secret_not_filled", "status=%u hint=\"gossamer check\"", r->status);
}

/* Writes the key into the Secret. The update repeats the whole object, so that everything else
 * stays, such as the labels by which Helm owns it. */
static void
fill(struct kube_secret *s, const uint8_t key[CRYPTO_KEY_BYTES])
{
    const struct kube_client *c = s->update.client;
    char text[CONFIG_KEY_TEXT], path[512];
    bool has_secret = s->json.len > 2 && !s->json.failed;
    struct gs_buf body;

    if (!has_secret || s->update.is_active || s->watch.failing_ms != 0 ||
        c->loop->now_ms < s->update_ms)
        return;
    s->update_ms = c->loop->now_ms + UPDATE_AGAIN_MS;
    config_key_text(key, text);
    gs_buf_init_secret(&body, s->json.len + 256);
    (void)gs_buf_printf(&body, "%.*s,\"stringData\":{\"" FIELD "\":\"%s\\n\"}}",
                        (int)s->json.len - 1, s->json.ptr, text);
    (void)snprintf(path, sizeof(path), "%s/%s", s->watch.paths[0],
                   c->config->kubernetes.key_secret);
    kube_request_start(&s->update, "PUT", path, gs_buf_slice(&body));
    explicit_bzero(text, sizeof(text));
    gs_buf_wipe(&body);
}

void
kube_secret_follow(struct kube_secret *s, struct identity *i)
{
    s->needs_update = false;
    if (s->json.len == 0 || s->invalid.text[0] || i->keychain.unconfirmed)
        return;
    s->needs_update = s->keys.count == 0 || !identity_offer_keys(i, &s->keys);
    if (s->needs_update)
        fill(s, i->keychain.keys[0].bytes);
}

void
kube_secret_start(struct kube_secret *s, struct kube_client *c)
{
    static const struct kube_watch_events events = { on_put, on_deleted, on_listed, NULL };

    s->update = (struct kube_request){ c, .done = on_updated };
    s->watch =
        (struct kube_watch){ "secrets",
                             { gs_arena_printf(&c->arena, "/api/v1/namespaces/%s/secrets", c->ns) },
                             gs_arena_printf(&c->arena, "metadata.name=%s",
                                             c->config->kubernetes.key_secret),
                             .events = &events };
    kube_watch_start(&s->watch, c);
}

void
kube_secret_stop(struct kube_secret *s)
{
    kube_watch_stop(&s->watch);
    kube_request_stop(&s->update);
    clear(s);
}

/* ---- the first start of a node ---- */

struct first_key {
    struct kube_client client;
    struct kube_secret secret;
    struct gs_timer poll;
    uint64_t empty_ms; /* for how long the Secret has been empty */
    const char *path;
    struct gs_why *why;
    gs_err result;
};

static void
on_poll(struct gs_timer *t)
{
    struct first_key *f = GS_CONTAINER(t, struct first_key, poll);
    struct kube_secret *s = &f->secret;
    uint8_t key[CRYPTO_KEY_BYTES];

    if (s->keys.count > 0 || s->invalid.text[0]) {
        f->result = s->keys.count > 0 ? keys_write(f->path, s->keys.keys[0].bytes, f->why)
                                      : gs_refuse(f->why, GS_E_INVALID, "%s", s->invalid.text);
        kube_secret_stop(s);
        gs_loop_stop(f->client.loop);
        return;
    }
    kube_request_expire(&s->update);
    f->empty_ms = s->json.len > 0 ? f->empty_ms + POLL_MS : 0;
    if (f->empty_ms >= REFILL_MS) {
        gs_random_bytes(key, sizeof(key));
        fill(s, key);
        explicit_bzero(key, sizeof(key));
    }
    gs_loop_arm(f->client.loop, t, POLL_MS);
}

gs_err
kube_fetch_key(const struct config *c, struct gs_why *why)
{
    char path[KEYS_PATH_MAX];
    struct first_key f = { .path = path, .why = why };
    struct gs_loop *loop;
    gs_err e;

    if (!c->kubernetes.enabled || !c->kubernetes.key_secret || keys_find(c, path) == KEYS_KEPT)
        return GS_E_OK;
    if ((e = node_dir_check(c->state_dir, why)) == GS_E_DENIED ||
        (e = gs_dir_make(c->state_dir, 0700, why)) != GS_E_OK ||
        (e = node_dir_check(c->state_dir, why)) != GS_E_OK)
        return e;
    LOG_INFO("node.not_ready", "node=%s why=\"waiting for the mesh key in Secret %s\"", c->node,
             c->kubernetes.key_secret);
    loop = gs_loop_new("control", gs_rng_seed_from_system());
    kube_client_init(&f.client, loop, c);
    kube_secret_start(&f.secret, &f.client);
    gs_timer_init(&f.poll, on_poll);
    gs_loop_arm(loop, &f.poll, POLL_MS);
    gs_loop_run(loop);
    gs_loop_free(loop);
    kube_client_fini(&f.client);
    return f.result;
}
