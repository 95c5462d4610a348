/* check.c - reports a failed assertion and aborts.
 *
 * gs_panic() may run inside a signal handler, with any lock held and a corrupt heap. So it only
 * uses write(2), stack memory and backtrace_symbols_fd(). */
#include <gossamer/base/check.h>

#include <execinfo.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <gossamer/base/fsm.h>

#define PANIC_FRAMES_MAX 48
#define PANIC_WRITE_S 10

void (*gs_on_panic)(const char *file, int line, const char *what);
static _Thread_local int panicking;

/* The first backtrace() call loads libgcc, which allocates memory. So make it at startup. */
__attribute__((constructor)) static void
load_unwinder(void)
{
    void *frame[1];

    (void)!backtrace(frame, 1);
}

static void
put(const char *s)
{
    (void)!write(STDERR_FILENO, s, strlen(s));
}

static void
put_number(int n)
{
    char text[12];
    size_t at = sizeof(text) - 1;
    unsigned u = n < 0 ? 0 : (unsigned)n;

    text[at] = '\0';
    do {
        text[--at] = (char)('0' + u % 10);
        u /= 10;
    } while (u > 0);
    put(text + at);
}

void
gs_panic(const char *file, int line, const char *what)
{
    void *frames[PANIC_FRAMES_MAX];
    int count;

    if (panicking++ > 0) /* an assertion may fail in here as well */
        abort();
    (void)alarm(PANIC_WRITE_S); /* ends the process even if nobody reads standard error */
    if (gs_on_panic)
        gs_on_panic(file, line, what);
    put("gossamer: assertion failed at ");
    put(file);
    put(":");
    put_number(line);
    put(": ");
    put(what);
    put("\nlast moves of this thread, oldest first:\n");
    gs_fsm_print_moves(STDERR_FILENO);
    put("backtrace:\n");
    count = backtrace(frames, PANIC_FRAMES_MAX);
    backtrace_symbols_fd(frames, count, STDERR_FILENO);
    abort();
}
