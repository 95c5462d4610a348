/* days.c - stores cost totals in one file for each day, and adds up those files to answer queries.
 * The totals arrive as "blocks", each with the totals of one node on one day (block.h). Start
 * reading at days_update(). */
#include "mesh/features/cost/days.h"

#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/limits/spending.h>
#include <gossamer/serving.h>
#include <gossamer/spending.h>

#include "mesh/node/history/tally.h"

#define PATH_BYTES_MAX 4096
#define FILE_BYTES_MAX (2 * (COST_FULL_BYTES + COST_LIMITED_BYTES))
#define HEADER_BYTES 48 /* the maximum size of a block's header */

struct day {
    uint64_t number, digest;
};

struct days {
    char *dir;
    uint64_t seed;
    bool is_listed;
    uint64_t bans_digest;      /* of the last bans that were written to all files */
    GS_VEC(struct day) stored; /* sorted by the day's number */
};

struct blocks { /* has the members that the macros of vec.h need */
    struct block *items;
    size_t count, cap;
};

/* A full table keeps its dearest names, and a limited node can invent both names and cost. So each
 * invite has a table of its own for each question, and they are added to the result at the end. */
struct parts { /* an array of vec.h, sorted by key */
    struct part {
        uint64_t key; /* the invite, plus the index of the question */
        struct totals rows, *result;
    } * items;
    size_t count, cap;
};

/* ---- lists of blocks ---- */

/* Appends the blocks of these days to *out, and stops at the first damaged block. A damaged file is
 * repaired later: its digest now differs from that of other nodes, so this node fetches their
 * copy. */
static void
read_blocks(struct gs_slice bytes, uint64_t first_day, uint64_t last_day, struct blocks *out)
{
    struct block b;

    while (block_next(&bytes, &b)) {
        if (b.id.day >= first_day && b.id.day <= last_day)
            *GS_VEC_PUSH(out) = b;
    }
}

/* Sorts the blocks by id, and keeps only the newest copy of each. */
static void
keep_newest(struct blocks *all)
{
    size_t kept = 0;

    GS_VEC_SORT(all, block_compare);
    for (size_t i = 0; i < all->count; i++) {
        if (kept == 0 || block_compare_ids(&all->items[kept - 1].id, &all->items[i].id) != 0)
            all->items[kept++] = all->items[i];
    }
    all->count = kept;
}

static uint64_t
digest_of(const struct blocks *all)
{
    uint64_t digest = 0;

    for (size_t i = 0; i < all->count; i++)
        digest = gs_hash(&all->items[i].id, sizeof(struct block_id), digest + all->items[i].calls) +
                 (all->items[i].open_on.len > 0);
    return digest;
}

/* ---- the limits of a day ---- */

/* Makes the blocks from `first` up to `end` fit into bytes_max. It folds those that exceed their
 * even share of the room, step by step, which leaves the sums correct. If all that is not enough,
 * it returns false. With may_drop, it then marks the last blocks for removal by setting their
 * `calls` to 0. Banned blocks go first, so that they leave room for a new invite of their name. */
static bool
limit(const struct days *d, struct block *first, struct block *end, size_t bytes_max, bool may_drop,
      struct gs_arena *arena)
{
    GS_BUF_LOCAL(rows, BLOCKS_BYTES_MAX);
    size_t bytes = 0;
    bool fits;

    for (const struct block *b = first; b < end; b++)
        bytes += b->calls > 0 ? HEADER_BYTES + b->open_on.len + b->rows.len : 0;
    for (unsigned step = 0; step < BLOCK_FOLDS; step++) {
        for (struct block *b = first; b < end && bytes > bytes_max; b++) {
            if (b->calls == 0 ||
                HEADER_BYTES + b->open_on.len + b->rows.len <= bytes_max / (size_t)(end - first))
                continue;
            GS_ASSERT(bytes >= b->rows.len);
            bytes -= b->rows.len;
            block_fold(b, step, d->seed, &rows);
            b->rows = gs_arena_copy(arena, b->rows);
            bytes += b->rows.len;
        }
    }
    fits = bytes <= bytes_max;
    for (uint64_t least = BLOCK_BANNED; may_drop && bytes > bytes_max; least = 1) {
        for (struct block *b = end; b > first && bytes > bytes_max;) {
            if ((--b)->calls < least)
                continue;
            bytes -= HEADER_BYTES + b->open_on.len + b->rows.len;
            b->calls = 0;
        }
    }
    return fits;
}

