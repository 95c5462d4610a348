/* files.c - is the source of certificates for identity.mode: files. The certificate, the key and
 * the bundle are read once a second, because inotify misses swapped symbolic links and network file
 * systems. The three files are used only if they match each other, so they can be replaced in any
 * order. */
#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/work.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/source.h"

#define READ_EVERY_MS 1000
#define FILE_BYTES_MAX (1u << 20)

struct files {
    struct source source;
    struct gs_timer timer;
    struct gs_work work;
    bool closed;
    unsigned failures; /* reads that have failed in a row */
    uint64_t used;     /* hash of the content in use; 0: none */
    /* The result of read_files(). */
    uint64_t hash;
    struct credentials *fresh;
    struct gs_why why;
};

static void
read_files(struct gs_work *w)
{
    static const char *const keys[] = { "certificate", "key", "bundle" };
    struct files *f = GS_CONTAINER(w, struct files, work);
    const struct config *c = f->source.o.config;
    const char *paths[] = { c->identity.certificate, c->identity.key, c->identity.bundle };
    struct gs_buf content[GS_COUNT(paths)];
    struct credentials_svid svid;
    struct gs_why reason;

    f->hash = 0;
    f->why.text[0] = '\0';
    for (size_t i = 0; i < GS_COUNT(paths); i++) {
        gs_buf_init_secret(&content[i], FILE_BYTES_MAX);
        if (gs_file_read(paths[i], GS_FILE_REGULAR, &content[i], &reason) != GS_E_OK)
            (void)gs_refuse(&f->why, GS_E_INVALID, "identity.%s: %s %s", keys[i], paths[i],
                            reason.text);
        else if (content[i].len > 0)
            f->hash = gs_hash(content[i].ptr, content[i].len, f->hash);
    }
    svid = (struct credentials_svid){ gs_buf_slice(&content[0]), gs_buf_slice(&content[1]),
                                      gs_buf_slice(&content[2]) };
    if (!f->why.text[0] && (f->used == 0 || f->hash != f->used) &&
        credentials_parse(&svid, 1, c->identity.trust_domain, c->node, &f->fresh, &reason) !=
            GS_E_OK)
        (void)gs_refuse(&f->why, GS_E_INVALID, "identity.certificate %.100s: %.130s", paths[0],
                        reason.text);
    for (size_t i = 0; i < GS_COUNT(paths); i++)
        gs_buf_wipe(&content[i]);
}

static void
report(struct files *f)
{
    const struct source_options *o = &f->source.o;

    if (f->fresh && o->received(o->arg, f->fresh, &f->why))
        f->used = f->hash;
    f->failures = f->why.text[0] ? f->failures + 1 : 0;
    if (f->failures > 1) { /* one failure is normal while the files are being replaced */
        f->used = 0;
        o->failed(o->arg, f->why.text);
    }
    gs_loop_arm(o->loop, &f->timer, READ_EVERY_MS);
}

static void
on_read(struct gs_work *w)
{
    struct files *f = GS_CONTAINER(w, struct files, work);

    if (!f->closed)
        report(f);
    credentials_unref(f->fresh);
    f->fresh = NULL;
}

static void
on_timer(struct gs_timer *t)
{
    struct files *f = GS_CONTAINER(t, struct files, timer);

    gs_work_start(f->source.o.loop, &f->work);
}

static void
files_close(struct source *s)
{
    struct files *f = GS_CONTAINER(s, struct files, source);

    f->closed = true;
    gs_loop_disarm(s->o.loop, &f->timer);
}

gs_err
files_start(const struct source_options *o, struct source **out, struct gs_why *why)
{
    struct files *f = gs_zalloc(sizeof(*f));

    f->source = (struct source){ *o, files_close };
    f->work = (struct gs_work){ .run = read_files, .done = on_read };
    gs_timer_init(&f->timer, on_timer);
    read_files(&f->work);
    if (!f->fresh) {
        *why = f->why;
        gs_free(f);
        return GS_E_INVALID;
    }
    on_read(&f->work);
    *out = &f->source;
    return GS_E_OK;
}

gs_err
files_validate(const struct config *c, struct gs_why *why)
{
    struct files f = { .source.o.config = c };

    read_files(&f.work);
    credentials_unref(f.fresh);
    *why = f.why;
    return why->text[0] ? GS_E_INVALID : GS_E_OK;
}
