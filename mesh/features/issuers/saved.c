/* saved.c - writes and reads a key set with its source and its age. */
#include "mesh/features/issuers/saved.h"

#include <gossamer/base/clock.h>
#include <gossamer/base/log.h>

#include "mesh/model/config/json.h"
#include "mesh/node/host/state.h"

void
saved_write(const struct saved_keys *s, struct json_out *j)
{
    json_kslice(j, "source", s->source);
    json_ku64(j, "age_ms", s->age_ms);
    json_ku64(j, "wall_ms", s->wall_ms);
    json_key(j, "keys");
    json_raw(j, jwt_keys_text(s->keys));
}

bool
saved_read(struct gs_slice text, struct gs_arena *arena, struct saved_keys *out)
{
    const struct tree *t = tree_from_json(text, arena);

    out->source = gs_slice_str(tree_text(t, "source"));
    return out->source.len > 0 &&
           gs_slice_to_u64(gs_slice_str(tree_text(t, "age_ms")), &out->age_ms) &&
           gs_slice_to_u64(gs_slice_str(tree_text(t, "wall_ms")), &out->wall_ms) &&
           jwt_keys_parse(text, &out->keys, NULL) == GS_E_OK;
}

void
saved_load(const char *dir, void (*each)(void *arg, const struct saved_keys *s), void *arg)
{
    struct state_file file = { NULL };
    GS_ARENA_LOCAL(arena, 4096);
    struct saved_keys s;
    struct gs_why why;
    gs_err e = state_load(dir, SAVED_FILE, STATE_ISSUERS, gs_clock_wall_ms(), &file, &why);

    if (e != GS_E_OK && e != GS_E_NOT_FOUND)
        LOG_WARN("issuers.not_loaded", "why=\"%s\"", why.text);
    for (size_t i = 0; i < file.count; i++, gs_arena_reset(&arena)) {
        if (file.frames[i].kind == STATE_FRAME_ISSUER &&
            saved_read(file.frames[i].bytes, &arena, &s))
            each(arg, &s);
    }
    state_file_fini(&file);
}
