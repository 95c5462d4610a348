/* thread.c - see thread.h. */
#include <gossamer/base/thread.h>

#include <signal.h>

#include <gossamer/base/check.h>

void
gs_thread_start(pthread_t *t, void *(*run)(void *arg), void *arg)
{
    static const int fatal[] = { SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP };
    sigset_t all, before;

    GS_ASSERT(sigfillset(&all) == 0);
    for (size_t i = 0; i < GS_COUNT(fatal); i++)
        (void)sigdelset(&all, fatal[i]);
    GS_ASSERT(pthread_sigmask(SIG_SETMASK, &all, &before) == 0); /* the new thread inherits it */
    GS_ASSERT(pthread_create(t, NULL, run, arg) == 0);
    GS_ASSERT(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
}
