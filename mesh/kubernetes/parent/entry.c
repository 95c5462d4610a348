/* entry.c - installs and removes gossamer's entry in the CNI configuration. The container runtime
 * uses only the configuration file whose name sorts first in the CNI folder. If that is a
 * .conflist, we add our entry to it. A .conf file holds only one plugin, so in that case we write a
 * new list with both plugins, under a name that sorts before that file. */
#include "mesh/kubernetes/parent/entry.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>

#include "mesh/kubernetes/parent/cni.h"

/* To name the list that we create for a .conf file, this suffix replaces the file's extension. The
 * list then sorts before that file, because '-' sorts before '.'. */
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

    (void)unlink(join(temporary, dir, ENTRY_TEMPORARY));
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

/* Fails unless bin_dir has one of the list's other plugins. Otherwise the runtime looks for plugins
 * in another folder. It would not find ours then, and our entry would block all pods. */
static gs_err
find_other_plugins(const char *bin_dir, struct gs_slice list, struct gs_why *why)
{
    char path[PATH_MAX];
    struct gs_slice type;
    struct stat st;

    for (size_t i = 0; cni_plugin_type(list, i, &type); i++) {
        (void)snprintf(path, sizeof(path), "%s/%.*s", bin_dir, GS_SLICE_FMT(type));
        if (type.len > 0 && !gs_slice_eq(type, GS_SLICE(CNI_PLUGIN)) && lstat(path, &st) == 0)
            return GS_E_OK;
    }
    return gs_refuse(why, GS_E_NOT_FOUND,
                     "%s has none of the network's plugins, so the runtime uses another folder",
                     bin_dir);
}

static gs_err
install_program(const char *bin_dir, struct gs_slice list, struct gs_why *why)
{
    char self[PATH_MAX] = "", path[PATH_MAX];
    GS_BUF_LOCAL(program, PROGRAM_BYTES_MAX);
    gs_err e;

    if ((e = find_other_plugins(bin_dir, list, why)) != GS_E_OK)
        return e;
    (void)!readlink("/proc/self/exe", self, sizeof(self) - 1);
    e = read_file(dirname(self), CNI_PLUGIN, &program, why);
    if (e == GS_E_OK && !gs_file_has(join(path, bin_dir, CNI_PLUGIN), gs_buf_slice(&program)))
        e = replace(bin_dir, CNI_PLUGIN, gs_buf_slice(&program), 0755, NULL, why);
    return e;
}

/* ---- the folder ---- */

static bool
ends(const char *name, const char *suffix)
{
    return gs_slice_ends(gs_slice_str(name), gs_slice_str(suffix));
}

/* Returns the name of the CNI plugin list that gets our entry. That is `name` itself if it is a
 * .conflist file. Any other file is not a list, so we create one, whose name is derived from
 * `name`. */
static const char *
list_for(const char *name, char out[NAME_MAX + 1])
{
    if (ends(name, ".conflist"))
        return name;
    (void)snprintf(out, NAME_MAX + 1, "%.*s" DERIVED, (int)(strrchr(name, '.') - name), name);
    return out;
}

/* Reads the configuration file `name` into *text. Then it appends that file's list of plugins to
 * *edited, with `entry` in place of our former entry. */
static gs_err
read_and_edit(const char *dir, const char *name, struct gs_slice entry, struct gs_buf *text,
              struct gs_buf *edited, struct gs_why *why)
{
    bool is_list = ends(name, ".conflist");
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

/* Puts `entry` into the list of CNI plugins for the configuration file `name` (see list_for()), or
 * removes our entry if `entry` is empty. The plugin's program is installed first, because an entry
 * without its program would keep all pods from starting. */
static gs_err
edit(const struct entry_options *o, const char *name, struct gs_slice entry, bool *changed,
     struct gs_why *why)
{
    char derived[NAME_MAX + 1], path[PATH_MAX];
    const char *dir = o->conf_dir, *list = list_for(name, derived);
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);
    GS_BUF_LOCAL(edited, CNI_BYTES_MAX);
    gs_err e;

    e = read_and_edit(dir, name, entry, &text, &edited, why);
    if (e == GS_E_OK && entry.len > 0)
        e = install_program(o->bin_dir, gs_buf_slice(&edited), why);
    *changed = e == GS_E_OK && !gs_file_has(join(path, dir, list), gs_buf_slice(&edited));
    if (*changed)
        e = replace(dir, list, gs_buf_slice(&edited), 0600, list == name ? &text : NULL, why);
    return e;
}

