/* file_users.c - lists the users who can open a file as its owner or through its group. */
#include <gossamer/base/file.h>

#include <errno.h>
#include <grp.h>
#include <libgen.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/vec.h>

#define USER_BYTES 4096             /* room for one entry of the user database */
#define GROUP_BYTES_MAX (1UL << 20) /* the entry of a group lists all its members */

static bool
group_reaches(const char *path, gid_t group)
{
    char real[PATH_MAX];
    struct stat st;

    if (!realpath(path, real))
        return false;
    for (char *dir = dirname(real); strlen(dir) > 1; dir = dirname(dir)) {
        if (stat(dir, &st) != 0 || !(st.st_mode & (st.st_gid == group ? S_IXGRP : S_IXOTH)))
            return false;
    }
    return true;
}

static void
add_listed(gid_t group, struct gs_users *out)
{
    struct group entry, *found = NULL;
    char *texts = NULL;
    int error = ERANGE;

    for (size_t size = USER_BYTES; error == ERANGE && size <= GROUP_BYTES_MAX; size *= 4) {
        gs_free(texts);
        texts = gs_alloc(size);
        error = getgrgid_r(group, &entry, texts, size, &found);
    }
    for (char **name = found ? found->gr_mem : NULL; name && *name; name++) {
        struct passwd user, *known = NULL;
        char user_texts[USER_BYTES];

        if (getpwnam_r(*name, &user, user_texts, sizeof(user_texts), &known) == 0 && known)
            *GS_VEC_PUSH(out) = known->pw_uid;
    }
    gs_free(texts);
}

/* A group does not list the users whose primary group it is. Only the local ones are searched,
 * because a directory service may have very many users, or refuse to list them. */
static void
add_primary(gid_t group, struct gs_users *out)
{
    FILE *file = fopen("/etc/passwd", "re");
    struct passwd user, *next;
    char texts[USER_BYTES];

    if (!file)
        return;
    while (fgetpwent_r(file, &user, texts, sizeof(texts), &next) == 0) {
        if (user.pw_gid == group)
            *GS_VEC_PUSH(out) = user.pw_uid;
    }
    (void)fclose(file);
}

bool
gs_file_users(const char *path, struct gs_users *out)
{
    struct stat st;

    if (stat(path, &st) != 0)
        return false;
    *GS_VEC_PUSH(out) = st.st_uid;
    /* A group with the number of its user is that user's private one. */
    if (st.st_gid == st.st_uid || group_reaches(path, st.st_gid)) {
        add_listed(st.st_gid, out);
        add_primary(st.st_gid, out);
    }
    return true;
}
