/* state.c - builds, parses, reads and writes the state files, whose format is in state.h. It also
 * moves damaged files aside, and computes the change that is appended to a large file. */
#include "mesh/node/host/state.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/file.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/vec.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/policy.h>

#define STATE_FORMAT 1
#define STATE_PATH_MAX 4096
#define APPEND_MIN_BYTES 16384 /* a smaller file is rewritten instead of appended to */
/* After this many appended changes, the file is rewritten. The reason is that a reader must copy
 * the whole list of frames once for each change that it applies. */
#define CHANGES_MAX 256

enum { /* bytes */
       MAGIC_LEN = 8,
       HEADER_LEN = MAGIC_LEN + 4 + 4 + 4,
       FRAME_LEN = 4 + 4 + 2, /* frame header */
       END_LEN = 4,           /* the end frame holds the number of frames before it */
       /* The size of a number with its crc. The mark after the end frame has this form, and so does
        * the header of an appended change (see state.h). */
       NUMBER_LEN = 4 + 4,
       KEEP_LEN = 4 + 4,
       NODE_LEN = 3 * 8,
};

static const char magic[MAGIC_LEN + 1] = "GSMRSTAT";

static uint32_t
frame_crc(const char *header, struct gs_slice bytes)
{
    uint32_t crc = gs_crc32c(0, header, 4); /* length */

    crc = gs_crc32c(crc, header + 8, 2); /* kind */
    return gs_crc32c(crc, bytes.ptr, bytes.len);
}

/* ---- building ---- */

void
state_writer_init(struct state_writer *w, enum state_type type)
{
    char header[HEADER_LEN];

    *w = (struct state_writer){ .frames = 0 };
    (type == STATE_KEYS ? gs_buf_init_secret : gs_buf_init)(&w->out, STATE_BYTES_MAX);
    memcpy(header, magic, MAGIC_LEN);
    gs_put_le(header + 8, STATE_FORMAT, 4);
    gs_put_le(header + 12, type, 4);
    gs_put_le(header + 16, gs_crc32c(0, header, 16), 4);
    (void)gs_buf_put(&w->out, header, sizeof(header));
}

void
state_writer_fini(struct state_writer *w)
{
    if (w)
        gs_buf_fini(&w->out);
}

static void
put_frame(struct state_writer *w, uint16_t kind, struct gs_slice bytes)
{
    char header[FRAME_LEN];

    gs_put_le(header, bytes.len, 4);
    gs_put_le(header + 8, kind, 2);
    gs_put_le(header + 4, frame_crc(header, bytes), 4);
    (void)gs_buf_put(&w->out, header, sizeof(header));
    (void)gs_buf_put_slice(&w->out, bytes);
}

void
state_put(struct state_writer *w, uint16_t kind, struct gs_slice bytes)
{
    GS_ASSERT(kind != STATE_FRAME_END);
    put_frame(w, kind, bytes);
    w->frames++;
}

gs_err
state_end(struct state_writer *w, struct gs_slice *bytes)
{
    char count[END_LEN];

    gs_put_le(count, w->frames, sizeof(count));
    put_frame(w, STATE_FRAME_END, gs_slice(count, sizeof(count)));
    if (w->out.failed || w->frames > STATE_FRAMES_MAX)
        return GS_E_LIMIT;
    *bytes = gs_buf_slice(&w->out);
    return GS_E_OK;
}

/* ---- parsing ---- */

void
state_file_fini(struct state_file *f)
{
    if (!f)
        return;
    gs_free(f->bytes);
    gs_free(f->frames);
    *f = (struct state_file){ 0 };
}

