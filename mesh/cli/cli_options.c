/* cli_options.c - parses the options and operands of a command. The command's table of options also
 * yields the text of --help, and the suggestion for a misspelt option. */
#include "mesh/cli/command.h"

#include <gossamer/policy.h>

#define OPTIONS_MAX 32
#define USAGE_BYTES 128
#define HELP_BYTES_MAX 65536

struct parse {
    const struct command *cmd;
    int argc;
    char **argv;
    int at;                         /* next argument */
    const char *given[OPTIONS_MAX]; /* the value of each option so far; NULL: none */
};

bool cli_all_namespaces;

/* ---- help ---- */

static void
option_help(const struct cli_option *o, struct gs_buf *out)
{
    char names[64];
    char letter[8] = "    ";

    if (o->letter)
        (void)snprintf(letter, sizeof(letter), "-%c, ", o->letter);
    (void)snprintf(names, sizeof(names), "%s--%s%s%s", letter, o->name, o->argument ? " " : "",
                   o->argument ? o->argument : "");
    (void)gs_buf_printf(out, "  %-26s %s\n", names, o->help);
}

static void
put_usage(const struct command *cmd, char out[USAGE_BYTES])
{
    const char *operands = cmd->operands.usage;

    (void)snprintf(out, USAGE_BYTES, "usage: gossamer %s [OPTION...]%s%s", cmd->name,
                   operands ? " " : "", operands ? operands : "");
}

void
cli_put_kinds(struct gs_buf *out)
{
    GS_ARENA_LOCAL(a, 4096);

    (void)gs_buf_printf(out, "\nKinds:\n%s\n", policy_kind_list(&a, 85));
}

static void
put_example(const char *example, struct gs_buf *out)
{
    struct gs_slice rest = gs_slice_str(example), line;

    if (!example)
        return;
    (void)gs_buf_put_str(out, strchr(example, '\n') ? "Examples:\n" : "Example:\n");
    while (gs_slice_cut(&rest, '\n', &line))
        (void)gs_buf_printf(out, "    %.*s\n", GS_SLICE_FMT(line));
    (void)gs_buf_put_str(out, "\n");
}

static int
help(const struct command *cmd)
{
    char usage[USAGE_BYTES];
    GS_BUF_LOCAL(out, HELP_BYTES_MAX);

    put_usage(cmd, usage);
    (void)gs_buf_printf(&out, "%s\n\n%s\n\n", usage, cmd->help);
    put_example(cmd->example, &out);
    for (size_t i = 0; i < cmd->option_count; i++)
        option_help(&cmd->options[i], &out);
    option_help(&(struct cli_option){ .letter = 'h', .name = "help", .help = "this text" }, &out);
    if (cmd->put_help)
        cmd->put_help(&out);
    cli_print(gs_buf_slice(&out));
    return CLI_GOOD;
}

/* ---- errors ---- */

static const struct cli_option *
find_name(const struct command *cmd, struct gs_slice name)
{
    for (size_t i = 0; i < cmd->option_count; i++) {
        if (gs_slice_eq(name, gs_slice_str(cmd->options[i].name)))
            return &cmd->options[i];
    }
    return NULL;
}

static const struct cli_option *
find_letter(const struct command *cmd, char letter)
{
    for (size_t i = 0; i < cmd->option_count; i++) {
        if (cmd->options[i].letter == letter)
            return &cmd->options[i];
    }
    return NULL;
}

static int
unknown(const struct command *cmd, const char *typed, struct gs_slice name)
{
    const char *names[OPTIONS_MAX + 1];
    const char *meant;
    char next[128];

    for (size_t i = 0; i < cmd->option_count; i++)
        names[i] = cmd->options[i].name;
    names[cmd->option_count] = "help";
    meant = gs_did_you_mean(name.ptr, name.len, names, cmd->option_count + 1);
    if (meant)
        (void)snprintf(next, sizeof(next), "did you mean --%s?", meant);
    else
        (void)snprintf(next, sizeof(next), "gossamer %s --help lists the options", cmd->name);
    return cli_fail(CLI_USAGE, next, "%s: unknown option %s", cmd->name, typed);
}

/* ---- values ---- */

static int
set_value(const struct command *cmd, const struct cli_option *o, const char *text)
{
    struct value_error fault;

    /* value_parse() gets no arena here, so only types that allocate nothing are allowed. */
    GS_ASSERT(o->value.kind == VALUE_WORD || o->value.kind == VALUE_UINT ||
              o->value.kind == VALUE_DURATION || o->value.kind == VALUE_ADDRESS);
    if (value_parse(&o->value, gs_slice_str(text), NULL, o->out, &fault) == GS_E_OK)
        return CLI_GO_ON;
    return cli_fail(CLI_USAGE, fault.hint.text[0] ? fault.hint.text : NULL, "%s: --%s: %s",
                    cmd->name, o->name, fault.why.text);
}

static int
set_option(const struct command *cmd, const struct cli_option *o, const char *text)
{
    struct cli_texts *texts = o->out;

    switch (o->kind) {
    case CLI_SWITCH:
        *(bool *)o->out = true;
        return CLI_GO_ON;
    case CLI_TEXT:
        *(const char **)o->out = text;
        return CLI_GO_ON;
    case CLI_TEXTS:
        if (texts->count == CLI_TEXTS_MAX)
            return cli_fail(CLI_USAGE, NULL, "%s: --%s can be repeated at most %d times", cmd->name,
                            o->name, CLI_TEXTS_MAX);
        texts->items[texts->count++] = text;
        return CLI_GO_ON;
    case CLI_VALUE:
        return set_value(cmd, o, text);
    }
    GS_UNREACHABLE("kind of an option");
}

