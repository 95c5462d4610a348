/* forgotten.c - keeps the removed members in a map by id, and in lists by age. It holds as many
 * entries as there can be members, because many members can die together, for example when a zone
 * is lost. A smaller list could not remember them all. Nodes remove a dead member at different
 * times, so they would then keep adding it to each other's tables again. */
#include "gossip/members/forgotten.h"

#include <gossamer/base/alloc.h>
#include <gossamer/limits/gossip.h>

struct entry {
    struct gs_id id; /* the key */
    uint64_t boot, until_ms;
    struct forgotten_list *list;
    struct gs_list link; /* in that list */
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
    for (size_t i = 0; i < FORGOTTEN_LISTS; i++) {
        gs_list_init(&f->lists[i].oldest);
        f->lists[i].count = 0;
    }
}

static void
end(struct forgotten *f, struct entry *e)
{
    GS_ASSERT(gs_map_remove(&f->by_id, key_of(&e->id)) == e);
    gs_list_remove(&e->link);
    e->list->count--;
    gs_free(e);
}

void
forgotten_fini(struct forgotten *f)
{
    forgotten_tick(f, UINT64_MAX);
    gs_map_fini(&f->by_id);
}

static void
evict(struct forgotten *f)
{
    struct forgotten_list *longest = &f->lists[1];

    for (size_t i = 2; i < FORGOTTEN_LISTS; i++)
        longest = f->lists[i].count > longest->count ? &f->lists[i] : longest;
    if (longest->count == 0)
        longest = &f->lists[0];
    end(f, GS_LIST_ENTRY(longest->oldest.next, struct entry, link));
}

void
forgotten_put(struct forgotten *f, const struct gs_id *id, uint64_t boot, uint64_t until_ms,
              uint64_t invite)
{
    struct entry *e;

    forgotten_remove(f, id);
    e = gs_zalloc(sizeof(*e));
    e->id = *id;
    e->boot = boot;
    e->until_ms = until_ms;
    e->list = &f->lists[invite == 0 ? 0 : 1 + (invite >> 1) % (FORGOTTEN_LISTS - 1)];
    e->list->count++;
    gs_list_push_back(&e->list->oldest, &e->link);
    GS_ASSERT(!gs_map_put(&f->by_id, key_of(&e->id), e));
    if (f->by_id.count > FORGOTTEN_MAX)
        evict(f);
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
    for (size_t i = 0; i < FORGOTTEN_LISTS; i++) {
        GS_LIST_EACH_ENTRY_SAFE(struct entry, e, &f->lists[i].oldest, link) {
            if (e->until_ms > now_ms)
                break; /* all entries are kept for the same time, so the rest is newer */
            end(f, e);
        }
    }
}

void
forgotten_check(const struct forgotten *f)
{
    size_t count = 0;

    for (size_t i = 0; i < FORGOTTEN_LISTS; i++) {
        uint64_t until_ms = 0;

        GS_LIST_EACH_ENTRY(const struct entry, e, &f->lists[i].oldest, link) {
            GS_ASSERT(e->until_ms >= until_ms);
            GS_ASSERT(find(f, &e->id) == e);
            until_ms = e->until_ms;
        }
        count += f->lists[i].count;
    }
    GS_ASSERT(count == f->by_id.count);
    GS_ASSERT(count <= FORGOTTEN_MAX);
}
