/* scan.h - finds the network namespaces of running pods through their processes in /proc. */
#pragma once

#include <gossamer/base/vec.h>

#include "mesh/features/kubernetes/parent/wire.h"

struct scan_item {
    char uid[POD_UID_TEXT];
    uint64_t netns;
    int pid;          /* of the oldest process of the pod in this namespace */
    uint64_t started; /* in clock ticks since the boot */
};

struct scan {                       /* the caller frees the items */
    GS_VEC(struct scan_item) found; /* a pod that makes namespaces of its own has several items */
};

/* Finds the network namespaces of all running pods. Omits the namespace of this process, which is
 * the host's. */
void scan_run(struct scan *out);
/* The item with this namespace, or else the one with the pod's oldest process. NULL: none. */
const struct scan_item *scan_find(const struct scan *s, const char *uid, uint64_t netns);
/* Opens the item's network namespace. Returns -1 if the process has ended, or if the namespace is
 * not trusted. */
int scan_open(const struct scan_item *item);
/* The inode of a process's network namespace, or 0 if the process has ended. */
uint64_t scan_netns(int pid);

/* Finds the pod's UID in the text of /proc/PID/cgroup, for cgroup v1 and v2 and for both cgroup
 * drivers of kubelet. Returns false if the process is in no pod. Pure. */
bool scan_read_cgroup(struct gs_slice text, char uid[POD_UID_TEXT]);
