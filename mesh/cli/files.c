/* files.c - reads the manifests of a command into memory, and makes one request body of them. All
 * files are read completely before the request is sent. */
#include "mesh/cli/files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/limits/api.h>
#include <gossamer/policy.h>
#include <gossamer/base/vec.h>

#include "mesh/node/api/parts.h"

#define FILES_MAX 65536 /* the most manifest files in one folder, with its subfolders */
#define DEPTH_MAX 16    /* levels of subfolders; this also ends a loop of symbolic links */

void
files_init(struct files *f)
{
    *f = (struct files){ 0 };
    gs_arena_init(&f->arena, NULL, 0, 65536);
}

void
files_fini(struct files *f)
{
    gs_free(f->items);
    gs_arena_fini(&f->arena);
}

static void
add(struct files *f, const char *name, struct gs_slice bytes)
{
    *GS_VEC_PUSH(f) = (struct files_item){ name, gs_arena_copy(&f->arena, bytes) };
    f->bytes += bytes.len;
}

static int
too_many_bytes(const char *command)
{
    return cli_fail(CLI_REFUSED, "apply fewer files at a time",
                    "%s: the files are too large: %u MiB at most", command, APPLY_BYTES_MAX >> 20);
}

static bool
will_be_skipped(const struct files *f, struct gs_slice bytes)
{
    const struct manifest_options o = { .allow_unsupported = f->allow_unsupported };
    GS_PROBLEMS_LOCAL(problems);
    struct manifest m;
    bool is_skipped;

    manifest_init(&m);
    is_skipped = manifest_skip_file(&m, bytes, &o, &problems);
    manifest_fini(&m);
    return is_skipped;
}

static int
read_whole(struct files *f, const char *command, const char *name, int fd)
{
    int code = CLI_GO_ON;

    GS_BUF_LOCAL(bytes, APPLY_BYTES_MAX + 65536);
    while (code == CLI_GO_ON) {
        char *at = gs_buf_reserve(&bytes, 65536);
        ssize_t n = at ? read(fd, at, 65536) : 0;

        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            code = cli_fail(CLI_REFUSED, NULL, "%s: cannot read %s: %s", command, name,
                            strerror(errno));
        else if (!at)
            code = too_many_bytes(command);
        else if (n == 0)
            break;
        else
            gs_buf_commit(&bytes, (size_t)n);
    }
    /* With --allow-unsupported, the node skips some files as a whole. We send "{}" in place of such
     * a file. The node still reports the file as skipped, but its content does not count towards
     * the size limit. */
    if (code == CLI_GO_ON && will_be_skipped(f, gs_buf_slice(&bytes)))
        add(f, name, GS_SLICE("{}"));
    else if (code == CLI_GO_ON && f->bytes + bytes.len > APPLY_BYTES_MAX)
        code = too_many_bytes(command);
    else if (code == CLI_GO_ON)
        add(f, name, gs_buf_slice(&bytes));
    return code;
}

static int
add_file(struct files *f, const char *command, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int code;

    if (fd < 0)
        return cli_fail(CLI_REFUSED, NULL, "%s: cannot open %s: %s", command, path,
                        strerror(errno));
    code = read_whole(f, command, path, fd);
    (void)close(fd);
    return code;
}

/* ---- folders ---- */

static bool
is_manifest(const char *name)
{
    struct gs_slice s = gs_slice_str(name);

    return gs_slice_ends(s, GS_SLICE(".yaml")) || gs_slice_ends(s, GS_SLICE(".yml")) ||
           gs_slice_ends(s, GS_SLICE(".json"));
}

static int
by_name(const void *a, const void *b)
{
    const char *const *x = a;
    const char *const *y = b;

    return strcmp(*x, *y);
}

struct listing { /* an array of vec.h: the paths of the manifests that were found so far */
    const char **items;
    size_t count, cap;
    const char *command;
};

static int list_folder(struct files *f, const char *path, unsigned depth, struct listing *l);

static int
list_subfolder(struct files *f, const char *path, unsigned depth, struct listing *l)
{
    if (f->recursive && depth == DEPTH_MAX)
        return cli_fail(CLI_REFUSED, "look for a symbolic link to a folder above it",
                        "%s: %s is more than %d folders deep", l->command, path, DEPTH_MAX);
    if (f->recursive)
        return list_folder(f, path, depth + 1, l);
    if (f->must_be_complete)
        return cli_fail(CLI_REFUSED, "add -R",
                        "%s: the subfolder %s is not read, so --prune would delete its objects",
                        l->command, path);
    (void)fprintf(stderr, "warning: the subfolder %s is not read; add -R\n", path);
    return CLI_GO_ON;
}

