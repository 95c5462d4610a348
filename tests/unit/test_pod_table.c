/* test_pod_table.c - the invariants of the parent's table hold after any sequence of events.
 * The namespaces are only numbers, and each descriptor is /dev/null. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "mesh/features/kubernetes/parent/scan.h"
#include "mesh/features/kubernetes/parent/table.h"

#define PODS 4
#define STEPS 20000

static struct gs_rng rng;
static uint64_t next_netns; /* for sandbox_open() */
static unsigned captures;
static char ends[3]; /* their addresses stand for channels */

#define CHANNEL(i) ((struct gs_channel *)(void *)&ends[i])

static uint32_t
below(uint32_t limit)
{
    return gs_rng_below(&rng, limit);
}

static int
new_fd(void)
{
    int fd = open("/dev/null", O_RDONLY | O_CLOEXEC);

    assert_true(fd >= 0);
    return fd;
}

static unsigned
count_fds(void)
{
    unsigned count = 0;

    for (int fd = 0; fd < 1024; fd++)
        count += fcntl(fd, F_GETFD) >= 0;
    return count;
}

/* ---- in place of the kernel ---- */

static gs_err
may_fail(struct gs_why *why)
{
    return below(8) == 0 ? gs_refuse(why, GS_E_IO, "the kernel refuses") : GS_E_OK;
}

typeof(gs_channel_send) __wrap_gs_channel_send;
typeof(refused_change) __wrap_refused_change;
typeof(refused_replace) __wrap_refused_replace;
typeof(sandbox_apply) __wrap_sandbox_apply;
typeof(sandbox_clean) __wrap_sandbox_clean;
typeof(sandbox_find_addresses) __wrap_sandbox_find_addresses;
typeof(sandbox_is_in_use) __wrap_sandbox_is_in_use;
typeof(sandbox_open) __wrap_sandbox_open;
typeof(sandbox_repair) __wrap_sandbox_repair;
typeof(scan_run) __wrap_scan_run;

void
__wrap_gs_channel_send(struct gs_channel *c, const struct gs_message *m)
{
    assert_non_null(c);
    if (m->fd >= 0)
        assert_int_equal(close(m->fd), 0);
}

gs_err
__wrap_refused_change(int fd, const char *table, const struct refused *removed,
                      const struct refused *added)
{
    (void)fd, (void)table, (void)removed, (void)added;
    return may_fail(NULL);
}

gs_err
__wrap_refused_replace(int fd, const char *table, const struct refused *r, struct gs_why *why)
{
    (void)fd, (void)table, (void)r, (void)why;
    return GS_E_OK;
}

gs_err
__wrap_sandbox_apply(struct sandbox *s, const struct pod_plan *plan, struct gs_why *why)
{
    captures++;
    if (s->nftables < 0)
        s->nftables = new_fd();
    if (plan->mode == POD_CAPTURED && s->listener_count == 0)
        s->listeners[s->listener_count++] = new_fd();
    return may_fail(why);
}

gs_err
__wrap_sandbox_clean(const struct sandbox *s, struct gs_why *why)
{
    (void)s;
    return may_fail(why);
}

void
__wrap_sandbox_find_addresses(struct sandbox *s)
{
    (void)s;
}

bool
__wrap_sandbox_is_in_use(const struct sandbox *s)
{
    (void)s;
    return below(2);
}

gs_err
__wrap_sandbox_open(struct sandbox *s, int fd)
{
    *s = (struct sandbox){ .netns = next_netns, .fd = fd, .nftables = -1, .watch = -1 };
    return GS_E_OK;
}

gs_err
__wrap_sandbox_repair(struct sandbox *s, const struct pod_plan *plan, bool *restored,
                      struct gs_why *why)
{
    (void)restored;
    assert_true(plan->mode != POD_CAPTURED || s->nftables >= 0);
    return may_fail(why);
}

void
__wrap_scan_run(struct scan *out)
{
    *out = (struct scan){ 0 };
}

/* ---- events ---- */

/* Each pod has one of two namespaces. */
static void
step(struct table *t)
{
    static const uint16_t inherited[] = { CONTROL_NAMESPACE, CONTROL_LISTENER, CONTROL_NFTABLES };
    uint32_t pod = below(PODS), choice = below(100);
    struct pod_plan plan = { .mode = below(3), .guard = below(3) };

    (void)snprintf(plan.uid, sizeof(plan.uid), "0f3c9a52-7b1e-4d08-9a6f-5c2d8e41b7a%u", pod);
    next_netns = plan.served = 1 + 2 * pod + below(2);
    if (choice < 30)
        table_plan(t, &plan);
    else if (choice < 45)
        (void)table_add(t, plan.uid, new_fd(), CHANNEL(0));
    else if (choice < 60)
        table_inherit(
            t, &(struct gs_message){ inherited[below(3)], new_fd(), gs_slice_str(plan.uid) });
    else if (choice < 65)
        table_forget(t, plan.uid);
    else if (choice < 70)
        (void)table_plugin_left(t, CHANNEL(0));
    else if (choice < 85) /* this also runs the scan */
        table_set_duty(t, below(2) ? TABLE_CAPTURING : (enum table_duty)below(TABLE_RETIRED + 1));
    else if (choice < 90)
        table_set_node(t, below(4) ? CHANNEL(1) : NULL);
    else if (choice < 94)
        table_set_successor(t, below(2) ? CHANNEL(2) : NULL);
    else if (choice < 97)
        table_refuse(t, (struct refused){ NULL });
    else if (choice < 99)
        table_end_refusals(t);
    else
        table_clear(t);
}

static void
the_invariants_hold(void **state)
{
    struct gs_loop *loop = gs_loop_new("test", 1);
    unsigned fds = count_fds();
    struct table t;

    (void)state;
    gs_rng_init(&rng, 1);
    assert_int_equal(table_init(&t, loop, NULL), GS_E_OK);
    for (int i = 0; i < STEPS; i++) {
        loop->now_ms += below(500);
        step(&t);
        table_check(&t);
        gs_defer_cancel(&t.send);
        t.send.run(&t.send);
        table_check(&t);
    }
    assert_true(captures > STEPS / 20);
    table_clear(&t);
    table_fini(&t);
    assert_int_equal(count_fds(), fds);
    gs_loop_stop(loop);
    gs_loop_run(loop);
    gs_loop_free(loop);
}

int
main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(the_invariants_hold) };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
