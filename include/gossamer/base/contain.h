/* contain.h - assertions about one connection. If one fails in a node, that connection is reset and
 * the node goes on. Use them only where going on is safe for memory, and can neither misdeliver
 * bytes nor skip a policy. Everywhere else, use GS_ASSERT.
 *
 *     if (!STREAM_HOLDS(c->stream, c->state == SENDING))
 *         return;
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/base/check.h>

struct gs_assertion {
    const char *file;
    int line;
    const char *what;
    _Atomic bool logged;
};

/* Until this is called, a failure aborts as with GS_ASSERT. Only a node calls it, before it starts
 * its threads. So tests, simulators and fuzzers abort. */
void gs_contain_start(void);
/* Aborts, or counts the failure and logs its location once. Returns false. Any thread. */
bool gs_contain(struct gs_assertion *a) __attribute__((cold));

struct gs_contained {
    uint64_t count;                  /* since the process started */
    const struct gs_assertion *last; /* NULL: none has failed */
};
struct gs_contained gs_contained(void); /* any thread */

/* Is the condition true? If it is not, the caller must end the connection or the exchange. */
#define GS_HOLDS(cond)                                                                             \
    (__builtin_expect(!!(cond), 1) || __extension__({                                              \
         static struct gs_assertion gs_assertion_ = { __FILE__, __LINE__, #cond };                 \
         gs_contain(&gs_assertion_);                                                               \
     }))

/* The same, and the stream is reset if the condition is false: see stream_fail(). */
#define STREAM_HOLDS(stream, cond) (GS_HOLDS(cond) || (stream_fail(stream), false))
