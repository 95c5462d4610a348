/* entry.c - installs and removes gossamer's entry in the CNI configuration. The container runtime
 * uses only the configuration file whose name sorts first in the CNI folder:
 *
 *     10-calico-gossamer.conflist    ours: a copy of the next file, with our entry
 *     10-calico.conflist             the network's own
 *
 * Calico, k3s and Cilium rewrite their file at every start. If our entry were only in there, pods
 * would start outside the mesh after a reboot. We add it there all the same, if the file is a list,
 * because a runtime or Multus can be set up to use that file by its name. */
#include "mesh/features/kubernetes/parent/entry.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>

#include "mesh/features/kubernetes/parent/cni.h"

/* To name our copy of a file, this suffix replaces the file's extension. The
 * copy then sorts before that file, because '-' sorts before '.'. */
#define DERIVED "-gossamer.conflist"
#define PROGRAM_BYTES_MAX (16u << 20)

static const char *
join(char out[PATH_MAX], const char *dir, const char *name)
{
    (void)snprintf(out, PATH_MAX, "%s/%s", dir, name);
    return out;
}

/* Replaces a file by rename. The file's owner may write it at any time, so unless `former` is NULL,
 * this fails with GS_E_CONFLICT if the file no longer has that content. */
static gs_err
replace(const char *dir, const char *name, struct gs_slice bytes, mode_t mode,
        const struct gs_buf *former, struct gs_why *why)
{
    char path[PATH_MAX], temporary[PATH_MAX];
    struct stat st;
    int fd;
    gs_err e = GS_E_OK;

    (void)snprintf(temporary, sizeof(temporary), "%s/" ENTRY_TEMPORARY "%d", dir, getpid());
    (void)unlink(temporary);
    fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (stat(join(path, dir, name), &st) != 0 || !former)
        st = (struct stat){ .st_mode = mode };
    errno = fd < 0 ? errno : ENOSPC; /* a short write does not set errno */
    if (fd < 0 || write(fd, bytes.ptr, bytes.len) != (ssize_t)bytes.len ||
        fchmod(fd, st.st_mode & 0777) != 0 || fchown(fd, st.st_uid, st.st_gid) != 0 ||
        fsync(fd) != 0)
        e = gs_refuse(why, GS_E_IO, "cannot write into %s: %s", dir, strerror(errno));
    if (fd >= 0)
        close(fd);
    if (e == GS_E_OK && former && !gs_file_has(path, gs_buf_slice(former)))
        e = gs_refuse(why, GS_E_CONFLICT, "another program is changing %s", path);
    if (e == GS_E_OK && rename(temporary, path) != 0)
        e = gs_refuse(why, GS_E_IO, "cannot replace %s: %s", path, strerror(errno));
    if (e != GS_E_OK)
        (void)unlink(temporary);
    return e;
}

static gs_err
read_file(const char *dir, const char *name, struct gs_buf *out, struct gs_why *why)
{
    char path[PATH_MAX];
    struct gs_why reason;
    gs_err e = gs_file_read(join(path, dir, name), GS_FILE_REGULAR, out, &reason);

    return e == GS_E_OK ? e : gs_refuse(why, e, "%s %s", path, reason.text);
}

/* If the runtime does not search o->bin_dir, it cannot find our plugin, and our entry would block
 * all pods. One of the list's other plugins in that folder shows that it does. But containerd 2.1
 * and CRI-O can search several folders, and only the operator knows which. */
static gs_err
need_searched_dir(const struct entry_options *o, struct gs_slice list, struct gs_why *why)
{
    char path[PATH_MAX];
    struct gs_slice plugin;
    struct stat st;

    if (o->trusts_bin_dir)
        return GS_E_OK;
    for (size_t i = 0; cni_plugin_at(list, i, &plugin); i++) {
        struct gs_slice type = cni_string(plugin, "type");

        (void)snprintf(path, sizeof(path), "%s/%.*s", o->bin_dir, GS_SLICE_FMT(type));
        if (type.len > 0 && !gs_slice_eq(type, GS_SLICE(CNI_PLUGIN)) && lstat(path, &st) == 0)
            return GS_E_OK;
    }
    return gs_refuse(why, GS_E_NOT_FOUND,
                     "%s has none of the network's plugins, so the runtime may use another folder. "
                     "If it searches this one too, set cni.trustBinDir=true",
                     o->bin_dir);
}

static gs_err
install_program(const struct entry_options *o, struct gs_slice list, struct gs_why *why)
{
    char self[PATH_MAX] = "", path[PATH_MAX];
    GS_BUF_LOCAL(program, PROGRAM_BYTES_MAX);
    gs_err e;

    if ((e = need_searched_dir(o, list, why)) != GS_E_OK)
        return e;
    (void)!readlink("/proc/self/exe", self, sizeof(self) - 1);
    e = read_file(dirname(self), CNI_PLUGIN, &program, why);
    if (e == GS_E_OK && !gs_file_has(join(path, o->bin_dir, CNI_PLUGIN), gs_buf_slice(&program)))
        e = replace(o->bin_dir, CNI_PLUGIN, gs_buf_slice(&program), 0755, NULL, why);
    return e;
}

