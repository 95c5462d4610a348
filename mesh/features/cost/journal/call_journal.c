/* call_journal.c - decides when the journal is written and read, and what happens if that fails.
 * Start reading at start_commit(). */
#include "mesh/features/cost/journal/call_journal.h"

#include <inttypes.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/spending.h>
#include <gossamer/proxy.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"

#define COMMIT_MS 80
#define RETRY_MS 2000

struct call_journal {
    struct call_journal_options o;
    char path[PATH_MAX], damaged_path[PATH_MAX + sizeof(DATABASE_DAMAGED)];
    struct gs_wake *wake; /* NULL unless the workers run */
    struct gs_timer timer;
    struct store_batch pending;
    bool is_committing, is_due; /* is_due: the next commit must follow at once */
    bool has_read_damage;
    /* Of struct journal_read. They wait for the next commit, for the running one, or for their
     * turn, which is that of the first one in `reading`. */
    struct gs_list waiting, covered, reading;
    uint64_t left_out_by_workers, left_out; /* rows */
    struct gs_why error;                    /* of the last commit */
    bool has_damaged_file;

    struct commit { /* only the pool's thread uses this while is_committing is set */
        struct gs_work work;
        struct store_writer writer;
        struct store_batch batch; /* it stays if the commit fails */
        uint64_t today, shares_position;
        bool sets_aside, has_damaged_file;
        struct gs_why error;
    } commit;
};

/* ---- batches ---- */

static void
add_sum(struct store_batch *to, struct block_id id, const struct totals_row *row, uint64_t seed)
{
    size_t at = 0;

    while (at < to->blocks.count && block_compare_ids(&to->blocks.items[at].id, &id) != 0)
        at++;
    if (at == to->blocks.count) {
        *GS_VEC_PUSH(&to->blocks) = (struct block_sums){ id };
        totals_init(&to->blocks.items[at].sums, COST_RESULT_ROWS_MAX, seed);
    }
    totals_add(&to->blocks.items[at].sums, row);
}

static void
clear_batch(struct store_batch *b)
{
    call_rows_clear(&b->calls);
    for (size_t i = 0; i < b->blocks.count; i++)
        totals_clear(&b->blocks.items[i].sums);
    gs_free(b->blocks.items);
    gs_buf_fini(&b->shares);
    gs_buf_fini(&b->awaited);
    *b = (struct store_batch){ .shares.max = BLOCKS_BYTES_MAX, .awaited.max = BLOCKS_BYTES_MAX };
}

static void
take_news(struct call_journal *j)
{
    struct store_batch *b = &j->commit.batch;
    struct node *n = j->o.node;
    struct call_rows calls = { 0 };

    if (n->proxy) {
        calls = proxy_take_calls(n->proxy, j->wake, &j->left_out_by_workers);
        background_take_changes(n->proxy, store_add_awaited, b);
    }
    if (!j->o.collect(j->o.arg) && j->wake)
        gs_loop_arm(n->loop, &j->timer, COMMIT_MS);
    for (size_t i = 0; i < calls.count; i++) {
        if (b->calls.count == JOURNAL_QUEUED_MAX) {
            j->left_out++;
            continue;
        }
        *GS_VEC_PUSH(&b->calls) = calls.items[i];
        calls.items[i] = NULL;
    }
    call_rows_clear(&calls);
    GS_VEC_EACH(struct block_sums, block, &j->pending.blocks) {
        for (size_t i = 0; i < block->sums.rows.count; i++)
            add_sum(b, block->id, block->sums.rows.items[i], j->o.seed);
    }
    clear_batch(&j->pending);
}

/* ---- on the pool's thread ---- */

static void
close_writer(struct call_journal *j, bool sets_aside)
{
    struct store_writer *w = &j->commit.writer;

    if (sets_aside)
        database_set_aside(w->database ?: database_open(j->path));
    else
        database_close(w->database);
    *w = (struct store_writer){ NULL, w->token, w->bytes_max };
    if (sets_aside)
        j->commit.shares_position = 0;
}

