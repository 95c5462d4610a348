/* report.h - records the figures that a step of the demo has measured, and what it promises about
 * them, such as "no request fails". It prints them as text or as JSON. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct json_out;

/* How a figure must compare with its promise. MEASURED means that nothing is promised, and is used
 * for all durations. */
enum bound { MEASURED, AT_MOST, AT_LEAST, IS };

struct figure {
    const char *name; /* ends with the unit, as in "apply_ms" */
    double value;
    enum bound bound;
    /* With IS, the value may differ from `promised` by `within`, in either direction. */
    double promised, within;
};

#define FIGURES_MAX 12

struct result { /* of a step */
    const char *step;
    struct figure figures[FIGURES_MAX];
    size_t count;
    char failure[256]; /* why something did not work at all, or a request failed; else "" */
};

void report_add(struct result *r, const char *name, double value, enum bound bound,
                double promised);
void report_add_near(struct result *r, const char *name, double value, double promised,
                     double within);
bool report_kept(const struct result *r);
/* Prints the first broken promise, if there is one. */
void report_print(const struct result *r);
/* Writes the result of a step as JSON, in the form {"step": ..., "promised": {NAME: {"is": 1}},
 * "measured": {NAME: 2}, "held": ...}. */
void report_json(const struct result *r, struct json_out *j);
