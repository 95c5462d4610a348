/* seen_history.c - converts between seen calls and series of the history. */
#include "mesh/node/history/seen_history.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/map.h>
#include <gossamer/limits/access.h>

/* The caller has a text of its own, and all other facts share HISTORY_SUBSET. With is_weighted, the
 * memory cap merges such a series only after all ordinary ones, and replaces only its caller. That
 * matters because it merges the quietest series first, and a rare caller is just the one that an
 * operator forgets. */
void
seen_history_write(const struct seen_call *c,
                   void (*add)(void *arg, const struct history_key *key, const struct tally *t),
                   void *arg)
{
    struct history_key key = { .direction = STAT_SEEN, .is_weighted = true };
    struct seen_call facts = *c;
    struct tally t = { NULL };
    GS_BUF_LOCAL(text, SEEN_KEY_BYTES_MAX);

    facts.texts[SEEN_CALLER] = GS_SLICE("");
    seen_put_key(&facts, &text);
    key.texts[HISTORY_SUBSET] = gs_buf_slice(&text);
    key.texts[HISTORY_CALLER] = c->texts[SEEN_CALLER];
    tally_put(&t, TALLY_REQUESTS, c->allowed);
    tally_put(&t, TALLY_FAILED, c->refused);
    tally_put(&t, TALLY_OPENED, c->open);
    add(arg, &key, &t);
    gs_free(t.items);
}

bool
seen_history_read(const struct history_key *key, const struct tally *t, struct seen_call *out)
{
    if (key->direction != STAT_SEEN || !stat_is_label(key->texts[HISTORY_CALLER]) ||
        !seen_read_key(key->texts[HISTORY_SUBSET], out))
        return false;
    out->texts[SEEN_CALLER] = key->texts[HISTORY_CALLER];
    out->allowed = tally_get(t, TALLY_REQUESTS);
    out->refused = tally_get(t, TALLY_FAILED);
    out->open = tally_get(t, TALLY_OPENED);
    return true;
}

struct sum {
    const struct history_key *key; /* its address identifies the series */
    struct tally tally;
    uint64_t last_s;
};

struct summing {
    struct gs_map by_series;
    GS_VEC(struct sum *) sums;
    struct tally part;
    uint64_t oldest_s;
};

static void
add_entry(void *arg, const struct history_entry *e)
{
    struct summing *all = arg;
    struct sum *s;

    all->oldest_s = GS_MIN(all->oldest_s, e->time_s);
    if (e->key->direction != STAT_SEEN || !tally_decode(&all->part, e->tally))
        return;
    if (!(s = gs_map_find(&all->by_series, gs_slice(&e->key, sizeof(void *))))) {
        *GS_VEC_PUSH(&all->sums) = s = gs_zalloc(sizeof(*s));
        s->key = e->key;
        (void)gs_map_put(&all->by_series, gs_slice(&s->key, sizeof(void *)), s);
    }
    tally_add(&s->tally, &all->part);
    s->last_s = e->time_s;
}

uint64_t
seen_history_each(const struct history *h, uint64_t since_s, seen_call_cb each, void *arg)
{
    struct summing all = { .oldest_s = UINT64_MAX };
    struct seen_call c;

    history_each(h, since_s, UINT64_MAX, add_entry, &all);
    GS_VEC_EACH_POINTER(struct sum, s, &all.sums) {
        c.last_s = s->last_s;
        if (seen_history_read(s->key, &s->tally, &c))
            each(arg, &c);
        gs_free(s->tally.items);
        gs_free(s);
    }
    gs_map_fini(&all.by_series);
    gs_free(all.sums.items);
    gs_free(all.part.items);
    return all.oldest_s;
}
