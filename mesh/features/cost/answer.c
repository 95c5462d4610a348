/* answer.c - writes totals, periods and the currency as JSON. */
#include "mesh/features/cost/answer.h"

#include <gossamer/prices.h>

#include "mesh/node/node.h"

void
answer_put_numbers(struct json_out *j, const uint64_t n[static TOTALS])
{
    static const char *const keys[TOTALS_SHOWN] = {
        "calls",          "input_tokens",           "cached_tokens",           "output_tokens",
        "cost",           "estimated_input_tokens", "estimated_output_tokens", "estimated_cost",
        "unpriced_tokens"
    };

    for (enum total i = 0; i < TOTALS_SHOWN; i++)
        (i == TOTAL_COST || i == TOTAL_ESTIMATED_COST ? prices_put_json
                                                      : json_ku64)(j, keys[i], totals_net(n, i));
}

void
answer_put_total(struct json_out *j, const uint64_t n[static TOTALS])
{
    json_kobj(j, "total");
    answer_put_numbers(j, n);
    json_obj_end(j);
}

void
answer_put_period(struct json_out *j, const struct days_question *q)
{
    char text[GS_TIME_TEXT];

    json_kslice(j, "since", block_day_text(q->first, text));
    json_kslice(j, "until", block_day_text(q->last, text));
}

void
answer_put_currency(struct json_out *j, const struct node *n)
{
    prices_put_currency(j, snapshot_current(n->hub)->prices);
}
