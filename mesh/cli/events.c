/* events.c - `gossamer events` prints what happened in the mesh. The array `sentences` turns each
 * event into a sentence. An event that has no entry there is printed as a list of fields, as in the
 * log. So is every event with -o wide. */
#include <math.h>

#include <gossamer/base/scalar.h>
#include <gossamer/limits/api.h>

#include "mesh/cli/command.h"
#include "mesh/cli/list.h"
#include "mesh/model/config/json.h"
#include "mesh/node/history/period.h"

#define LINE_BYTES_MAX 65536

struct events {
    struct ask *ask;
    bool follow, all_nodes;
    struct list_period period;
    double last_s; /* the time of the last event that was printed; 0: none */
    bool moved;    /* the stream has ended because a new process took over */
    int code;      /* the exit code */
};

/* ---- text ---- */

/* The sentence for each event, in which {name} stands for a field. If an event has several rows, we
 * use the first row whose fields are all present in the event. A NULL text hides the event, except
 * with -o wide. */
static const struct {
    const char *event, *text;
} sentences[] = {
    { "budget.many",
      "More users are running out of the budget {limit} of {policy}: see gossamer budgets" },
    { "budget.nearly_used",
      "{value} has used {used} of {allowed} in the budget {limit} of {policy}" },
    { "budget.nearly_used",
      "{caller} has used {used} of {allowed} in the budget {limit} of {policy}" },
    { "budget.nearly_used", "{used} of {allowed} are used in the budget {limit} of {policy}" },
    { "budget.used_up", "{value} has used up the budget {limit} of {policy} until {reset}" },
    { "budget.used_up", "{caller} has used up the budget {limit} of {policy} until {reset}" },
    { "budget.used_up", "The budget {limit} of {policy} is used up until {reset}" },
    { "clock.ahead", "A change from {origin} is {ahead_ms} ms in the future: check its clock" },
    { "config.rejected", "The configuration was rejected: {place}: {why}" },
    { "config.reloaded", "The configuration was reloaded" },
    { "endpoint.ejected", "{address} of {ns}/{service} on {node} was ejected for {for_ms}" },
    { "endpoint.ejected", "{address} of {ns}/{service} was ejected for {for_ms}" },
    { "endpoint.readmitted", "{address} of {ns}/{service} on {node} is no longer ejected: {why}" },
    { "endpoint.readmitted", "{address} of {ns}/{service} is no longer ejected: {why}" },
    { "endpoint.readmitted", "{address} of {ns}/{service} on {node} was re-admitted" },
    { "endpoint.readmitted", "{address} of {ns}/{service} was re-admitted" },
    { "gossip.address", NULL },
    { "history.began", "The history begins here" },
    { "identity.enforced", "Mutual TLS is required" },
    { "identity.expired", "The certificate of {id} has expired" },
    { "identity.expiring", "The certificate of {id} expires in {expires_in_s} s" },
    { "identity.loaded", "A certificate of {id} was loaded" },
    { "identity.not_loaded", "A certificate cannot be loaded: {why}" },
    { "invite.denied", "Limited node {name} was refused: {why} ({what})" },
    { "invite.ended", "An invite for {name} was ended" },
    { "invite.full", "This node is refused: {why}" },
    { "invite.made", "An invite was made for {name}" },
    { "keys.conflict", "Node {with} rotated the mesh key at the same time" },
    { "keys.fetched_elsewhere",
      "Node {name} fetched the key from {from}, but its address is {address}" },
    { "keys.rotated", "The mesh key was rotated by {by}" },
    { "member.alive", "Node {name} responds again" },
    { "member.banned", "Node {name} was banned" },
    { "member.cloned", "{address} and {clone} have the same node.key; the clone gets a new id" },
    { "member.down", "Node {name} is dead" },
    { "member.forgotten", "Node {name} was forgotten" },
    { "member.known", "Node {name} is known as {was}" },
    { "member.left", "Node {name} left the mesh" },
    { "member.restarting", "Node {name} restarts or reloads" },
    { "member.suspect", "Node {name} does not respond" },
    { "member.twin", "Two nodes have the name {name}: {hint}" },
    { "member.up", "Node {name} is alive (before: {was})" },
    { "member.update", NULL },
    { "mesh.other", "The node at {address} has the same key, but belongs to another mesh" },
    { "mesh.ready", "The node is ready" },
    { "note.arrived", "Note {ns}/{name} was deleted on {origin}{deleted}" },
    { "note.arrived", "Note {ns}/{name} from {origin}: {text}" },
    { "override.ended", "WeightOverride {ns}/{name} has ended, so {now}" },
    { "policy.arrived", "{kind} {ns}/{name} was deleted on {origin}{deleted}" },
    { "policy.arrived", "{kind} {ns}/{name} was changed on {origin}" },
    { "policy.conflict", "{key} was changed on two nodes at once" },
    { "process.started", "A process started" },
    { "record.arrived", NULL },
    { "refusal.ended", "{ns}/{service} had no ready endpoint for {for_ms}: any calls were refused, "
                       "and not counted" },
    { "rollout.ended", "The rollout of {service} to {version} ended: {why}" },
    { "rollout.paused", "The rollout of {service} to {version} was paused" },
    { "rollout.promoted", "The rollout of {service} to {version} was promoted: {why}" },
    { "rollout.refused", "The rollout of {service} to {version} was refused: {why}" },
    { "rollout.resumed", "The rollout of {service} to {version} was resumed" },
    { "rollout.rolled_back", "The rollout of {service} to {version} was rolled back: {why}" },
    { "rollout.started", "The rollout of {service} to {version} started with {percent}%" },
    { "rollout.step", "The rollout of {service} to {version} went on to {percent}%: {why}" },
    { "service.failing", "{ns}/{service} subset {subset} fails at all instances, {why}" },
    { "service.failing", "{ns}/{service} fails at all instances, {why}" },
    { "service.not_failing",
      "{ns}/{service} subset {subset} is no longer seen to fail at all instances" },
    { "service.not_failing", "{ns}/{service} is no longer seen to fail at all instances" },
    { "service.not_overloaded", "{ns}/{service} subset {subset} is no longer overloaded" },
    { "service.not_overloaded", "{ns}/{service} is no longer overloaded" },
    { "service.overloaded", "{ns}/{service} subset {subset} is overloaded: {why}" },
    { "service.overloaded", "{ns}/{service} is overloaded: {why}" },
    { "services.declared", "The services of {file} were added" },
    { "services.rejected", "A file of services was rejected: {why}" },
    { "services.removed", "The services of {file} were removed" },
    { "takeover.done", "A new process of version {version} took over" },
    { "takeover.failed", "A new process could not take over: {why}" },
};

