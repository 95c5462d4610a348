/* test_cli.c - command lines with a table of options; verbs; tables, JSON and YAML on standard
 * output. Output is read back from temporary files. */
#include "panics.h"

#include <stdlib.h>

#include "mesh/cli/command.h"

static char out_text[65536];
static char err_text[65536];
static int saved_out, saved_err;
static FILE *out_file, *err_file;

static void
capture(void)
{
    (void)fflush(NULL);
    saved_out = dup(STDOUT_FILENO);
    saved_err = dup(STDERR_FILENO);
    out_file = tmpfile();
    err_file = tmpfile();
    assert_non_null(out_file);
    assert_non_null(err_file);
    assert_true(dup2(fileno(out_file), STDOUT_FILENO) >= 0);
    assert_true(dup2(fileno(err_file), STDERR_FILENO) >= 0);
}

static void
read_back(FILE *f, char *text, size_t size)
{
    size_t n;

    rewind(f);
    n = fread(text, 1, size - 1, f);
    text[n] = '\0';
    (void)fclose(f);
}

static void
release(void)
{
    (void)fflush(NULL);
    (void)dup2(saved_out, STDOUT_FILENO);
    (void)dup2(saved_err, STDERR_FILENO);
    (void)close(saved_out);
    (void)close(saved_err);
    read_back(out_file, out_text, sizeof(out_text));
    read_back(err_file, err_text, sizeof(err_text));
}

/* ---- options ---- */

static struct {
    bool loud, quiet;
    const char *file;
    struct cli_texts sets;
    enum cli_format format;
    uint64_t wait_ms;
    uint32_t count;
} got;

static const struct cli_option table[] = {
    { 'l', "loud", CLI_SWITCH, &got.loud, NULL, "be loud" },
    { 'q', "quiet", CLI_SWITCH, &got.quiet, NULL, "be quiet" },
    { 'f', "file", CLI_TEXT, &got.file, "FILE", "a file" },
    { 0, "set", CLI_TEXTS, &got.sets, "KEY=VALUE", "set it" },
    { 'w', "wait", CLI_VALUE, &got.wait_ms, "TIME", "how long", CLI_DURATION(1, 60000) },
    { 'n', "count", CLI_VALUE, &got.count, "N", "how many", CLI_NUMBER(0, 10) },
    CLI_FORMAT_OPTION(got.format),
};

static const struct command command = {
    .name = "do it",
    .help = "Does it.",
    .operands = { "FROM [TO]", 1, 2 },
    CLI_OPTIONS(table),
    .shared = CLI_NEITHER,
};

#define WORDS_MAX 80

static char *words[WORDS_MAX + 1];
static int operands;

/* line: words separated by single blanks; "''" is an empty word. */
static int
parse(const char *line)
{
    static char text[4096];
    struct invocation in = { .command = &command, .count = -1 };
    char *rest = text;
    int argc = 0;
    int code;

    (void)snprintf(text, sizeof(text), "it%s%s", line[0] ? " " : "", line);
    memset(&got, 0, sizeof(got));
    while (rest && argc < WORDS_MAX) {
        words[argc] = strsep(&rest, " ");
        if (strcmp(words[argc], "''") == 0)
            words[argc][0] = '\0';
        argc++;
    }
    words[argc] = NULL;
    capture();
    code = cli_parse(&in, argc, words);
    release();
    operands = in.count;
    return code;
}