/* Sets an option. Its value is `attached`, as in --output=json or -ojson, or else the next word. */
static int
take_argument(struct parse *p, const struct cli_option *o, const char *attached)
{
    const char **given = &p->given[o - p->cmd->options];

    if (o->kind == CLI_SWITCH && attached)
        return cli_fail(CLI_USAGE, NULL, "%s: --%s takes no value", p->cmd->name, o->name);
    if (o->kind != CLI_SWITCH && !attached) {
        if (p->at == p->argc)
            return cli_fail(CLI_USAGE, NULL, "%s: --%s needs a value: --%s %s", p->cmd->name,
                            o->name, o->name, o->argument);
        attached = p->argv[p->at++];
    }
    /* An empty value is usually a shell variable that is not set. */
    if (attached && !attached[0])
        return cli_fail(CLI_USAGE, NULL, "%s: the value of --%s is empty", p->cmd->name, o->name);
    if (o->kind != CLI_TEXTS && *given && strcmp(*given, attached) != 0)
        return cli_fail(CLI_USAGE, NULL, "%s: --%s is given twice: %s and %s", p->cmd->name,
                        o->name, *given, attached);
    *given = attached;
    return set_option(p->cmd, o, attached);
}

static int
parse_long(struct parse *p, const char *word)
{
    struct gs_slice rest = gs_slice_str(word + 2);
    struct gs_slice name = rest;
    const struct cli_option *o;

    (void)gs_slice_cut(&rest, '=', &name);
    if (gs_slice_eq(name, GS_SLICE("help")))
        return help(p->cmd);
    o = find_name(p->cmd, name);
    if (!o)
        return unknown(p->cmd, word, name);
    return take_argument(p, o, rest.ptr);
}

/* Parses a word of short options: "-o json", "-ojson", or several switches such as "-aq". */
static int
parse_letters(struct parse *p, const char *word)
{
    for (const char *at = word + 1; *at; at++) {
        const struct cli_option *o = find_letter(p->cmd, *at);
        const char *attached = at[1] ? at + 1 : NULL;
        int code;

        if (*at == 'h')
            return help(p->cmd);
        if (!o)
            return unknown(p->cmd, word, gs_slice(at, 1));
        if (o->kind != CLI_SWITCH)
            return take_argument(p, o, attached);
        code = take_argument(p, o, NULL);
        if (code != CLI_GO_ON)
            return code;
    }
    return CLI_GO_ON;
}

static int
check_operands(const struct command *cmd, char **argv, int count)
{
    char next[USAGE_BYTES];

    if (count >= cmd->operands.min && count <= cmd->operands.max)
        return CLI_GO_ON;
    put_usage(cmd, next);
    if (count > cmd->operands.max)
        return cli_fail(CLI_USAGE, next, "%s: unexpected argument \"%s\"", cmd->name,
                        argv[cmd->operands.max + 1]);
    return cli_fail(CLI_USAGE, next,
                    count == 0 ? "%s: an argument is missing" : "%s: another argument is missing",
                    cmd->name);
}

static struct command
with_shared_options(struct invocation *in, struct cli_option all[OPTIONS_MAX])
{
    struct command cmd = *in->command;

    GS_ASSERT(cmd.option_count + 2 <= OPTIONS_MAX);
    for (size_t i = 0; i < cmd.option_count; i++)
        all[i] = cmd.options[i];
    cmd.options = all;
    if (cmd.shared != CLI_NEITHER)
        all[cmd.option_count++] = (struct cli_option)CLI_SOCKET_OPTION(in->ask.socket);
    if (cmd.shared == CLI_SOCKET_AND_OUTPUT)
        all[cmd.option_count++] = (struct cli_option)CLI_FORMAT_OPTION(in->ask.format);
    return cmd;
}

int
cli_parse(struct invocation *in, int argc, char **argv)
{
    struct cli_option options[OPTIONS_MAX];
    const struct command cmd = with_shared_options(in, options);
    struct parse p = { .cmd = &cmd, .argc = argc, .argv = argv, .at = 1 };
    bool only_operands = false;
    int count = 0;

    while (p.at < argc) {
        char *word = argv[p.at++];
        int code = CLI_GO_ON;

        if (!word[0] && !(cmd.operands.are_command && count > 0)) {
            code = cli_fail(CLI_USAGE, NULL, "%s: an argument is empty", cmd.name);
        } else if (only_operands || word[0] != '-' || word[1] == '\0') { /* "-" is standard input */
            argv[++count] = word;
            GS_ASSERT(count < p.at);
            only_operands = only_operands || cmd.operands.are_command;
        } else if (strcmp(word, "--") == 0) {
            only_operands = true;
        } else if (word[1] == '-') {
            code = parse_long(&p, word);
        } else {
            code = parse_letters(&p, word);
        }
        if (code != CLI_GO_ON)
            return code;
    }
    if (cli_all_namespaces && p.given[find_letter(&cmd, 'n') - cmd.options])
        return cli_refuse_both(cmd.name, "-A", "-n");
    argv[count + 1] = NULL;
    in->operands = argv + 1;
    in->count = count;
    return check_operands(&cmd, argv, count);
}

int
cli_refuse_both(const char *command, const char *one, const char *other)
{
    return cli_fail(CLI_USAGE, "leave out one of them", "%s: %s cannot be combined with %s",
                    command, one, other);
}
