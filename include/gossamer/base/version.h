/* version.h - the ids of nodes, and the versions that decide which of two copies of a record is
 * newer. Gossip and the model use them, and operators see them as text. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>

#define GS_ID_BYTES 16
#define GS_ID_TEXT (2 * GS_ID_BYTES + 1)
#define GS_DIGEST_TEXT GS_ID_TEXT
#define GS_VERSION_TEXT 71 /* 20 digits, 16 and 32 hex digits, two dots, NUL */

struct gs_id { /* identifies a node: the first bytes of the SHA-256 of its public key */
    uint8_t bytes[GS_ID_BYTES];
};

struct gs_digest { /* SHA-256, truncated */
    uint8_t bytes[16];
};

/* Versions are compared by generation, then by hlc, then by writer.
 * In a record that an operator writes, the generation is the wall clock in ms, but at least that of
 * the replaced version plus 1. The hybrid logical clock (hlc) and the writer break ties.
 * In a record that a node writes about itself, the generation is the node's boot number, and hlc is
 * a sequence number. */
struct gs_version {
    uint64_t generation; /* 0: no version */
    uint64_t hlc;        /* 48 bits of milliseconds since 1970, 16 bits of counter */
    struct gs_id writer;
};

int gs_version_cmp(const struct gs_version *a, const struct gs_version *b);
/* Formats a version as generation.hlc.writer, for example
 * "3.0192f3a1b2c40001.9f8e7d6c5b4a39281706f5e4d3c2b1a0". Returns out. */
const char *gs_version_text(const struct gs_version *v, char out[GS_VERSION_TEXT]);
/* Formats a version for people, as 8 hex digits of its hash, like the short id of a commit in Git.
 * Returns out. */
const char *gs_version_short(const struct gs_version *v, char out[GS_VERSION_TEXT]);
/* Parse the output of gs_version_text(). GS_E_MALFORMED for any other spelling. */
gs_err gs_version_parse(struct gs_version *v, struct gs_slice text) GS_MUST_CHECK;

const char *gs_id_text(const struct gs_id *id, char out[GS_ID_TEXT]); /* returns out */
gs_err gs_id_parse(struct gs_id *id, struct gs_slice text) GS_MUST_CHECK;
bool gs_id_eq(const struct gs_id *a, const struct gs_id *b);
const char *gs_digest_text(const struct gs_digest *d, char out[GS_DIGEST_TEXT]); /* returns out */
bool gs_digest_eq(const struct gs_digest *a, const struct gs_digest *b);
bool gs_digest_is_zero(const struct gs_digest *d);

static inline uint64_t
gs_hlc_ms(uint64_t hlc)
{
    return hlc >> 16;
}

/* These bring their own buffer, as GS_ADDR_TEXT_OF() does. */
#define GS_VERSION_TEXT_OF(v) gs_version_text(v, (char[GS_VERSION_TEXT]){ 0 })
#define GS_ID_TEXT_OF(id) gs_id_text(id, (char[GS_ID_TEXT]){ 0 })
