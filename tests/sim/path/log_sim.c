/* log_sim.c - adds the log of all nodes to the trace. It does not change the hash. */
#include <stdarg.h>
#include <stdio.h>

#include <gossamer/base/log.h>
#include <gossamer/base/log_queue.h>

#include "tests/sim/path/machine.h"

void
gs_log_setup(enum gs_log_level level, enum gs_log_format format)
{
    (void)level;
    (void)format;
}

void
gs_log_set_level(enum gs_log_level level)
{
    (void)level;
}

bool
gs_log_on(enum gs_log_level level)
{
    return machines.trace.level >= TRACE_EVENTS && level <= GS_LOG_INFO && !machines.killed;
}

void
gs_log_write(struct gs_log_site *site, enum gs_log_level level, const char *event, const char *fmt,
             ...)
{
    static const char marks[] = { 'E', 'W', 'I', 'D' };
    va_list ap;

    (void)site;
    (void)fprintf(machines.trace.out, "%12.6f n%-5u %c %s ", machines_seconds(),
                  machines.here ? machines.here->index : 0, marks[level], event);
    va_start(ap, fmt);
    (void)vfprintf(machines.trace.out, fmt, ap);
    va_end(ap);
    (void)fputc('\n', machines.trace.out);
}

/* ---- the access log is written at once ---- */

bool
gs_log_queue_append(const struct gs_log_file *f, struct gs_slice lines)
{
    return gs_log_file_write(f, lines);
}

uint64_t
gs_log_queue_take_failures(const char *path)
{
    (void)path;
    return 0;
}

uint64_t
gs_log_queue_lost(void)
{
    return 0;
}

void
gs_log_queue_flush(void)
{
}
