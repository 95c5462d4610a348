/* test_crashes.c - a process dies, and the next one finds the cause. */
#include <fcntl.h>
#include <glob.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>

#include <gossamer/base/check.h>
#include <gossamer/base/pulse.h>

#include "mesh/host/crashes.h"
#include "tests/unit/panics.h"

#define KILLS_AT 37 /* in a record, after the id of the boot */

static char dir[] = "/tmp/gossamer-crashes-XXXXXX";

static void
fail_assertion(void)
{
    GS_ASSERT(dir[0] == '\0');
}

static void
fault(void)
{
    *(volatile char *)mmap(NULL, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) = 1;
}

static void
overflow(void)
{
    static void (*volatile again)(void) = overflow;
    volatile char frame[256] = "";

    (void)setrlimit(RLIMIT_STACK, &(struct rlimit){ 1 << 20, 1 << 20 });
    again();
    frame[0]++;
}

/* A new thread has no stack for signals. */
static void
overflow_in_a_watched_thread(void)
{
    (void)sigaltstack(&(stack_t){ .ss_flags = SS_DISABLE }, NULL);
    gs_pulse_set("test", GS_PULSE_LOOP);
    overflow();
}

/* As in the watchdog's thread. */
static void
abort_without_descriptors(void)
{
    for (int fd = STDERR_FILENO + 1; fd < 1024; fd++)
        close(fd);
    abort();
}

static void
get_aborted(void)
{
    (void)kill(getpid(), SIGABRT);
}

static void
get_killed(void)
{
    (void)raise(SIGKILL);
}

/* Changes the record of this process. */
static void
change_record(off_t at, const char *text)
{
    char pattern[64];
    glob_t found;

    (void)snprintf(pattern, sizeof(pattern), "%s/run.*-%d", dir, (int)getpid());
    GS_ASSERT(glob(pattern, 0, NULL, &found) == 0);
    GS_ASSERT(pwrite(open(found.gl_pathv[0], O_WRONLY), text, strlen(text), at) > 0);
}

static void
lose_power(void)
{
    change_record(0, "another boot");
    get_killed();
}

static void
run_out_of_memory(void)
{
    change_record(KILLS_AT, "9"); /* another count than the kernel has now */
    get_killed();
}

static const struct {
    void (*die)(void);
    int signal;
    const char *cause;
} deaths[] = {
    { fail_assertion, SIGABRT, "crash: assertion failed at " __FILE__ },
    { fault, SIGSEGV, "crash: SIGSEGV" },
    { overflow, SIGSEGV, "crash: SIGSEGV" },
    { overflow_in_a_watched_thread, SIGSEGV, "crash: SIGSEGV" },
    { abort, SIGABRT, "crash: SIGABRT" },
    { abort_without_descriptors, SIGABRT, "crash: SIGABRT" },
    { get_aborted, SIGABRT, "kill: another process sent" },
    { get_killed, SIGKILL, "kill: SIGKILL" },
    { lose_power, SIGKILL, "kill: the machine went down" },
    { run_out_of_memory, SIGKILL, "kill: out of memory" },
};

/* Returns the pid of a process that has died in this way. */
static pid_t
run_and_die(size_t i)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0);
        (void)dup2(open("/dev/null", O_WRONLY), STDERR_FILENO);
        (void)signal(deaths[i].signal, SIG_DFL); /* cmocka has handlers */
        crashes_catch();
        crashes_open(dir);
        deaths[i].die();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), deaths[i].signal);
    return child;
}

static void
set_age(const struct crash *all, size_t count, time_t hours)
{
    struct timespec then[2] = { { 0 }, { .tv_sec = time(NULL) - hours * 3600 } };
    char path[128];

    for (const struct crash *c = all; c < all + count; c++) {
        (void)snprintf(path, sizeof(path), "%s/%s", dir, c->file);
        assert_int_equal(utimensat(AT_FDCWD, path, then, 0), 0);
    }
}

static void
test_each_death_has_its_cause_for_a_day(void **state)
{
    struct crash found[CRASHES_MAX];
    pid_t pids[GS_COUNT(deaths)];

    (void)state;
    assert_non_null(mkdtemp(dir));
    for (size_t i = 0; i < GS_COUNT(deaths); i++)
        pids[i] = run_and_die(i);
    crashes_open(dir);
    assert_int_equal(crashes_list(found), GS_COUNT(deaths));
    for (const struct crash *c = found; c < found + GS_COUNT(deaths); c++) {
        size_t i = 0;

        while (i + 1 < GS_COUNT(deaths) && pids[i] != strtol(strchr(c->file, '-') + 1, NULL, 10))
            i++;
        if (!strstr(c->cause, deaths[i].cause))
            fail_msg("\"%s\" lacks \"%s\"", c->cause, deaths[i].cause);
    }
    set_age(found, GS_COUNT(deaths), 23);
    assert_int_equal(crashes_list(found), GS_COUNT(deaths));
    set_age(found, GS_COUNT(deaths), 25);
    assert_int_equal(crashes_list(found), 0);
    crashes_close();
    assert_int_equal(rmdir(dir), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_death_has_its_cause_for_a_day),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
