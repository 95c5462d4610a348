/* kubernetes_check.h - `gossamer pods check`, which tests a Node before anything is installed. */
#pragma once

#include "mesh/cli/command.h"

/* Where most Nodes have their CNI configuration and plugins. */
#define CNI_CONF_DIR "/etc/cni/net.d"
#define CNI_BIN_DIR "/opt/cni/bin"

extern const struct command pods_check_command;