/* ---- the folder ---- */

static bool
ends(const char *name, const char *suffix)
{
    return gs_slice_ends(gs_slice_str(name), gs_slice_str(suffix));
}

/* Reads the configuration file `name` into *text. Then it appends that file's list of plugins to
 * *edited, with `entry` in place of our former entry. */
static gs_err
read_and_edit(const char *dir, const char *name, struct gs_slice entry, struct gs_buf *text,
              struct gs_buf *edited, struct gs_why *why)
{
    bool is_list = strstr(name, ".conflist");
    GS_BUF_LOCAL(wrapped, CNI_BYTES_MAX);
    struct gs_why reason;
    gs_err e = read_file(dir, name, text, why);

    if (e != GS_E_OK)
        return e;
    if (!is_list)
        cni_wrap(gs_buf_slice(text), &wrapped);
    e = cni_edit_list(gs_buf_slice(is_list ? text : &wrapped), entry, edited, &reason);
    return e == GS_E_OK ? e : gs_refuse(why, e, "cannot use %s/%s: %s", dir, name, reason.text);
}

struct folder {
    const char *dir;
    /* The network's configuration, which is the file whose name sorts first without our copies, and
     * the name for our copy of it. Both are empty if there is none. */
    char first[NAME_MAX + 1], copy[NAME_MAX + 1];
    char former_copy[NAME_MAX + 1]; /* the first copy in the folder; empty: none */
    bool changed;                   /* our entry had to be written */
    gs_err result;
    struct gs_why *why;
};

static void
find_first(void *arg, const char *name)
{
    struct folder *f = arg;
    bool is_configuration = ends(name, ".conflist") || ends(name, ".conf") || ends(name, ".json");

    if (ends(name, DERIVED)) {
        if (!f->former_copy[0] || strcmp(name, f->former_copy) < 0)
            (void)snprintf(f->former_copy, sizeof(f->former_copy), "%s", name);
    } else if (is_configuration && (!f->first[0] || strcmp(name, f->first) < 0)) {
        (void)snprintf(f->first, sizeof(f->first), "%s", name);
        (void)snprintf(f->copy, sizeof(f->copy), "%.*s" DERIVED, (int)(strrchr(name, '.') - name),
                       name);
    }
}

/* The JSON text of our entry in a list. Empty: it has none. */
static struct gs_slice
entry_in(const struct gs_buf *list)
{
    struct gs_slice plugin;

    for (size_t i = 0; cni_plugin_at(gs_buf_slice(list), i, &plugin); i++) {
        if (gs_slice_eq(cni_string(plugin, "type"), GS_SLICE(CNI_PLUGIN)))
            return plugin;
    }
    return GS_SLICE("");
}

/* Writes `list` as our copy. Other chained plugins, such as Istio's, add themselves to the file
 * that sorts first, which is that copy. So it has a hash of what we wrote, and stays as it is for
 * as long as we would write the same. */
static gs_err
write_copy(struct folder *f, struct gs_slice list, struct gs_why *why)
{
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);
    char hash[17];

    (void)snprintf(hash, sizeof(hash), "%016" PRIx64, gs_hash(list.ptr, list.len, 0));
    if (read_file(f->dir, f->copy, &text, NULL) == GS_E_OK && entry_in(&text).len > 0 &&
        gs_slice_eq(cni_string(gs_buf_slice(&text), "gossamerHash"), gs_slice_str(hash)))
        return GS_E_OK;
    f->changed = true;
    gs_buf_clear(&text);
    list = gs_slice_from(list, (size_t)gs_slice_find(list, '{') + 1);
    if (gs_buf_printf(&text, "{\"gossamerHash\": \"%s\",%.*s", hash, GS_SLICE_FMT(list)) != GS_E_OK)
        return gs_refuse(why, GS_E_LIMIT, "%s/%s is too large", f->dir, f->first);
    return replace(f->dir, f->copy, gs_buf_slice(&text), 0600, NULL, why);
}

/* Puts `entry` into the configuration file `name` and into our copy of it, or removes our entry
 * from that file if `entry` is empty. Unless `o` is NULL, the plugin's program is installed
 * first, because an entry without its program would keep all pods from starting. */
static gs_err
edit(struct folder *f, const char *name, struct gs_slice entry, const struct entry_options *o,
     struct gs_why *why)
{
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);
    GS_BUF_LOCAL(edited, CNI_BYTES_MAX);
    gs_err e = read_and_edit(f->dir, name, entry, &text, &edited, why);

    if (e == GS_E_OK && o)
        e = install_program(o, gs_buf_slice(&edited), why);
    if (e == GS_E_OK && entry.len > 0)
        e = write_copy(f, gs_buf_slice(&edited), why);
    if (e != GS_E_OK || !strstr(name, ".conflist") ||
        gs_slice_eq(gs_buf_slice(&text), gs_buf_slice(&edited)))
        return e;
    f->changed = true;
    return replace(f->dir, name, gs_buf_slice(&edited), 0600, &text, why);
}

