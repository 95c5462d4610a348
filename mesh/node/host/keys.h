/* keys.h - loads the gossip keys of the mesh. They are in the file that gossip.key_file names, or
 * else in state_dir/gossip.key, which the first node creates. */
#pragma once

#include <gossamer/base/err.h>
#include <gossamer/crypto.h>

struct config;
struct config_keys;
struct gs_problems;

#define KEYS_FILE "gossip.key" /* in state_dir */
#define KEYS_PATH_MAX 4096

enum keys_source {
    KEYS_GIVEN, /* gossip.key_file names the file */
    KEYS_KEPT,  /* state_dir/gossip.key exists */
    KEYS_MADE,  /* state_dir/gossip.key does not exist, and this node creates it with a new mesh */
    KEYS_MISSING, /* state_dir/gossip.key does not exist, and must be copied from a member */
};

/* Writes the path of the key file, and returns where the key comes from. The path is "" if it would
 * be too long. */
enum keys_source keys_find(const struct config *c, char path[KEYS_PATH_MAX]);
/* Writes the message that explains how to get the missing key file. Returns out. */
const char *keys_missing_text(const char *path, char out[256]);

/* Read the keys, or create one (KEYS_MADE; mode 0600, written atomically). state_dir must exist.
 * Blocks on disk I/O.
 * out       call config_keys_fini() after use
 * founded   a key was created
 * returns   GS_E_INVALID  no key, an invalid line, or a file that others can read; why has a hint
 *           GS_E_IO       with the system's error in why */
gs_err keys_load(const struct config *c, struct config_keys *out, bool *founded, struct gs_why *why)
    GS_MUST_CHECK;
/* Adds the keys to *out. Returns the same errors as crypto_keyring_add(). */
gs_err keys_to_ring(const struct config_keys *keys, struct crypto_keyring *out, struct gs_why *why)
    GS_MUST_CHECK;
/* If the key file is an invite, makes c the configuration of a limited node with
 * config_set_invite(). A file that cannot be read is no error here. Blocks on disk I/O. */
gs_err keys_apply_invite(struct config *c, const struct gs_id *id, struct gs_problems *problems)
    GS_MUST_CHECK;
/* Reads the mesh keys of any file, and adds them to *out. An invite is an error. */
gs_err keys_read(const char *path, struct crypto_keyring *out, struct gs_why *why) GS_MUST_CHECK;
gs_err keys_write(const char *path, const uint8_t key[CRYPTO_KEY_BYTES], struct gs_why *why)
    GS_MUST_CHECK;
