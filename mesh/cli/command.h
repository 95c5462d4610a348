/* command.h - declares a command as one struct command. The parsing of its options, its help, its
 * manual page and its shell completions all come from that struct.
 *
 *     main.c -> cli_dispatch -> cli_parse -> ask_open -> command.run -> ask_close
 *
 * A process runs one command, so options point to static variables of the command's file. */
#pragma once

#include "mesh/cli/ask.h"

struct invocation {
    const struct command *command;
    char **operands; /* ends with NULL */
    int count;       /* of the operands */
    struct ask ask;  /* has --socket and -o. Its arena is usable in every command. */
};

enum cli_shared { CLI_SOCKET_AND_OUTPUT, CLI_ONLY_SOCKET, CLI_NEITHER };

struct command {
    const char *name;    /* in full: "config show" */
    const char *alias;   /* another word that runs the command, and that no help shows; or NULL */
    const char *summary; /* one line, for the list of commands */
    const char *help;
    const char *example; /* a command line, or several, for the help */
    struct {
        const char *usage; /* for the help, such as "FILE..."; NULL if there are none */
        int min, max;
        /* The operands are a command line to run. So the first operand ends the options, and the
         * later ones may be empty. */
        bool are_command;
    } operands;
    const struct cli_option *options;
    size_t option_count;
    /* Whether the command also gets the options --socket and -o. */
    enum cli_shared shared;
    int (*run)(struct invocation *in); /* returns an exit code; CLI_GO_ON counts as success */
    /* The subcommands of a group, ending with NULL. A group needs no `run`. */
    const struct command *const *commands;
    void (*put_help)(struct gs_buf *out); /* adds to the help; may be NULL */
};

void cli_put_kinds(struct gs_buf *out); /* for put_help: the kinds of policy objects */
/* Appends a finding of check_lines.h as `gossamer check` prints it. */
void cli_put_finding(struct gs_buf *out, const struct tree *line, struct gs_arena *arena);

#define CLI_OPTIONS(table) .options = (table), .option_count = GS_COUNT(table)
#define CLI_COMMANDS(...) ((const struct command *const[]){ __VA_ARGS__, NULL })
/* A heading in a list of commands. If the text is NULL, the help omits the commands that follow. */
#define CLI_HEADING(text) (&(const struct command){ .summary = (text) })

/* Runs the command of the group that argv[1] names, and returns the exit code. The group of all
 * commands has no name. */
int cli_dispatch(const struct command *group, int argc, char **argv);
/* Sets the options of in->command, and the rest of *in. Options can be anywhere before `--`. The
 * operands stay in argv. Returns CLI_GO_ON, or the exit code after help or an error was printed. */
int cli_parse(struct invocation *in, int argc, char **argv);
