/* forgotten.c - holds as many entries as there can be members. With fewer, members that die
 * together (a lost zone) would evict each other from this list, and nodes that remove them at
 * different times would keep sending them to each other. */
#include "gossip/members/forgotten.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/check.h>
#include <gossamer/limits.h>

struct entry {
    struct gs_id id; /* the key */
    uint64_t boot, until_ms;
    struct gs_list link; /* in forgotten.oldest */
};

static struct gs_slice
key_of(const struct gs_id *id)
{
    return gs_slice((const char *)id->bytes, GS_ID_BYTES);
}

static struct entry *
find(const struct forgotten *f, const struct gs_id *id)
{
    return gs_map_find(&f->by_id, key_of(id));
}

void
forgotten_init(struct forgotten *f, uint64_t seed)
{
    gs_map_init(&f->by_id, seed);
    gs_list_init(&f->oldest);
}

static void
end(struct forgotten *f, struct entry *e)
{
    GS_ASSERT(gs_map_remove(&f->by_id, key_of(&e->id)) == e);
    gs_list_remove(&e->link);
    gs_free(e);
}

void
forgotten_fini(struct forgotten *f)
{
    GS_LIST_EACH_SAFE(at, &f->oldest)
        end(f, GS_LIST_ENTRY(at, struct entry, link));
    gs_map_fini(&f->by_id);
}

void
forgotten_put(struct forgotten *f, const struct gs_id *id, uint64_t boot, uint64_t until_ms)
{
    struct entry *e;

    forgotten_remove(f, id);
    if (f->by_id.count == FORGOTTEN_MAX)
        end(f, GS_LIST_ENTRY(f->oldest.next, struct entry, link));
    e = gs_zalloc(sizeof(*e));
    e->id = *id;
    e->boot = boot;
    e->until_ms = until_ms;
    gs_list_push_back(&f->oldest, &e->link);
    GS_ASSERT(!gs_map_put(&f->by_id, key_of(&e->id), e));
}

bool
forgotten_has(const struct forgotten *f, uint64_t now_ms, const struct gs_id *id, uint64_t boot)
{
    const struct entry *e = find(f, id);

    return e && e->until_ms > now_ms && boot <= e->boot;
}

void
forgotten_remove(struct forgotten *f, const struct gs_id *id)
{
    struct entry *e = find(f, id);

    if (e)
        end(f, e);
}

void
forgotten_tick(struct forgotten *f, uint64_t now_ms)
{
    GS_LIST_EACH_SAFE(at, &f->oldest) {
        struct entry *e = GS_LIST_ENTRY(at, struct entry, link);

        if (e->until_ms > now_ms)
            return; /* all entries are kept for the same time, so the rest is newer */
        end(f, e);
    }
}

void
forgotten_check(const struct forgotten *f)
{
    uint64_t until_ms = 0;
    size_t count = 0;

    GS_LIST_EACH(at, &f->oldest) {
        const struct entry *e = GS_LIST_ENTRY(at, struct entry, link);

        GS_ASSERT(e->until_ms >= until_ms);
        GS_ASSERT(find(f, &e->id) == e);
        until_ms = e->until_ms;
        count++;
    }
    GS_ASSERT(count == f->by_id.count);
    GS_ASSERT(count <= FORGOTTEN_MAX);
}
