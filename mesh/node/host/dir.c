/* dir.c - creates and locks the state directory, increments the boot number, and resets ids. */
#include "mesh/node/host/dir.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <gossamer/crypto.h>
#include <gossamer/base/file.h>
#include <gossamer/gossip.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/config.h"

#define DIR_PATH_MAX 4096
#define FILE_PATH_MAX (DIR_PATH_MAX + 16)
#define NEW_ID_EVERY_MS 3600000

/* Returns the error for a directory that we cannot write to, with a hint. Under systemd the hint
 * differs, because all directories except those of the unit are read-only there. */
static gs_err
refuse_dir(const char *dir, const char *key, const char *reason, struct gs_why *why)
{
    if (getenv("STATE_DIRECTORY"))
        return gs_refuse(why, GS_E_IO,
                         "%s; remove %s, or run sudo install -d -o %u %s and add it to "
                         "ReadWritePaths= with sudo systemctl edit gossamer",
                         reason, key, geteuid(), dir);
    return gs_refuse(
        why, GS_E_IO,
        "%s; set %s to a directory that this user can write to, or run the command with sudo",
        reason, key);
}

static gs_err
make_dir(const char *path, unsigned mode, const char *key, struct gs_why *why)
{
    struct gs_why reason;

    return gs_dir_make(path, mode, &reason) == GS_E_OK ? GS_E_OK
                                                       : refuse_dir(path, key, reason.text, why);
}

gs_err
node_dir_for_socket(const char *path, struct gs_why *why)
{
    const char *slash = strrchr(path, '/');
    char dir[DIR_PATH_MAX];

    if (!slash || slash == path)
        return GS_E_OK;
    (void)snprintf(dir, sizeof(dir), "%.*s", (int)(slash - path), path);
    /* All users may enter the directory, because the mode of the socket itself controls access. */
    return make_dir(dir, 0755, "admin.socket", why);
}

gs_err
node_dir_for_viewers(const char *admin_socket, struct gs_why *why)
{
    GS_ARENA_LOCAL(arena, 256);
    const char *path = config_viewer_socket(admin_socket, &arena);
    const char *dir = gs_arena_printf(&arena, "%.*s", (int)(strrchr(path, '/') - path), path);

    return gs_dir_make_for_group(dir, GS_VIEWER_GROUP, why);
}

gs_err
node_dir_check(const char *dir, struct gs_why *why)
{
    struct gs_why reason;
    gs_err e = gs_dir_trusted(dir, &reason);

    if (e == GS_E_OK)
        return e;
    return gs_refuse(why, e, "state_dir is not safe: %.200s, or set another state_dir",
                     reason.text);
}

gs_err
node_dir_make(const char *dir, const char *socket, struct gs_why *why)
{
    gs_err e = node_dir_check(dir, NULL);

    /* The start refuses such a folder later. A take-over may have a better reason to give first. */
    if (e == GS_E_DENIED)
        return GS_E_OK;
    if ((e = make_dir(dir, 0700, "state_dir", why)) != GS_E_OK ||
        (e = node_dir_for_socket(socket, why)) != GS_E_OK)
        return e;
    (void)node_dir_for_viewers(socket, NULL); /* listeners_bind() reports a failure */
    return GS_E_OK;
}

gs_err
node_dir_open(const char *dir, int *fd, struct gs_why *why)
{
    char path[DIR_PATH_MAX + 8];
    struct gs_why reason, failure;
    gs_err e = make_dir(dir, 0700, "state_dir", why);

    if (e != GS_E_OK)
        return e;
    (void)snprintf(path, sizeof(path), "%s/lock", dir);
    e = gs_file_lock(path, fd, &reason);
    if (e == GS_E_IN_USE)
        return gs_refuse(
            why, e,
            "state_dir %s is used by another gossamer process (pid %.20s); stop it, or set "
            "another state_dir",
            dir, reason.text);
    if (e == GS_E_OK)
        return e;
    if (gs_file_permitted(path, GS_FILE_READ, NULL) != GS_E_OK && getenv("STATE_DIRECTORY"))
        return gs_refuse(why, e, "cannot open %s: %s; sudo chown -R %u %s", path, reason.text,
                         geteuid(), dir);
    (void)gs_refuse(&failure, e, "cannot open %s: %s", path, reason.text);
    return refuse_dir(dir, "state_dir", failure.text, why);
}

bool
node_dir_socket(const char *dir, char *out, size_t size)
{
    struct gs_slice rest, line = GS_SLICE("");
    char path[FILE_PATH_MAX];
    GS_BUF_LOCAL(text, DIR_PATH_MAX);
    bool found;

    (void)snprintf(path, sizeof(path), "%s/lock", dir);
    found = gs_file_read(path, GS_FILE_REGULAR, &text, NULL) == GS_E_OK;
    rest = gs_buf_slice(&text);
    found = found && gs_slice_cut(&rest, '\n', &line) && gs_slice_cut(&rest, '\n', &line) &&
            line.len > 0;
    if (found)
        (void)snprintf(out, size, "%.*s", GS_SLICE_FMT(line));
    return found;
}

gs_err
node_dir_save(const char *dir, const struct state_node *n, struct gs_why *why)
{
    struct state_writer w;
    struct gs_slice bytes;
    gs_err e;

    state_writer_init(&w, STATE_NODE);
    state_put_node(&w, n);
    e = state_end(&w, &bytes);
    if (e == GS_E_OK)
        e = state_save(dir, "node.state", bytes, why);
    state_writer_fini(&w);
    return e;
}