static void
test_forms(void **state)
{
    (void)state;
    assert_int_equal(parse("a --loud -f x --set a=b --set=c=d -ojson --wait 1m -n3 b"), CLI_GO_ON);
    assert_int_equal(operands, 2);
    assert_string_equal(words[1], "a");
    assert_string_equal(words[2], "b");
    assert_true(got.loud);
    assert_false(got.quiet);
    assert_string_equal(got.file, "x");
    assert_int_equal(got.sets.count, 2);
    assert_string_equal(got.sets.items[0], "a=b");
    assert_string_equal(got.sets.items[1], "c=d");
    assert_int_equal(got.format, CLI_JSON);
    assert_int_equal(got.wait_ms, 60000);
    assert_int_equal(got.count, 3);
    assert_int_equal(parse("-lq a"), CLI_GO_ON);
    assert_true(got.loud && got.quiet);
    assert_int_equal(parse("-lfx a"), CLI_GO_ON); /* a flag, and an option with a value */
    assert_true(got.loud);
    assert_string_equal(got.file, "x");
    assert_int_equal(parse("-f --loud a"), CLI_GO_ON); /* a value may look like an option */
    assert_string_equal(got.file, "--loud");
    assert_int_equal(parse("a -f x -f x -l -l"), CLI_GO_ON);
    assert_string_equal(got.file, "x");
    assert_int_equal(parse("- -- --loud"), CLI_GO_ON);
    assert_string_equal(words[1], "-");
    assert_string_equal(words[2], "--loud");
    assert_false(got.loud);
}

static void
test_usage_errors(void **state)
{
    static const struct {
        const char *line, *said;
    } rows[] = {
        { "", "an argument is missing" },
        { "a b c", "unexpected argument \"c\"" },
        { "a --lod", "did you mean --loud?" },
        { "a --hlep", "did you mean --help?" },
        { "a --nothing-like-it", "gossamer do it --help lists the options" },
        { "a --loud=1", "--loud takes no value" },
        { "a --file", "--file needs a value: --file FILE" },
        { "a -f", "--file needs a value" },
        { "a -f x --file y", "--file is given twice: x and y" },
        { "a -n 1 -n2", "is given twice: 1 and 2" },
        { "a --file=", "the value of --file is empty" },
        { "a --set ''", "the value of --set is empty" },
        { "a ''", "an argument is empty" },
        { "a -x", "unknown option -x" },
        { "a -lx", "unknown option -lx" },
        { "a -o xml", "expected table, wide, json or yaml" },
        { "a -o jsn", "did you mean \"json\"?" },
        { "a --wait 5", "add a unit: 5s or 5ms" },
        { "a --wait 2m", "out of range" },
        { "a -n eleven", "not a whole number" },
        { "a -n 11", "out of range" },
    };

    (void)state;
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        assert_int_equal(parse(rows[i].line), CLI_USAGE);
        if (!strstr(err_text, rows[i].said))
            fail_msg("%s: %s", rows[i].line, err_text);
        assert_true(strncmp(err_text, "gossamer: do it: ", 17) == 0);
        assert_string_equal(out_text, "");
    }
}

static void
test_too_many_of_one_option(void **state)
{
    char line[1024] = "a";

    (void)state;
    for (int i = 0; i < CLI_TEXTS_MAX; i++)
        (void)snprintf(line + strlen(line), sizeof(line) - strlen(line), " --set=x");
    assert_int_equal(parse(line), CLI_GO_ON);
    assert_int_equal(got.sets.count, CLI_TEXTS_MAX);
    (void)snprintf(line + strlen(line), sizeof(line) - strlen(line), " --set=x");
    assert_int_equal(parse(line), CLI_USAGE);
}

static void
test_help(void **state)
{
    (void)state;
    assert_int_equal(parse("--help"), CLI_GOOD);
    assert_non_null(strstr(out_text, "usage: gossamer do it [OPTION...] FROM [TO]\n"));
    assert_non_null(strstr(out_text, "\n  -f, --file FILE "));
    assert_non_null(strstr(out_text, "\n      --set KEY=VALUE "));
    assert_string_equal(err_text, "");
    assert_int_equal(parse("a b c -h"), CLI_GOOD); /* before the other errors */
}

/* ---- commands ---- */

static struct invocation invoked;

static int
record(struct invocation *in)
{
    invoked = *in;
    return 42;
}

static void
put_more(struct gs_buf *out)
{
    (void)gs_buf_put_str(out, "and more\n");
}

static const struct command apply = { .name = "apply",
                                      .summary = "apply it",
                                      .help = "Applies it.",
                                      .operands = { "FILE", 0, 1 },
                                      .run = record };
static const struct command leave = {
    .name = "node leave", .summary = "leave", .help = "", .shared = CLI_ONLY_SOCKET, .run = record
};
static const struct command node = { .name = "node",
                                     .summary = "manage it",
                                     .commands = CLI_COMMANDS(&leave) };
