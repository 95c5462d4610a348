/* key_hosts.h - remembers for which hosts each headers_file was written, so that a key does not
 * follow a changed URL to another provider. A file belongs to the hosts that the configuration
 * names when the node first sees that version of it. Writing the file again makes a new version.
 * The table is saved in state_dir, because a restart or a take-over may bring the new URL. It has
 * only hashes. Control thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/base/vec.h>

struct config;
struct config_target;

struct key_host {
    uint64_t path, version, host;
    uint64_t has_key; /* 0 or 1: config_has_key() */
};

struct key_hosts {
    GS_VEC(struct key_host) all; /* the oldest first */
    bool is_loaded, is_changed;
};

/* Returns the hash of the target's host and port. */
uint64_t key_hosts_host(const struct config_target *t);
/* `file` has the newest headers of t's file. If that version is new, it goes to all hosts that have
 * the file in c. */
void key_hosts_note(struct key_hosts *k, const struct config *c, const struct config_target *t,
                    const struct config_target *file);
/* May the target get the headers of its file? That file must have been noted. */
bool key_hosts_allow(const struct key_hosts *k, const struct config_target *t);
/* Does the file lack the key that an earlier version of it had? */
bool key_hosts_has_lost_key(struct key_hosts *k, const struct config *c,
                            const struct config_target *file);
void key_hosts_save(struct key_hosts *k, const struct config *c); /* if the table has changed */
void key_hosts_fini(struct key_hosts *k);

/* For a reload to c, which must not replace a key by nothing: returns GS_E_INVALID if a file has no
 * key, but had one by the saved table. It blocks; any thread. */
gs_err key_hosts_check(const struct config *c, struct gs_why *why) GS_MUST_CHECK;
/* For a start. A script that renews a key may have failed, which must not take the node's other
 * services down. So this refuses a key that cannot work only if its file never had a good one. */
gs_err key_hosts_check_start(const struct config *c, struct gs_why *why) GS_MUST_CHECK;
