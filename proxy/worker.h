/* worker.h - starts and stops one worker. Its state is in state/local.h. */
#pragma once

#include "proxy/state/local.h"

/* Takes its share of the descriptors. */
struct worker *worker_new(struct proxy *p, const struct proxy_options *o, uint32_t index);
void worker_drain(struct worker *w); /* any thread */
void worker_free(struct worker *w);