/* Appends the text with its control characters escaped, because texts from other nodes must not
 * control the terminal. */
static void
put_text(struct gs_buf *out, struct gs_slice text, bool quote)
{
    if (quote)
        (void)gs_buf_put(out, "\"", 1);
    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.ptr[i];
        size_t control = gs_slice_control(gs_slice_from(text, i));

        if ((c == '"' && quote) || c == '\\') {
            (void)gs_buf_printf(out, "\\%c", c);
        } else if (c == '\n') {
            (void)gs_buf_put(out, "\\n", 2);
        } else if (control > 0) {
            i += control - 1;
            (void)gs_buf_printf(out, "\\x%02x", (uint8_t)text.ptr[i]);
        } else {
            (void)gs_buf_put(out, &text.ptr[i], 1);
        }
    }
    if (quote)
        (void)gs_buf_put(out, "\"", 1);
}

static void
put_fields(struct gs_buf *out, const struct tree *event)
{
    put_text(out, gs_slice_str(tree_text_or(event, "event", "?")), false);
    for (const struct tree_pair *p = event->pairs; p < event->pairs + event->count; p++) {
        if (p->value->kind != TREE_SCALAR || gs_slice_eq(p->key, GS_SLICE("time")) ||
            gs_slice_eq(p->key, GS_SLICE("event")))
            continue;
        (void)gs_buf_put(out, " ", 1);
        put_text(out, p->key, false);
        (void)gs_buf_put(out, "=", 1);
        put_text(out, p->value->text,
                 p->value->text.len == 0 || strpbrk(p->value->text.ptr, " \t\n\""));
    }
}

/* Appends the sentence with its fields filled in. Returns false if a field is missing or empty. The
 * field {deleted} only selects a row, and is not printed. The field {for_ms} is rounded to seconds,
 * because the node logs an ejection of 30 s a moment after its start, as 29996 ms. */
static bool
put_sentence(struct gs_buf *out, const char *text, const struct tree *event)
{
    for (const char *open; (open = strchr(text, '{')); text = strchr(open, '}') + 1) {
        const struct tree *value;
        char key[32], time[32];
        uint64_t ms;

        (void)snprintf(key, sizeof(key), "%.*s", (int)strcspn(open + 1, "}"), open + 1);
        value = tree_find(event, key);
        if (!value || value->kind != TREE_SCALAR || value->text.len == 0)
            return false;
        (void)gs_buf_put(out, text, (size_t)(open - text));
        if (strcmp(key, "for_ms") == 0 && gs_slice_to_u64(value->text, &ms))
            (void)gs_buf_put_str(
                out, scalar_duration_text(ms < 1000 ? ms : (ms + 500) / 1000 * 1000, time));
        else if (strcmp(key, "deleted") != 0)
            put_text(out, value->text, false);
    }
    (void)gs_buf_put_str(out, text);
    return true;
}

