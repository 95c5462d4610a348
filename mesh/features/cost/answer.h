/* answer.h - the parts that the responses about cost have in common. */
#pragma once

#include <gossamer/base/json_out.h>

#include "mesh/features/cost/days.h"

struct node;

void answer_put_numbers(struct json_out *j, const uint64_t n[static TOTALS]);
void answer_put_total(struct json_out *j, const uint64_t n[static TOTALS]);
void answer_put_period(struct json_out *j, const struct days_question *q);
void answer_put_currency(struct json_out *j, const struct node *n);
