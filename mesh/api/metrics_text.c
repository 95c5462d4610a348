/* metrics_text.c - lines of the Prometheus text format, for all files that have metrics. */
#include "mesh/api/metrics.h"

#include <inttypes.h>

void
metrics_family(struct gs_buf *o, const char *name, const char *type, const char *help)
{
    (void)gs_buf_printf(o, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

void
metrics_value(struct gs_buf *o, const char *name, const char *type, const char *help, double value)
{
    metrics_family(o, name, type, help);
    (void)gs_buf_printf(o, "%s %.15g\n", name, value);
}

void
metrics_series(struct gs_buf *o, const char *name, const char *label, const char *value,
               uint64_t count)
{
    (void)gs_buf_printf(o, "%s{%s=\"%s\"} %" PRIu64 "\n", name, label, value, count);
}
