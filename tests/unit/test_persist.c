/* test_persist.c - when mesh.state is written, and with which content. Uses a real core on the
 * test's own loop. Each write creates a new file, which is recognised by its inode. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include <gossamer/base/alloc.h>
#include <gossamer/gossip_loop.h>
#include <gossamer/stats.h>

#include "mesh/base/os/loop_uv.h"
#include "mesh/model/config/config.h"
#include "mesh/node/node.h"
#include "mesh/node/host/state.h"

#define BOOT 7

struct bench {
    struct node node;
    struct config config;
    char dir[64];
    bool drained, stopped;
};

static struct bench b;

struct waiter {
    struct persist_waiter w;
    bool done;
    gs_err e;
    ino_t inode; /* of the file when the write was reported */
};

static void
turn(void)
{
    (void)gs_loop_turn(b.node.loop, true);
}

static ino_t
inode_of(const char *name)
{
    char path[128];
    struct stat st;

    (void)snprintf(path, sizeof(path), "%s/%s", b.dir, name);
    return stat(path, &st) == 0 ? st.st_ino : 0;
}

static void
on_waited(struct persist_waiter *w, gs_err e, const char *why)
{
    struct waiter *waiter = GS_CONTAINER(w, struct waiter, w);

    assert_non_null(why);
    waiter->done = true;
    waiter->e = e;
    waiter->inode = inode_of("mesh.state");
}

static void
save(struct waiter *w)
{
    *w = (struct waiter){ .w = { .done = on_waited } };
    persist_save(b.node.persist, &w->w);
}

static void
on_event(void *arg, const struct gossip_event *e)
{
    (void)arg;
    (void)e;
}

static struct gossip *
core_with_a_record(void)
{
    struct gs_id self = { { 0xa1 } };
    struct gossip *g = gossip_new(&(struct gossip_options){ .self = self, .boot = BOOT });
    struct gossip_op op = { GOSSIP_KIND_USER, GS_SLICE("k"), GS_SLICE("value"), false, NULL };
    struct gossip_put_result result;

    assert_int_equal(gossip_put(g, 0, UINT64_C(1732000000000), &op, 1, &result, NULL), GS_E_OK);
    return g;
}

static int
set_up(void **state)
{
    static const char kept[] = "of a later version";
    static const struct state_frame frame = { 0x7001, { kept, sizeof(kept) } };
    struct gossip_loop_options o = { .core = core_with_a_record(), .on_event = on_event };
    struct gs_addr any;

    (void)state;
    memset(&b, 0, sizeof(b));
    (void)snprintf(b.dir, sizeof(b.dir), "/tmp/gossamer-persist-XXXXXX");
    assert_non_null(mkdtemp(b.dir));
    b.config.state_dir = b.dir;
    b.node.config = &b.config;
    b.node.loop = gs_loop_new("test", 1);
    b.node.trackers = trackers_new();
    b.node.hub = snapshot_hub_new(b.node.trackers, 1);
    b.node.stat_names = stat_names_new();
    b.node.model = model_new(&(struct model_options){ .node = GS_SLICE("n"),
                                                      .ns = GS_SLICE("default"),
                                                      .trackers = b.node.trackers,
                                                      .hub = b.node.hub,
                                                      .stat_names = b.node.stat_names });
    assert_int_equal(gs_addr_parse(&any, GS_SLICE("127.0.0.1:0"), NULL), GS_E_OK);
    assert_int_equal(gossip_sockets_open(&any, &o.sockets, NULL), GS_E_OK);
    o.control = o.shared = b.node.loop;
    b.node.peers.gossip = gossip_loop_start(&o);
    b.node.persist = persist_new(&(struct persist_options){ &b.node, BOOT, &frame, 1 });
    return 0;
}

static void
on_stopped(void *arg)
{
    (void)arg;
    b.stopped = true;
}

static void
on_drained(void *arg)
{
    assert_ptr_equal(arg, &b);
    assert_false(b.drained);
    b.drained = true;
}

/* A write has not ended when its file appears, because the directory is synced afterwards. So a
 * test that only waits for the file may leave a write in flight. Drain first, as the node does. */
static int
tear_down(void **state)
{
    static const char *const names[] = { "mesh.state", "node.state" };
    char path[128];

    (void)state;
    if (!b.drained)
        persist_drain(b.node.persist, on_drained, &b);
    while (!b.drained)
        turn();
    gossip_loop_stop(b.node.peers.gossip, on_stopped, NULL);
    while (!b.stopped)
        turn();
    gossip_loop_free(b.node.peers.gossip);
    persist_free(b.node.persist);
    gs_loop_stop(b.node.loop);
    gs_loop_run(b.node.loop);
    gs_loop_free(b.node.loop);
    model_free(b.node.model);
    snapshot_hub_free(b.node.hub);
    trackers_free(b.node.trackers);
    stat_names_free(b.node.stat_names);
    for (size_t i = 0; i < GS_COUNT(names); i++) {
        (void)snprintf(path, sizeof(path), "%s/%s", b.dir, names[i]);
        (void)unlink(path);
    }
    return rmdir(b.dir);
}

