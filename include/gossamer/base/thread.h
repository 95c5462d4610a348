/* thread.h - threads besides the control thread, which handles all signals. */
#pragma once

#include <pthread.h>

/* Start a thread that receives only fatal signals. Panics if there is none left. */
void gs_thread_start(pthread_t *t, void *(*run)(void *arg), void *arg);