static gs_err
check_header(struct gs_slice bytes, enum state_type type, struct gs_why *why)
{
    if (bytes.len < HEADER_LEN || memcmp(bytes.ptr, magic, MAGIC_LEN) != 0)
        return gs_refuse(why, GS_E_CORRUPT, "not a state file");
    if (gs_get_le(bytes.ptr + 16, 4) != gs_crc32c(0, bytes.ptr, 16))
        return gs_refuse(why, GS_E_CORRUPT, "damaged header");
    if (gs_get_le(bytes.ptr + 8, 4) != STATE_FORMAT)
        return gs_refuse(why, GS_E_UNSUPPORTED, "unknown format %u, this version supports %d",
                         (unsigned)gs_get_le(bytes.ptr + 8, 4), STATE_FORMAT);
    if (gs_get_le(bytes.ptr + 12, 4) != type)
        return gs_refuse(why, GS_E_CORRUPT, "wrong type of state file");
    return GS_E_OK;
}

/* Read the frame at *at, and advance *at. */
static gs_err
read_frame(struct gs_slice bytes, size_t *at, struct state_frame *f, struct gs_why *why)
{
    const char *header = bytes.ptr + *at;
    size_t left = bytes.len - *at;
    uint64_t len;

    if (left < FRAME_LEN)
        return gs_refuse(why, GS_E_CORRUPT, "truncated at byte %zu", bytes.len);
    len = gs_get_le(header, 4);
    if (len > left - FRAME_LEN)
        return gs_refuse(why, GS_E_CORRUPT, "truncated in the frame at byte %zu", *at);
    f->hash = 0;
    f->kind = (uint16_t)gs_get_le(header + 8, 2);
    f->bytes = gs_slice(header + FRAME_LEN, (size_t)len);
    if (gs_get_le(header + 4, 4) != frame_crc(header, f->bytes))
        return gs_refuse(why, GS_E_CORRUPT, "damaged frame at byte %zu", *at);
    *at += FRAME_LEN + (size_t)len;
    return GS_E_OK;
}

static gs_err
add_frame(struct state_file *f, size_t *cap, const struct state_frame *frame, struct gs_why *why)
{
    if (f->count >= STATE_FRAMES_MAX)
        return gs_refuse(why, GS_E_CORRUPT, "more than %u frames", STATE_FRAMES_MAX);
    f->frames = gs_vec_open(f->frames, f->count, cap, f->count, sizeof(*f->frames));
    f->frames[f->count++] = *frame;
    return GS_E_OK;
}

static gs_err
keep_frames(struct state_file *f, size_t *cap, const struct state_file *before,
            struct gs_slice range, struct gs_why *why)
{
    uint64_t first = range.len == KEEP_LEN ? gs_get_le(range.ptr, 4) : UINT32_MAX;
    uint64_t count = range.len == KEEP_LEN ? gs_get_le(range.ptr + 4, 4) : 1;
    gs_err e = GS_E_OK;

    if (first + count > before->count)
        return gs_refuse(why, GS_E_CORRUPT, "a change refers to missing frames");
    for (uint64_t i = first; i < first + count && e == GS_E_OK; i++)
        e = add_frame(f, cap, &before->frames[i], why);
    return e;
}

/* Applies one appended change to the frames of f. Leaves f as it is if the change is damaged. */
static gs_err
apply_change(struct gs_slice bytes, size_t at, struct state_file *f, struct gs_why *why)
{
    struct state_file next = { 0 };
    struct state_frame frame = { 0 };
    gs_err e = GS_E_OK;
    size_t cap = 0;

    while (e == GS_E_OK && at < bytes.len && (e = read_frame(bytes, &at, &frame, why)) == GS_E_OK) {
        e = frame.kind == STATE_FRAME_KEEP ? keep_frames(&next, &cap, f, frame.bytes, why)
                                           : add_frame(&next, &cap, &frame, why);
    }
    state_file_fini(e == GS_E_OK ? f : &next);
    if (e == GS_E_OK)
        *f = next;
    return e;
}

static bool
read_number(struct gs_slice bytes, size_t at, uint64_t *out)
{
    if (bytes.len - at < NUMBER_LEN ||
        gs_get_le(bytes.ptr + at + 4, 4) != gs_crc32c(0, bytes.ptr + at, 4))
        return false;
    *out = gs_get_le(bytes.ptr + at, 4);
    return true;
}

