/* system.c - runs the system's programs, and finds the service's node. */
#include "mesh/cli/install/system.h"

#include <errno.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/file.h>

#include "mesh/cli/cli.h"

bool
system_fail(const char *action, const char *path)
{
    (void)cli_fail(CLI_REFUSED, NULL, "cannot %s %s: %s", action, path, strerror(errno));
    return false;
}

bool
system_run(const char *const *argv)
{
    pid_t pid;
    int status;

    (void)fflush(stdout);
    errno = posix_spawnp(&pid, argv[0], NULL, NULL, (char *const *)(uintptr_t)argv, environ);
    if (errno != 0 || waitpid(pid, &status, 0) < 0)
        return system_fail("run", argv[0]);
    return status == 0;
}

bool
system_is_active(void)
{
    return gs_file_exists(SYSTEMD_RUNS) &&
           system_run(WORDS("systemctl", "is-active", "--quiet", "gossamer.service"));
}

const char *
system_socket(struct gs_arena *arena)
{
    return cli_config_peek(CONFIG_SYSTEM_FILE, "admin.socket", arena) ?: CONFIG_SYSTEM_SOCKET;
}
