/* cli.c - prints the errors of commands, checks at the end that the output was written, and ignores
 * signals for commands that run as a service. */
#include "mesh/cli/cli.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>

#define TEXT_BYTES_MAX (1u << 20)

/* ---- errors ---- */

int
cli_fail(enum cli_exit code, const char *next, const char *fmt, ...)
{
    GS_ARENA_LOCAL(arena, 1024);
    GS_BUF_LOCAL(text, TEXT_BYTES_MAX);
    va_list ap;

    (void)gs_buf_put_str(&text, "gossamer: ");
    va_start(ap, fmt);
    (void)gs_buf_vprintf(&text, fmt, ap);
    va_end(ap);
    if (next)
        (void)gs_buf_printf(&text, "\n  hint: %s", cli_hint(&arena, next));
    (void)gs_buf_put_str(&text, "\n");
    (void)fflush(stdout); /* so that a terminal shows earlier output before the error */
    (void)fwrite(text.ptr, 1, text.len, stderr);
    return code;
}

void
cli_problems_print(const struct gs_problems *p, struct gs_buf *out)
{
    for (size_t i = 0; i < p->count; i++)
        gs_problem_print(&p->items[i], out);
    if (p->dropped > 0)
        (void)gs_buf_printf(out, "%zu more problems are not shown\n", p->dropped);
}

/* ---- the process ---- */

int
cli_finish(int code)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return code;
    return cli_fail(CLI_REFUSED, NULL, "cannot write the output: %s", strerror(errno));
}

/* By default, each of these signals would end or stop the process. `killall -HUP gossamer` is meant
 * only for the node, which installs its own handler for SIGHUP. Log rotation that was set up for
 * other proxies sends SIGUSR1 or SIGUSR2. With SIGPIPE and SIGXFSZ ignored, write() returns an
 * error instead. SIGTTOU would stop a process in the background. */
void
cli_ignore_signals(void)
{
    static const int signals[] = { SIGHUP, SIGUSR1, SIGUSR2, SIGPIPE, SIGXFSZ, SIGTTOU };

    for (size_t i = 0; i < GS_COUNT(signals); i++)
        signal(signals[i], SIG_IGN);
}