void
node_dir_boot(const char *dir, uint64_t wall_ms, struct state_node *out)
{
    struct state_file file = { 0 };
    struct gs_why why = { "" };
    gs_err e = state_load(dir, "node.state", STATE_NODE, wall_ms, &file, &why);

    *out = (struct state_node){ 0 };
    if (e == GS_E_OK && state_read_node(&file, out, &why) != GS_E_OK) {
        LOG_WARN("state.set_aside", "file=node.state why=\"%s\"", why.text);
        state_keep(dir, "node.state", wall_ms, &why);
        LOG_INFO("state.kept", "file=node.state why=\"%s\"", why.text);
    } else if (e != GS_E_OK && e != GS_E_NOT_FOUND) {
        LOG_WARN("state.set_aside", "file=node.state why=\"%s\"", why.text);
    }
    state_file_fini(&file);
    out->boot = out->boot + 1 > wall_ms ? out->boot + 1 : wall_ms;
}

/* ---- new ids ---- */

static const char *
path_of(const char *dir, const char *name, char out[FILE_PATH_MAX])
{
    (void)snprintf(out, FILE_PATH_MAX, "%s/%s", dir, name);
    return out;
}

static gs_err
remove_file(const char *dir, const char *name, struct gs_why *why)
{
    char path[FILE_PATH_MAX];

    gs_file_remove(path_of(dir, name, path));
    return gs_file_exists(path) ? gs_refuse(why, GS_E_IO, "cannot delete %s", path) : GS_E_OK;
}

/* A node writes node.state only after mesh.state. So if node.state exists, mesh.state has been
 * saved at least once, even if it is missing now. */
bool
node_dir_had_state(const char *dir)
{
    char path[FILE_PATH_MAX];

    return gs_file_exists(path_of(dir, "node.state", path)) ||
           state_was_damaged(dir, "node.state") || state_was_damaged(dir, "mesh.state");
}

/* The file node.renewed holds the wall clock time of the last successful call, in decimal. */
gs_err
node_dir_drop_id(const char *dir, uint64_t wall_ms, struct gs_why *why)
{
    char path[FILE_PATH_MAX], now[24];
    uint64_t last_ms;
    bool recent;
    gs_err e;

    GS_BUF_LOCAL(text, sizeof(now));
    recent =
        gs_file_read(path_of(dir, "node.renewed", path), GS_FILE_REGULAR, &text, why) == GS_E_OK &&
        gs_slice_to_u64(gs_buf_slice(&text), &last_ms) && last_ms <= wall_ms &&
        wall_ms - last_ms < NEW_ID_EVERY_MS;
    if (recent)
        return gs_refuse(why, GS_E_LIMIT,
                         "this clone got a new id less than an hour ago: wait, or stop it and "
                         "delete %s/node.key",
                         dir);
    (void)snprintf(now, sizeof(now), "%" PRIu64, wall_ms);
    e = gs_file_write(path, gs_slice_str(now), why);
    return e == GS_E_OK ? remove_file(dir, "node.key", why) : e;
}

static gs_err
write_new_mesh(const char *dir, const struct state_file *file, uint32_t *mesh, struct gs_why *why)
{
    struct gs_slice former = GS_SLICE(""), bytes;
    struct state_writer w;
    struct gs_digest next;
    uint32_t id;
    gs_err e;

    state_writer_init(&w, STATE_MESH);
    GS_EACH(const struct state_frame, f, file->frames, file->count) {
        if (f->kind == GOSSIP_FRAME_MESH)
            former = f->bytes;
        else if (!gossip_frame_is_of_member(f->kind, f->bytes))
            state_put(&w, f->kind, f->bytes);
    }
    next = crypto_digest(former);
    memcpy(&id, next.bytes, sizeof(id));
    *mesh = *mesh ? *mesh : ntohl(id) | 2; /* the mesh ids 0 and 1 are reserved */
    id = htonl(*mesh);
    state_put(&w, GOSSIP_FRAME_MESH, gs_slice(&id, sizeof(id)));
    e = state_end(&w, &bytes);
    if (e == GS_E_OK)
        e = state_save(dir, "mesh.state", bytes, why);
    state_writer_fini(&w);
    return e;
}

/* mesh.state is written last, so that the command can be repeated after a failure. */
gs_err
node_dir_new_mesh(const char *dir, uint32_t *mesh, struct gs_why *why)
{
    static const char *const removed[] = { "node.key", "node.renewed", "keys.state" };
    struct state_file file = { 0 };
    char path[FILE_PATH_MAX];
    GS_BUF_LOCAL(bytes, STATE_BYTES_MAX);
    int lock;
    gs_err e;

    if (!gs_file_exists(path_of(dir, "mesh.state", path)))
        return gs_refuse(why, GS_E_NOT_FOUND, "%s is not a state directory: it has no mesh.state",
                         dir);
    if ((e = node_dir_open(dir, &lock, why)) != GS_E_OK)
        return e;
    e = gs_file_read(path, GS_FILE_REGULAR, &bytes, why);
    if (e == GS_E_OK)
        e = state_parse(gs_buf_slice(&bytes), STATE_MESH, &file, why);
    for (size_t i = 0; e == GS_E_OK && i < GS_COUNT(removed); i++)
        e = remove_file(dir, removed[i], why);
    if (e == GS_E_OK)
        e = write_new_mesh(dir, &file, mesh, why);
    state_file_fini(&file);
    gs_fd_close(lock);
    return e;
}
