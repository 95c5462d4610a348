/* report.c - compares the demo's measurements with their promises, and prints text or JSON. */
#include "mesh/cli/demo/report.h"

#include <math.h>
#include <stdio.h>

#include <gossamer/base/check.h>
#include <gossamer/base/json_out.h>

static const char *const keys[] = { "", "at_most", "at_least", "is" };
static const char *const words[] = { "", "at most ", "at least ", "" };

static void
add(struct result *r, struct figure f)
{
    GS_ASSERT(r->count < FIGURES_MAX);
    r->figures[r->count++] = f;
}

void
report_add(struct result *r, const char *name, double value, enum bound bound, double promised)
{
    add(r, (struct figure){ .name = name, .value = value, .bound = bound, .promised = promised });
}

void
report_add_near(struct result *r, const char *name, double value, double promised, double within)
{
    add(r, (struct figure){
               .name = name, .value = value, .bound = IS, .promised = promised, .within = within });
}

static bool
kept(const struct figure *f)
{
    switch (f->bound) {
    case MEASURED:
        return true;
    case AT_MOST:
        return f->value <= f->promised;
    case AT_LEAST:
        return f->value >= f->promised;
    case IS:
        return fabs(f->value - f->promised) <= f->within;
    }
    GS_UNREACHABLE("a bound of the enum");
}

static const struct figure *
first_broken(const struct result *r)
{
    for (size_t i = 0; i < r->count; i++) {
        if (!kept(&r->figures[i]))
            return &r->figures[i];
    }
    return NULL;
}

bool
report_kept(const struct result *r)
{
    return r->count > 0 && !first_broken(r);
}

void
report_print(const struct result *r)
{
    const struct figure *broken = first_broken(r);

    if (!broken)
        return;
    (void)printf("  This step FAILED. The figure \"");
    for (const char *c = broken->name; *c; c++)
        (void)putchar(*c == '_' ? ' ' : *c);
    (void)printf("\" is %g, but should be %s%g. %s\n", broken->value, words[broken->bound],
                 broken->promised, r->failure);
}

void
report_json(const struct result *r, struct json_out *j)
{
    json_obj(j);
    json_kstr(j, "step", r->step);
    json_kobj(j, "promised");
    GS_EACH(const struct figure, f, r->figures, r->count) {
        if (f->bound == MEASURED)
            continue;
        json_kobj(j, f->name);
        json_kdouble(j, keys[f->bound], f->promised);
        if (f->within > 0)
            json_kdouble(j, "within", f->within);
        json_obj_end(j);
    }
    json_obj_end(j);
    json_kobj(j, "measured");
    for (size_t i = 0; i < r->count; i++)
        json_kdouble(j, r->figures[i].name, r->figures[i].value);
    json_obj_end(j);
    if (r->failure[0])
        json_kstr(j, "why", r->failure);
    json_kbool(j, "held", report_kept(r));
    json_obj_end(j);
}
