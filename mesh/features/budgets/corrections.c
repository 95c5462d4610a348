/* corrections.c - takes the usages that polls have shown, and applies them or passes them on:
 *
 *     POST /api/v1/background-usage?list=BASE64URL
 *
 * The list has the numbers and texts of struct background_usage, encoded as in tally.h. A limited
 * node neither sends nor gets it, because it could lower the bills of others. */
#include "mesh/features/budgets/corrections.h"

#include <stdio.h>

#include <gossamer/background.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/base64.h>
#include <gossamer/limits/spending.h>

#include "mesh/node/api/server.h"
#include "mesh/model/config/config.h"
#include "mesh/features/budgets/budgets.h"
#include "mesh/node/history/tally.h"
#include "mesh/node/node.h"
#include "mesh/node/peers/survey.h"

#define PATH "/api/v1/background-usage?list="
#define LIST_BYTES 2048
#define USAGE_BYTES 512 /* more than one usage needs */
#define ASK_MS 2000
#define RETRY_MS 3000 /* for a list that has not reached some live node */
#define TRIES 3

struct corrections {
    struct node *node;
    struct gs_wake *wake;
    GS_VEC(struct background_usage) untold;
    /* The request that is being sent, and how often it was tried; 0: there is none. */
    char path[sizeof(PATH) + BASE64_TEXT(LIST_BYTES)];
    unsigned tries;
    struct survey *survey;
    struct gs_timer retry;
};

static void
put_usage(struct gs_buf *out, const struct background_usage *u)
{
    tally_put_number(out, u->key >> 32);
    tally_put_number(out, u->key & UINT32_MAX);
    tally_put_bytes(out, gs_slice_str(u->model));
    tally_put_bytes(out, gs_slice_str(u->tier.text));
    for (enum price_kind k = 0; k < PRICE_KINDS; k++)
        tally_put_number(out, u->tokens.n[k]);
    for (enum price_extra e = 0; e < PRICE_EXTRAS; e++)
        tally_put_number(out, u->tokens.extras[e]);
}

/* It ignores what follows the numbers that it knows, so that a later version can add some. */
static bool
read_usage(struct gs_slice bytes, struct background_usage *out)
{
    uint64_t high, low, n[PRICE_KINDS + PRICE_EXTRAS];
    struct gs_slice model, tier;

    if (!tally_take_number(&bytes, &high) || !tally_take_number(&bytes, &low) ||
        !tally_take_bytes(&bytes, &model) || !tally_take_bytes(&bytes, &tier) ||
        model.len >= sizeof(out->model) || !stat_is_label(model))
        return false;
    for (size_t i = 0; i < GS_COUNT(n); i++) {
        if (!tally_take_number(&bytes, &n[i]) || n[i] > UINT32_MAX)
            return false;
    }
    *out = (struct background_usage){ .key = high << 32 | low, .tier = prices_tier_named(tier) };
    (void)snprintf(out->model, sizeof(out->model), "%.*s", GS_SLICE_FMT(model));
    memcpy(out->tokens.n, n, sizeof(out->tokens.n));
    for (enum price_extra e = 0; e < PRICE_EXTRAS; e++)
        out->tokens.extras[e] = (uint32_t)n[PRICE_KINDS + (size_t)e];
    return true;
}

static bool
correct(struct node *n, const struct background_usage *u)
{
    return n->proxy && background_correct(n->proxy, snapshot_current(n->hub)->prices, u);
}

/* What a correction gives back travels like a reset. */
static void
publish(struct node *n)
{
    budgets_keep(feature_state(n, budgets_feature.name));
}

void
api_background_usage(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    struct gs_slice text = GS_SLICE(""), rest, item;
    char bytes[LIST_BYTES + 3];
    struct background_usage u;
    bool has_changed = false;
    ptrdiff_t len;

    (void)admin_query(r, "list", &text);
    len = text.len < BASE64_TEXT(LIST_BYTES) ? base64_decode(text, BASE64_URL, bytes) : -1;
    if (len < 0) {
        admin_error(c, 400, "GS0400", NULL, "list: not a list of usages");
        return;
    }
    for (rest = gs_slice(bytes, (size_t)len); tally_take_bytes(&rest, &item);)
        has_changed |= read_usage(item, &u) && correct(n, &u);
    if (has_changed)
        publish(n);
    (void)admin_json(c);
    admin_json_send(c);
}

/* ---- telling the others ---- */

static void
take_list(struct corrections *c)
{
    GS_BUF_LOCAL(list, LIST_BYTES);

    while (c->untold.count > 0 && list.len + USAGE_BYTES <= LIST_BYTES) {
        GS_BUF_LOCAL(item, USAGE_BYTES);

        put_usage(&item, &c->untold.items[--c->untold.count]);
        tally_put_bytes(&list, gs_buf_slice(&item));
    }
    (void)base64_encode(gs_buf_slice(&list), BASE64_URL, stpcpy(c->path, PATH));
}

static void on_told(void *arg);

static void
tell(struct corrections *c)
{
    if (c->survey || gs_timer_armed(&c->retry) || (c->tries == 0 && c->untold.count == 0))
        return;
    if (c->tries++ == 0)
        take_list(c);
    c->survey = survey_start(&c->node->peers, &(struct survey_options){ .path = c->path,
                                                                        .wait_ms = ASK_MS,
                                                                        .asks = SURVEY_FULL,
                                                                        .is_post = true,
                                                                        .done = on_told,
                                                                        .arg = c });
}

static void
on_told(void *arg)
{
    struct corrections *c = arg;
    struct survey_answer a;
    bool has_missed = false;

    for (size_t at = 0; survey_next(c->survey, &at, &a);)
        has_missed |= a.status == 0;
    survey_free(c->survey);
    c->survey = NULL;
    if (has_missed && c->tries < TRIES)
        gs_loop_arm(c->node->loop, &c->retry, RETRY_MS);
    else
        c->tries = 0;
    tell(c);
}

static void
on_retry(struct gs_timer *t)
{
    tell(GS_CONTAINER(t, struct corrections, retry));
}

static void
on_polls(void *arg)
{
    struct corrections *c = arg;
    bool may_tell = !terms_are_limited(&c->node->config->invite), has_changed = false;
    struct background_usage u;

    while (background_next_poll(c->node->proxy, &u)) {
        if (correct(c->node, &u))
            has_changed = true;
        else if (may_tell && !u.is_passed_on && c->untold.count < BACKGROUND_POLLS_MAX)
            *GS_VEC_PUSH(&c->untold) = u;
    }
    if (has_changed)
        publish(c->node);
    tell(c);
}

/* ---- the feature ---- */

static void *
create(struct node *n)
{
    struct corrections *c;

    if (!n->proxy)
        return NULL;
    c = gs_zalloc(sizeof(*c));
    c->node = n;
    c->wake = gs_wake_new(n->loop, on_polls, c);
    gs_timer_init(&c->retry, on_retry);
    background_set_wake(n->proxy, c->wake);
    return c;
}

static void
stop(void *self)
{
    struct corrections *c = self;

    if (!c->wake)
        return;
    background_set_wake(c->node->proxy, NULL);
    gs_wake_close(c->wake);
    c->wake = NULL;
    gs_loop_disarm(c->node->loop, &c->retry);
    survey_free(c->survey);
    c->survey = NULL;
}

static void
free_corrections(void *self)
{
    struct corrections *c = self;

    gs_free(c->untold.items);
    gs_free(c);
}

const struct feature corrections_feature = {
    .name = "corrections",
    .stage = FEATURE_RUNNING,
    .create = create,
    .stop = stop,
    .free = free_corrections,
};
