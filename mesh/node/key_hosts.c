/* key_hosts.c - the table of key_hosts.h. Its file has a line "PATH VERSION HOST HAS_KEY" for each
 * row, as decimal numbers. A line that cannot be read is skipped. */
#include "mesh/node/key_hosts.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>

#include "mesh/model/config/config.h"

#define FILE_NAME "%s/key-hosts"
/* Rows stay when their target is removed, because its file may be used again. */
#define ROWS_MAX 8192
#define ROW_BYTES_MAX 72

static uint64_t
hash_text(struct gs_slice text, uint64_t seed)
{
    return gs_hash(text.ptr, text.len, seed);
}

static uint64_t
path_of(const struct config_target *t)
{
    return hash_text(gs_slice_str(t->headers_file), 0);
}

uint64_t
key_hosts_host(const struct config_target *t)
{
    return hash_text(gs_slice_str(t->host), t->port);
}

/* Each pod gets a new copy of its Secrets, so there the time shows nothing. */
static uint64_t
version_of(const struct config *c, const struct config_target *file)
{
    uint64_t hash = c->kubernetes.enabled ? 0 : file->written_ns;

    GS_EACH(const struct header_value, h, file->headers, file->header_count)
        hash = hash_text(h->value, hash_text(h->name, hash));
    return hash;
}

static bool
take_number(struct gs_slice *line, uint64_t *out)
{
    struct gs_slice word;

    return gs_slice_cut(line, ' ', &word) && gs_slice_to_u64(word, out);
}

static void
load(struct key_hosts *k, const struct config *c)
{
    GS_BUF_LOCAL(text, (size_t)ROWS_MAX * ROW_BYTES_MAX);
    GS_ARENA_LOCAL(arena, 256);
    struct gs_slice rest, line;
    struct key_host row;

    k->is_loaded = true;
    if (gs_file_read(gs_arena_printf(&arena, FILE_NAME, c->state_dir), GS_FILE_REGULAR, &text,
                     NULL) != GS_E_OK)
        return;
    for (rest = gs_buf_slice(&text); gs_slice_cut(&rest, '\n', &line);) {
        if (take_number(&line, &row.path) && take_number(&line, &row.version) &&
            take_number(&line, &row.host) && take_number(&line, &row.has_key))
            *GS_VEC_PUSH(&k->all) = row;
    }
}

void
key_hosts_note(struct key_hosts *k, const struct config *c, const struct config_target *t,
               const struct config_target *file)
{
    uint64_t path = path_of(t), version = version_of(c, file);
    const struct config_target *other;
    size_t kept = 0;

    if (!k->is_loaded)
        load(k, c);
    if (GS_ANY(i, k->all.count, k->all.items[i].path == path && k->all.items[i].version == version))
        return;
    GS_VEC_EACH(const struct key_host, row, &k->all) {
        if (row->path != path)
            k->all.items[kept++] = *row;
    }
    k->all.count = kept;
    for (size_t at[2] = { 0 }; (other = config_next_headers_file(c, at));) {
        if (strcmp(other->headers_file, t->headers_file) == 0)
            *GS_VEC_PUSH(&k->all) =
                (struct key_host){ path, version, key_hosts_host(other), config_has_key(file) };
    }
    k->is_changed = true;
}

bool
key_hosts_allow(const struct key_hosts *k, const struct config_target *t)
{
    uint64_t path = path_of(t), host = key_hosts_host(t);

    return GS_ANY(i, k->all.count, k->all.items[i].path == path && k->all.items[i].host == host);
}

void
key_hosts_save(struct key_hosts *k, const struct config *c)
{
    GS_BUF_LOCAL(text, (size_t)ROWS_MAX * ROW_BYTES_MAX);
    GS_ARENA_LOCAL(arena, 256);
    size_t count = GS_MIN(k->all.count, (size_t)ROWS_MAX);
    struct gs_why why;

    if (!k->is_changed)
        return;
    GS_EACH(const struct key_host, row, k->all.items + k->all.count - count, count)
        (void)gs_buf_printf(&text, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", row->path,
                            row->version, row->host, row->has_key);
    k->is_changed = gs_file_write(gs_arena_printf(&arena, FILE_NAME, c->state_dir),
                                  gs_buf_slice(&text), &why) != GS_E_OK;
    if (k->is_changed)
        LOG_WARN("headers_file.not_noted", "why=\"%s\"", why.text);
}

void
key_hosts_fini(struct key_hosts *k)
{
    gs_free(k->all.items);
}

bool
key_hosts_has_lost_key(struct key_hosts *k, const struct config *c,
                       const struct config_target *file)
{
    uint64_t path = path_of(file);

    if (!k->is_loaded)
        load(k, c);
    return !config_has_key(file) &&
           GS_ANY(i, k->all.count, k->all.items[i].path == path && k->all.items[i].has_key);
}

gs_err
key_hosts_check(const struct config *c, struct gs_why *why)
{
    struct key_hosts k GS_CLEANUP(key_hosts_fini) = { .is_loaded = false };
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(c, at));) {
        if (key_hosts_has_lost_key(&k, c, t))
            return gs_refuse(why, GS_E_INVALID,
                             "%.120s has no key any more; write it again, or remove that "
                             "headers_file from the configuration",
                             t->headers_file);
    }
    return GS_E_OK;
}

gs_err
key_hosts_check_start(const struct config *c, struct gs_why *why)
{
    struct key_hosts k GS_CLEANUP(key_hosts_fini) = { .is_loaded = false };
    const struct config_target *t;

    for (size_t at[2] = { 0 }; (t = config_next_headers_file(c, at));) {
        if (t->has_wrong_key && !key_hosts_has_lost_key(&k, c, t))
            return gs_refuse(why, GS_E_INVALID, "%.120s has no key that can work", t->headers_file);
    }
    return GS_E_OK;
}
