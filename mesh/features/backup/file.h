/* file.h - the file of `gossamer backup`, as bytes. Pure functions.
 *
 *     file:    "gossamer backup\n" | format | time | node | the parts | checksum
 *     policy:  for each object: key | creation time | value, as in its gossip record
 *
 * Numbers have 8 bytes, big endian. Texts and parts come after their length. The checksum is the
 * crypto_digest() of all before it. Every later release must read each format that was released:
 * tests/fuzz/corpus/backup/ has a sample of each. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/limits/api.h>
#include <gossamer/policy.h>

#define BACKUP_FORMAT 1
#define CODE_BACKUP "GS0400"

enum backup_part {
    BACKUP_POLICY,
    BACKUP_COST,    /* blocks, as in ../cost/block.h */
    BACKUP_BUDGETS, /* of spending_export() */
    BACKUP_INVITES, /* of invite_table_write(), which has only public keys */
    /* Fingerprints (struct gs_digest) of the mesh key, and then of those that a ban has revoked. */
    BACKUP_FINGERPRINTS,
    BACKUP_PARTS
};

struct backup {       /* all slices are borrowed */
    uint64_t made_ms; /* since 1970 */
    struct gs_slice node;
    struct gs_slice parts[BACKUP_PARTS];
    /* Set by backup_read(), in its arena. */
    const struct policy_object **objects;
    size_t object_count;
    size_t day_count, invite_count;
};

/* Appends one object to the part BACKUP_POLICY. */
void backup_put_object(struct gs_slice key, uint64_t born_hlc, struct gs_slice value,
                       struct gs_buf *out);
void backup_write(const struct backup *b, struct gs_buf *out);
bool backup_has_heading(struct gs_slice bytes); /* does it begin like a backup? */
/* Decodes and validates the whole file. Returns GS_E_MALFORMED with a reason that is worded to
 * follow the file's name. */
gs_err backup_read(struct gs_slice bytes, struct gs_arena *arena, struct backup *out,
                   struct gs_why *why) GS_MUST_CHECK;
/* Writes "format", "created", "node", "objects", "days" and "invites" into an open object. */
void backup_put_summary(const struct backup *b, struct json_out *j);
