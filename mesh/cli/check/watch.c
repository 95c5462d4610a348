/* watch.c - a problem is a subject of a finding (check_about()), or else the finding's name. Its
 * message does not identify it, because that has figures that change. */
#include "mesh/cli/check/watch.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/buf.h>

#include "mesh/node/api/check/check_lines.h"

#define MESSAGE_BYTES_MAX 4096

struct watched {
    char *key;
    char *text; /* for the message of its end */
    unsigned seen, missed;
    enum check_result posted; /* CHECK_OK: not yet */
    bool is_present;
};

static char *
copy_of(const char *text)
{
    return memcpy(gs_alloc(strlen(text) + 1), text, strlen(text) + 1);
}

static void
push(struct watch *w, const char *text)
{
    if (w->queue.count == WATCH_QUEUE_MAX)
        watch_drop_first(w);
    *GS_VEC_PUSH(&w->queue) = copy_of(text);
}

void
watch_drop_first(struct watch *w)
{
    gs_free(w->queue.items[0]);
    memmove(w->queue.items, w->queue.items + 1, --w->queue.count * sizeof(*w->queue.items));
}

static bool
comes_with_restarts(const struct tree *finding)
{
    return gs_slice_among(gs_slice_str(tree_text_or(finding, "name", "")),
                          "reachable ready suspect versions elsewhere");
}

/* Returns true if the problem is news: it has not been posted, or only as a warning. */
static bool
note(struct watch *w, const struct tree *finding, const char *key, const char *text)
{
    enum check_result result = tree_is(finding, "result", "error") ? CHECK_ERROR : CHECK_WARNING;
    size_t at = GS_VEC_LOWER_BOUND(&w->known, k, strcmp(k->key, key) < 0);
    struct watched *k;

    if (at == w->known.count || strcmp(w->known.items[at].key, key) != 0)
        *GS_VEC_INSERT(&w->known, at) = (struct watched){ copy_of(key), copy_of(text) };
    k = &w->known.items[at];
    k->seen += !k->is_present;
    k->is_present = true;
    if (result <= k->posted || (comes_with_restarts(finding) && k->seen < WATCH_LOOKS))
        return false;
    k->posted = result;
    return true;
}

/* A message lists only a few names, so the new subjects are added if the finding has many. */
static bool
add_finding(struct watch *w, const struct tree *f)
{
    const struct tree *subjects = tree_list(f, "subjects");
    const char *message = tree_text_or(f, "message", "?");
    struct check_names news = { .count = 0 };
    GS_ARENA_LOCAL(arena, 2048);
    bool is_cut = subjects->count > CHECK_NAMES_SHOWN;

    if (subjects->count == 0 && note(w, f,
                                     gs_arena_printf(&arena, "%s/%s", tree_text_or(f, "group", ""),
                                                     tree_text_or(f, "name", "")),
                                     message))
        news.count++;
    GS_VEC_EACH_POINTER(const struct tree, s, subjects) {
        if (s->kind == TREE_SCALAR && note(w, f, s->text.ptr, s->text.ptr))
            check_names_add(&news, "%s", s->text.ptr);
    }
    if (news.count > 0)
        push(w, gs_arena_printf(&arena, "%s: %s%s%s (hint: %s)",
                                tree_is(f, "result", "error") ? "Error" : "Warning", message,
                                is_cut ? ". New: " : "", is_cut ? check_names_text(&news) : "",
                                tree_text_or(f, "hint", "gossamer check")));
    return news.count > 0;
}

/* A problem also leaves the findings when the node that has seen it falls silent. */
static const char *
words_for_end(const struct tree *findings)
{
    GS_VEC_EACH_POINTER(const struct tree, f, findings) {
        if (!tree_is(f, "result", "ok") &&
            (tree_is(f, "name", "dead") || tree_is(f, "name", "suspect")))
            return "No longer seen by the nodes that respond: ";
    }
    return "No longer so: ";
}

size_t
watch_update(struct watch *w, const struct tree *findings, bool is_complete)
{
    GS_BUF_LOCAL(ended, MESSAGE_BYTES_MAX);
    size_t added = 0, kept = 0;

    GS_VEC_EACH_POINTER(const struct tree, f, findings)
        added += !tree_is(f, "result", "ok") && add_finding(w, f);
    GS_VEC_EACH(struct watched, k, &w->known) {
        k->missed = k->is_present ? 0 : k->missed + is_complete;
        k->is_present = false;
        if (k->missed < (k->posted == CHECK_OK ? 1 : WATCH_LOOKS)) {
            w->known.items[kept++] = *k;
            continue;
        }
        if (k->posted != CHECK_OK)
            (void)gs_buf_printf(&ended, "%s%s", ended.len > 0 ? "; " : words_for_end(findings),
                                k->text);
        gs_free(k->key);
        gs_free(k->text);
    }
    w->known.count = kept;
    if (ended.len > 0)
        push(w, gs_buf_cstr(&ended));
    return added + (ended.len > 0);
}

void
watch_fini(struct watch *w)
{
    while (w->queue.count > 0)
        watch_drop_first(w);
    GS_VEC_EACH(struct watched, k, &w->known) {
        gs_free(k->key);
        gs_free(k->text);
    }
    gs_free(w->known.items);
    gs_free(w->queue.items);
}