static const struct command all = { .commands = CLI_COMMANDS(CLI_HEADING("Usual"), &apply, &node,
                                                             CLI_HEADING(NULL), &leave),
                                    .put_help = put_more };

static int
dispatch(const char *line)
{
    static char text[256];
    char *rest = text;
    int argc = 0, code;

    (void)snprintf(text, sizeof(text), "gossamer%s%s", line[0] ? " " : "", line);
    while (rest)
        words[argc++] = strsep(&rest, " ");
    words[argc] = NULL;
    capture();
    code = cli_dispatch(&all, argc, words);
    release();
    return code;
}

static void
test_dispatch(void **state)
{
    (void)state;
    assert_int_equal(dispatch("apply x"), 42);
    assert_ptr_equal(invoked.command, &apply);
    assert_int_equal(invoked.count, 1);
    assert_string_equal(invoked.operands[0], "x");
    assert_null(invoked.operands[1]);
    assert_int_equal(dispatch(""), CLI_USAGE);
    assert_non_null(strstr(err_text, "usage: gossamer COMMAND"));
    assert_string_equal(out_text, "");
    assert_int_equal(dispatch("aply"), CLI_USAGE);
    assert_non_null(strstr(err_text, "did you mean gossamer apply?"));
    assert_int_equal(dispatch("something"), CLI_USAGE);
    assert_non_null(strstr(err_text, "gossamer --help lists the commands"));
    assert_int_equal(dispatch("--x"), CLI_USAGE);
    assert_int_equal(dispatch("--help"), CLI_GOOD);
    assert_non_null(strstr(out_text, "Usual:\n  apply        apply it\n"));
    assert_non_null(strstr(out_text, "and more\n"));
    assert_int_equal(dispatch("help"), CLI_GOOD);
    assert_int_equal(dispatch("help aply"), CLI_USAGE);
}

static void
test_groups_and_short_names(void **state)
{
    (void)state;
    assert_int_equal(dispatch("node leave"), 42);
    assert_int_equal(dispatch("leave"), 42);
    assert_ptr_equal(invoked.command, &leave);
    assert_int_equal(dispatch("leave -o json"), CLI_USAGE);
    assert_int_equal(dispatch("node leav"), CLI_USAGE);
    assert_non_null(strstr(err_text, "did you mean gossamer node leave?"));
    assert_int_equal(dispatch("--help"), CLI_GOOD);
    assert_null(strstr(out_text, "leave"));
}

static void
test_options_before_the_command(void **state)
{
    (void)state;
    assert_int_equal(dispatch("--socket node -ojson apply x"), 42);
    assert_ptr_equal(invoked.command, &apply);
    assert_string_equal(invoked.ask.socket, "node");
    assert_int_equal(invoked.ask.format, CLI_JSON);
    assert_string_equal(invoked.operands[0], "x");
    assert_int_equal(dispatch("--socket s node leave"), 42);
    assert_string_equal(invoked.ask.socket, "s");
}

static void
test_help_of_a_verb(void **state)
{
    (void)state;
    assert_int_equal(dispatch("help apply"), CLI_GOOD);
    assert_non_null(strstr(out_text, "Applies it.\n"));
}

/* ---- output ---- */

static const char *
printed(enum cli_format format, const char *json)
{
    capture();
    cli_print_json(format, gs_slice_str(json));
    release();
    return out_text;
}

static void
test_json_as_yaml(void **state)
{
    const char *json = "{\"members\":[{\"name\":\"a\",\"rtt_ms\":1.5,\"tags\":[],\"on\":true,"
                       "\"nested\":{\"x\":null}},{\"name\":\"no\"}],\"missing\":[],\"e\":{},"
                       "\"list\":[[1,2],\"t\\n\"],\"A b\":\"1.0\"}";

    (void)state;
    assert_string_equal(printed(CLI_JSON, "{}"), "{}\n");
    assert_string_equal(printed(CLI_JSON, "{}\n"), "{}\n");
    assert_string_equal(printed(CLI_YAML, json), "members:\n"
                                                 "  - name: \"a\"\n"
                                                 "    rtt_ms: 1.5\n"
                                                 "    tags: []\n"
                                                 "    \"on\": true\n"
                                                 "    nested:\n"
                                                 "      x: null\n"
                                                 "  - name: \"no\"\n"
                                                 "missing: []\n"
                                                 "e: {}\n"
                                                 "list:\n"
                                                 "  -\n"
                                                 "    - 1\n"
                                                 "    - 2\n"
                                                 "  - \"t\\n\"\n"
                                                 "\"A b\": \"1.0\"\n");
    assert_string_equal(printed(CLI_YAML, "7"), "7\n");
    /* If nothing else is possible. */
    assert_string_equal(printed(CLI_YAML, "no json"), "no json\n");
}

