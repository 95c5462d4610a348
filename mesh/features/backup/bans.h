/* bans.h - what a backup has of keys and invites. It has no secret: a ban is a rotation of the mesh
 * key, so the backup only records which keys that has revoked. Control thread. */
#pragma once

#include "mesh/features/backup/file.h"

struct identity;

/* Writes the parts BACKUP_INVITES and BACKUP_FINGERPRINTS. */
void bans_save(const struct identity *i, struct gs_buf *invites, struct gs_buf *fingerprints);
/* Is our mesh key one that a banned node has, by this backup? */
bool bans_revoke_our_key(const struct identity *i, const struct backup *b);
/* Merges the invites, and passes them on to the other nodes. Warns of open ones that admit
 * nobody. */
void bans_restore(struct identity *i, const struct backup *b, struct gs_problems *problems);
