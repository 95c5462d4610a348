/* test_cli_ask.c - functions shared by verbs that send requests to a node or read manifests:
 * writing requests, reading responses, finding files. */
#include "panics.h"

#include <stdlib.h>
#include <sys/stat.h>

#include <gossamer/limits/http.h>

#include "mesh/cli/files.h"
#include "mesh/cli/list.h"
#include "mesh/model/config/json.h"

/* ---- requests ---- */

static void
paths_are_percent_encoded(void **state)
{
    struct ask a = { .socket = "/nonexistent/socket" };
    const char *path;

    (void)state;
    ask_open(&a);
    path = ask_object(&a, "vs", NULL, "a/b c");
    path = ask_param(&a, path, "name", "x&y=%.yaml");
    path = ask_param(&a, path, "left", NULL);
    path = ask_param(&a, path, "more", "\xc3\xa9");
    assert_string_equal(path, "/api/v1/objects/vs/-/a%2Fb%20c?name=x%26y%3D%25.yaml&more=%C3%A9");
    assert_int_equal(ask_close(&a, CLI_GO_ON), CLI_GOOD);
}

static void
a_path_that_is_too_long_is_not_sent(void **state)
{
    static char name[20000];
    struct ask a = { .socket = "/nonexistent/socket" };
    const char *path;

    (void)state;
    memset(name, 'x', sizeof(name) - 1);
    ask_open(&a);
    path = ask_param(&a, "/api/v1/apply", "name", name);
    assert_int_equal(ask_close(&a, ask_node(&a, "POST", path, GS_SLICE_NONE, 100)), CLI_USAGE);
}

static uint64_t last_timeout_ms;

gs_err __real_cli_http(const char *socket, const char *method, const char *path,
                       struct gs_slice body, uint64_t timeout_ms, struct cli_answer *out,
                       struct gs_why *why);
gs_err __wrap_cli_http(const char *socket, const char *method, const char *path,
                       struct gs_slice body, uint64_t timeout_ms, struct cli_answer *out,
                       struct gs_why *why);

gs_err
__wrap_cli_http(const char *socket, const char *method, const char *path, struct gs_slice body,
                uint64_t timeout_ms, struct cli_answer *out, struct gs_why *why)
{
    last_timeout_ms = timeout_ms;
    return __real_cli_http(socket, method, path, body, timeout_ms, out, why);
}

/* In a large mesh, the node may need SURVEY_MS to ask the others before it responds. */
static void
a_command_waits_longer_than_a_survey(void **state)
{
    struct ask a = { .socket = "/nonexistent/socket" };

    (void)state;
    ask_open(&a);
    assert_int_equal(ask_close(&a, ask_get(&a, "/api/v1/edges")), CLI_UNREACHABLE);
    assert_true(last_timeout_ms > SURVEY_MS);
}

/* ---- responses ---- */

static struct tree *
parse(struct gs_arena *arena, const char *json)
{
    struct gs_problems problems;
    struct tree *root = NULL;

    gs_problems_init(&problems);
    assert_int_equal(tree_parse_json(gs_slice_str(json), NULL, arena, &root, &problems), GS_E_OK);
    gs_problems_fini(&problems);
    return root;
}

static void
fields_of_responses(void **state)
{
    struct gs_arena arena;
    struct tree *t;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    t = parse(&arena, "{\"a\": \"x\", \"n\": 1.5, \"none\": null, \"word\": \"null\", \"l\": []}");
    assert_string_equal(tree_text(t, "a"), "x");
    assert_string_equal(tree_text(t, "n"), "1.5");
    assert_string_equal(tree_text(t, "word"), "null");
    assert_null(tree_text(t, "none"));
    assert_null(tree_text(t, "l"));
    assert_null(tree_text(t, "absent"));
    assert_null(tree_text(NULL, "a"));
    assert_true(tree_is(t, "a", "x"));
    assert_false(tree_is(t, "absent", "x"));
    assert_int_equal(tree_list(t, "a")->count, 0);
    assert_true(tree_number(t, "n") == 1.5);
    assert_true(tree_number(t, "a") == 0);
    gs_arena_fini(&arena);
}

/* A response may contain data from other nodes. A table has a row for each item, whatever it
 * contains. */
static void
control_characters_in_responses_are_escaped(void **state)
{
    static const char *const headers[] = { "A", "B" };
    struct gs_arena arena;
    struct cli_table table;
    struct gs_buf out;
    struct tree *t;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    gs_buf_init(&out, 4096);
    t = parse(&arena,
              "{\"a\": \"\\u001b[31m\\u007f\", \"l\": [{\"b\\u001b\": \"\\u009b\\r\\u00a0\"}],"
              " \"c\": \"one\\n\\ttwo\"}");
    ask_clean(t);
    assert_string_equal(tree_text(t, "a"), "?[31m?");
    assert_string_equal(tree_text(tree_find(t, "l")->items[0], "b?"), "???\xc2\xa0");
    assert_string_equal(tree_text(t, "c"), "one\n\ttwo");
    cli_table_init(&table, headers, 2);
    cli_table_row(&table, (const char *const[]){ tree_text(t, "c"), "x" });
    cli_table_render(&table, false, &out);
    assert_string_equal(gs_buf_cstr(&out), "A         B\none  two  x\n");
    cli_table_fini(&table);
    gs_buf_fini(&out);
    gs_arena_fini(&arena);
}

