/* ledger.h - the feature that keeps what the mesh has spent on models. It runs on the control
 * thread, and leaves all work on the disk to jobs, which run on the thread pool one at a time. */
#pragma once

#include <gossamer/base/version.h>
#include <gossamer/base/work.h>

#include "mesh/features/budgets/budgets.h"
#include "mesh/features/cost/days.h"
#include "mesh/features/cost/journal/inquiry.h"
#include "mesh/features/cost/recent.h"
#include "mesh/node/feature.h"

#define LEDGER_OWN_PATH "/api/v1/cost-totals"
#define LEDGER_DAYS_PATH "/api/v1/cost-days"
#define LEDGER_COPY_PATH "/api/v1/cost-copy"
/* We ignore the totals that a limited node reports for days that are more than this many days
 * ago. */
#define LIMITED_DAYS 31

struct own_day { /* what one process of this node has counted on one day */
    struct block_id id;
    struct totals all, unsaved;
    bool is_closed;
    bool is_saved,
        is_reported; /* it has not changed since it went to the history, or to `recent` */
};

struct unheard {
    struct gs_id id;
    char name[TERMS_NODE_TEXT];
};

struct succession { /* of a node that leaves; see successor.c */
    enum succession_state {
        SUCCESSION_NONE,
        SUCCESSION_RUNNING,
        SUCCESSION_DONE,
        SUCCESSION_FAILED
    } state;
    struct gs_id successor; /* the full nodes up to this id are being asked */
    struct survey *survey;
    struct gs_timer timer;
    uint64_t until_ms;
};

struct ledger {
    struct node *node;
    uint64_t seed;
    /* This node's totals for each recent day, in the order in which the days were added. */
    GS_VEC(struct own_day) own;
    struct block_id current;  /* the open block of this process; its nonce is 0 if there is none */
    struct mesh_clock *clock; /* that of the budgets */
    struct gs_wake *first_call;
    bool has_new_block; /* its first call is not on the disk yet */
    struct inquirer inquirer;
    /* The calls of killed processes are read from the journal at the start, and again once no
     * older process runs. */
    bool has_recovered;
    struct store_recovery recovery;
    struct journal_read recovering;
    struct recent recent;
    struct keepers keepers;
    struct succession succession;
    /* The members that were running when this node stopped, and have not been heard since. If no
     * other full node was up meanwhile, nobody could take their last reports. So this is emptied if
     * a full node responds before witness_until_ms. */
    GS_VEC(struct unheard) unheard;
    uint64_t witness_until_ms;
    struct identity_watch identity;
    /* Monotonic times: until when a first call may wait for the clock, and when `own` is due to be
     * reported again. */
    uint64_t clock_until_ms, report_ms;
    bool has_kept,
        has_unwritten;     /* blocks of other nodes have arrived: ever, and since the last job */
    bool has_failed;       /* the last job could not write the blocks of `recent` */
    uint64_t refused;      /* blocks that were malformed, or did not fit into `recent` */
    uint64_t collected_ms; /* when ledger_collect() last ran, since 1970 */
    struct gs_timer timer;
    /* `ticks` counts the runs of the timer. Once an hour, a node compares its days with a few
     * other nodes, which is called a round. `hour` is the hour in which the last round began, by a
     * clock that is shifted by offset_ms. The offset differs between nodes, so that they begin
     * their rounds at different times. */
    uint64_t ticks, hour, offset_ms;
    struct days *days;      /* only jobs may use this */
    struct gs_list jobs;    /* a queue, of which only the first job is running */
    struct gs_list asking;  /* jobs that wait for other nodes */
    struct gs_list waiting; /* questions that wait for the round, until `patience` fires */
    struct gs_timer patience;
    bool is_stopped, is_in_round, has_days;
    bool is_for_past; /* the round leaves out today, whose files always differ under traffic */
    /* A round compares the stored days with each of the `partners` in turn. `differing` has the
     * numbers of the days that we have yet to fetch from the current one. */
    GS_VEC(struct gs_id) partners;
    struct gs_id partner;
    struct gs_buf differing;
    /* The results of the last days_update(), which `gossamer check` reports. */
    struct totals models; /* today's totals, by model */
    struct gs_why error;
    uint64_t cut_day;
};

struct ledger_job { /* all work on the disk is such a job */
    struct gs_work work;
    struct gs_list link;
    struct ledger *ledger;
    /* Runs on a thread of the pool. Of the ledger, it may use only ledger->days. Both run and done
     * may be NULL. */
    void (*run)(struct ledger_job *j);
    void (*done)(struct ledger_job *j); /* called after run(); then the job is freed */
    struct gs_buf in, out;
    struct gs_buf unwritten; /* blocks from ledger.recent, which are stored before run() */
    /* The request to other nodes whose responses are in `in`, or NULL if no node was asked. */
    struct survey *survey;
    struct days_update update;
    /* questions[0] asks for today's totals by model, which go to ledger.models. questions[1] is the
     * query of the API request in `admin`, if there is one. */
    struct days_question questions[2];
    struct totals results[2];
    struct totals gaps, banned, unknown; /* of questions[1] */
    bool has_others;                     /* likewise */
    struct gs_buf finer;                 /* for update.finer */
    bool is_early;                       /* the question did not wait for the end of the round */
    struct admin_call *admin;
    void *arg; /* for run() and done() */
    /* The job has no question. It reports to the node `leaver` whether we have its days. */
    bool is_copy, has_copied;
    struct gs_id leaver;
};

/* The callbacks through which the node runs the ledger. They are defined in api.c. */
extern const struct feature cost_feature;

/* The callbacks of cost_feature. */
void *ledger_new(struct node *n);
void ledger_start_rounds(void *self);
void ledger_save(void *self, bool is_whole, struct gs_buf *out);
void ledger_load(void *self, struct gs_slice bytes, bool is_saved);
void ledger_stop(void *self);
bool ledger_on_event(void *self, const struct gossip_event *e);
void successor_find(void *self);
void ledger_hand_over(void *self);
uint64_t ledger_on_drained(void *self);
bool ledger_holds_counts(const void *self);
void ledger_free(void *self);

uint64_t ledger_today(const struct node *n); /* since 1970, by the clock of the budgets */
void ledger_collect(struct ledger *l);       /* adds the workers' latest counts to l->own */
/* Appends this node's blocks of today and yesterday to `out`, for a question. It leaves out the
 * open blocks of processes that have crashed, which is how the node that asks detects a gap. */
void ledger_serve_own(struct ledger *l, struct gs_buf *out);

struct ledger_job *ledger_job_new(struct ledger *l, void (*run)(struct ledger_job *j),
                                  void (*done)(struct ledger_job *j));
void ledger_job_start(struct ledger_job *j);
/* Fills j->in with this node's newest cost totals. If asks_others is set, it also fetches those of
 * all other nodes. Then it starts the job, whose run() must call ledger_job_update(). */
void ledger_job_refresh(struct ledger_job *j, bool asks_others);
/* Like ledger_job_refresh() with asks_others, but first fetches what the keepers have stored. */
void ledger_job_ask_all(struct ledger_job *j);
/* Gives j what other nodes have sent for the question of `first`, which is done. */
void ledger_job_repeat(struct ledger_job *j, struct ledger_job *first);
/* Fetches the days of the node j->leaver, sets j->has_copied, and then starts the job. */
void ledger_job_copy(struct ledger_job *j);
/* Merges the cost totals in j->in into the stored days, and answers j->questions. */
void ledger_job_update(struct ledger_job *j);
