/* entry.h - installs the CNI plugin on the host: its program, and its entry in the list that the
 * container runtime uses. All files are replaced by rename. */
#pragma once

#include <gossamer/base/buf.h>

/* The name of a temporary file, before the pid of its writer. The runtime ignores its extension. */
#define ENTRY_TEMPORARY ".gossamer.tmp"

struct entry_options {
    const char *conf_dir, *bin_dir; /* as mounted in this container */
    const char *host_conf_dir;      /* as the plugin sees it */
    /* The paths of the parent's socket and of the file with the meshed namespaces. They are passed
     * to the plugin, so they must be the same on the host as in this container. */
    const char *socket, *namespaces;
    bool fails_open;
    /* The operator states that the runtime searches bin_dir, even if the network's plugins are in
     * another folder. */
    bool trusts_bin_dir;
};

/* Installs the CNI plugin's program, and its entry in the runtime's list of plugins. Changes
 * nothing if both are in place. Sets *changed if the entry was missing or different. */
gs_err entry_install(const struct entry_options *o, bool *changed, struct gs_why *why)
    GS_MUST_CHECK;
/* Brings our copy of the network's list up to date, and keeps the entry that it has. Does nothing
 * if the folder has no such copy, as after an uninstallation. */
void entry_follow(const char *conf_dir);
/* Tests whether entry_install() would find what it needs in these folders, and changes nothing. On
 * success, it writes the type of the network's own plugin to `plugin`, such as "cilium-cni". */
#define ENTRY_PLUGIN_TEXT 64
gs_err entry_try(const struct entry_options *o, char plugin[ENTRY_PLUGIN_TEXT], struct gs_why *why)
    GS_MUST_CHECK;
/* Removes the entry, and our copy of the list unless Multus refers to it. The plugin's program
 * stays, because the runtime still runs it when it deletes a pod that was added with it. */
gs_err entry_remove(const char *conf_dir, struct gs_why *why) GS_MUST_CHECK;
