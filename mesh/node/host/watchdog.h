/* watchdog.h - runs a thread that ends this process if another thread hangs. Each process has one
 * such watchdog. */
#pragma once

#include <stdint.h>

#define WATCHDOG_LIMIT_MS 10000 /* the same as WatchdogSec= of the unit */

struct notify;

/* Starts the watchdog. If the whole process stops running, for example after SIGSTOP, the watchdog
 * stops too. Timers of the kernel then end the process after about limit_ms. Pass 0 to turn those
 * timers off. Do that unless something, such as a service manager, will restart the process. */
void watchdog_start(uint64_t limit_ms);
/* If the service manager expects watchdog pings (see n), sends it WATCHDOG=1 from now on, and uses
 * its timeout as the limit_ms of watchdog_start(). n is copied. Pass NULL to stop the pings when
 * another process takes over. The limit stays in effect even then. */
void watchdog_serve(const struct notify *n);
void watchdog_stop(void);