static gs_err
read_changes(struct gs_slice bytes, size_t at, struct state_file *f, struct gs_why *why)
{
    uint64_t synced, len;

    if (at == bytes.len)
        return GS_E_OK;
    if (!read_number(bytes, at, &synced))
        return gs_refuse(why, GS_E_CORRUPT, "unexpected data at byte %zu", at);
    at += NUMBER_LEN;
    for (unsigned count = 0; count < CHANGES_MAX && read_number(bytes, at, &len); count++) {
        size_t end = at + NUMBER_LEN + len;

        if (end > bytes.len ||
            apply_change(gs_slice_head(bytes, end), at + NUMBER_LEN, f, why) != GS_E_OK)
            break;
        at = end;
    }
    return at >= synced ? GS_E_OK
                        : gs_refuse(why, GS_E_CORRUPT, "truncated or damaged at byte %zu", at);
}

static gs_err
read_frames(struct gs_slice bytes, struct state_file *f, struct gs_why *why)
{
    size_t at = HEADER_LEN;
    size_t cap = 0;

    for (;;) {
        struct state_frame frame;
        gs_err e = read_frame(bytes, &at, &frame, why);

        if (e != GS_E_OK)
            return e;
        if (frame.kind == STATE_FRAME_END) {
            if (frame.bytes.len != END_LEN || gs_get_le(frame.bytes.ptr, END_LEN) != f->count)
                return gs_refuse(why, GS_E_CORRUPT, "missing frames");
            return read_changes(bytes, at, f, why);
        }
        e = add_frame(f, &cap, &frame, why);
        if (e != GS_E_OK)
            return e;
    }
}

gs_err
state_parse(struct gs_slice bytes, enum state_type type, struct state_file *out, struct gs_why *why)
{
    struct state_file f = { 0 };
    gs_err e = check_header(bytes, type, why);

    if (e == GS_E_OK)
        e = read_frames(bytes, &f, why);
    if (e != GS_E_OK) {
        state_file_fini(&f);
        return e;
    }
    *out = f;
    return GS_E_OK;
}

/* ---- the disk ---- */

static gs_err
join(char out[STATE_PATH_MAX], const char *dir, const char *name, struct gs_why *why)
{
    int len = snprintf(out, STATE_PATH_MAX, "%s/%s", dir, name);

    if (len < 0 || len >= STATE_PATH_MAX)
        return gs_refuse(why, GS_E_IO, "the path of the state directory is too long");
    return GS_E_OK;
}

/* Any failure to read becomes GS_E_IO, for example if the path is a directory. state_load() then
 * renames whatever is there, because it would be in the way of the next save. */
static gs_err
read_and_parse(const char *path, enum state_type type, struct state_file *out, struct gs_why *why)
{
    struct state_file parsed = { 0 };
    struct gs_buf bytes;
    gs_err e;

    (type == STATE_KEYS ? gs_buf_init_secret : gs_buf_init)(&bytes, STATE_BYTES_MAX);
    e = gs_file_read(path, GS_FILE_REGULAR, &bytes, why);
    if (e != GS_E_OK && e != GS_E_TOO_LARGE)
        e = GS_E_IO;
    if (e == GS_E_OK)
        e = state_parse(gs_buf_slice(&bytes), type, &parsed, why);
    if (e != GS_E_OK) {
        gs_buf_fini(&bytes);
        return e;
    }
    parsed.bytes = bytes.ptr; /* the frames point into these bytes */
    *out = parsed;
    return GS_E_OK;
}

/* ---- damaged files ---- */

#define BAD_MARK ".bad."

/* The time in NAME.bad.TIME. False: the name has another form. */
static bool
bad_when(const char *file, const char *name, uint64_t *when)
{
    size_t len = strlen(name);

    return strncmp(file, name, len) == 0 &&
           strncmp(file + len, BAD_MARK, sizeof(BAD_MARK) - 1) == 0 &&
           gs_slice_to_u64(gs_slice_str(file + len + sizeof(BAD_MARK) - 1), when);
}