/* YAML output must parse to the same tree. */
static void
test_yaml_reads_back(void **state)
{
    struct gs_arena arena;
    struct gs_problems problems;
    struct tree_docs docs;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 4096);
    gs_problems_init(&problems);
    (void)printed(CLI_YAML, "{\"a\":[[[\"x\"],{\"b\":[{\"c\":{\"d\":[1]}}]}]],\"e\":\"\\u0001\"}");
    assert_int_equal(tree_parse_yaml(gs_slice_str(out_text), NULL, &arena, &docs, &problems),
                     GS_E_OK);
    assert_string_equal(tree_find(docs.docs[0], "a")->items[0]->items[0]->items[0]->text.ptr, "x");
    assert_string_equal(
        tree_at(tree_find(tree_find(docs.docs[0], "a")->items[0]->items[1], "b")->items[0], "c.d")
            ->items[0]
            ->text.ptr,
        "1");
    assert_string_equal(tree_find(docs.docs[0], "e")->text.ptr, "\x01");
    gs_problems_fini(&problems);
    gs_arena_fini(&arena);
}

static void
test_table(void **state)
{
    static const char *const headers[] = { "NAME", "STATE" };
    struct cli_table t;
    struct gs_buf out;

    (void)state;
    gs_buf_init(&out, 4096);
    cli_table_init(&t, headers, 2);
    cli_table_row(&t, (const char *const[]){ "a", "alive" });
    cli_table_row(&t, (const char *const[]){ "l\xc3\xa4nger", NULL });
    cli_table_render(&t, false, &out);
    assert_string_equal(gs_buf_cstr(&out), "NAME    STATE\na       alive\nl\xc3\xa4nger  -\n");
    gs_buf_clear(&out);
    cli_table_render(&t, true, &out);
    assert_true(strncmp(gs_buf_cstr(&out), "\x1b[1mNAME    STATE\x1b[0m\n", 21) == 0);
    cli_table_fini(&t);
    cli_table_fini(NULL);
    gs_buf_fini(&out);
}

/* If each cell measured its whole column, this would exceed the timeout of the test program. */
static void
test_long_table(void **state)
{
    enum { ROWS = 200000 };
    static const char *const headers[] = { "NAME", "ZONE", "STATE" };
    struct cli_table t;
    struct gs_buf out;

    (void)state;
    gs_buf_init(&out, SIZE_MAX / 2);
    cli_table_init(&t, headers, 3);
    for (int i = 0; i < ROWS; i++)
        cli_table_row(&t, (const char *const[]){ "node-1", "europe-1", "alive" });
    cli_table_render(&t, false, &out);
    assert_int_equal(gs_buf_slice(&out).len, (1 + ROWS) * strlen("node-1  europe-1  alive\n"));
    cli_table_fini(&t);
    gs_buf_fini(&out);
}

static void
test_colour(void **state)
{
    (void)state;
    (void)unsetenv("CLICOLOR_FORCE");
    (void)unsetenv("NO_COLOR");
    (void)setenv("TERM", "xterm", 1);
    capture();
    assert_false(cli_colour(stdout)); /* a file */
    release();
    (void)setenv("CLICOLOR_FORCE", "1", 1);
    assert_true(cli_colour(stdout));
    (void)setenv("NO_COLOR", "1", 1);
    assert_false(cli_colour(stdout));
    (void)setenv("NO_COLOR", "", 1);
    (void)setenv("CLICOLOR_FORCE", "0", 1);
    (void)setenv("TERM", "dumb", 1);
    assert_false(cli_colour(stdout));
}