/* Enforces the size limits for the blocks of one day. There is one limit for all full nodes
 * together, one for the nodes that joined with each invite, and one for all limited nodes together.
 * `all` must be sorted, which puts the blocks of full nodes first, and must not be empty. Returns
 * false if some blocks were left out. */
static bool
limit_day(const struct days *d, struct blocks *all, struct gs_arena *arena)
{
    struct block *end = all->items + all->count, *limited = all->items, *next;
    size_t kept = 0;
    bool fits = true;

    GS_ASSERT(all->count > 0);
    /* If the invites do not fit together, the room of each shrinks, so only the largest lose. */
    for (size_t room = COST_INVITE_BYTES;; room = room / 4 * 3) {
        for (struct block *first = all->items; first < end; first = next) {
            for (next = first; next < end && next->id.invite == first->id.invite;)
                next++;
            limited = first->id.invite == 0 ? next : limited;
            fits &= limit(d, first, next, first->id.invite ? room : COST_FULL_BYTES, true, arena);
        }
        if (limit(d, limited, end, COST_LIMITED_BYTES, false, arena))
            break;
    }
    for (size_t i = 0; i < all->count; i++) {
        if (all->items[i].calls > 0)
            all->items[kept++] = all->items[i];
    }
    all->count = kept;
    return fits;
}

/* ---- files ---- */

static const char *
path_of(const struct days *d, uint64_t day, char out[static PATH_BYTES_MAX])
{
    char name[GS_TIME_TEXT];

    (void)snprintf(out, PATH_BYTES_MAX, "%s/%s", d->dir, block_day_text(day, name).ptr);
    return out;
}

/* Reads the file of a day into *out. A missing file counts as empty. Returns false if the file
 * exists but cannot be read now. The caller must then not replace it. */
static bool
read_day(const struct days *d, uint64_t day, struct gs_buf *out, struct gs_why *error)
{
    char path[PATH_BYTES_MAX];
    struct gs_why why;
    gs_err e;

    gs_buf_init(out, FILE_BYTES_MAX);
    e = gs_file_read(path_of(d, day, path), GS_FILE_REGULAR, out, &why);
    if (e == GS_E_OK || e == GS_E_NOT_FOUND)
        return true;
    (void)gs_refuse(error, e, "%s: %s", path, why.text);
    return false;
}

static size_t
index_of(const struct days *d, uint64_t day)
{
    return GS_VEC_LOWER_BOUND(&d->stored, item, item->number < day);
}

static struct day *
find_day(const struct days *d, uint64_t day)
{
    size_t at = index_of(d, day);

    return at < d->stored.count && d->stored.items[at].number == day ? &d->stored.items[at] : NULL;
}

static bool
has_digest(const struct days *d, uint64_t day, uint64_t digest)
{
    const struct day *found = find_day(d, day);

    return found && found->digest == digest;
}

static void
set_digest(struct days *d, uint64_t day, uint64_t digest)
{
    size_t at = index_of(d, day);

    *(find_day(d, day) ?: GS_VEC_INSERT(&d->stored, at)) = (struct day){ day, digest };
}

static void
list_file(void *arg, const char *name)
{
    struct blocks all = { NULL };
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
    struct gs_why why;
    uint64_t day, last;

    if (!block_read_days(gs_slice_str(name), &day, &last) || day != last)
        return;
    (void)read_day(arg, day, &bytes, &why);
    read_blocks(gs_buf_slice(&bytes), day, day, &all);
    set_digest(arg, day, digest_of(&all));
    gs_free(all.items);
}

static void
list_once(struct days *d)
{
    if (!d->is_listed)
        gs_dir_list(d->dir, list_file, d);
    d->is_listed = true;
}

