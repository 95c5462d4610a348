/* lease.c - reads the lease of a registration, and finds out whether its process still runs. */
#include "mesh/node/instances/lease.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <gossamer/base/json_out.h>
#include <gossamer/base/label.h>
#include <gossamer/base/listener.h>
#include <gossamer/limits/policy.h>

#include "mesh/model/config/json.h"

static bool
read_ids(const struct tree *root, const struct tree *exec, struct lease *l)
{
    const char *uid = tree_text(tree_find(root, "identity"), "uid");

    l->is_run = strcmp(tree_text_or(exec, "run", ""), "true") == 0;
    if (!uid || !gs_slice_to_u64(gs_slice_str(uid), &l->uid) ||
        !gs_slice_to_u64(gs_slice_str(tree_text_or(exec, "port", "0")), &l->port) ||
        !gs_slice_to_u64(gs_slice_str(tree_text_or(exec, "started", "0")), &l->started_ms))
        return false;
    return gs_slice_to_u64(gs_slice_str(tree_text_or(exec, "lease", "")), &l->id) && l->id != 0 &&
           gs_slice_to_u64(gs_slice_str(tree_text_or(exec, "cgroup", "")), &l->cgroup);
}

static gs_err
read_labels(const struct tree *map, struct gs_arena *a, struct lease *l, struct gs_why *why)
{
    l->labels = gs_arena_alloc(a, (map->count + 1) * sizeof(*l->labels));
    for (const struct tree_pair *p = map->pairs; p < map->pairs + map->count; p++) {
        if (label_check_key(p->key, why) != GS_E_OK ||
            label_check_value(p->value->text, why) != GS_E_OK)
            return GS_E_INVALID;
        l->labels[l->label_count++] = (struct label){ p->key, p->value->text };
    }
    return GS_E_OK;
}

static struct gs_slice
without(const struct tree *root, const struct tree *member, struct gs_arena *a)
{
    GS_BUF_LOCAL(out, 2 * TREE_TEXT_MAX);

    struct json_out j = { &out };
    json_obj(&j);
    for (const struct tree_pair *p = root->pairs; p < root->pairs + root->count; p++) {
        if (p->value == member)
            continue;
        json_key(&j, p->key.ptr);
        json_tree(&j, p->value);
    }
    json_obj_end(&j);
    return gs_arena_copy(a, gs_buf_slice(&out));
}

gs_err
lease_read(struct gs_slice *text, struct gs_arena *a, struct lease *out, struct gs_why *why)
{
    const struct tree *root =
        gs_slice_contains(*text, "\"exec\"") ? tree_from_json(*text, a) : NULL;
    const struct tree *exec = root ? tree_find(root, "exec") : NULL;
    const struct tree *labels = exec ? tree_find(exec, "labels") : NULL;
    bool has_labels = labels && labels->kind == TREE_MAP;
    struct lease l = { 0 };

    if (exec && (!read_ids(root, exec, &l) || !has_labels))
        return gs_refuse(why, GS_E_INVALID, "\"exec\" is only for the command gossamer exec");
    if (exec && read_labels(labels, a, &l, why) != GS_E_OK)
        return GS_E_INVALID;
    if (exec)
        *text = without(root, exec, a);
    *out = l;
    return GS_E_OK;
}

/* ---- the socket ---- */

static socklen_t
address_of(uint64_t id, struct sockaddr_un *out)
{
    int len;

    *out = (struct sockaddr_un){ .sun_family = AF_UNIX };
    len = snprintf(out->sun_path + 1, sizeof(out->sun_path) - 1, "gossamer-exec-%" PRIu64, id);
    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
}

bool
lease_hold(uint64_t id)
{
    struct sockaddr_un name;
    socklen_t len = address_of(id, &name);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    return fd >= 0 && bind(fd, (struct sockaddr *)&name, len) == 0;
}

int
lease_listen(uint64_t id)
{
    struct sockaddr_un a = { .sun_family = AF_UNIX };
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    (void)snprintf(a.sun_path + 1, sizeof(a.sun_path) - 1, WORKLOAD_LEASE_SOCKET,
                   (unsigned long long)id);
    return fd >= 0 && bind(fd, (struct sockaddr *)&a, sizeof(a)) == 0 && listen(fd, SOMAXCONN) == 0
               ? fd
               : -1;
}

/* Connects to the lease's datagram socket to find out whether it is still bound. That needs no work
 * by the process that holds the lease, so it also succeeds while that process is paused. */
bool
lease_is_held(uint64_t id)
{
    struct sockaddr_un name;
    socklen_t len = address_of(id, &name);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool is_free =
        fd >= 0 && connect(fd, (struct sockaddr *)&name, len) != 0 && errno == ECONNREFUSED;

    if (fd >= 0)
        (void)close(fd);
    return !is_free;
}

/* Without a free descriptor, the owner cannot be looked up, and the lease then counts as held. */
static bool
has_lost_port(const struct lease *l)
{
    struct gs_addr at = { .family = 4, .ip = { 127, 0, 0, 1 }, .port = (uint16_t)l->port };

    errno = 0;
    return l->port != 0 && gs_listen_owner(&at, gs_listen_device(&at)).uid != l->uid && errno == 0;
}

bool
lease_has_ended(struct gs_slice text)
{
    GS_ARENA_LOCAL(a, 4096);
    struct gs_why why;
    struct lease l = { 0 };

    return lease_read(&text, &a, &l, &why) == GS_E_OK && l.id != 0 &&
           (!lease_is_held(l.id) || has_lost_port(&l));
}