static void
versions_are_printed_in_short_form(void **state)
{
    static const char whole[] = "3.0192f3a1b2c40001.9f8e7d6c5b4a39281706f5e4d3c2b1a0";
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    assert_string_equal(ask_short_version(&arena, whole), "f4dba8a3");
    assert_string_equal(ask_short_version(&arena, "odd"), "odd");
    assert_null(ask_short_version(&arena, NULL));
    gs_arena_fini(&arena);
}

static void
ages_have_two_units(void **state)
{
    static const struct {
        double seconds;
        const char *text;
    } cases[] = { { -5, "0s" },        { 0, "0s" },       { 59.9, "59s" },
                  { 60, "1m0s" },      { 200, "3m20s" },  { 3600, "1h0m" },
                  { 86399, "23h59m" }, { 86400, "1d0h" }, { 1e6, "11d13h" } };
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    for (size_t i = 0; i < GS_COUNT(cases); i++)
        assert_string_equal(list_age_text(&arena, cases[i].seconds), cases[i].text);
    gs_arena_fini(&arena);
}

/* ---- files ---- */

static char dir[] = "/tmp/gossamer-test-XXXXXX";

static const char *
in_dir(const char *name)
{
    static char path[4][256];
    static unsigned at;

    (void)snprintf(path[at % 4], sizeof(path[0]), "%s/%s", dir, name);
    return path[at++ % 4];
}

static void
write_file(const char *name, const char *text)
{
    FILE *f = fopen(in_dir(name), "we");

    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static int
make_dir(void **state)
{
    (void)state;
    assert_non_null(mkdtemp(dir));
    write_file("b.yaml", "B");
    write_file("a.yml", "A");
    write_file("c.json", "C");
    write_file(".hidden.yaml", "H");
    write_file("notes.txt", "N");
    assert_int_equal(mkdir(in_dir("d.yaml"), 0700), 0);
    return 0;
}

static int
remove_dir(void **state)
{
    static const char *const names[] = { "b.yaml", "a.yml", "c.json", ".hidden.yaml", "notes.txt" };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(names); i++)
        assert_int_equal(unlink(in_dir(names[i])), 0);
    assert_int_equal(rmdir(in_dir("d.yaml")), 0);
    assert_int_equal(rmdir(dir), 0);
    return 0;
}

static void
a_directory_stands_for_its_manifests(void **state)
{
    static const char *const want[] = { "a.yml", "b.yaml", "c.json" };
    struct files f;

    (void)state;
    files_init(&f);
    assert_int_equal(files_add(&f, "apply", dir), CLI_GO_ON);
    assert_int_equal(f.count, 3);
    for (size_t i = 0; i < GS_COUNT(want); i++)
        assert_string_equal(f.items[i].name, in_dir(want[i]));
    assert_true(gs_slice_eq(f.items[0].bytes, GS_SLICE("A")));
    assert_int_equal(f.bytes, 3);
    files_fini(&f);
}

static void
several_files_are_sent_as_multipart(void **state)
{
    struct ask a = { .socket = "" };
    const char *path = "/apply";
    struct gs_buf body;
    struct files f;

    (void)state;
    ask_open(&a);
    files_init(&f);
    assert_int_equal(files_add(&f, "apply", in_dir("notes.txt")), CLI_GO_ON); /* named: taken */
    assert_int_equal(files_request(&f, "apply", &a, &path, &body), CLI_GO_ON);
    assert_non_null(strstr(path, "?name="));
    assert_string_equal(gs_buf_cstr(&body), "N");
    gs_buf_fini(&body);
    assert_int_equal(files_add(&f, "apply", in_dir("b.yaml")), CLI_GO_ON);
    path = "/apply";
    assert_int_equal(files_request(&f, "apply", &a, &path, &body), CLI_GO_ON);
    assert_string_equal(path, "/apply?files=2");
    assert_memory_equal(body.ptr, "1 /tmp/", 7);
    gs_buf_fini(&body);
    files_fini(&f);
    (void)ask_close(&a, CLI_GOOD);
}

static void
unreadable_files_are_reported(void **state)
{
    struct cli_texts none = { .count = 0 };
    struct files f;

    (void)state;
    files_init(&f);
    assert_int_equal(files_add(&f, "apply", in_dir("missing.yaml")), CLI_REFUSED);
    /* An empty directory. */
    assert_int_equal(files_add(&f, "apply", in_dir("d.yaml")), CLI_REFUSED);
    assert_int_equal(files_add_all(&f, "apply", &none, NULL, 0), CLI_USAGE);
    assert_int_equal(files_add(&f, "apply", "/dev/zero"), CLI_REFUSED); /* too many */
    assert_int_equal(f.count, 0);
    files_fini(&f);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(paths_are_percent_encoded),
        cmocka_unit_test(control_characters_in_responses_are_escaped),
        cmocka_unit_test(a_path_that_is_too_long_is_not_sent),
        cmocka_unit_test(a_command_waits_longer_than_a_survey),
        cmocka_unit_test(fields_of_responses),
        cmocka_unit_test(versions_are_printed_in_short_form),
        cmocka_unit_test(ages_have_two_units),
        cmocka_unit_test(a_directory_stands_for_its_manifests),
        cmocka_unit_test(several_files_are_sent_as_multipart),
        cmocka_unit_test(unreadable_files_are_reported),
    };

    return cmocka_run_group_tests(tests, make_dir, remove_dir);
}
