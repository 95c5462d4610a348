/* open.h - the workers' half of proxy_open_ask(), which lists the requests that are open now. */
#pragma once

#include "proxy/state/local.h"

void open_answer(struct worker *w); /* answers the questions that wait for this worker */
/* Updates the counts of overdue calls (overdue.h), and of the gRPC streams that only listen
 * (work.h). Call it about once a second. */
void open_find_overdue(struct worker *w);