struct bad_files {
    const char *name;
    size_t count;
    uint64_t above;
    /* The lowest TIME among the files NAME.bad.TIME that is greater than `above`, or UINT64_MAX if
     * there is none. */
    uint64_t oldest;
    /* The highest TIME among the files NAME.bad.TIME, or 0 if there is no such file. */
    uint64_t newest;
};

static void
count_bad(void *arg, const char *file)
{
    struct bad_files *b = arg;
    uint64_t when;

    if (!bad_when(file, b->name, &when))
        return;
    b->count++;
    if (when > b->above && when < b->oldest)
        b->oldest = when;
    b->newest = GS_MAX(b->newest, when);
}

static struct bad_files
look_for_bad(const char *dir, const char *name, uint64_t above)
{
    struct bad_files b = { .name = name, .above = above, .oldest = UINT64_MAX };

    gs_dir_list(dir, count_bad, &b);
    return b;
}

/* Deletes all NAME.bad.* files except the newest STATE_BAD_KEPT_MAX. A directory that is not empty
 * cannot be removed, and is skipped. */
static void
drop_oldest(const char *dir, const char *name)
{
    struct bad_files b = look_for_bad(dir, name, 0);

    while (b.count > STATE_BAD_KEPT_MAX && b.oldest != UINT64_MAX) {
        char path[STATE_PATH_MAX + 64];

        (void)snprintf(path, sizeof(path), "%s/%s" BAD_MARK "%" PRIu64, dir, name, b.oldest);
        gs_file_remove(path);
        b = look_for_bad(dir, name, b.oldest);
    }
}

/* Builds the name NAME.bad.TIME. The time is later than that of all existing such files, even if
 * the clock is wrong. Otherwise drop_oldest() might delete the new file. */
static void
bad_path(const char *dir, const char *name, uint64_t wall_ms, char out[STATE_PATH_MAX + 64])
{
    struct bad_files b = look_for_bad(dir, name, 0);

    if (b.newest >= wall_ms && b.newest < UINT64_MAX)
        wall_ms = b.newest + 1;
    (void)snprintf(out, STATE_PATH_MAX + 64, "%s/%s" BAD_MARK "%" PRIu64, dir, name, wall_ms);
}

static gs_err
rename_bad(const char *dir, const char *name, const char *path, uint64_t wall_ms, gs_err e,
           struct gs_why *why)
{
    char bad[STATE_PATH_MAX + 64];
    struct gs_why found = why ? *why : (struct gs_why){ "" };
    struct gs_why reason;

    bad_path(dir, name, wall_ms, bad);
    if (gs_file_rename(path, bad, &reason) != GS_E_OK)
        return gs_refuse(why, e, "%s: %.100s; it cannot be renamed either: %.50s", path, found.text,
                         reason.text);
    drop_oldest(dir, name);
    return gs_refuse(why, e, "%s: %.90s; it was renamed to %s", path, found.text,
                     strrchr(bad, '/') + 1);
}

void
state_keep(const char *dir, const char *name, uint64_t wall_ms, struct gs_why *why)
{
    char path[STATE_PATH_MAX], bad[STATE_PATH_MAX + 64];
    struct gs_why reason;

    if (join(path, dir, name, why) != GS_E_OK)
        return;
    bad_path(dir, name, wall_ms, bad);
    if (gs_file_link(path, bad, &reason) != GS_E_OK) {
        (void)gs_refuse(why, GS_E_IO, "cannot keep a copy of %s: %.100s", path, reason.text);
        return;
    }
    drop_oldest(dir, name);
    (void)snprintf(why->text, sizeof(why->text), "a copy was kept as %s", strrchr(bad, '/') + 1);
}

bool
state_was_damaged(const char *dir, const char *name)
{
    return look_for_bad(dir, name, 0).count > 0;
}

gs_err
state_read(const char *dir, const char *name, enum state_type type, struct state_file *out,
           struct gs_why *why)
{
    char path[STATE_PATH_MAX];
    gs_err e = join(path, dir, name, why);

    if (e != GS_E_OK)
        return e;
    if (!gs_file_exists(path))
        return gs_refuse(why, GS_E_NOT_FOUND, "%s does not exist", path);
    return read_and_parse(path, type, out, why);
}

