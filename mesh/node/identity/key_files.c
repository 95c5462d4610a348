/* key_files.c - reads the key file, and reads and writes keys.state. The key file has the mesh key
 * or the invite that the operator has installed. keys.state has what the node has learned since:
 * newer keys, bans and invites. After the start, the files are read and written in the
 * background. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/keys.h"
#include "mesh/node/host/state.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/peers/peers.h"

#define STATE_FILE "keys.state"
#define SAVE_AGAIN_MS 5000

/* ---- reading ---- */

bool
key_files_is_outdated(const struct identity *i)
{
    return i->o.config->gossip.key_file && !i->keychain.limited &&
           keychain_is_retired(&i->keychain, &i->keychain.file_key);
}

/* Gives the keys or the invite from the key file to the keychain. An invite whose terms differ from
 * those that this process started with is refused, because the terms of a running process never
 * change. A mesh key that the mesh has retired causes a warning. An invite that was made with a
 * retired key is normal, and causes none. */
static gs_err
use_file(struct identity *i, const struct config_keys *file, struct gs_why *why)
{
    struct terms terms = file->invite ? invite_terms(file->invite) : (struct terms){ 0 };
    uint64_t now_ms = i->o.peers->loop->now_ms;
    struct crypto_keyring ring = { .count = 0 };
    gs_err e;

    if (!gs_slice_eq(terms.text, i->o.config->invite.text))
        return gs_refuse(
            why, GS_E_INVALID,
            "the key file has another invite now; use systemctl reload or run --take-over");
    if (file->invite) {
        keychain_set_invite(&i->keychain, now_ms, gs_clock_wall_ms(), file->invite);
        return GS_E_OK;
    }
    e = keys_to_ring(file, &ring, why);
    if (e == GS_E_OK)
        keychain_set_file(&i->keychain, now_ms, gs_clock_wall_ms(), &ring);
    crypto_keyring_wipe(&ring);
    if (e == GS_E_OK && key_files_is_outdated(i))
        LOG_WARN("keys.file_retired",
                 "file=%s why=\"its key is retired, so the key in state_dir is used\" "
                 "hint=\"gossamer keys export\"",
                 i->o.config->gossip.key_file);
    return e;
}

/* Reads keys.state. A damaged file stops the node, because without it the node would return to a
 * key that a banned node has, and would accept plaintext again. */
static gs_err
restore(struct identity *i, struct gs_why *why)
{
    const char *dir = i->o.config->state_dir;
    struct state_file f = { 0 };
    struct gs_why reason = { "invalid content" };
    gs_err e = state_read(dir, STATE_FILE, STATE_KEYS, &f, &reason);

    if (e == GS_E_OK)
        e = keychain_restore(&i->keychain, i->o.peers->loop->now_ms, &f);
    for (size_t k = 0; k < f.count; k++)
        explicit_bzero((void *)(uintptr_t)f.frames[k].bytes.ptr, f.frames[k].bytes.len);
    state_file_fini(&f);
    if (e == GS_E_STALE)
        LOG_WARN("keys.role_changed",
                 "role=%s why=\"the key file has changed, so " STATE_FILE " starts again\"",
                 i->keychain.limited ? "limited" : "full");
    if (e == GS_E_OK || e == GS_E_NOT_FOUND || e == GS_E_STALE)
        return GS_E_OK;
    if (i->keychain.limited)
        return gs_refuse(why, GS_E_INVALID,
                         "%s/" STATE_FILE ": %.60s. Install a new invite, then delete it", dir,
                         reason.text);
    return gs_refuse(why, GS_E_INVALID,
                     "%s/" STATE_FILE
                     ": %.60s. It has the bans and the current key. Put the output "
                     "of gossamer keys export on another node into the key file, then delete it",
                     dir, reason.text);
}

gs_err
key_files_load(struct identity *i, struct gs_why *why)
{
    const struct config *c = i->o.config;
    struct config_keys file;
    bool created;
    gs_err e = keys_load(c, &file, &created, why);

    if (e != GS_E_OK)
        return e;
    if (created)
        LOG_INFO("mesh.created", "node=%s key=%s/%s", c->node, c->state_dir, KEYS_FILE);
    e = restore(i, why);
    if (e == GS_E_OK)
        e = use_file(i, &file, why);
    config_keys_fini(&file);
    if (e == GS_E_OK && keychain_is_retired(&i->keychain, &i->keychain.file_key) &&
        !gs_slice_eq(keychain_grant(&i->keychain).terms.text, c->invite.text))
        return gs_refuse(why, GS_E_INVALID,
                         "the invite was made with a mesh key that is retired, so it cannot change "
                         "the terms of a member; make a new one with gossamer invite");
    return e;
}

