/* state.h - reads and writes the files in state_dir, such as mesh.state (records and active
 * objects) and node.state (boot number and clock). A file is a header and a list of frames. The
 * last frame marks the end, so truncated files are detected. Building and parsing do no I/O.
 * Reading and writing block on the disk, and may run on any thread.
 *
 *     "GSMRSTAT" format:u32 type:u32 crc:u32 | len:u32 crc:u32 kind:u16 bytes | ... | end frame
 *
 * Little endian. crc is CRC-32C over len, kind and bytes of a frame, and over the preceding bytes
 * of the header.
 *
 * A large file is not rewritten for each save. Instead, "changes" are appended after the end frame
 * and a "mark":
 *
 *     end frame | synced:u32 crc:u32 | len:u32 crc:u32 frames | len:u32 crc:u32 frames | ...
 *
 * Each crc covers the number before it. A change describes a whole new list of frames, in which a
 * STATE_FRAME_KEEP stands for a range of the previous list. The mark, `synced`, is the length of
 * the file at its last sync, and the file must be intact up to there. Beyond that length, a power
 * failure may have interrupted a change, which is then ignored. */
#pragma once

#include <gossamer/base/buf.h>

enum state_type {
    STATE_MESH = 1,
    STATE_NODE = 2,
    STATE_KEYS = 3,
    STATE_ADDRESSES = 4,
    STATE_CLUSTER = 5,
    STATE_ISSUERS = 11
};

/* Frame kinds are assigned in gossip.h (1..15), model.h (16..31) and this file (32..). */
enum {
    STATE_FRAME_NODE = 32,
    STATE_FRAME_KEYS = 33,
    STATE_FRAME_ADDRESS = 40,
    STATE_FRAME_ISSUER = 46,
    /* Add an enum kube_kind to get the frame kind for Kubernetes objects of that kind. */
    STATE_FRAME_OBJECT = 64,
    /* In an appended change, this keeps a range of the previous list's frames. It holds first:u32
     * and count:u32. */
    STATE_FRAME_KEEP = 0xfffe,
    STATE_FRAME_END = 0xffff
};

struct state_frame {
    uint16_t kind;
    struct gs_slice bytes;
    /* A hash of the bytes if the caller has one, to save state_save_list() work; else 0. */
    uint64_t hash;
};

/* Returns how long a change may wait to be saved if gossip would supply it again after a crash. In
 * a small mesh that is 0. In a large one such changes never pause, and each write is long, so they
 * wait 1 s for every 16 members, and at most 10 s. */
static inline uint64_t
state_pause_ms(size_t members)
{
    return members / 16 < 10 ? members / 16 * 1000 : 10000;
}

/* ---- building ---- */

struct state_writer {
    struct gs_buf out;
    uint32_t frames;
};

void state_writer_init(struct state_writer *w, enum state_type type); /* writes the header */
void state_writer_fini(struct state_writer *w);
void state_put(struct state_writer *w, uint16_t kind, struct gs_slice bytes);
/* Finishes the file. Returns GS_E_LIMIT if it is larger than STATE_BYTES_MAX, and so must not be
 * written. *bytes points into w->out. To keep the bytes, take ownership of that buffer. */
gs_err state_end(struct state_writer *w, struct gs_slice *bytes) GS_MUST_CHECK;

/* ---- parsing ---- */

struct state_file { /* a zeroed struct is empty */
    char *bytes;    /* owned */
    struct state_frame *frames;
    size_t count;
};

void state_file_fini(struct state_file *f);
/* Returns GS_E_CORRUPT if the file is truncated or altered, with the position in `why`, or
 * GS_E_UNSUPPORTED if its format is unknown. The parsed frames point into `bytes`. */
gs_err state_parse(struct gs_slice bytes, enum state_type type, struct state_file *out,
                   struct gs_why *why) GS_MUST_CHECK;

/* ---- the disk ---- */

/* Read DIR/NAME, and leave it in place. Errors as for state_load(). */
gs_err state_read(const char *dir, const char *name, enum state_type type, struct state_file *out,
                  struct gs_why *why) GS_MUST_CHECK;
/* Reads DIR/NAME. If the file cannot be used, it is renamed to NAME.bad.<wall_ms>, why reports
 * that, and the caller should start without it. The last STATE_BAD_KEPT_MAX such files are kept.
 * Returns GS_E_OK, GS_E_NOT_FOUND, GS_E_CORRUPT, GS_E_UNSUPPORTED, GS_E_TOO_LARGE or GS_E_IO. */
gs_err state_load(const char *dir, const char *name, enum state_type type, uint64_t wall_ms,
                  struct state_file *out, struct gs_why *why) GS_MUST_CHECK;
/* Keeps a copy of a file with unusable content as NAME.bad.<wall_ms>, because the next save
 * replaces the file. `why` gets the name of the copy, or the error. */
void state_keep(const char *dir, const char *name, uint64_t wall_ms, struct gs_why *why);
bool state_was_damaged(const char *dir, const char *name); /* a NAME.bad.* exists */
/* Writes the file atomically with mode 0600, and syncs it. Returns GS_E_IO on failure. */
gs_err state_save(const char *dir, const char *name, struct gs_slice bytes, struct gs_why *why)
    GS_MUST_CHECK;
/* Allocates disk space for the next state_save() of that file. Returns GS_E_IO on failure. */
gs_err state_reserve(const char *dir, const char *name, size_t bytes, struct gs_why *why)
    GS_MUST_CHECK;

/* ---- saving only what has changed ---- */

struct state_saver {  /* remembers what was last saved in one file; start zeroed */
    uint64_t *hashes; /* one for each saved frame; the owner frees it with gs_free() */
    size_t count;
    uint64_t seed;
    /* The file's length before the mark that precedes the appended changes, and its whole length.
     * They are equal if no change was appended. */
    size_t base_bytes, file_bytes;
    unsigned changes;
};

struct state_list {
    enum state_type type;
    const struct state_frame *frames;
    size_t count;
};

/* Makes the list the content of DIR/NAME, and syncs it. It appends the difference if the file is
 * large, and otherwise replaces the file as state_save() does. GS_E_IO, GS_E_LIMIT. */
gs_err state_save_list(struct state_saver *s, const char *dir, const char *name,
                       const struct state_list *list, struct gs_why *why) GS_MUST_CHECK;

/* ---- node.state ---- */

struct state_node {
    uint64_t boot; /* the boot number of the last start; the next one is greater */
    uint64_t incarnation;
    uint64_t hlc; /* the highest value that the hybrid logical clock has issued */
};

void state_put_node(struct state_writer *w, const struct state_node *n);
/* Returns GS_E_CORRUPT if the file has no frame about this node, or has impossible values. */
gs_err state_read_node(const struct state_file *f, struct state_node *out, struct gs_why *why)
    GS_MUST_CHECK;