static void
test_fail(void **state)
{
    (void)state;
    capture();
    assert_int_equal(cli_fail(CLI_CONFLICT, "type this", "it %s", "failed"), CLI_CONFLICT);
    assert_int_equal(cli_fail(CLI_REFUSED, NULL, "again"), CLI_REFUSED);
    release();
    assert_string_equal(err_text, "gossamer: it failed\n  hint: type this\ngossamer: again\n");
    assert_string_equal(out_text, "");
}

/* A hint names a command for the same node: with the --socket that was given. */
static void
test_hints(void **state)
{
    static const struct {
        const char *socket, *hint, *printed;
    } rows[] = {
        { NULL, "gossamer members", "gossamer members" },
        { "/s", "gossamer members", "gossamer members --socket /s" },
        { "/s", "gossamer members lists them", "gossamer members --socket /s lists them" },
        { "/s", "gossamer get vs web > FILE; gossamer apply -f FILE",
          "gossamer get --socket /s vs web > FILE; gossamer apply --socket /s -f FILE" },
        { "/s", "gossamer debug unblock --all", "gossamer debug --socket /s unblock --all" },
        { "/s", "gossamer node forget a1", "gossamer node forget --socket /s a1" },
        { "/s", "gossamer rollout status web", "gossamer rollout status --socket /s web" },
        { "/s", "gossamer budgets reset llm a", "gossamer budgets reset --socket /s llm a" },
        { "/s", "gossamer budgets lists them", "gossamer budgets --socket /s lists them" },
        { "/s", "gossamer node new-mesh --help", "gossamer node new-mesh --help" },
        { "/s", "gossamer run --node NAME", "gossamer run --node NAME" },
        { "/s", "gossamer check --socket PATH", "gossamer check --socket PATH" },
        { "/it's a", "gossamer stat", "gossamer stat --socket '/it'\\''s a'" },
    };
    char program[] = "gossamer", members[] = "members", option[] = "-o", wide[] = "wide";
    char given[] = "--socket=/s";
    struct gs_why why = { "Permission denied" };
    struct gs_arena arena;

    (void)state;
    gs_arena_init(&arena, NULL, 0, 1024);
    for (size_t i = 0; i < GS_COUNT(rows); i++) {
        cli_hint_socket(rows[i].socket);
        assert_string_equal(cli_hint(&arena, rows[i].hint), rows[i].printed);
    }
    assert_null(cli_hint(&arena, NULL));
    cli_hint_socket(NULL);
    cli_hint_typed(4, (char *[]){ program, members, option, wide });
    capture();
    assert_int_equal(cli_unreachable(GS_E_DENIED, "/run/gossamer/admin.sock", &why),
                     CLI_UNREACHABLE);
    release();
    assert_non_null(strstr(err_text, "hint: try `sudo gossamer members -o wide`\n"));
    assert_string_equal(cli_hint_sudo(&arena, GS_E_DENIED, "/s"),
                        "try `sudo gossamer members -o wide --socket /s`");
    cli_hint_typed(3, (char *[]){ program, members, given });
    assert_string_equal(cli_hint_sudo(&arena, GS_E_DENIED, "/s"),
                        "try `sudo gossamer members --socket=/s`");
    assert_null(cli_hint_sudo(&arena, GS_E_NOT_FOUND, "/s"));
    gs_arena_fini(&arena);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_forms),
        cmocka_unit_test(test_usage_errors),
        cmocka_unit_test(test_too_many_of_one_option),
        cmocka_unit_test(test_help),
        cmocka_unit_test(test_dispatch),
        cmocka_unit_test(test_groups_and_short_names),
        cmocka_unit_test(test_options_before_the_command),
        cmocka_unit_test(test_help_of_a_verb),
        cmocka_unit_test(test_json_as_yaml),
        cmocka_unit_test(test_yaml_reads_back),
        cmocka_unit_test(test_table),
        cmocka_unit_test(test_long_table),
        cmocka_unit_test(test_colour),
        cmocka_unit_test(test_fail),
        cmocka_unit_test(test_hints),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
