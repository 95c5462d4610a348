/* container.h - finds out how a container affects this process. The parameter `root` is put before
 * the paths /proc and /sys. It is "" except in tests. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Returns the memory limit of this process's cgroup (v1 or v2), or 0 if there is none. */
uint64_t container_memory_bytes(const char *root);
/* Is this process root on the machine itself, and not only in a namespace of processes or users? */
bool container_is_host_root(void);
/* Does the container end when this process exits? */
bool container_ends_with(const char *root, int pid);