/* Returns false if the file was damaged, and is now set aside. */
static bool
try_commit(struct call_journal *j)
{
    struct commit *c = &j->commit;
    uint64_t position = c->shares_position;
    bool is_damaged;

    c->error.text[0] = '\0';
    gs_buf_clear(&c->batch.shares);
    spending_each_change(j->o.node->spending, &position, store_add_share, &c->batch);
    if (c->batch.calls.count + c->batch.blocks.count + c->batch.shares.len + c->batch.awaited.len ==
        0)
        return true;
    if (c->writer.database && database_has_moved(c->writer.database))
        close_writer(j, false);
    c->writer.database = c->writer.database ?: database_open(j->path);
    store_write(&c->writer, &c->batch, c->today);
    if (!database_error(c->writer.database)) {
        c->shares_position = position;
        clear_batch(&c->batch);
        return true;
    }
    (void)gs_refuse(&c->error, GS_E_IO, "%s", database_error(c->writer.database));
    is_damaged = database_is_damaged(c->writer.database);
    close_writer(j, is_damaged);
    c->has_damaged_file |= is_damaged;
    return !is_damaged;
}

static void
run_commit(struct gs_work *w)
{
    struct call_journal *j = GS_CONTAINER(w, struct call_journal, commit.work);

    if (j->commit.sets_aside)
        close_writer(j, true);
    j->commit.has_damaged_file |= j->commit.sets_aside;
    if (!try_commit(j))
        (void)try_commit(j);
    j->commit.has_damaged_file = j->commit.has_damaged_file && gs_file_exists(j->damaged_path);
}

/* A question has its own connection, so that it delays no commit. */
static void
run_read(struct gs_work *w)
{
    struct journal_read *r = GS_CONTAINER(w, struct journal_read, work);
    struct database *d;

    if (!gs_file_exists(r->journal->path)) {
        if (r->question)
            messages_put_extent((struct journal_extent){ .is_behind = r->is_behind }, &r->out);
        return;
    }
    d = database_open(r->journal->path);
    if (r->question)
        store_answer(d, r->question, r->is_behind, r->journal->o.seed, &r->out);
    else
        store_recover(d, r->recovery, &r->out);
    if (database_error(d)) {
        (void)gs_refuse(&r->error, GS_E_IO, "%s", database_error(d));
        r->is_damaged = database_is_damaged(d) && !database_has_moved(d);
        gs_buf_clear(&r->out);
    }
    database_close(d);
}

/* ---- on the control thread ---- */

static void start_commit(struct call_journal *j);

static void
start_first_read(struct call_journal *j)
{
    if (!gs_list_empty(&j->reading))
        gs_work_start(j->o.node->loop,
                      &GS_LIST_ENTRY(j->reading.next, struct journal_read, link)->work);
}

static void
end_read(struct journal_read *r)
{
    if (r->is_damaged) {
        r->journal->has_read_damage = true;
        start_commit(r->journal);
    }
    r->done(r);
}

static void
on_read(struct gs_work *w)
{
    struct journal_read *r = GS_CONTAINER(w, struct journal_read, work);

    gs_list_remove(&r->link);
    start_first_read(r->journal);
    end_read(r);
}

static void
move_reads(struct gs_list *to, struct gs_list *from)
{
    while (!gs_list_empty(from))
        gs_list_push_back(to, gs_list_pop_front(from));
}

static void
on_committed(struct gs_work *w)
{
    struct call_journal *j = GS_CONTAINER(w, struct call_journal, commit.work);
    bool is_reading = !gs_list_empty(&j->reading);

    if (j->commit.error.text[0] && !j->error.text[0])
        LOG_WARN("cost.journal_failed", "why=\"%s\"", j->commit.error.text);
    j->error = j->commit.error;
    j->has_damaged_file = j->commit.has_damaged_file;
    j->is_committing = false;
    GS_LIST_EACH_ENTRY(struct journal_read, r, &j->covered, link)
        r->is_behind = j->error.text[0];
    move_reads(&j->reading, &j->covered);
    if (!is_reading)
        start_first_read(j);
    if (j->is_due)
        start_commit(j);
    else if (j->error.text[0] && j->wake)
        gs_loop_arm(j->o.node->loop, &j->timer, RETRY_MS);
}

static void
start_commit(struct call_journal *j)
{
    struct node *n = j->o.node;

    if ((j->is_due = j->is_committing))
        return;
    gs_loop_disarm(n->loop, &j->timer);
    take_news(j);
    move_reads(&j->covered, &j->waiting);
    j->commit.today = spending_wall_ms(n->spending, n->loop->now_ms) / DAY_MS;
    j->commit.sets_aside = j->has_read_damage;
    j->has_read_damage = false;
    j->is_committing = true;
    gs_work_start(n->loop, &j->commit.work);
}

