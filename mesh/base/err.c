/* err.c - returns the names of error codes, and formats the message that explains an error to the
 * user (gs_refuse()). */
#include <gossamer/base/err.h>

#include <stdarg.h>
#include <stdio.h>

#include <gossamer/base/check.h>

const char *
gs_err_name(gs_err e)
{
    static const char *const names[] = { "OK",
#define X(name) #name,
                                         GS_ERR_TABLE(X)
#undef X
    };

    return e <= 0 && e > -(gs_err)GS_COUNT(names) ? names[-e] : "BUG";
}

gs_err
gs_refuse(struct gs_why *why, gs_err e, const char *fmt, ...)
{
    GS_ASSERT(e < 0);
    if (!why)
        return e;
    GS_FORMAT_ARGS(why->text, sizeof(why->text), fmt);
    return e;
}
