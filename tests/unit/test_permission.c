/* test_permission.c - which paths another user of the machine could control. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/file.h>

#include <cmocka.h>

static void
only_a_folder_that_exists_is_trusted(void **state)
{
    char folder[] = "/tmp/gossamer-test-XXXXXX";

    (void)state;
    assert_non_null(mkdtemp(folder));
    assert_int_equal(chdir(folder), 0);
    assert_int_equal(symlink("a", "link") + symlink("loop", "loop"), 0);
    assert_int_equal(gs_dir_trusted("a", NULL), GS_E_NOT_FOUND);
    assert_int_equal(gs_dir_trusted("link", NULL), GS_E_NOT_FOUND);
    assert_int_equal(gs_dir_trusted("loop", NULL), GS_E_IO);
    assert_int_equal(mkdir("a", 0700), 0);
    assert_int_equal(gs_dir_trusted("link/", NULL), GS_E_OK);
    assert_int_equal(chmod("a", 0777), 0);
    assert_int_equal(gs_dir_trusted("link", NULL), GS_E_DENIED);
    assert_int_equal(unlink("link") + unlink("loop") + rmdir("a"), 0);
    assert_int_equal(chdir("/"), 0);
    assert_int_equal(rmdir(folder), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(only_a_folder_that_exists_is_trusted) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
