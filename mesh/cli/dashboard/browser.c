/* browser.c - opens the dashboard's secret URL in the user's browser. It writes a private HTML file
 * that redirects to the URL, and starts $BROWSER or xdg-open with that file. */
#include "mesh/cli/dashboard/browser.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SUFFIX ".html"

/* The path of the file that redirects to the URL; empty if there is none. */
static char file[PATH_MAX];

static const char *
setting(const char *name)
{
    const char *value = getenv(name);

    return value && value[0] ? value : NULL;
}

static const char *
find_browser(void)
{
    /* Start no browser under sudo, because it would run as root. */
    if (geteuid() == 0 && setting("SUDO_USER"))
        return NULL;
    if (setting("BROWSER"))
        return setting("BROWSER");
    return setting("DISPLAY") || setting("WAYLAND_DISPLAY") ? "xdg-open" : NULL;
}

static bool
write_file(const char *url)
{
    const char *folder = setting("TMPDIR");
    bool written;
    int fd;

    (void)snprintf(file, sizeof(file), "%s/gossamer-dashboard-XXXXXX" SUFFIX,
                   folder && folder[0] == '/' ? folder : "/tmp");
    fd = mkostemps(file, sizeof(SUFFIX) - 1, O_CLOEXEC); /* with mode 0600 */
    if (fd < 0) {
        file[0] = '\0';
        return false;
    }
    written = dprintf(fd,
                      "<!doctype html><meta http-equiv=\"refresh\" content=\"0;url=%s\">\n"
                      "<title>Gossamer</title><a href=\"%s\">Open the dashboard</a>\n",
                      url, url) > 0;
    return close(fd) == 0 && written;
}

/* The browser gets its own session and no terminal, so that Ctrl-C does not end it. */
static bool
start(const char *program)
{
    char name[PATH_MAX];
    char *argv[] = { name, file, NULL };
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t all;
    int error;

    (void)snprintf(name, sizeof(name), "%s", program);
    (void)sigfillset(&all);
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigdefault(&attributes, &all);
    (void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGDEF);
    (void)posix_spawn_file_actions_init(&actions);
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        (void)posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
    (void)signal(SIGCHLD, SIG_IGN); /* so that the browser leaves no zombie when it exits */
    error = posix_spawnp(NULL, name, &actions, &attributes, argv, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)posix_spawnattr_destroy(&attributes);
    return error == 0;
}

bool
browser_open(const char *url)
{
    const char *program = find_browser();

    if (program && write_file(url) && start(program))
        return true;
    browser_remove_file();
    return false;
}

void
browser_remove_file(void)
{
    if (file[0])
        (void)unlink(file);
    file[0] = '\0';
}
