/* disk.h - the state files that a process reads when it starts: mesh.state and node.state. */
#pragma once

#include <gossamer/base/buf.h>

struct host;
struct world;

/* The shortest interval between writes; operators' writes are saved at once. */
#define DISK_FLUSH_MS 500

struct disk {
    struct gs_buf frames; /* kind u16, length u32, bytes; host byte order */
    uint64_t boot, hlc;
    uint64_t saved_ns;
};

void disk_init(struct disk *d);
void disk_fini(struct disk *d);
void disk_copy(struct disk *to, const struct disk *from);
void disk_wipe(struct disk *d);
/* Save everything that the core would save. */
void disk_save(struct disk *d, const struct world *w, const struct host *h);
/* Restore everything into a new core. */
void disk_load(const struct disk *d, const struct world *w, struct host *h);