bool
identity_offer_keys(struct identity *i, const struct crypto_keyring *keys)
{
    struct gs_digest first = key_record_hash(keys->keys[0].bytes);
    struct keychain *k = &i->keychain;

    if (keychain_is_retired(k, &first))
        return false;
    if (!gs_digest_eq(&first, &k->file_key)) {
        keychain_set_file(k, i->o.peers->loop->now_ms, gs_clock_wall_ms(), keys);
        identity_update(i);
    }
    return true;
}

struct key_read {
    struct gs_work work;
    struct identity *identity;
    struct config_keys file;
    struct gs_why why;
    gs_err e;
};

static void
run_read(struct gs_work *w)
{
    struct key_read *r = GS_CONTAINER(w, struct key_read, work);
    bool created;

    r->e = keys_load(r->identity->o.config, &r->file, &created, &r->why);
}

static void
on_read(struct gs_work *w)
{
    struct key_read *r = GS_CONTAINER(w, struct key_read, work);

    if (r->e == GS_E_OK)
        r->e = use_file(r->identity, &r->file, &r->why);
    config_keys_fini(&r->file);
    if (r->e != GS_E_OK)
        LOG_WARN("keys.not_reloaded", "why=\"%s\"", r->why.text);
    identity_update(r->identity);
    gs_free(r);
}

void
key_files_reload(struct identity *i)
{
    struct key_read *r;

    if (!i->o.config->gossip.key_file)
        return;
    r = gs_alloc(sizeof(*r));
    *r = (struct key_read){ .work = { .run = run_read, .done = on_read }, .identity = i };
    gs_work_start(i->o.peers->loop, &r->work);
}

/* ---- writing ---- */

struct key_save {
    struct gs_work work;
    struct identity *identity;
    struct state_writer writer;
    struct gs_slice bytes;
    /* Also write the newest key to state_dir/gossip.key. That file must follow rotations, because
     * operators copy it to new nodes. */
    bool replaces_file;
    struct mesh_key newest;
    struct gs_why why;
};

static void
run_save(struct gs_work *w)
{
    struct key_save *s = GS_CONTAINER(w, struct key_save, work);
    const struct config *c = s->identity->o.config;
    char path[KEYS_PATH_MAX];

    if (state_save(c->state_dir, STATE_FILE, s->bytes, &s->why) == GS_E_OK && s->replaces_file &&
        keys_find(c, path) == KEYS_KEPT)
        (void)!keys_write(path, s->newest.bytes, &s->why);
}

static void
on_saved(struct gs_work *w)
{
    struct key_save *s = GS_CONTAINER(w, struct key_save, work);
    struct identity *i = s->identity;

    if (s->why.text[0] && !i->save_error.text[0])
        LOG_ERROR("keys.not_saved", "why=\"%s\"", s->why.text);
    if (s->why.text[0])
        i->save_ms = i->o.peers->loop->now_ms + SAVE_AGAIN_MS;
    else if (s->replaces_file)
        i->keychain.file_key = s->newest.hash;
    i->save_error = s->why;
    i->saving = NULL;
    gs_buf_wipe(&s->writer.out);
    explicit_bzero(s, sizeof(*s));
    gs_free(s);
    identity_update(i);
}

void
key_files_save(struct identity *i)
{
    const struct keychain *k = &i->keychain;
    struct key_save *s;

    if (i->paused || i->saving || i->save_ms == 0 || i->o.peers->loop->now_ms < i->save_ms)
        return;
    i->save_ms = 0;
    i->saving = s = gs_zalloc(sizeof(*s));
    s->work = (struct gs_work){ .run = run_save, .done = on_saved };
    s->identity = i;
    s->replaces_file =
        !i->o.config->gossip.key_file && !k->limited && keychain_is_retired(k, &k->file_key);
    s->newest = k->keys[0];
    state_writer_init(&s->writer, STATE_KEYS);
    keychain_save(k, &s->writer);
    /* The state always fits: even MEMBERS_MAX recipients take only 7 MiB. */
    GS_ASSERT(state_end(&s->writer, &s->bytes) == GS_E_OK);
    gs_work_start(i->o.peers->loop, &s->work);
}
