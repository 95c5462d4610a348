/* report.h - what a step promised and what was measured, as text and as JSON. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct json_out;

enum bound { MEASURED, AT_MOST, AT_LEAST, IS }; /* MEASURED: no promise, as for all times */

struct figure {
    const char *name; /* its unit last: "apply_ms" */
    double value;
    enum bound bound;
    double promised, within; /* within: of IS, in both directions */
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
/* {"step", "promised": {NAME: {"is": 1}}, "measured": {NAME: 2}, "held"} */
void report_json(const struct result *r, struct json_out *j);
