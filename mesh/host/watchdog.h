/* watchdog.h - a thread that ends this process if another thread hangs. One for each process. */
#pragma once

#include <stdint.h>

#define WATCHDOG_LIMIT_MS 10000 /* the same as WatchdogSec= of the unit */

struct notify;

/* limit_ms: the kernel ends the process before the watchdog has not run for that long, as after
 * SIGSTOP. Pass 0 unless somebody starts the process again. */
void watchdog_start(uint64_t limit_ms);
/* Serves the watchdog of the service manager, if n has one, and adopts its limit. n is copied.
 * NULL: another process serves it from now on; the limit stays. */
void watchdog_serve(const struct notify *n);
void watchdog_stop(void);