/* Returns true if the directory is full, and this day is older than every stored day. We limit the
 * number of days and not their age, so that a wrong clock cannot delete them all. */
static bool
is_too_old(const struct days *d, uint64_t day)
{
    return d->stored.count >= COST_DAYS_MAX && day < d->stored.items[0].number;
}

static void
write_day(struct days *d, uint64_t day, const struct blocks *all, struct gs_why *error)
{
    char path[PATH_BYTES_MAX];
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
    struct gs_why why;

    for (size_t i = 0; i < all->count; i++)
        block_put(&all->items[i], &bytes);
    GS_ASSERT(!bytes.failed); /* limit_day() has made the blocks fit */
    if (gs_dir_make(d->dir, 0700, &why) == GS_E_OK &&
        gs_file_write(path_of(d, day, path), gs_buf_slice(&bytes), &why) == GS_E_OK)
        set_digest(d, day, digest_of(all));
    else
        *error = why;
    while (d->stored.count > COST_DAYS_MAX) {
        gs_file_remove(path_of(d, d->stored.items[0].number, path));
        GS_VEC_REMOVE(&d->stored, 0);
    }
}

/* ---- questions ---- */

/* The days that 0.5 has stored have only the id of a user, such as John~5146201e84ff444b. */
static bool
is_same_user(struct gs_slice stored, struct gs_slice asked)
{
    char id[SPENDING_VALUE_MAX + 1];

    return gs_slice_eq(stored, asked) ||
           (gs_slice_find(stored, '~') >= 0 &&
            gs_slice_eq(stored, gs_slice_str(spending_value_id(asked, false, id))));
}

bool
days_is_asked(const struct days_question *q, const struct totals_row *row)
{
    for (enum totals_name i = 0; i < BY_DATE; i++) {
        bool (*is_same)(struct gs_slice, struct gs_slice) = i == BY_MODEL  ? serving_is_same
                                                            : i == BY_USER ? is_same_user
                                                                           : gs_slice_eq;
        struct gs_slice name = row->names[i];

        if (i <= BY_SERVICE && gs_slice_find(q->only[i], '/') < 0)
            name = gs_slice_from(name, (size_t)(gs_slice_find(name, '/') + 1));
        if (i <= BY_SERVICE && gs_slice_ends(q->only[i], GS_SLICE("/"))) /* a whole namespace */
            name = gs_slice_head(name, (size_t)(gs_slice_find(name, '/') + 1));
        if (i == BY_MODEL && totals_is_tier(row))
            name = gs_slice_from(name, (size_t)(gs_slice_rfind(name, ' ') + 1));
        if (q->only[i].len > 0 && !is_same(name, q->only[i]))
            return false;
    }
    return true;
}

static bool
is_left_out(const struct days_question *q, const struct block *b)
{
    for (struct gs_slice rest = q->with_banned, name; gs_slice_cut(&rest, ',', &name);) {
        if (gs_slice_eq(name, b->open_on) || gs_slice_eq(name, GS_SLICE("*")))
            return false;
    }
    return b->calls & BLOCK_BANNED;
}

static struct totals *
get_part(struct parts *parts, uint64_t key, struct totals *result)
{
    size_t at = GS_VEC_LOWER_BOUND(parts, p, p->key < key);

    if (at == parts->count || parts->items[at].key != key) {
        *GS_VEC_INSERT(parts, at) = (struct part){ key, .result = result };
        totals_init(&parts->items[at].rows, result->rows_max / 4, result->index.seed);
    }
    return &parts->items[at].rows;
}

/* The result may grow to twice its size, so that these rows displace none that it has already. */
static void
add_part(struct part *p)
{
    p->result->rows_max *= 2;
    for (size_t i = 0; i < p->rows.rows.count; i++)
        totals_add(p->result, p->rows.rows.items[i]);
    p->result->rows_max /= 2;
    totals_clear(&p->rows);
}

static const struct block *
find_copy(const struct blocks *in, const struct block *b)
{
    size_t at = GS_VEC_LOWER_BOUND(in, item, block_compare_ids(&item->id, &b->id) < 0);

    return at < in->count && block_compare_ids(&in->items[at].id, &b->id) == 0 ? &in->items[at]
                                                                               : NULL;
}

