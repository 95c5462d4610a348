/* state.c - `gossamer node new-mesh` gives the state directory of a stopped node a new mesh id. It
 * changes the files directly, and asks no node. */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "mesh/cli/command.h"
#include "mesh/node/host/dir.h"

/* If we run as root, gives the file to the owner of its directory. Otherwise the node could not
 * read a file that root has created. */
static gs_err
give_to_owner(const char *dir, const char *name, struct gs_why *why)
{
    char path[4200];
    struct stat st;

    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    if (geteuid() == 0 && (stat(dir, &st) != 0 || lchown(path, st.st_uid, st.st_gid) != 0))
        return gs_refuse(why, GS_E_IO, "cannot change the owner of %s", path);
    return GS_E_OK;
}

static const char *id;

static const struct cli_option options[] = {
    { 0, "id", CLI_TEXT, &id, "HEX", "the new mesh id: 8 hex digits" },
};

static int
new_mesh(struct invocation *in)
{
    const char *dir = in->operands[0];
    uint32_t mesh = id ? (uint32_t)strtoul(id, NULL, 16) : 0;
    struct gs_why why = { "" };

    if (id && (mesh == 0 || strspn(id, "0123456789abcdef") != 8 || id[8] != '\0'))
        return cli_fail(CLI_USAGE, NULL, "--id: expected 8 hex digits such as 5a17c0de, not all 0");
    if (node_dir_new_mesh(dir, &mesh, &why) != GS_E_OK ||
        give_to_owner(dir, "lock", &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "%s", why.text);
    (void)printf("%s now belongs to mesh %08" PRIx32 "\n", dir, mesh);
    return CLI_GOOD;
}

const struct command cmd_new_mesh = {
    .name = "node new-mesh",
    .summary = "turn a copied state directory into a mesh of its own",
    .help = "Turn a copied state directory into a mesh of its own, before its node starts.\n"
            "It keeps the policy. It drops the node id, the members and rotated keys, so the\n"
            "key file applies again. All directories of one mesh get the same new id, and can\n"
            "join each other. Use --id to keep several copies apart, or to merge two meshes.",
    .example = "gossamer node new-mesh /var/lib/gossamer",
    .operands = { "DIR", 1, 1 },
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = new_mesh,
};
