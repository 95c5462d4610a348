/* latency.h - what an endpoint usually takes to answer, and whether it is really slower than
 * another.
 *
 * One question to an agent takes a second, and the next one a minute, at the same instance. So a
 * single latency shows little about that instance. This file keeps the mean and the variance of
 * many, and reports only a difference that chance does not explain. All workers add to one record,
 * because at a low rate none of them would see enough calls alone. */
#pragma once

#include <gossamer/trackers.h>

/* Records the time until the end of a successful answer, and the wait for its first content. The
 * two differ only for a stream. Any thread may call this. */
void latency_add(struct latency_record *r, uint64_t took_ns, uint64_t waited_ns, uint64_t now_ms);
/* Returns the geometric mean of the recent latencies, or 0 if there were none. */
double latency_usual_ns(const struct latency_record *r);
double latency_usual_wait_ns(const struct latency_record *r); /* the same for the waits */
/* Are there enough recent samples to compare the endpoint with another? */
bool latency_is_known(const struct latency_record *r, uint64_t now_ms);
/* Returns how many times slower `a` at least is than `b`. The result is below 1 if `a` is the
 * faster one, and exactly 1 if the samples prove neither. */
double latency_ratio(const struct latency_record *a, const struct latency_record *b,
                     uint64_t now_ms);
