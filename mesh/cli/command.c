/* command.c - finds the command that the arguments name, and runs it. Commands form a tree of
 * groups, such as `gossamer node leave`, and each level consumes one word. A group without a
 * command lists its commands. */
#include "mesh/cli/command.h"

#define HELP_BYTES_MAX (1u << 20)
#define COMMANDS_MAX 64

/* Returns the last word of a command's name, such as "show" for "config show". Returns NULL for a
 * heading. */
static const char *
last_word(const struct command *c)
{
    const char *blank = c->name ? strrchr(c->name, ' ') : NULL;

    return blank ? blank + 1 : c->name;
}

static void
print_help(const struct command *group, const char *prefix, FILE *to)
{
    GS_BUF_LOCAL(text, HELP_BYTES_MAX);

    (void)gs_buf_printf(&text, "usage: %s COMMAND [OPTION...]\n\n", prefix);
    for (const struct command *const *c = group->commands; *c && (*c)->summary; c++) {
        if ((*c)->name)
            (void)gs_buf_printf(&text, "  %-12s %s\n", last_word(*c), (*c)->summary);
        else
            (void)gs_buf_printf(&text, "%s%s:\n", c > group->commands ? "\n" : "", (*c)->summary);
    }
    (void)gs_buf_printf(&text, "\n%s COMMAND --help describes a command.\n", prefix);
    if (!group->name)
        (void)gs_buf_put_str(&text, "gossamer --version prints the version.\n");
    if (group->put_help && to == stdout)
        group->put_help(&text);
    (void)fwrite(text.ptr, 1, text.len, to);
}

static const struct command *
find(const struct command *group, const char *word)
{
    for (const struct command *const *c = group->commands; c && *c; c++) {
        if ((*c)->name && strcmp(last_word(*c), word) == 0)
            return *c;
        if ((*c)->alias && strcmp((*c)->alias, word) == 0)
            return *c;
    }
    return NULL;
}

static int
unknown(const struct command *group, const char *prefix, const char *name)
{
    static const char *const elsewhere[][2] = {
        { "logs", "journalctl -u gossamer, gossamer events, or gossamer tap for requests" },
        { "start", "systemctl start gossamer, or gossamer run" },
        { "stop", "systemctl stop gossamer" },
        { "restart", "gossamer reload, which fails no request" },
    };
    const char *names[COMMANDS_MAX];
    size_t name_count = 0;
    const char *near;
    char next[128];

    for (const struct command *const *c = group->commands; *c; c++) {
        GS_ASSERT(name_count < COMMANDS_MAX);
        if ((*c)->name)
            names[name_count++] = last_word(*c);
    }
    near = gs_did_you_mean(name, strlen(name), names, name_count);
    if (near)
        (void)snprintf(next, sizeof(next), "did you mean %s %s?", prefix, near);
    else
        (void)snprintf(next, sizeof(next), "%s --help lists the commands", prefix);
    for (size_t i = 0; i < GS_COUNT(elsewhere) && !group->name; i++) {
        if (strcmp(name, elsewhere[i][0]) == 0)
            (void)snprintf(next, sizeof(next), "%s", elsewhere[i][1]);
    }
    return cli_fail(CLI_USAGE, next, "there is no command \"%s\"", name);
}

static bool
takes_value(const char *word)
{
    static const char options[] =
        " --socket --output -o --namespace -n --config -c --timeout --set --node ";
    const char *at = strstr(options, word);

    return at && at[-1] == ' ' && at[strlen(word)] == ' ';
}

/* The index of the first word after the shared options, or at least argc if there is none. */
static int
skip_options(int argc, char **argv)
{
    int at = 1;

    while (at < argc && argv[at][0] == '-')
        at += takes_value(argv[at]) ? 2 : 1;
    return at;
}

/* "--socket S apply" becomes "apply --socket S". */
static void
move_command_first(int argc, char **argv)
{
    int at = skip_options(argc, argv);

    if (at > 1 && at < argc) {
        char *command = argv[at];

        memmove(&argv[2], &argv[1], (size_t)(at - 1) * sizeof(*argv));
        argv[1] = command;
    }
}

/* argv[0] is the command. */
static int
run(const struct command *c, int argc, char **argv)
{
    struct invocation in = { .command = c };
    int code, word = skip_options(argc, argv);

    if (!c->run || (word < argc && find(c, argv[word])))
        return cli_dispatch(c, argc, argv);
    code = cli_parse(&in, argc, argv);
    if (code != CLI_GO_ON)
        return code;
    if (c->shared == CLI_NEITHER)
        gs_arena_init(&in.ask.arena, NULL, 0, 1024);
    else
        ask_open(&in.ask);
    return ask_close(&in.ask, c->run(&in));
}

int
cli_dispatch(const struct command *group, int argc, char **argv)
{
    char help[] = "--help", prefix[32];
    const struct command *c;

    (void)snprintf(prefix, sizeof(prefix), "gossamer%s%s", group->name ? " " : "",
                   group->name ? group->name : "");
    if (argc < 2) {
        print_help(group, prefix, stderr);
        return CLI_USAGE;
    }
    if (strcmp(argv[1], "help") == 0 && argc > 2) { /* "help apply" is "apply --help" */
        memmove(&argv[1], &argv[2], (size_t)(argc - 2) * sizeof(*argv));
        argv[argc - 1] = help;
    }
    if (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0 ||
        strcmp(argv[1], "help") == 0) {
        print_help(group, prefix, stdout);
        return CLI_GOOD;
    }
    if (strcmp(argv[1], "--version") == 0)
        argv[1] += 2;
    move_command_first(argc, argv);
    c = find(group, argv[1]);
    return c ? run(c, argc - 1, argv + 1) : unknown(group, prefix, argv[1]);
}