gs_err
state_load(const char *dir, const char *name, enum state_type type, uint64_t wall_ms,
           struct state_file *out, struct gs_why *why)
{
    char path[STATE_PATH_MAX];
    struct gs_why found = { "" };
    gs_err e = join(path, dir, name, why);

    if (e != GS_E_OK)
        return e;
    e = state_read(dir, name, type, out, &found);
    if (why)
        *why = found;
    if (e == GS_E_OK || e == GS_E_NOT_FOUND)
        return e;
    return rename_bad(dir, name, path, wall_ms, e, why ? why : &found);
}

gs_err
state_save(const char *dir, const char *name, struct gs_slice bytes, struct gs_why *why)
{
    char path[STATE_PATH_MAX];
    gs_err e = join(path, dir, name, why);

    return e == GS_E_OK ? gs_file_write(path, bytes, why) : e;
}

gs_err
state_reserve(const char *dir, const char *name, size_t bytes, struct gs_why *why)
{
    char path[STATE_PATH_MAX];
    gs_err e = join(path, dir, name, why);

    return e == GS_E_OK ? gs_file_reserve(path, bytes, why) : e;
}

/* ---- node.state ---- */

void
state_put_node(struct state_writer *w, const struct state_node *n)
{
    char bytes[NODE_LEN];

    gs_put_le(bytes, n->boot, 8);
    gs_put_le(bytes + 8, n->incarnation, 8);
    gs_put_le(bytes + 16, n->hlc, 8);
    state_put(w, STATE_FRAME_NODE, gs_slice(bytes, sizeof(bytes)));
}

gs_err
state_read_node(const struct state_file *f, struct state_node *out, struct gs_why *why)
{
    for (size_t i = 0; i < f->count; i++) {
        const struct gs_slice bytes = f->frames[i].bytes;

        /* later versions of gossamer may append fields */
        if (f->frames[i].kind != STATE_FRAME_NODE || bytes.len < NODE_LEN)
            continue;
        *out = (struct state_node){
            .boot = gs_get_le(bytes.ptr, 8),
            .incarnation = gs_get_le(bytes.ptr + 8, 8),
            .hlc = gs_get_le(bytes.ptr + 16, 8),
        };
        if (out->boot < BOOT_MAX && out->hlc >> 16 < BOOT_MAX / 2 && out->incarnation <= UINT32_MAX)
            return GS_E_OK;
        *out = (struct state_node){ 0 };
        return gs_refuse(why, GS_E_CORRUPT, "invalid boot number or clock");
    }
    return gs_refuse(why, GS_E_CORRUPT, "no data about this node");
}

/* ---- saving only what has changed ---- */

/* How many frames ahead we usually search the previously saved list for a frame. Lists keep their
 * order, so a frame is rarely further away. */
#define SEARCH_AHEAD 64

static void
put_number(char out[NUMBER_LEN], size_t number)
{
    gs_put_le(out, number, 4);
    gs_put_le(out + 4, gs_crc32c(0, out, 4), 4);
}

static void
put_range(struct state_writer *w, size_t first, size_t count)
{
    char range[KEEP_LEN];

    gs_put_le(range, first, 4);
    gs_put_le(range + 4, count, 4);
    if (count > 0)
        put_frame(w, STATE_FRAME_KEEP, gs_slice(range, sizeof(range)));
}

/* Returns the position of a frame in the previously saved list, searching from `next` on, or
 * s->count if the frame is not found. Usually it looks only SEARCH_AHEAD frames ahead, so that many
 * new frames do not take quadratic time. It searches to the end of the list only if *misses, the
 * number of searches in a row that have failed, is 0 or a power of two. */
static size_t
find_saved(const struct state_saver *s, uint64_t hash, size_t next, size_t *misses)
{
    bool looks_far = (*misses & (*misses - 1)) == 0;
    size_t end = looks_far || next + SEARCH_AHEAD > s->count ? s->count : next + SEARCH_AHEAD;

    for (; next < end; next++) {
        if (s->hashes[next] == hash) {
            *misses = 0;
            return next;
        }
    }
    ++*misses;
    return s->count;
}