/* A Multus that starts after us takes our copy for the network's list, and writes that name into
 * its own configuration. No pod could start without that file, so it even outlasts an
 * uninstallation. */
static bool
is_referred_to(const char *dir, const char *name)
{
    struct folder f = { .dir = dir };
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);

    gs_dir_list(dir, find_first, &f);
    return f.first[0] && read_file(dir, f.first, &text, NULL) == GS_E_OK &&
           strstr(gs_buf_cstr(&text), name);
}

/* Removes what we have put into the file `name`, unless that is f->first or f->copy. Cilium renames
 * the files of others, so a list may have a further suffix. A file that is not a valid plugin list
 * is ignored, because the runtime cannot run our plugin from it. */
static void
remove_from(void *arg, const char *name)
{
    struct folder *f = arg;
    char path[PATH_MAX];
    struct gs_why why;
    gs_err e = GS_E_OK;

    if (strcmp(name, f->first) == 0 || strcmp(name, f->copy) == 0)
        return;
    if (strstr(name, DERIVED) ? !is_referred_to(f->dir, name)
                              : !f->first[0] && strstr(name, ENTRY_TEMPORARY))
        e = gs_file_delete(join(path, f->dir, name), &why);
    else if (strstr(name, ".conflist"))
        e = edit(f, name, GS_SLICE(""), NULL, &why);
    if (e != GS_E_OK && e != GS_E_MALFORMED && e != GS_E_NOT_FOUND)
        f->result = gs_refuse(f->why, e, "%s", why.text);
}

/* A malformed file may be half written, so our copy outlasts that. But the copy must not hide a
 * valid configuration that we cannot join. */
static gs_err
update(struct folder *f, struct gs_slice entry, const struct entry_options *o, struct gs_why *why)
{
    gs_err e = f->first[0]
                   ? edit(f, f->first, entry, o, why)
                   : gs_refuse(why, GS_E_NOT_FOUND, "%s has no network configuration", f->dir);

    if (e == GS_E_UNSUPPORTED || e == GS_E_NOT_FOUND)
        f->copy[0] = '\0';
    gs_dir_list(f->dir, remove_from, f);
    return e;
}

static void
put_entry(const struct entry_options *o, struct gs_buf *out)
{
    struct json_out j = { out };
    json_obj(&j);
    json_kstr(&j, "type", CNI_PLUGIN);
    json_kstr(&j, "socket", o->socket);
    json_kstr(&j, "namespaces", o->namespaces);
    json_kstr(&j, "confDir", o->host_conf_dir);
    json_kbool(&j, "failOpen", o->fails_open);
    json_obj_end(&j);
}

gs_err
entry_install(const struct entry_options *o, bool *changed, struct gs_why *why)
{
    struct folder f = { .dir = o->conf_dir };
    GS_BUF_LOCAL(entry, CNI_BYTES_MAX);
    gs_err e;

    put_entry(o, &entry);
    gs_dir_list(o->conf_dir, find_first, &f);
    e = update(&f, gs_buf_slice(&entry), o, why);
    *changed = f.changed;
    return e;
}

void
entry_follow(const char *conf_dir)
{
    struct folder f = { .dir = conf_dir };
    GS_BUF_LOCAL(copy, CNI_BYTES_MAX);

    gs_dir_list(conf_dir, find_first, &f);
    if (read_file(conf_dir, f.former_copy, &copy, NULL) == GS_E_OK && entry_in(&copy).len > 0)
        (void)update(&f, entry_in(&copy), NULL, NULL);
}

gs_err
entry_try(const struct entry_options *o, char plugin[ENTRY_PLUGIN_TEXT], struct gs_why *why)
{
    struct folder f = { .dir = o->conf_dir };
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);
    GS_BUF_LOCAL(edited, CNI_BYTES_MAX);
    struct gs_slice first;
    gs_err e;

    gs_dir_list(f.dir, find_first, &f);
    if (!f.first[0])
        return gs_refuse(why, GS_E_NOT_FOUND, "%s has no network configuration", f.dir);
    if ((e = read_and_edit(f.dir, f.first, GS_SLICE("{}"), &text, &edited, why)) == GS_E_OK)
        e = need_searched_dir(o, gs_buf_slice(&edited), why);
    if (e == GS_E_OK && cni_plugin_at(gs_buf_slice(&edited), 0, &first))
        (void)snprintf(plugin, ENTRY_PLUGIN_TEXT, "%.*s", GS_SLICE_FMT(cni_string(first, "type")));
    return e;
}

gs_err
entry_remove(const char *conf_dir, struct gs_why *why)
{
    struct folder f = { .dir = conf_dir, .why = why };

    gs_dir_list(conf_dir, remove_from, &f);
    return f.result;
}
