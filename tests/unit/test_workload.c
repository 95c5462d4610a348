/* test_workload.c - the services and callers that derive from a list of workloads. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <gossamer/base/listener.h>
#include <gossamer/workload.h>

#define NOBODY GS_UID_NONE
#define AT(number)                                                                                 \
    {                                                                                              \
        .family = 4, .port = (number), .ip = { 127, 0, 0, 1 }                                      \
    }
#define PORT(service, port, listens, user)                                                         \
    {                                                                                              \
        service, port, .address = AT(listens), .owner = (user)                                     \
    }

static const struct label v1[] = { { GS_SLICE("app"), GS_SLICE("web") },
                                   { GS_SLICE("version"), GS_SLICE("v1") } };
static const struct label v2[] = { { GS_SLICE("version"), GS_SLICE("v2") },
                                   { GS_SLICE("app"), GS_SLICE("web") } };
static const struct gs_addr outbounds[] = { AT(4140), AT(5001), AT(5002) };

static struct workload_table *
table_of(const struct workload *items, size_t count)
{
    return workload_table_new(
        &(struct workload_list){ items, count, "a1", "default", outbounds, GS_COUNT(outbounds) });
}

static const struct caller *
user_of(const struct workload_table *t, uint32_t uid)
{
    return workload_table_caller(t, (struct gs_owner){ uid, 0 }, NULL);
}

/* Like pods: each workload serves two services. */
static void
ports_become_instances_of_services(void **state)
{
    const struct workload_port first[] = { PORT("web", 80, 9001, NOBODY),
                                           PORT("admin", 80, 9101, NOBODY) };
    const struct workload_port second[] = { PORT("admin", 80, 9102, NOBODY),
                                            PORT("web", 80, 9002, NOBODY) };
    const struct workload_port none = { "web", 80, .owner = NOBODY };
    const struct workload items[] = {
        { "shop", "web", "web", v1, 2, NOBODY, .ports = first, .port_count = 2 },
        { "test", "web", "web", NULL, 0, NOBODY, .ports = &none, .port_count = 1 },
        { "shop", "web", "web", v2, 2, NOBODY, .ports = second, .port_count = 2 },
    };
    struct workload_table *t = table_of(items, GS_COUNT(items));
    const struct local_service *s = t->services.items;

    (void)state;
    assert_int_equal(t->services.count, 3);
    assert_true(s[0].instance_count == 2 && s[1].instance_count == 2 && s[2].instance_count == 0);
    assert_true(s[0].instances[0].address.port == 9001 && s[0].instances[1].address.port == 9002);
    assert_true(s[1].instances[0].address.port == 9101 && s[1].instances[1].address.port == 9102);
    assert_string_equal(s[1].instances[1].labels[0].value.ptr, "v2");
    assert_ptr_equal(
        local_services_find(&t->services, &(struct local_service){ "test", "web", 80 }), &s[2]);
    assert_null(local_services_find(&t->services, &(struct local_service){ "shop", "web", 81 }));
    workload_table_unref(t);
}

static void
users_identify_one_service_account(void **state)
{
    const struct workload_port ports[] = { PORT("web", 80, 9001, 10), PORT("web", 80, 9002, 10),
                                           PORT("web", 80, 9003, 11), PORT("db", 80, 9004, 99) };
    const struct workload items[] = {
        { "shop", "web", "web", v1, 2, NOBODY, .ports = &ports[0], .port_count = 1 },
        { "shop", "web", "web", v2, 2, NOBODY, .ports = &ports[1], .port_count = 1 },
        { "shop", "web", "web", v2, 2, NOBODY, .ports = &ports[2], .port_count = 1 },
        { "shop", "db", "db", .uid = 20, .ports = &ports[3], .port_count = 1 },
        { "shop", "a", "a", .uid = 30 },
        { "shop", "b", "b", .uid = 30 },
        { "shop", "a", "a", .uid = 31 },
        { "test", "a", "a", .uid = 31 },
        { "shop", "c", "batch", .uid = 40 },
        { "shop", "d", "batch", .uid = 40 },
        { "shop", "e", "batch", .uid = 41 },
    };
    struct workload_table *t = table_of(items, GS_COUNT(items));

    (void)state;
    assert_int_equal(user_of(t, 10)->label_count, 1); /* those that both have */
    assert_string_equal(user_of(t, 10)->labels[0].name.ptr, "app");
    assert_int_equal(user_of(t, 11)->label_count, 2);
    assert_string_equal(user_of(t, 20)->name, "shop/db");
    assert_null(user_of(t, 99)); /* the declared user counts, not the port's owner */
    assert_null(user_of(t, 30));
    assert_null(user_of(t, 31));
    assert_string_equal(user_of(t, 40)->name, "shop/batch");
    assert_string_equal(user_of(t, 41)->name, "shop/e");
    assert_string_equal(user_of(t, 41)->account, "shop/batch");
    assert_null(user_of(t, NOBODY));
    workload_table_unref(t);
}

#define IN(listens, user, cgroup, ...)                                                             \
    .ports = &(struct workload_port){ "x",                                                         \
                                      80,                                                          \
                                      .address = AT(listens),                                      \
                                      .owner = (user),                                             \
                                      .owner_cgroup = (cgroup),                                    \
                                      __VA_ARGS__ },                                               \
    .port_count = 1

