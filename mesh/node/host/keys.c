/* keys.c - reads the gossip keys from their file. If there is no file and the node has no mesh to
 * join, it creates a random key for a new mesh. */
#include "mesh/node/host/keys.h"

#include <stdio.h>
#include <string.h>

#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/base/rng.h>

#include "mesh/model/config/config.h"

_Static_assert(CONFIG_KEY_BYTES == CRYPTO_KEY_BYTES, "configured keys encrypt packets");

/* Logs the warnings in p up to the first error, and returns that error with its hint in `why`. */
static gs_err
tell(const struct gs_problems *p, const char *path, struct gs_why *why)
{
    GS_VEC_EACH(const struct gs_problem, one, p) {
        if (one->severity == GS_SEV_ERROR && one->line == 0)
            return gs_refuse(why, GS_E_INVALID, "gossip keys: %s: %s; %s", path, one->message,
                             one->hint ? one->hint : "");
        if (one->severity == GS_SEV_ERROR)
            return gs_refuse(why, GS_E_INVALID, "gossip keys: %s:%u: %s; %s", path, one->line,
                             one->message, one->hint ? one->hint : "");
        LOG_WARN("gossip.keys", "file=%s why=\"%s\"", path, one->message);
    }
    return GS_E_OK;
}

static gs_err
read_file(const char *path, struct config_keys *out, struct gs_why *why)
{
    GS_PROBLEMS_LOCAL(problems);
    gs_err e = config_load_keys(path, out, &problems);

    if (e != GS_E_OK || problems.count > 0) {
        gs_err told = tell(&problems, config_shown_path(path), why);

        e = e != GS_E_OK ? told : e;
    }
    return e;
}

gs_err
keys_to_ring(const struct config_keys *keys, struct crypto_keyring *out, struct gs_why *why)
{
    gs_err e = GS_E_OK;

    for (size_t i = 0; e == GS_E_OK && i < keys->count; i++)
        e = crypto_keyring_add(out, keys->items[i], why);
    return e;
}

gs_err
keys_read(const char *path, struct crypto_keyring *out, struct gs_why *why)
{
    struct config_keys keys = { 0 };
    gs_err e = read_file(path, &keys, why);

    if (e == GS_E_OK && keys.invite)
        e = gs_refuse(why, GS_E_INVALID, "%s is an invite, not a mesh key", path);
    if (e == GS_E_OK)
        e = keys_to_ring(&keys, out, why);
    config_keys_fini(&keys);
    return e;
}

gs_err
keys_apply_invite(struct config *c, const struct gs_id *id, struct gs_problems *problems)
{
    struct config_keys keys = { 0 };
    GS_PROBLEMS_LOCAL(ignored);
    char path[KEYS_PATH_MAX];
    gs_err e = GS_E_OK;

    if (keys_find(c, path) <= KEYS_KEPT && config_load_keys(path, &keys, &ignored) == GS_E_OK &&
        keys.invite) {
        struct terms t = invite_terms(keys.invite);

        e = config_set_invite(c, &t, id, problems);
    }
    config_keys_fini(&keys);
    return e;
}

/* ---- creating a key ---- */

gs_err
keys_write(const char *path, const uint8_t key[CRYPTO_KEY_BYTES], struct gs_why *why)
{
    char text[CONFIG_KEY_TEXT + 1];
    gs_err e;

    config_key_text(key, text);
    text[CONFIG_KEY_TEXT - 1] = '\n';
    text[CONFIG_KEY_TEXT] = '\0';
    e = gs_file_write(path, gs_slice_str(text), why);
    explicit_bzero(text, sizeof(text));
    return e;
}

static gs_err
make_key(const char *path, struct config_keys *out, struct gs_why *why)
{
    uint8_t key[CONFIG_KEY_BYTES];
    gs_err e;

    gs_random_bytes(key, sizeof(key));
    e = keys_write(path, key, why);
    explicit_bzero(key, sizeof(key));
    return e == GS_E_OK ? read_file(path, out, why) : e;
}

/* ---- loading ---- */

enum keys_source
keys_find(const struct config *c, char path[KEYS_PATH_MAX])
{
    const char *given = c->gossip.key_file;
    int len = given ? snprintf(path, KEYS_PATH_MAX, "%s", given)
                    : snprintf(path, KEYS_PATH_MAX, "%s/" KEYS_FILE, c->state_dir);

    if (len >= KEYS_PATH_MAX)
        path[0] = '\0';
    if (given)
        return KEYS_GIVEN;
    if (gs_file_exists(path))
        return KEYS_KEPT; /* even if the file is unreadable, it must not be replaced */
    return c->gossip.join.count > 0 ? KEYS_MISSING : KEYS_MADE;
}

const char *
keys_missing_text(const char *path, char out[256])
{
    if (strcmp(path, CONFIG_SYSTEM_STATE "/" KEYS_FILE) == 0)
        (void)snprintf(out, 256,
                       "gossip.join needs the key of the mesh: run sudo gossamer install --key "
                       "FILE. Get the key with gossamer keys export on a member, or with gossamer "
                       "keys generate for a new mesh");
    else
        (void)snprintf(
            out, 256,
            "gossip.join needs the gossip key of the mesh: copy it from a member (gossip.key_file "
            "or STATE_DIR/" KEYS_FILE ") to %.100s, with mode 0600",
            path);
    return out;
}

gs_err
keys_load(const struct config *c, struct config_keys *out, bool *founded, struct gs_why *why)
{
    char path[KEYS_PATH_MAX], text[256];
    enum keys_source source = keys_find(c, path);
    gs_err e = GS_E_OK;

    if (path[0] == '\0')
        return gs_refuse(why, GS_E_INVALID, "state_dir is too long: %s", c->state_dir);
    switch (source) {
    case KEYS_GIVEN:
    case KEYS_KEPT:
        e = read_file(path, out, why);
        break;
    case KEYS_MADE:
        e = make_key(path, out, why);
        break;
    case KEYS_MISSING:
        e = gs_refuse(why, GS_E_INVALID, "%s", keys_missing_text(path, text));
        break;
    }
    *founded = source == KEYS_MADE;
    return e;
}