/* Given  a write in progress
 * When   two more are requested
 * Then   they share the next one, and the first one is not reported to them */
static void
requests_during_a_write_share_the_next_one(void **state)
{
    struct waiter one, two, three;

    (void)state;
    save(&one);
    save(&two);
    save(&three);
    while (!one.done)
        turn();
    assert_int_equal(one.e, GS_E_OK);
    assert_false(two.done);
    while (!two.done)
        turn();
    assert_true(three.done);
    assert_int_equal(two.e, GS_E_OK);
    assert_true(one.inode != two.inode);
    assert_true(two.inode == three.inode);
    assert_int_equal(inode_of("node.state"), 0); /* the boot number has not changed */
    assert_int_equal(persist_failures(b.node.persist), 0);
}

static void
unknown_frames_are_kept_in_the_file(void **state)
{
    struct waiter one;
    struct state_file f = { 0 };
    struct gs_why why = { "" };

    (void)state;
    save(&one);
    while (!one.done)
        turn();
    assert_int_equal(state_load(b.dir, "mesh.state", STATE_MESH, 1, &f, &why), GS_E_OK);
    assert_int_equal(f.count, 2);
    assert_int_equal(f.frames[0].kind, 0x7001);
    assert_int_equal(f.frames[1].kind, GOSSIP_FRAME_RECORD);
    state_file_fini(&f);
}

/* The first request is written at once. Later ones wait half a second and share a write. */
static void
writes_are_limited_to_two_per_second(void **state)
{
    ino_t first;

    (void)state;
    persist_soon(b.node.persist);
    while (inode_of("mesh.state") == 0)
        turn();
    first = inode_of("mesh.state");
    for (int i = 0; i < 3; i++)
        persist_soon(b.node.persist);
    gs_loop_clock(b.node.loop);
    gs_wheel_advance(&b.node.loop->wheel, b.node.loop->now_ms + PERSIST_SOON_MS / 2);
    assert_true(inode_of("mesh.state") == first);
    gs_wheel_advance(&b.node.loop->wheel, b.node.loop->now_ms + PERSIST_SOON_MS + 20);
    while (inode_of("mesh.state") == first)
        turn();
}

/* Given  a write in progress and another request
 * When   it is drained
 * Then   both files are written once more, all callers are told, and no more requests are
 * accepted */
static void
the_last_write_saves_both_files(void **state)
{
    struct waiter one, two, late;
    struct state_file f = { 0 };
    struct state_node n;

    (void)state;
    save(&one);
    save(&two);
    persist_drain(b.node.persist, on_drained, &b);
    while (!b.drained)
        turn();
    assert_true(one.done);
    assert_true(two.done);
    assert_int_equal(state_load(b.dir, "node.state", STATE_NODE, 1, &f, NULL), GS_E_OK);
    assert_int_equal(state_read_node(&f, &n, NULL), GS_E_OK);
    assert_int_equal(n.boot, BOOT);
    assert_int_equal(gs_hlc_ms(n.hlc), UINT64_C(1732000000000));
    state_file_fini(&f);
    save(&late);
    assert_true(late.done);
    assert_int_equal(late.e, GS_E_CLOSED);
    persist_soon(b.node.persist);
}

/* Given  a state directory without write permission
 * When   a write is requested
 * Then   the caller gets the error, and the next request tries again */
static void
a_failed_write_is_reported(void **state)
{
    struct waiter one, two;

    (void)state;
    b.config.state_dir = "/nonexistent";
    save(&one);
    while (!one.done)
        turn();
    assert_int_equal(one.e, GS_E_IO);
    assert_int_equal(persist_failures(b.node.persist), 1);
    assert_non_null(strstr(persist_error(b.node.persist), "/nonexistent"));
    b.config.state_dir = b.dir;
    save(&two);
    while (!two.done)
        turn();
    assert_int_equal(two.e, GS_E_OK);
    assert_null(persist_error(b.node.persist));
}

/* Given  a failed write
 * When   there are no more requests
 * Then   it is repeated soon */
static void
a_failed_write_is_repeated(void **state)
{
    struct waiter one;

    (void)state;
    b.config.state_dir = "/nonexistent";
    save(&one);
    while (!one.done)
        turn();
    b.config.state_dir = b.dir;
    gs_loop_clock(b.node.loop);
    gs_wheel_advance(&b.node.loop->wheel, b.node.loop->now_ms + PERSIST_RETRY_MS / 2);
    assert_true(inode_of("mesh.state") == 0);
    gs_wheel_advance(&b.node.loop->wheel, b.node.loop->now_ms + PERSIST_RETRY_MS + 20);
    while (inode_of("mesh.state") == 0)
        turn();
    while (persist_error(b.node.persist))
        turn();
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(requests_during_a_write_share_the_next_one),
        CASE(unknown_frames_are_kept_in_the_file),
        CASE(writes_are_limited_to_two_per_second),
        CASE(the_last_write_saves_both_files),
        CASE(a_failed_write_is_reported),
        CASE(a_failed_write_is_repeated),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
