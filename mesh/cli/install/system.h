/* system.h - what `install`, `reload` and `uninstall` share: the paths of the installation, and
 * running the system's programs. */
#pragma once

#include <stdbool.h>

#define PROGRAM "/usr/bin/gossamer"
#define UNITS "/usr/lib/systemd/system"
#define SYSUSERS "/usr/lib/sysusers.d/gossamer.conf"
/* If this file exists, gossamer was installed from its package. */
#define PACKAGE "/usr/share/doc/gossamer/copyright"
/* This folder is missing if systemd does not run, as while a machine image is being built. */
#define SYSTEMD_RUNS "/run/systemd/system"

#define WORDS(...) ((const char *const[]){ __VA_ARGS__, NULL })

struct gs_arena;

/* Prints "cannot ACTION PATH" with the text of errno, and returns false. */
bool system_fail(const char *action, const char *path);
/* Runs a program to its end. If the program fails, it prints the reason itself. */
bool system_run(const char *const *argv);
/* Does systemd run the node's service now? */
bool system_is_active(void);
/* Returns the admin socket of that service. */
const char *system_socket(struct gs_arena *arena);
