/* no_threads.c - linked into each unit test that is not in the suite `threads`. CI runs only that
 * suite under TSan, so a test that starts a thread must be in it. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

int
pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    (void)thread;
    (void)attributes;
    (void)run;
    (void)arg;
    (void)fputs("this test starts a thread: add it to `threaded` in tests/unit/meson.build\n",
                stderr);
    abort();
}
