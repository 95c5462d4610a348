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
#include <gossamer/base/file.h>
#include <gossamer/base/pulse.h>
#include <gossamer/limits/policy.h>

#include "mesh/node/host/crashed_records.h"
#include "mesh/node/host/crashes.h"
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

/* What the watchdog does to a thread that hangs. */
static void
hang(void)
{
    crashes_note("hang: thread control was spinning");
    (void)tgkill(getpid(), gettid(), SIGABRT);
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
    { hang, SIGABRT, "hang: thread control" },
    { get_aborted, SIGABRT, "kill: another process sent" },
    { get_killed, SIGKILL, "kill: SIGKILL" },
    { lose_power, SIGKILL, "kill: the machine went down" },
    { run_out_of_memory, SIGKILL, "kill: out of memory" },
};

/* Returns the pid of a process that has died in this way, while it worked on the subject. */
static pid_t
run_and_die(size_t i, struct gs_subject s, enum crashed_role role)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0);
        (void)dup2(open("/dev/null", O_WRONLY), STDERR_FILENO);
        (void)signal(deaths[i].signal, SIG_DFL); /* cmocka has handlers */
        crashes_catch();
        if (role == CRASHED_ACTIVE)
            crashes_open(dir);
        GS_WORK_ON(s);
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
    for (size_t i = 0; i < GS_COUNT(deaths); i++)
        pids[i] = run_and_die(i, (struct gs_subject){ GS_SLICE_NONE }, CRASHED_ACTIVE);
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
}

static bool
is_quarantined(struct gs_subject s, const char *program)
{
    crashed_records_load(dir, program);
    return gs_quarantined(s) != 0;
}

/* Removes the files whose names begin with the prefix, and returns how many there were. */
static size_t
remove_files(const char *prefix)
{
    char pattern[64];
    glob_t found;
    size_t count;

    (void)snprintf(pattern, sizeof(pattern), "%s/%s*", dir, prefix);
    (void)glob(pattern, 0, NULL, &found);
    for (count = 0; count < found.gl_pathc; count++)
        gs_file_remove(found.gl_pathv[count]);
    globfree(&found);
    return count;
}

static void
test_two_crashes_or_hangs_quarantine_a_record(void **state)
{
    const struct gs_subject s = { GS_SLICE("Note/a/b\n"), NULL, 1 };
    const struct gs_subject newer = { s.key, NULL, 2 };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(deaths); i++) {
        bool counts = strncmp(deaths[i].cause, "kill", 4) != 0;

        for (int times = 0; times < 2; times++) {
            assert_false(is_quarantined(s, "one"));
            (void)run_and_die(i, s, CRASHED_ACTIVE);
        }
        assert_int_equal(is_quarantined(s, "one"), counts);
        assert_false(is_quarantined(newer, "one"));
        assert_false(is_quarantined(s, "two"));
        assert_int_equal(remove_files(CRASHED_RECORD_PREFIX), counts);
    }
    assert_int_equal(remove_files("run."), 2 * GS_COUNT(deaths));
}

static void
test_a_take_over_counts_only_for_a_record_that_has_crashed_before(void **state)
{
    const struct gs_subject s = { GS_SLICE("Note/a/b"), NULL, 1 };

    (void)state;
    for (int times = 0; times < 3; times++) {
        assert_false(is_quarantined(s, "one"));
        (void)run_and_die(0, s, CRASHED_TAKING_OVER);
    }
    (void)run_and_die(0, s, CRASHED_ACTIVE);
    for (int times = 0; times < 2; times++) {
        assert_false(is_quarantined(s, "two"));
        (void)run_and_die(0, s, CRASHED_TAKING_OVER);
    }
    assert_true(is_quarantined(s, "two"));
    assert_int_equal(remove_files(""), 2);
}

/* The node has not restarted between them, so nothing has removed the file. */
static void
test_crashes_that_are_days_apart_do_not_add_up(void **state)
{
    struct timespec then[2] = { { 0 }, { .tv_sec = time(NULL) - 25 * 3600 } };
    const struct gs_subject s = { GS_SLICE("Note/a/b"), NULL, 1 };
    char path[128];

    (void)state;
    crashed_records_load(dir, "one");
    crashed_records_count(gs_subject_id(s), "a", CRASHED_ACTIVE);
    (void)snprintf(path, sizeof(path), CRASHED_RECORD_FILE, dir, gs_subject_id(s));
    assert_int_equal(utimensat(AT_FDCWD, path, then, 0), 0);
    for (int times = 1; times <= 2; times++) {
        crashed_records_count(gs_subject_id(s), "a", CRASHED_ACTIVE);
        assert_int_equal(is_quarantined(s, "one"), times == 2);
    }
    assert_int_equal(remove_files(""), 1);
}

static void
test_the_files_of_records_are_bounded(void **state)
{
    struct timespec then[2] = { { 0 }, { .tv_sec = time(NULL) - 25 * 3600 } };
    char path[128];

    (void)state;
    crashed_records_load(dir, "one");
    for (uint64_t id = 1; id <= 2; id++) { /* with one crash, and with two */
        for (uint64_t times = 0; times < id; times++)
            crashed_records_count(id, "a", CRASHED_ACTIVE);
        (void)snprintf(path, sizeof(path), CRASHED_RECORD_FILE, dir, id);
        assert_int_equal(utimensat(AT_FDCWD, path, then, 0), 0);
        crashed_records_load(dir, "one");
        assert_int_equal(gs_file_exists(path), id == 2);
    }
    for (uint64_t id = 3; id < 3 + QUARANTINE_MAX; id++)
        crashed_records_count(id, "a", CRASHED_ACTIVE);
    crashed_records_load(dir, "one");
    assert_false(gs_file_exists(path));
    assert_int_equal(remove_files(""), QUARANTINE_MAX);
}

static int
make_dir(void **state)
{
    (void)state;
    return mkdtemp(dir) ? 0 : -1;
}

static int
remove_dir(void **state)
{
    (void)state;
    return rmdir(dir);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_two_crashes_or_hangs_quarantine_a_record),
        cmocka_unit_test(test_a_take_over_counts_only_for_a_record_that_has_crashed_before),
        cmocka_unit_test(test_crashes_that_are_days_apart_do_not_add_up),
        cmocka_unit_test(test_the_files_of_records_are_bounded),
        cmocka_unit_test(test_each_death_has_its_cause_for_a_day), /* last: it opens a file here */
    };

    return cmocka_run_group_tests(tests, make_dir, remove_dir);
}
