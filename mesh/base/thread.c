/* thread.c - see thread.h and pulse.h. */
#include <gossamer/base/thread.h>

#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <gossamer/base/check.h>
#include <gossamer/base/pulse.h>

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

/* ---- pulses ---- */

struct gs_pulse gs_pulses[PULSES_MAX];
_Thread_local struct gs_pulse *gs_pulse_own;

/* The main thread keeps its name, because that is the name of the process. */
static struct gs_pulse *
claim(const char *name)
{
    if (gettid() != getpid())
        (void)prctl(PR_SET_NAME, name);
    for (struct gs_pulse *p = gs_pulses; p < gs_pulses + PULSES_MAX; p++) {
        if (atomic_compare_exchange_strong(&p->tid, &(int){ 0 }, gettid()))
            return p;
    }
    return NULL;
}

void
gs_pulse_set(const char *name, enum gs_pulse_duty duty)
{
    if (!gs_pulse_own && !(gs_pulse_own = claim(name)))
        return;
    gs_pulse_own->name = name;
    gs_pulse_own->duty = duty;
    gs_pulse_beat();
}

void
gs_pulse_end(void)
{
    if (gs_pulse_own)
        gs_pulse_own->tid = 0;
    gs_pulse_own = NULL;
}
