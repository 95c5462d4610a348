/* check_judge.c - decides how bad a number of failures or refusals is. */
#include "mesh/node/api/check/check_parts.h"

/* `gossamer check` reports an error if at least this percentage of the requests has failed in the
 * last 10 to 20 seconds. */
#define ERROR_PERCENT 5
/* `gossamer check` reports a warning if at least this percentage of the requests has failed in the
 * last minute. */
#define WARNING_PERCENT 1

enum check_result
check_judge(struct check_count minute, struct check_count seconds)
{
    if (minute.failed < CHECK_FAILURES_MIN)
        return CHECK_OK;
    if (seconds.failed > 0 && seconds.failed * 100 >= seconds.requests * ERROR_PERCENT)
        return CHECK_ERROR;
    return minute.failed * 100 >= minute.requests * WARNING_PERCENT ? CHECK_WARNING : CHECK_OK;
}
