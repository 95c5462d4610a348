/* test_hardening.c - the checks that meson.build asks of the compiler are in the build. To see a
 * check work, a child process makes a memory error on purpose. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/arena.h>

/* The compiler must not know these, or it would report the errors instead. */
static volatile size_t eight = 8, nine = 9;
static void *volatile kept;

static void
assert_stopped(void (*error)(void))
{
    int status;
    pid_t child;

#ifdef GS_DEBUG
    skip(); /* a build with sanitizers, or without optimization, lacks the checks */
#endif
    if ((child = fork()) == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0);
        (void)signal(SIGILL, SIG_DFL); /* cmocka catches it */
        (void)close(STDERR_FILENO);
        error();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status));
}

static void
index_beyond_an_array(void)
{
    static struct {
        char array[8], next[8];
    } s;

    s.array[nine] = 1;
    kept = &s;
}

static void
an_index_is_checked(void **state GS_UNUSED)
{
    assert_stopped(index_beyond_an_array);
}

static void
copy_beyond_a_piece(void)
{
    static const char text[16] = "0123456789";
    GS_ARENA_LOCAL(arena, 1024);
    size_t size = eight;

    kept = memcpy(gs_arena_bytes(&arena, size), text, nine);
}

/* The size is known only at run time, so this needs level 3 of _FORTIFY_SOURCE. */
static void
a_copy_into_an_arena_is_checked(void **state GS_UNUSED)
{
    assert_stopped(copy_beyond_a_piece);
}

struct padded {
    struct gs_slice texts[11];
    uint16_t port;
    uint32_t after_padding;
};

struct outer {
    struct padded padded;
    size_t more;
};

static __attribute__((noinline)) struct padded
make_padded(void)
{
    return (struct padded){ { { kept, eight } } };
}

static __attribute__((noinline)) void
assert_first_text(const struct outer *o)
{
    assert_ptr_equal(o->padded.texts[0].ptr, kept);
}

/* With -ftrivial-auto-var-init, gcc 12.2 writes the zeros for the padding into the first text. */
static void
clearing_locals_corrupts_no_struct(void **state GS_UNUSED)
{
    kept = (void *)UINTPTR_MAX;
    assert_first_text(&(struct outer){ make_padded(), nine });
}

union narrow_first {
    char narrow;
    uint64_t wide[4];
};

static __attribute__((noinline)) void
reset(union narrow_first *u)
{
    *u = (union narrow_first){ 0 };
}

static void
an_initializer_clears_a_whole_union(void **state GS_UNUSED)
{
    static union narrow_first u;

    u.wide[3] = nine;
    kept = &u;
    reset(kept);
    assert_int_equal(u.wide[3], 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_index_is_checked),
        cmocka_unit_test(a_copy_into_an_arena_is_checked),
        cmocka_unit_test(clearing_locals_corrupts_no_struct),
        cmocka_unit_test(an_initializer_clears_a_whole_union),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
