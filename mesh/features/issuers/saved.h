/* saved.h - fetched keys as they are saved in state_dir, and as other nodes get them. */
#pragma once

#include <gossamer/base/json_out.h>
#include <gossamer/jwt.h>

#define SAVED_FILE "issuers.state"

struct saved_keys {
    struct gs_slice source; /* the name of a struct jwt_source */
    struct jwt_keys *keys;
    uint64_t age_ms;  /* the time since any node last fetched these keys */
    uint64_t wall_ms; /* the wall clock time at which age_ms was measured */
};

/* Writes s as members of a JSON object that the caller has opened. One member is "keys", so the
 * object is also a valid JSON Web Key Set. */
void saved_write(const struct saved_keys *s, struct json_out *j);
/* Reads what saved_write() has written, or returns false. out->source is in the arena, and the
 * caller owns the reference to out->keys. */
bool saved_read(struct gs_slice text, struct gs_arena *arena, struct saved_keys *out) GS_MUST_CHECK;
/* Calls each() for every key set in the file, and passes it the reference to the keys. Blocks on
 * disk I/O. */
void saved_load(const char *dir, void (*each)(void *arg, const struct saved_keys *s), void *arg);