static void
put_change(struct state_writer *w, const struct state_saver *s, const struct state_list *list,
           const uint64_t *hashes)
{
    /* [first, next) is the range of the previous list to keep. */
    size_t first = 0, next = 0, misses = 0;

    gs_buf_init(&w->out, STATE_BYTES_MAX);
    (void)gs_buf_put(&w->out, (char[NUMBER_LEN]){ 0 }, NUMBER_LEN);
    for (size_t i = 0; i < list->count; i++) {
        size_t at = find_saved(s, hashes[i], next, &misses);

        if (at != next || at == s->count) {
            put_range(w, first, next - first);
            first = next = at < s->count ? at : next;
        }
        if (at < s->count)
            next++;
        else
            put_frame(w, list->frames[i].kind, list->frames[i].bytes);
    }
    put_range(w, first, next - first);
    put_number(w->out.ptr, w->out.len - NUMBER_LEN);
}

/* Appends the difference to the previous list. Returns false if the file must be rewritten instead,
 * for example because it is small or has grown too much. */
static bool
append_change(struct state_saver *s, const char *path, const struct state_list *list,
              const uint64_t *hashes)
{
    struct state_writer w = { .frames = 0 };
    char mark[NUMBER_LEN];
    size_t bytes;
    bool good;

    if (s->file_bytes == s->base_bytes || s->changes == CHANGES_MAX ||
        list->count > STATE_FRAMES_MAX || gs_file_bytes(path) != s->file_bytes)
        return false;
    put_change(&w, s, list, hashes);
    bytes = s->file_bytes + w.out.len;
    put_number(mark, bytes);
    good = !w.out.failed && bytes <= 2 * s->base_bytes && bytes <= STATE_BYTES_MAX &&
           gs_file_extend(path, gs_buf_slice(&w.out), s->base_bytes, gs_slice(mark, NUMBER_LEN)) ==
               GS_E_OK;
    s->file_bytes = bytes;
    s->changes++;
    state_writer_fini(&w);
    return good;
}

static gs_err
replace_file(struct state_saver *s, const char *path, const struct state_list *list,
             struct gs_why *why)
{
    struct state_writer w;
    char mark[NUMBER_LEN];
    struct gs_slice bytes;
    gs_err e;

    state_writer_init(&w, list->type);
    for (size_t i = 0; i < list->count; i++)
        state_put(&w, list->frames[i].kind, list->frames[i].bytes);
    e = state_end(&w, &bytes);
    s->base_bytes = w.out.len;
    if (w.out.len >= APPEND_MIN_BYTES) {
        put_number(mark, w.out.len + NUMBER_LEN);
        (void)gs_buf_put(&w.out, mark, NUMBER_LEN);
    }
    e = e == GS_E_OK ? gs_file_write(path, gs_buf_slice(&w.out), why)
                     : gs_refuse(why, GS_E_LIMIT, "%s would be too large", path);
    s->file_bytes = e == GS_E_OK ? w.out.len : s->base_bytes;
    s->changes = 0;
    state_writer_fini(&w);
    return e;
}

gs_err
state_save_list(struct state_saver *s, const char *dir, const char *name,
                const struct state_list *list, struct gs_why *why)
{
    char path[STATE_PATH_MAX];
    uint64_t *hashes;
    gs_err e = join(path, dir, name, why);

    if (e != GS_E_OK)
        return e;
    if (!s->hashes)
        s->seed = gs_rng_seed_from_system();
    hashes = gs_calloc(list->count + 1, sizeof(*hashes));
    for (size_t i = 0; i < list->count; i++) {
        const struct state_frame *f = &list->frames[i];

        hashes[i] = f->hash != 0 ? f->hash : gs_hash(f->bytes.ptr, f->bytes.len, s->seed + f->kind);
    }
    if (!append_change(s, path, list, hashes))
        e = replace_file(s, path, list, why);
    gs_free(s->hashes);
    s->hashes = hashes;
    s->count = list->count;
    return e;
}