static bool
may_hide_user(const struct days_question *q, struct totals_row row)
{
    if (!gs_slice_eq(row.names[BY_USER], GS_SLICE(TOTALS_OTHERS)))
        return false;
    row.names[BY_USER] = q->only[BY_USER];
    return (q->only[BY_USER].len > 0 || q->by >> BY_USER & 1) && days_is_asked(q, &row);
}

/* A report may have made the stored block newer than both copies, which are as new as the
 * question. */
static struct block
finest_of(const struct block *b, const struct blocks *fresh, const struct blocks *finer)
{
    const struct block *copy = find_copy(finer, b), *asked = find_copy(fresh, b) ?: b;
    struct block finest = *b;

    if (copy && copy->calls >= (asked->calls & ~BLOCK_BANNED))
        finest.rows = copy->rows;
    return finest;
}

/* Adds the rows of b that the question asks for to `out`. */
static void
answer(const struct days_question *q, const struct block *b, const struct blocks *fresh,
       struct totals *out)
{
    bool is_fresh = find_copy(fresh, b);
    bool is_apart = is_left_out(q, b);
    char text[GS_TIME_TEXT];
    struct gs_slice date = block_day_text(b->id.day, text), rest = b->rows;
    struct totals_row row;

    if (b->id.day < q->first || b->id.day > q->last || (is_apart && !q->banned))
        return;
    /* The gaps of full nodes get a cost, so that a full table keeps them first. */
    if (q->gaps && b->open_on.len > 0 && !is_fresh && !(b->calls & BLOCK_BANNED))
        totals_add(q->gaps, &(struct totals_row){ { [BY_CALLER] = b->open_on, [BY_DATE] = date },
                                                  { [TOTAL_COST] = b->id.invite == 0 } });
    while (block_next_row(&rest, &row)) {
        if (q->has_others && !is_apart && may_hide_user(q, row))
            *q->has_others = true;
        if (!days_is_asked(q, &row))
            continue;
        if (q->unknown && !is_apart && (totals_is_unknown(&row) || totals_is_tier(&row))) {
            totals_add(q->unknown, &(struct totals_row){ { [BY_MODEL] = row.names[BY_MODEL] },
                                                         { [TOTAL_CALLS] = row.n[TOTAL_CALLS] } });
            continue;
        }
        row.names[BY_DATE] = q->by_month ? gs_slice_head(date, strlen("2026-01")) : date;
        for (enum totals_name i = 0; i < TOTALS_NAMES; i++)
            row.names[i].len = (q->by >> i & 1) && !is_apart ? row.names[i].len : 0;
        if (is_apart)
            row.names[BY_CALLER] = b->open_on;
        totals_add(is_apart ? q->banned : out, &row);
    }
}

static bool
is_in_question(const struct days_update *u, uint64_t day)
{
    return GS_ANY(i, u->question_count,
                  day >= u->questions[i].first && day <= u->questions[i].last);
}

/* Merges one day, writes its file if that has changed, and adds it to the results of the questions.
 * `all` has the day's new blocks, and the stored ones are added to it. */
static void
update_day(struct days *d, struct days_update *u, uint64_t day, struct blocks *all,
           const struct blocks *fresh, const struct blocks *finer, struct parts *parts)
{
    bool has_news = all->count > 0, is_readable, may_write;
    GS_ARENA_LOCAL(arena, 4096);
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);

    is_readable = read_day(d, day, &bytes, &u->error);
    read_blocks(gs_buf_slice(&bytes), day, day, all);
    for (size_t i = 0; i < all->count; i++)
        has_news |= block_ban(&all->items[i], &u->bans);
    keep_newest(all);
    if (has_news && !limit_day(d, all, &arena))
        u->cut_day = day;
    may_write = has_news && is_readable && u->may_write;
    if (may_write && all->count > 0 && !has_digest(d, day, digest_of(all)))
        write_day(d, day, all, &u->error);
    GS_VEC_EACH(const struct block, b, all) {
        for (size_t k = 0; k < u->question_count; k++) {
            const struct days_question *q = &u->questions[k];
            struct block used = k + 1 == u->question_count ? finest_of(b, fresh, finer) : *b;

            answer(q, &used, fresh,
                   b->id.invite ? get_part(parts, b->id.invite + k, q->result) : q->result);
        }
    }
}

