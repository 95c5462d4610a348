/* test_confine_files.c - the trial of the sandbox's folders. tests/net/test_sandbox.py tests the
 * rules themselves, but cannot change a folder in the middle of a node's start. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "mesh/model/config/config.h"
#include "mesh/node/host/confine_files.h"

/* Creating or deleting a file would renew the folder's time. */
static void
make_old_folder(const char *path)
{
    const struct timespec long_ago[2] = { { 0 } };

    assert_int_equal(mkdir(path, 0700), 0);
    assert_int_equal(utimensat(AT_FDCWD, path, long_ago, 0), 0);
}

static bool
was_written_to(const char *folder)
{
    struct stat st;

    assert_int_equal(stat(folder, &st), 0);
    return st.st_mtime != 0;
}

/* The log is a link to a disk that is mounted while the node starts. That folder has no rule, so
 * Landlock would refuse the trial, and the node would blame the file system and drop the layer. */
static void
a_folder_without_a_rule_is_not_tried(void **state)
{
    char top[] = "/tmp/test_confine_files.XXXXXX";
    const struct config c = {
        .state_dir = "state",
        .admin.socket = "state/admin.sock",
        .access_log.file = "access.log",
    };

    (void)state;
    assert_non_null(mkdtemp(top));
    assert_int_equal(chdir(top), 0);
    make_old_folder("state");
    assert_int_equal(symlink("disk/access.log", "access.log"), 0);
    assert_true(confine_files_open(&c));
    make_old_folder("disk");

    assert_int_equal(confine_files_try(), 0);
    assert_true(was_written_to("state"));
    assert_false(was_written_to("disk"));

    assert_int_equal(unlink("access.log"), 0);
    assert_int_equal(rmdir("disk"), 0);
    assert_int_equal(rmdir("state"), 0);
    assert_int_equal(rmdir(top), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(a_folder_without_a_rule_is_not_tried) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
