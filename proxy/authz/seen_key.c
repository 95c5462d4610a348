/* seen_key.c - writes and reads the keys of the calls that authorization has seen (seen.h). */
#include <gossamer/seen.h>

#include <gossamer/limits/access.h>
#include <gossamer/snapshot.h>
#include <gossamer/stats.h>

void
seen_put_key(const struct seen_call *c, struct gs_buf *out)
{
    for (size_t i = 0; i < SEEN_FIELDS; i++) {
        if (i > 0)
            (void)gs_buf_put(out, " ", 1);
        (void)gs_buf_put_slice(out, c->texts[i]);
    }
}

bool
seen_read_key(struct gs_slice key, struct seen_call *out)
{
    struct gs_slice texts[SEEN_FIELDS];

    if (key.len > SEEN_KEY_BYTES_MAX)
        return false;
    for (size_t i = 0; i < SEEN_FIELDS; i++) {
        if (!gs_slice_cut(&key, ' ', &texts[i]) || !stat_is_label(texts[i]))
            return false;
    }
    if (key.ptr)
        return false;
    memcpy(out->texts, texts, sizeof(texts));
    return true;
}

static bool
can_be_read_back(const struct label *l)
{
    return stat_is_label(l->name) && stat_is_label(l->value) && gs_slice_find(l->name, '=') < 0 &&
           gs_slice_find(l->name, ',') < 0 && gs_slice_find(l->value, ',') < 0;
}

/* Labels are validated where they are declared. But if one could not be read back from the key, a
 * selector would be tested against the wrong labels, so then all of them count as unknown. */
static bool
put_labels(const struct endpoint *e, struct gs_buf *out)
{
    size_t start = out->len;

    GS_EACH(const struct label, l, e->labels, e->label_count) {
        if (!can_be_read_back(l) ||
            out->len - start + l->name.len + l->value.len + 2 > SEEN_LABELS_BYTES_MAX)
            return false;
        (void)gs_buf_printf(out, "%s%.*s=%.*s", out->len > start ? "," : "", GS_SLICE_FMT(l->name),
                            GS_SLICE_FMT(l->value));
    }
    return true;
}

void
seen_set_endpoint(struct seen_call *c, const struct endpoint *e, uint16_t port, struct gs_buf *room)
{
    size_t digits;
    bool has_labels;

    (void)gs_buf_printf(room, "%u", port);
    digits = room->len;
    has_labels = put_labels(e, room);
    c->texts[SEEN_SERVICE] = e->service;
    if (e->origin)
        c->texts[SEEN_PLACE] = gs_slice_str(e->origin->is_target ? SEEN_AT_TARGET : SEEN_AT_ENTRY);
    else
        c->texts[SEEN_PLACE] = gs_slice_str(SEEN_AT_INSTANCE);
    c->texts[SEEN_PORT] = gs_slice(room->ptr, digits);
    c->texts[SEEN_LABELS] =
        has_labels ? gs_slice_from(gs_buf_slice(room), digits) : GS_SLICE(STAT_OTHER);
}
