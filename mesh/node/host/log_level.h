/* log_level.h - changes the log level at run time, for `gossamer debug log`. The configured level
 * is restored after the given time, and by a restart. Control thread. */
#pragma once

#include <gossamer/base/log.h>
#include <gossamer/base/loop.h>

#define LOG_LEVELS "error|warn|info|debug" /* in the order of enum gs_log_level */

struct log_level;

struct log_level *log_level_new(struct gs_loop *loop, enum gs_log_level configured);
void log_level_stop(struct log_level *l); /* call before the loop ends: stops the timer */
void log_level_free(struct log_level *l); /* accepts NULL */
/* Sets the level. The configured level is restored after for_ms, or never if for_ms is 0. */
void log_level_set(struct log_level *l, enum gs_log_level level, uint64_t for_ms);
void log_level_reset(struct log_level *l);
/* The configuration was reloaded: use its level. */
void log_level_configure(struct log_level *l, enum gs_log_level configured);

struct log_level_now {
    enum gs_log_level level, configured;
    uint64_t left_ms; /* until the configured level is restored; 0: no limit */
};
struct log_level_now log_level_now(const struct log_level *l);
const char *log_level_name(enum gs_log_level level); /* "info" */
