/* thread.h - threads besides the control thread, which handles all signals. */
#pragma once

#include <pthread.h>

/* Start a thread that receives only fatal signals. Panics if there is none left. */
void gs_thread_start(pthread_t *t, void *(*run)(void *arg), void *arg);
/* Lets this thread handle a signal after its stack has overflowed. gs_pulse_set() calls it. */
void gs_thread_add_signal_stack(void);