static void
on_timer(struct gs_timer *t)
{
    start_commit(GS_CONTAINER(t, struct call_journal, timer));
}

static void
on_news(void *journal)
{
    struct call_journal *j = journal;

    if (j->o.node->proxy && proxy_has_batch_of_calls(j->o.node->proxy) && !j->error.text[0])
        start_commit(j);
    else
        gs_loop_arm_once(j->o.node->loop, &j->timer, COMMIT_MS);
}

static void
on_budget_charged(void *wake)
{
    gs_wake_send(wake);
}

void
call_journal_add_sum(struct call_journal *j, struct block_id id, const struct totals_row *row)
{
    add_sum(&j->pending, id, row, j->o.seed);
}

static void
prepare_read(struct call_journal *j, struct journal_read *r)
{
    *r = (struct journal_read){ r->question, r->recovery, r->done, .journal = j,
                                .work = { run_read, on_read } };
    gs_buf_init(&r->out, BLOCKS_BYTES_MAX);
    gs_list_init(&r->link);
    if (r->recovery)
        r->recovery->token = j->commit.writer.token;
}

void
call_journal_read(struct call_journal *j, struct journal_read *r)
{
    prepare_read(j, r);
    gs_list_push_back(&j->waiting, &r->link);
    start_commit(j);
}

void
call_journal_read_now(struct call_journal *j, struct journal_read *r)
{
    prepare_read(j, r);
    run_read(&r->work);
    end_read(r);
}

void
call_journal_put_findings(const struct call_journal *j, struct check_lines *lines)
{
    uint64_t left_out = j->left_out + j->left_out_by_workers;

    if (j->error.text[0])
        check_put(lines, "cost", "cost-journal", CHECK_WARNING, "df -h",
                  "the call journal is not being written, so a crash can lose 10 s of spending: %s",
                  j->error.text);
    if (j->has_damaged_file && gs_file_exists(j->damaged_path))
        check_put(lines, "cost", "cost-journal", CHECK_WARNING,
                  "check the disk, and delete that file",
                  "the call journal was damaged, so earlier runs are missing; it is now %s",
                  j->damaged_path);
    if (left_out > 0)
        check_put(lines, "cost", "cost-journal", CHECK_WARNING, "iostat -x 1",
                  "the disk was too slow or full for the call journal, so runs lack %" PRIu64
                  " calls; the totals and the budgets have them",
                  left_out);
}

/* ---- start and end ---- */

struct call_journal *
call_journal_new(const struct call_journal_options *o)
{
    struct call_journal *j = gs_zalloc(sizeof(*j));

    j->o = *o;
    (void)snprintf(j->path, sizeof(j->path), "%s/calls.db", o->node->config->state_dir);
    (void)snprintf(j->damaged_path, sizeof(j->damaged_path), "%s" DATABASE_DAMAGED, j->path);
    j->has_damaged_file = j->commit.has_damaged_file = gs_file_exists(j->damaged_path);
    j->commit.work = (struct gs_work){ run_commit, on_committed };
    j->commit.writer =
        (struct store_writer){ NULL, gs_hash(&o->seed, sizeof(o->seed), 0), JOURNAL_TABLES_BYTES };
    clear_batch(&j->commit.batch);
    gs_timer_init(&j->timer, on_timer);
    gs_list_init(&j->waiting);
    gs_list_init(&j->covered);
    gs_list_init(&j->reading);
    return j;
}

void
call_journal_start(struct call_journal *j)
{
    struct node *n = j->o.node;

    j->wake = gs_wake_new(n->loop, on_news, j);
    spending_watch(n->spending, on_budget_charged, j->wake);
    if (n->proxy)
        j->commit.batch.calls = proxy_take_calls(n->proxy, j->wake, &j->left_out_by_workers);
}

void
call_journal_stop(struct call_journal *j)
{
    struct gs_wake *wake = j->wake;

    if (!wake)
        return;
    j->wake = NULL;
    spending_watch(j->o.node->spending, NULL, NULL);
    gs_loop_disarm(j->o.node->loop, &j->timer);
    start_commit(j);
    gs_wake_close(wake);
}

void
call_journal_free(struct call_journal *j)
{
    GS_ASSERT(!j->is_committing && gs_list_empty(&j->reading));
    database_close(j->commit.writer.database);
    clear_batch(&j->commit.batch);
    clear_batch(&j->pending);
    gs_free(j);
}
