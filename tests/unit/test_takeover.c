/* test_takeover.c - the messages of version 1 stay readable, because every later version must take
 * over from it. The seeds of the fuzz target are such messages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include <gossamer/base/file.h>

#include "mesh/node/instances/health.h"
#include "mesh/node/takeover/message.h"

static struct gs_arena arena;

/* Also checks that it is written as before, that it may grow, and that no part of it is enough. */
static struct message
read_seed(const char *name)
{
    const char *path = gs_arena_printf(&arena, "%s/tests/fuzz/corpus/takeover/%s",
                                       getenv("GOSSAMER_SOURCE_ROOT"), name);
    struct gs_buf file, written;
    struct message m;
    size_t len;

    gs_buf_init(&file, 4096);
    gs_buf_init(&written, 4096);
    assert_int_equal(gs_file_read(path, GS_FILE_REGULAR, &file, NULL), GS_E_OK);
    len = file.len - 1;
    gs_buf_put_str(&file, "more");
    for (size_t n = 0; n < file.len; n++)
        assert_int_equal(message_read((uint8_t)file.ptr[0], gs_slice(file.ptr + 1, n), &arena, &m),
                         n < len ? GS_E_MALFORMED : GS_E_OK);
    message_write(&m, &written);
    assert_true(gs_slice_starts(gs_buf_slice(&written), gs_slice(file.ptr + 1, len)));
    gs_buf_fini(&file);
    gs_buf_fini(&written);
    return m;
}

static void
version_1_is_read(void **state)
{
    struct handed_state go;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    assert_int_equal(read_seed("listener").listener.addr.port, 4140);
    assert_int_equal(read_seed("hello").hello.notify.watchdog_ms, 30000);
    assert_int_equal(read_seed("ready").limit_ms, 60000);
    assert_int_equal(read_seed("record").event.record.transaction_count, 5);
    assert_int_equal(read_seed("transaction").event.transaction.members[0].version.hlc, 2);
    assert_int_equal(read_seed("node").event.node.state, GOSSIP_ALIVE);
    assert_string_equal(read_seed("connection").text, "tools:80");
    go = read_seed("go").go;
    assert_int_equal(go.members.items[0].boot, 7);
    assert_string_equal(go.former.services.items[0].instances[0].labels[0].value.ptr, "v1");
    assert_int_equal(go.former.verdicts.ptr[0], HEALTH_DOWN);
    assert_int_equal(go.ejections.items[0].until_ms, 5000);
    assert_int_equal(go.owners.items[0].uid, 1000);
    gs_arena_fini(&arena);
}

/* A replaced process must contain limited nodes, too. */
static void
a_member_keeps_its_terms(void **state)
{
    struct message m = { MESSAGE_EVENT, .event.type = GOSSIP_EVENT_NODE };
    struct gs_buf bytes;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    gs_buf_init(&bytes, 4096);
    assert_int_equal(terms_read(GS_SLICE("a4 1 shop/web"), &m.event.node.terms, NULL), GS_E_OK);
    message_write(&m, &bytes);
    assert_int_equal(message_read(MESSAGE_EVENT, gs_buf_slice(&bytes), &arena, &m), GS_E_OK);
    assert_true(terms_list(&m.event.node.terms, GS_SLICE("shop"), GS_SLICE("web")));
    gs_buf_fini(&bytes);
    gs_arena_fini(&arena);
}

/* Returns the first instance in the message GO. */
static struct local_instance *
read_instance(const struct gs_buf *bytes)
{
    struct message m;

    assert_int_equal(message_read(MESSAGE_GO, gs_buf_slice(bytes), &arena, &m), GS_E_OK);
    assert_false(m.go.former.services.items[0].is_exported);
    return (struct local_instance *)(uintptr_t)m.go.former.services.items[0].instances;
}

/* They are appended to the message only if an instance has any. */
static void
models_and_slots_are_handed_over(void **state)
{
    static const struct serving rows[] = { { "a,b*", 4 }, { MODELS_NONE, 0 }, { NULL, 1 } };
    struct gs_buf plain = { .max = 4096 };
    struct local_instance *in;
    struct message m;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    m = read_seed("go");
    in = (struct local_instance *)(uintptr_t)m.go.former.services.items[0].instances;
    message_write(&m, &plain);
    assert_false(serving_is_declared(&read_instance(&plain)->serving));
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        struct gs_buf bytes = { .max = 4096 };
        struct serving read;

        in->serving = rows[i];
        message_write(&m, &bytes);
        assert_true(gs_slice_starts(gs_buf_slice(&bytes), gs_buf_slice(&plain)));
        read = read_instance(&bytes)->serving;
        assert_string_equal(read.models ?: "none", rows[i].models ?: "none");
        assert_int_equal(read.slots, rows[i].slots);
        gs_buf_fini(&bytes);
    }
    gs_buf_fini(&plain);
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(version_1_is_read),
        cmocka_unit_test(a_member_keeps_its_terms),
        cmocka_unit_test(models_and_slots_are_handed_over),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