void
days_update(struct days *d, struct days_update *u)
{
    struct blocks fresh = { NULL }, finer = { NULL }, all = { NULL };
    struct parts parts = { NULL };
    uint64_t digest = 0;
    bool has_new_bans;

    for (size_t i = 0; i < u->bans.count; i++)
        digest += u->bans.items[i].key;
    has_new_bans = u->bans.count > 0 && digest != d->bans_digest && u->may_write;
    list_once(d);
    read_blocks(u->blocks, 0, u->today + 1, &fresh);
    keep_newest(&fresh);
    read_blocks(u->finer, 0, u->today + 1, &finer);
    keep_newest(&finer);
    for (size_t at = 0, day = 0;; day++) { /* each day that is stored or has new blocks */
        size_t next = index_of(d, day);

        day = next < d->stored.count ? d->stored.items[next].number : SIZE_MAX;
        if (at < fresh.count && fresh.items[at].id.day < day)
            day = fresh.items[at].id.day;
        if (day == SIZE_MAX)
            break;
        for (all.count = 0; at < fresh.count && fresh.items[at].id.day == day; at++)
            *GS_VEC_PUSH(&all) = fresh.items[at];
        if ((all.count > 0 || has_new_bans || is_in_question(u, day)) && !is_too_old(d, day))
            update_day(d, u, day, &all, &fresh, &finer, &parts);
    }
    for (size_t i = 0; i < parts.count; i++)
        add_part(&parts.items[i]);
    d->bans_digest = u->may_write && !u->error.text[0] ? digest : 0;
    gs_free(parts.items);
    u->has_days = d->stored.count > 0;
    gs_free(fresh.items);
    gs_free(finer.items);
    gs_free(all.items);
}

/* ---- for other nodes ---- */

void
days_put_digests(struct days *d, struct gs_buf *out)
{
    list_once(d);
    /* Write the newest day first, so that a new node fetches the newest days first. */
    for (size_t i = d->stored.count; i-- > 0;) {
        tally_put_number(out, d->stored.items[i].number);
        tally_put_number(out, d->stored.items[i].digest);
    }
}

void
days_put_differing(struct days *d, struct gs_slice digests, struct gs_buf *out)
{
    uint64_t day, digest;

    list_once(d);
    for (size_t i = 0; i < COST_DAYS_MAX && tally_take_number(&digests, &day) &&
                       tally_take_number(&digests, &digest);
         i++) {
        if (!is_too_old(d, day) && !has_digest(d, day, digest))
            tally_put_number(out, day);
    }
}

void
days_put_blocks(struct days *d, uint64_t day, struct gs_buf *out)
{
    GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
    struct gs_why why;

    if (read_day(d, day, &bytes, &why))
        (void)gs_buf_put_slice(out, gs_buf_slice(&bytes));
}

void
days_put_all(struct days *d, struct gs_buf *out, struct gs_why *error)
{
    list_once(d);
    GS_VEC_EACH(const struct day, day, &d->stored) {
        GS_BUF_LOCAL(bytes, FILE_BYTES_MAX);
        struct block b;

        (void)read_day(d, day->number, &bytes, error);
        for (struct gs_slice rest = gs_buf_slice(&bytes); block_next(&rest, &b);)
            block_put(&b, out);
    }
}

/* ---- start and end ---- */

struct days *
days_new(const char *state_dir, uint64_t seed)
{
    struct days *d = gs_zalloc(sizeof(*d));
    char path[PATH_BYTES_MAX];

    (void)snprintf(path, sizeof(path), "%s/costs", state_dir);
    d->dir = gs_strdup(path);
    d->seed = seed;
    return d;
}

void
days_free(struct days *d)
{
    gs_free(d->stored.items);
    gs_free(d->dir);
    gs_free(d);
}