/* Writes the text for an event to `out`. Leaves `out` empty for an event that is not shown. */
static void
describe(struct gs_buf *out, const struct tree *event)
{
    for (size_t i = 0; i < GS_COUNT(sentences); i++) {
        if (tree_is(event, "event", sentences[i].event) &&
            (!sentences[i].text || put_sentence(out, sentences[i].text, event)))
            return;
        gs_buf_clear(out);
    }
    put_fields(out, event);
}

/* Returns false if the event is hidden, because only -o wide shows it. */
static bool
print_event(const struct events *e, const struct tree *event)
{
    double time_s = tree_number(event, "time");
    GS_BUF_LOCAL(label, LINE_BYTES_MAX);
    GS_BUF_LOCAL(text, LINE_BYTES_MAX);
    GS_ARENA_LOCAL(arena, 256);

    (void)gs_buf_put_str(&label, list_time_text(&arena, time_s, LIST_DATE_TIME));
    if (e->ask->format == CLI_WIDE) {
        put_fields(&text, event);
        (void)printf("%s.%03d  %s\n", gs_buf_cstr(&label), (int)(fmod(time_s, 1) * 1000),
                     gs_buf_cstr(&text));
    } else {
        (void)gs_buf_put_str(&label, "  ");
        if (e->all_nodes) {
            put_text(&label, gs_slice_str(tree_text_or(event, "at", "?")), false);
            (void)gs_buf_put_str(&label, ": ");
        }
        describe(&text, event);
        if (text.len > 0)
            cli_print_wrapped(gs_buf_cstr(&label), gs_buf_cstr(&text));
    }
    return text.len > 0;
}

/* ---- following ---- */

/* Is this the line with which the node ends a stream? That line is no event of the mesh, but gives
 * the reason for the end, which is reported or noted in *e. */
static bool
is_last(struct events *e, const struct tree *event)
{
    const char *name = tree_text(event, "event");

    if (!name)
        return false;
    if (strcmp(name, "events.cut") == 0) {
        e->code =
            cli_fail(CLI_REFUSED, "gossamer events -f",
                     "events: %s events were lost, because they came faster than they were read",
                     tree_text(event, "lost") ? tree_text(event, "lost") : "some");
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
    GS_ARENA_LOCAL(arena, 4096);
    struct tree *event = tree_from_json(line, &arena);

    if (!event || event->kind != TREE_MAP || !is_last(e, event)) {
        e->last_s = event && event->kind == TREE_MAP ? tree_number(event, "time") : e->last_s;
        if (event && event->kind == TREE_MAP &&
            (e->ask->format == CLI_TABLE || e->ask->format == CLI_WIDE)) {
            (void)print_event(e, event);
        } else {
            cli_print(e->ask->format == CLI_YAML ? GS_SLICE("- ") : GS_SLICE(""));
            cli_print(line);
            cli_print(GS_SLICE("\n"));
        }
    }
    (void)fflush(stdout);
}

static int
follow(struct events *e)
{
    struct ask *a = e->ask;
    struct cli_answer answer;
    struct gs_why why = { "" };
    gs_err error;

    if (!a->socket)
        return ask_get(a, "/"); /* There is no socket, so this only prints the error for that. */
    do {
        e->moved = false;
        /* When we reconnect after a take-over, ask only for events after the last one printed. The
         * new process has the earlier events too, and would send them again. */
        if (e->last_s > 0)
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
    int code = ask_get(e->ask, list_period_path(e->ask, path, &e->period));
    const struct tree *all, *missing;
    size_t routine = 0;

    if (code != CLI_GO_ON || ask_print_json(e->ask))
        return code;
    all = tree_list(e->ask->root, "events");
    missing = tree_list(e->ask->root, "missing");
    for (size_t i = 0; i < missing->count; i++)
        ask_clean(missing->items[i]);
    list_print_missing(e->ask->root);
    if (all->count == 0)
        (void)fprintf(stderr, "there were no events in this period\n");
    for (size_t i = 0; i < all->count; i++)
        routine += all->items[i]->kind == TREE_MAP && !print_event(e, all->items[i]);
    (void)fflush(stdout);
    if (routine > 0)
        (void)fprintf(stderr, "-o wide shows %zu more, such as changes of endpoints\n", routine);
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
    in->ask.verbatim = true; /* put_text() escapes control characters instead */
    given.ask = &in->ask;
    return given.follow ? follow(&given) : list(&given);
}

_Static_assert(JOURNAL_MAX == 1024, "named in the help");

const struct command cmd_events = {
    .name = "events",
    .summary = "show what happened in the mesh",
    .help =
        "Show the last 256 events that this node saw: members that came or went, and changes\n"
        "of the policy. --since reaches further back: a node keeps 1,024 events, also across\n"
        "reloads and restarts, and drops the most frequent kind first. Those that limited\n"
        "nodes cause are kept in addition. -o wide prints all fields, and also routine events,\n"
        "such as a change of endpoints. With -f and -o json, each line is an object.",
    .example = "gossamer events --since 2h",
    CLI_OPTIONS(options),
    .run = run,
};
