/* events.c - `gossamer events`: what happened in the mesh, in lines as in the log. */
#include <math.h>
#include <time.h>

#include <gossamer/limits.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/config/json.h"
#include "mesh/history/period.h"

#define EVENT_COLUMN 16
#define LINE_BYTES_MAX 65536

struct events {
    struct ask *ask;
    bool follow, all_nodes;
    struct list_period period;
    double last_s; /* the time of the last event that was printed; 0: none */
    bool moved;    /* to a new process */
    int code;      /* to exit with */
};

/* ---- text ---- */

static void
put_time(struct gs_buf *out, double seconds)
{
    double whole = floor(seconds);
    time_t t = (time_t)whole;
    char text[32];
    struct tm tm;

    if (!localtime_r(&t, &tm) || strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S", &tm) == 0)
        return;
    (void)gs_buf_printf(out, "%s.%03d", text, (int)((seconds - whole) * 1000));
}

/* Texts of other nodes must not control the terminal. */
static void
put_text(struct gs_buf *out, struct gs_slice text)
{
    bool quote = text.len == 0;

    for (size_t i = 0; i < text.len; i++)
        quote = quote || (unsigned char)text.ptr[i] <= ' ' || text.ptr[i] == '"';
    if (quote)
        (void)gs_buf_put(out, "\"", 1);
    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.ptr[i];
        size_t control = gs_slice_control(gs_slice_from(text, i));

        if (c == '"' || c == '\\')
            (void)gs_buf_printf(out, "\\%c", c);
        else if (c == '\n')
            (void)gs_buf_put(out, "\\n", 2);
        else if (control > 0)
            (void)gs_buf_printf(out, "\\x%02x", (uint8_t)text.ptr[i += control - 1]);
        else
            (void)gs_buf_put(out, &text.ptr[i], 1);
    }
    if (quote)
        (void)gs_buf_put(out, "\"", 1);
}

static void
print_event(const struct tree *event)
{
    const char *name = ask_text(event, "event");
    struct gs_buf out;

    gs_buf_init(&out, LINE_BYTES_MAX);
    put_time(&out, ask_number(event, "time"));
    (void)gs_buf_printf(&out, "  %-*s", EVENT_COLUMN, name ? name : "?");
    for (size_t i = 0; i < event->count; i++) {
        struct gs_slice key = event->pairs[i].key;
        const struct tree *value = event->pairs[i].value;

        if (value->kind != TREE_SCALAR || gs_slice_eq(key, GS_SLICE("time")) ||
            gs_slice_eq(key, GS_SLICE("event")))
            continue;
        (void)gs_buf_printf(&out, " %.*s=", GS_SLICE_FMT(key));
        put_text(&out, value->text);
    }
    (void)gs_buf_put(&out, "\n", 1);
    cli_print(gs_buf_slice(&out));
    gs_buf_fini(&out);
}

/* ---- following ---- */

/* The last line of a stream is about the stream itself. */
static bool
is_last(struct events *e, const struct tree *event)
{
    const char *name = ask_text(event, "event");

    if (!name)
        return false;
    if (strcmp(name, "events.cut") == 0) {
        e->code =
            cli_fail(CLI_REFUSED, "gossamer events -f",
                     "events: %s events were lost, because they came faster than they were read",
                     ask_text(event, "lost") ? ask_text(event, "lost") : "some");
        return true;
    }
    e->moved = strcmp(name, "events.moved") == 0;
    if (strcmp(name, "events.end") != 0)
        return e->moved;
    (void)fprintf(stderr, "the node stops\n");
    return true;
}

static void
on_line(void *arg, struct gs_slice line)
{
    struct events *e = arg;
    struct gs_problems problems;
    struct gs_arena arena;
    struct tree *event = NULL;

    gs_arena_init(&arena, NULL, 0, 4096);
    gs_problems_init(&problems);
    if (tree_parse_json(line, NULL, &arena, &event, &problems) != GS_E_OK)
        event = NULL;
    if (!event || event->kind != TREE_MAP || !is_last(e, event)) {
        e->last_s = event && event->kind == TREE_MAP ? ask_number(event, "time") : e->last_s;
        if (event && event->kind == TREE_MAP &&
            (e->ask->format == CLI_TABLE || e->ask->format == CLI_WIDE)) {
            print_event(event);
        } else {
            cli_print(e->ask->format == CLI_YAML ? GS_SLICE("- ") : GS_SLICE(""));
            cli_print(line);
            cli_print(GS_SLICE("\n"));
        }
    }
    (void)fflush(stdout);
    gs_problems_fini(&problems);
    gs_arena_fini(&arena);
}

static int
follow(struct events *e)
{
    struct ask *a = e->ask;
    struct cli_answer answer;
    struct gs_why why = { "" };
    gs_err error;

    if (!a->socket)
        return ask_node(a, "GET", "/", GS_SLICE_NONE, ASK_MS); /* prints the error */
    do {
        e->moved = false;
        if (e->last_s > 0) /* the new process has the earlier events too */
            e->period.since = gs_arena_printf(&a->arena, "%.3f", e->last_s + 0.001);
        error =
            cli_http_follow(a->socket, list_period_path(a, "/api/v1/events?follow=1", &e->period),
                            on_line, e, &answer, &why);
        if (error != GS_E_OK)
            return cli_unreachable(error, a->socket, &why);
        gs_buf_fini(&answer.body);
    } while (e->moved);
    if (answer.status == 400)
        return cli_fail(CLI_REFUSED, PERIOD_HINT, "events: --since is not a time");
    if (answer.status != 200)
        return cli_fail(CLI_REFUSED, NULL, "events: the node responded %u", answer.status);
    return e->code;
}

static int
list(struct events *e)
{
    const char *path = e->all_nodes ? "/api/v1/events?mesh=true" : "/api/v1/events";
    int code =
        ask_node(e->ask, "GET", list_period_path(e->ask, path, &e->period), GS_SLICE_NONE, ASK_MS);
    const struct tree *all;

    if (code != CLI_GO_ON || ask_print_json(e->ask))
        return code;
    all = ask_list(e->ask->root, "events");
    list_print_missing(e->ask->root);
    if (all->count == 0)
        (void)fprintf(stderr, "there were no events in this period\n");
    for (size_t i = 0; i < all->count; i++)
        print_event(all->items[i]);
    return code;
}

static struct events given;

static const struct cli_option options[] = {
    { 'f', "follow", CLI_SWITCH, &given.follow, NULL, "keep printing new events" },
    LIST_PERIOD_OPTIONS(given.period),
    { 0, "all-nodes", CLI_SWITCH, &given.all_nodes, NULL, "the events that each node saw" },
};

static int
run(struct invocation *in)
{
    if (given.follow && (given.period.until || given.all_nodes))
        return cli_fail(CLI_USAGE, "leave out -f", "events: -f cannot be combined with %s",
                        given.all_nodes ? "--all-nodes" : "--until");
    in->ask.verbatim = true; /* put_text() escapes */
    given.ask = &in->ask;
    return given.follow ? follow(&given) : list(&given);
}

_Static_assert(JOURNAL_MAX == 1024, "named in the help");

const struct command cmd_events = {
    .name = "events",
    .summary = "show what happened in the mesh",
    .help = "Show the last 256 events that this node saw: members that came or went, and changes\n"
            "of the policy. --since reaches further back: a node keeps 1,024 events, also across\n"
            "reloads and restarts. With -f and -o json, each line is an object.",
    CLI_OPTIONS(options),
    .run = run,
};