static void
cgroups_come_before_users(void **state)
{
    const struct workload items[] = {
        { "shop", "web", "web", v1, 2, NOBODY, IN(9001, 10, 1) },
        { "shop", "web", "web", v2, 2, NOBODY, IN(9002, 10, 2) },
        { "shop", "a", "a", .uid = 20, IN(9003, 20, 3) },
        { "shop", "b", "b", .uid = 20, IN(9004, 20, 4) },
        { "shop", "c", "c", .uid = NOBODY, IN(9005, 30, 5) },
        { "shop", "down", "down", .uid = NOBODY, IN(9006, 30, 6, .owner_gone = true) },
        { "shop", "taken", "taken", .uid = NOBODY,
          IN(9007, 66, 7, .owner_is_stranger = true, .is_reserved = true, .reserved_uid = 40) },
        { "shop", "new", "new", .uid = NOBODY, IN(9008, 50, 8) },
        { "shop", "job", "job", .uid = 60, .cgroup = "job.service" },
        { "shop", "web", "web", .uid = NOBODY, .cgroup = "web.slice" },
        { "shop", "old", "old", .uid = NOBODY, IN(9008, 50, 8), .state = WORKLOAD_DRAINING },
    };
    static const struct {
        struct gs_owner process;
        int in;           /* index of the declared cgroup that contains it; -1: none */
        const char *name; /* NULL: nobody */
        uint32_t labels;
    } rows[] = {
        { { 10, 1 }, -1, "shop/web", 2 }, { { 10, 99 }, -1, "shop/web", 1 },
        { { 11, 1 }, -1, NULL },          { { 20, 3 }, -1, "shop/a" },
        { { 20, 4 }, -1, "shop/b" },      { { 20, 99 }, -1, NULL },
        { { 30, 5 }, -1, "shop/c" },      { { 30, 6 }, -1, NULL },
        { { 66, 7 }, -1, NULL },          { { 40, 7 }, -1, NULL },
        { { 50, 8 }, -1, NULL },          { { 60, 99 }, 0, "shop/job" },
        { { 61, 99 }, 0, NULL },          { { 60, 99 }, -1, NULL },
        { { 20, 3 }, 1, "shop/web" },     { { 10, 2 }, 1, "shop/web", 2 },
    };
    struct workload_table *t = table_of(items, GS_COUNT(items));

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        const struct caller *c = workload_table_caller(
            t, rows[i].process, rows[i].in < 0 ? NULL : &t->cgroups[rows[i].in]);

        assert_string_equal(c ? c->name : "", rows[i].name ? rows[i].name : "");
        assert_int_equal(c ? c->label_count : 0, rows[i].labels);
    }
    workload_table_unref(t);
}

static void
listeners_identify_their_workloads(void **state)
{
    const struct workload items[] = { { "shop", "a", "a", .uid = NOBODY, .outbound = AT(5001) },
                                      { "shop", "b", "b", .uid = 7, .outbound = AT(5002) } };
    struct workload_table *t = table_of(items, 2), *without = table_of(items, 1);

    (void)state;
    assert_string_equal(t->listeners[0].caller.name, "node/a1");
    assert_null(t->listeners[0].caller.account);
    assert_string_equal(t->listeners[1].caller.name, "shop/a");
    assert_true(t->listeners[1].ignores_users && t->listeners[1].only_uid == NOBODY);
    assert_true(!t->listeners[2].ignores_users && t->listeners[2].only_uid == 7);
    assert_string_equal(without->listeners[2].caller.name, "node/a1");
    workload_table_unref(t);
    workload_table_unref(without);
}

/* Returns the id of the user in the new table. */
static uint32_t
publish(struct snapshot_hub *hub, const char *account, uint32_t uid)
{
    struct workload_table *t = table_of(&(struct workload){ "shop", "a", account, .uid = uid }, 1);

    (void)snapshot_set_workloads(hub, t);
    workload_table_unref(t);
    (void)snapshot_adopt(hub, 0);
    snapshot_reap(hub);
    return user_of(snapshot_current(hub)->workloads, uid)->id;
}

static void
an_id_keeps_its_name_and_account(void **state)
{
    struct trackers *trackers = trackers_new();
    struct snapshot_hub *hub = snapshot_hub_new(trackers, 1);
    uint32_t id = publish(hub, "one", 1);

    (void)state;
    assert_int_equal(publish(hub, "one", 2), id);
    assert_int_not_equal(publish(hub, "two", 2), id);
    assert_string_equal(snapshot_current(hub)->workloads->names[id].account, "shop/one");
    assert_int_equal(snapshot_current(hub)->workloads->name_count, 3);
    snapshot_hub_free(hub);
    trackers_free(trackers);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ports_become_instances_of_services),
        cmocka_unit_test(users_identify_one_service_account),
        cmocka_unit_test(cgroups_come_before_users),
        cmocka_unit_test(listeners_identify_their_workloads),
        cmocka_unit_test(an_id_keeps_its_name_and_account),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