struct folder {
    const char *dir;
    /* The configuration file whose name sorts first, not counting the lists that we have created;
     * empty: none. */
    char first[NAME_MAX + 1];
    /* The name of the plugin list in which our entry must stay. The entry is removed from all other
     * files. */
    const char *kept;
    gs_err result;
    struct gs_why *why;
};

static void
find_first(void *arg, const char *name)
{
    struct folder *f = arg;
    bool is_configuration = ends(name, ".conflist") || ends(name, ".conf") || ends(name, ".json");

    if (is_configuration && !ends(name, DERIVED) && (!f->first[0] || strcmp(name, f->first) < 0))
        (void)snprintf(f->first, sizeof(f->first), "%s", name);
}

/* Removes our entry from the file `name`, unless that file is f->kept, the list in which the entry
 * should stay. A file that is not a valid plugin list is ignored, because the runtime cannot run
 * our plugin from it. */
static void
remove_from(void *arg, const char *name)
{
    struct folder *f = arg;
    char path[PATH_MAX];
    struct gs_why why;
    bool changed;
    gs_err e = GS_E_OK;

    if (strcmp(name, f->kept) == 0)
        return;
    if (ends(name, DERIVED))
        e = gs_file_delete(join(path, f->dir, name), &why);
    else if (ends(name, ".conflist"))
        e = edit(&(struct entry_options){ f->dir }, name, GS_SLICE(""), &changed, &why);
    if (e != GS_E_OK && e != GS_E_MALFORMED && e != GS_E_NOT_FOUND)
        f->result = gs_refuse(f->why, e, "%s", why.text);
}

static void
put_entry(const struct entry_options *o, struct gs_buf *out)
{
    struct json_out j = { out };
    json_obj(&j);
    json_kstr(&j, "type", CNI_PLUGIN);
    json_kstr(&j, "socket", o->socket);
    json_kstr(&j, "namespaces", o->namespaces);
    json_kbool(&j, "failOpen", o->fails_open);
    json_obj_end(&j);
}

gs_err
entry_install(const struct entry_options *o, bool *changed, struct gs_why *why)
{
    struct folder f = { .dir = o->conf_dir, .kept = "" };
    char derived[NAME_MAX + 1];
    GS_BUF_LOCAL(entry, CNI_BYTES_MAX);
    gs_err e;

    *changed = false;
    put_entry(o, &entry);
    gs_dir_list(o->conf_dir, find_first, &f);
    if (f.first[0]) {
        f.kept = list_for(f.first, derived);
        e = edit(o, f.first, gs_buf_slice(&entry), changed, why);
    } else {
        e = gs_refuse(why, GS_E_NOT_FOUND, "%s has no network configuration", o->conf_dir);
    }
    gs_dir_list(o->conf_dir, remove_from, &f);
    return e;
}

gs_err
entry_try(const char *conf_dir, const char *bin_dir, char plugin[ENTRY_PLUGIN_TEXT],
          struct gs_why *why)
{
    struct folder f = { .dir = conf_dir };
    GS_BUF_LOCAL(text, CNI_BYTES_MAX);
    GS_BUF_LOCAL(edited, CNI_BYTES_MAX);
    struct gs_slice type;
    gs_err e;

    gs_dir_list(conf_dir, find_first, &f);
    if (!f.first[0])
        return gs_refuse(why, GS_E_NOT_FOUND, "%s has no network configuration", conf_dir);
    if ((e = read_and_edit(conf_dir, f.first, GS_SLICE("{}"), &text, &edited, why)) == GS_E_OK)
        e = find_other_plugins(bin_dir, gs_buf_slice(&edited), why);
    if (e == GS_E_OK && cni_plugin_type(gs_buf_slice(&edited), 0, &type))
        (void)snprintf(plugin, ENTRY_PLUGIN_TEXT, "%.*s", GS_SLICE_FMT(type));
    return e;
}

gs_err
entry_remove(const char *conf_dir, struct gs_why *why)
{
    struct folder f = { .dir = conf_dir, .kept = "", .why = why };

    gs_dir_list(conf_dir, remove_from, &f);
    return f.result;
}