static int
list_entry(struct files *f, const char *path, unsigned depth, struct listing *l)
{
    struct stat st;
    bool exists = stat(path, &st) == 0;

    if (exists && S_ISDIR(st.st_mode))
        return list_subfolder(f, path, depth, l);
    /* A broken link may stand for a whole folder of manifests. */
    if (!exists && (is_manifest(path) || f->must_be_complete))
        return cli_fail(CLI_REFUSED, NULL, "%s: cannot open %s: %s", l->command, path,
                        strerror(errno));
    if (!exists || !is_manifest(path) || !S_ISREG(st.st_mode))
        return CLI_GO_ON;
    if (l->count == FILES_MAX)
        return cli_fail(CLI_REFUSED, "put several objects into one file",
                        "%s: the folder has more than %d files", l->command, FILES_MAX);
    *GS_VEC_PUSH(l) = path;
    return CLI_GO_ON;
}

static int
list_folder(struct files *f, const char *path, unsigned depth, struct listing *l)
{
    const char *slash = gs_slice_ends(gs_slice_str(path), GS_SLICE("/")) ? "" : "/";
    DIR *dir = opendir(path);
    int code = CLI_GO_ON;

    if (!dir)
        return cli_fail(CLI_REFUSED, NULL, "%s: cannot open %s: %s", l->command, path,
                        strerror(errno));
    while (code == CLI_GO_ON) {
        const struct dirent *entry;

        errno = 0;
        entry = readdir(dir);
        if (!entry && errno != 0)
            code = cli_fail(CLI_REFUSED, NULL, "%s: cannot read %s: %s", l->command, path,
                            strerror(errno));
        if (!entry)
            break;
        if (entry->d_name[0] != '.')
            code = list_entry(f, gs_arena_printf(&f->arena, "%s%s%s", path, slash, entry->d_name),
                              depth, l);
    }
    (void)closedir(dir);
    return code;
}

static int
add_folder(struct files *f, const char *command, const char *path)
{
    struct listing l = { .command = command };
    int code = list_folder(f, path, 0, &l);

    if (code == CLI_GO_ON && l.count == 0)
        code = cli_fail(CLI_REFUSED, f->recursive ? NULL : "-R also reads subfolders",
                        "%s: there is no .yaml, .yml or .json file in %s", command, path);
    GS_VEC_SORT(&l, by_name);
    for (size_t i = 0; i < l.count && code == CLI_GO_ON; i++)
        code = add_file(f, command, l.items[i]);
    gs_free(l.items);
    return code;
}

int
files_add(struct files *f, const char *command, const char *path)
{
    struct stat st;

    if (strcmp(path, "-") != 0)
        return stat(path, &st) == 0 && S_ISDIR(st.st_mode) ? add_folder(f, command, path)
                                                           : add_file(f, command, path);
    if (f->stdin_read)
        return cli_fail(CLI_USAGE, NULL, "%s: standard input is given twice", command);
    f->stdin_read = true;
    return read_whole(f, command, "<stdin>", STDIN_FILENO);
}

int
files_add_all(struct files *f, const char *command, const struct cli_texts *options,
              char **operands, int operand_count)
{
    int code = CLI_GO_ON;

    if (options->count == 0 && operand_count == 0)
        return cli_fail(CLI_USAGE, "-f FILE, -f FOLDER, or -f - for standard input",
                        "%s: no file was given", command);
    for (size_t i = 0; i < options->count && code == CLI_GO_ON; i++)
        code = files_add(f, command, options->items[i]);
    for (int i = 0; i < operand_count && code == CLI_GO_ON; i++)
        code = files_add(f, command, operands[i]);
    return code;
}

int
files_request(const struct files *f, const char *command, struct ask *a, const char **path,
              struct gs_buf *body)
{
    char count[24];

    GS_ASSERT(f->count > 0);
    gs_buf_init(body, APPLY_BYTES_MAX);
    if (f->count == 1) {
        *path = ask_param(a, *path, "name", f->items[0].name);
        (void)gs_buf_put_slice(body, f->items[0].bytes);
        return CLI_GO_ON;
    }
    (void)snprintf(count, sizeof(count), "%zu", f->count);
    *path = ask_param(a, *path, "files", count);
    for (size_t i = 0; i < f->count; i++) {
        struct part p = { gs_slice_str(f->items[i].name), f->items[i].bytes };

        parts_put(body, &p);
    }
    return body->failed ? too_many_bytes(command) : CLI_GO_ON;
}
