/* check.c - `gossamer check` reports problems of the configuration, of the node, and of the mesh,
 * each with a command to type next. It checks the files itself, and asks the node for the rest. All
 * findings are collected as JSON, from which the text is made.
 *
 *     configuration, keys, machine (--pre) ┐
 *     GET /api/v1/check, members, analyze  ┴─> lines of JSON ─> text, if that is wanted */
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/server.h"
#include "mesh/cli/command.h"
#include "mesh/cli/features/capture_check.h"
#include "mesh/cli/check/check_machine.h"
#include "mesh/cli/list.h"
#include "mesh/cli/check/watch.h"
#include "mesh/cli/check/webhook.h"
#include "mesh/model/config/codes.h"
#include "mesh/model/config/config_apply.h"
#include "mesh/model/config/json.h"
#include "mesh/node/host/build_text.h"
#include "mesh/node/host/keys.h"
#include "mesh/model/records/codes.h"

#define OUTPUT_BYTES_MAX (4u << 20)
/* The default timeout. It leaves time for the node, which waits at most 3.4 s for other nodes. */
#define TIMEOUT_MS 5000
#define AGAIN_MS 200
#define INTERVAL_MS 10000
#define WAIT_MS_MAX 86400000
#define FINDINGS_MAX 20 /* the most findings about the policy that are listed */

enum { ALIVE, SUSPECT, DEAD, LEFT, STATES };
static const char *const states[STATES] = { "alive", "suspect", "dead", "left" };

struct check {
    struct cli_config options;
    const char *socket;
    const char *webhook_file;
    bool pre, all, quiet, watches;
    enum cli_format format;
    uint64_t wait_ms, timeout_ms, interval_ms;

    /* The members below belong to one run of the checks, look(), which --wait repeats. */
    uint64_t deadline_ms;
    bool is_complete;   /* the node has answered all questions, and is ready */
    bool is_viewer;     /* the user has only read-only access to the node */
    const char *name;   /* of the node; NULL: it has not responded */
    struct gs_buf list; /* The findings of the checks, as JSON. */
    struct json_out j;
    struct check_lines lines;
    struct gs_problems problems;
    struct config *config; /* NULL: it has errors */
    struct ask ask;        /* its arena holds all texts */
    /* The state of the node: "ready", "not ready", "not running", "no answer", "not asked" or
     * "unknown". */
    const char *node;
    struct gs_why why; /* why the node cannot be reached */
    const char *keys;  /* where the gossip keys come from; NULL: not known */
    char keys_path[KEYS_PATH_MAX];
    bool has_members, open, twins;
    unsigned members[STATES];
};

/* ---- the configuration ---- */

static void
check_keys(struct check *c)
{
    static const char *const sources[] = { [KEYS_GIVEN] = "gossip.key_file",
                                           [KEYS_KEPT] = "state_dir",
                                           [KEYS_MADE] = "made at the first start",
                                           [KEYS_MISSING] = "missing" };
    enum keys_source source = keys_find(c->config, c->keys_path);
    struct config_keys keys = { 0 };
    char text[256];

    c->keys = sources[source];
    if (source == KEYS_MISSING && !c->config->kubernetes.key_secret)
        gs_problems_add(&c->problems, GS_SEV_ERROR, CODE_CONFIG_KEYS, c->config->file, 0, 0,
                        "gossip.join", "%s", keys_missing_text(c->keys_path, text));
    /* A key file in state_dir may be visible only to the service's user, so it is skipped if this
     * user cannot see it. */
    if ((source == KEYS_GIVEN || (source == KEYS_KEPT && access(c->keys_path, F_OK) == 0)) &&
        config_load_keys(c->keys_path, &keys, &c->problems) == GS_E_OK)
        config_keys_fini(&keys);
    (void)!keys_apply_invite(c->config, NULL, &c->problems);
}

static void
check_config(struct check *c)
{
    c->config = cli_config_load(&c->options, &c->problems);
    if (c->config)
        check_keys(c);
    if (c->config)
        config_check_services_names(c->config, &c->problems);
    /* A running node reports the errors in services.d itself, so check them here only with
     * --pre. */
    if (c->config && c->pre)
        config_check_services_dir(c->config, &c->problems);
    GS_VEC_EACH(const struct gs_problem, p, &c->problems) {
        enum check_result result = p->severity == GS_SEV_ERROR ? CHECK_ERROR : CHECK_WARNING;
        const char *name = p->field ?: p->code;
        const char *hint = p->hint ?: "gossamer config --help";
        char place[300] = "";

        /* Skip notes, and the problem of identity.mode: off, which the node reports itself. */
        if (p->severity == GS_SEV_NOTE || strcmp(p->code, CODE_CONFIG_NO_IDENTITY) == 0)
            continue;
        if (p->file && p->line > 0)
            (void)snprintf(place, sizeof(place), "%.200s:%u:%u: ", p->file, p->line, p->column);
        else if (p->file && strcmp(p->code, CODE_CONFIG_KEYS) == 0)
            (void)snprintf(place, sizeof(place), "%.200s: ", p->file);
        check_put(&c->lines, "configuration", name, result, hint, "%s%s%s%s", place,
                  p->field ? p->field : "", p->field ? ": " : "", p->message);
    }
}

/* Adds the finding that names the configuration file. `running` is the file that the node was
 * started with, or NULL if it has none or that is unknown. */
static void
put_file(struct check *c, const char *running)
{
    const char *checked = c->config ? c->config->file : NULL;

    if (c->is_viewer)
        check_put(&c->lines, "configuration", "file", CHECK_OK, NULL,
                  "a viewer cannot check the node's files or its capture");
    else if (running && !c->options.file && (!checked || strcmp(checked, running) != 0))
        check_put(&c->lines, "configuration", "file", CHECK_OK, NULL,
                  "the node runs with %s; pass it with -c to check the file", running);
    else if (c->problems.errors == 0)
        check_put(&c->lines, "configuration", "file", CHECK_OK, NULL, "%s is valid",
                  c->config && c->config->file ? c->config->file : "the default configuration");
}

/* ---- the node ---- */

/* Returns the admin socket to ask. --socket comes first, then GOSSAMER_SOCKET, then admin.socket of
 * the configuration, and last the default. For GOSSAMER_SOCKET and the default, this returns NULL,
 * because ask_open() finds those itself. */
static const char *
find_socket(const struct check *c)
{
    if (!c->socket && c->config && !config_env(environ, "GOSSAMER_SOCKET") &&
        config_is_given(c->config, schema_find("admin.socket")))
        return c->config->admin.socket;
    return c->socket;
}

/* A viewer cannot read the node's configuration and keys, and that is no problem to report. */
static bool
is_viewer(const struct check *c)
{
    GS_ARENA_LOCAL(arena, 1024);
    const char *socket = c->socket ?: cli_socket(&arena);

    return !c->pre && !c->options.file && socket && config_is_viewer_socket(socket);
}

/* Sends a GET, and returns the list with this name from the response. The list is empty if the
 * response has none, or if *e is an error. */
static const struct tree *
get(struct check *c, const char *path, const char *list, gs_err *e)
{
    uint64_t now_ms = gs_clock_ns() / 1000000;

    *e = ask_try(&c->ask, "GET", path, GS_SLICE_NONE,
                 c->deadline_ms > now_ms ? c->deadline_ms - now_ms : 1, &c->why);
    if (*e == GS_E_OK && c->ask.status != 200)
        *e = gs_refuse(&c->why, GS_E_IO, "%s returned status %u", path, c->ask.status);
    return tree_list(*e == GS_E_OK ? c->ask.root : NULL, list);
}

static void
put_unreachable(struct check *c, gs_err e)
{
    const char *sudo = cli_hint_sudo(&c->ask.arena, e, c->ask.socket);

    c->node = e == GS_E_NOT_FOUND ? "not running" : "no answer";
    if (e == GS_E_NOT_FOUND)
        check_put(&c->lines, "node", "reachable", CHECK_ERROR, sudo ? sudo : "gossamer run",
                  "the node is not running: %s: %s", c->ask.socket, c->why.text);
    else
        check_put(&c->lines, "node", "reachable", CHECK_ERROR,
                  sudo ? sudo : "gossamer check --wait 30s", "the node does not respond: %s: %s",
                  c->ask.socket, c->why.text);
}

static void
take_line(struct check *c, const struct tree *at)
{
    const char *hint = tree_text(at, "hint");
    enum check_result result = CHECK_OK;

    if (hint)
        result = tree_is(at, "result", "warning") ? CHECK_WARNING : CHECK_ERROR;
    GS_VEC_EACH_POINTER(const struct tree, subject, tree_list(at, "subjects"))
        check_about(&c->lines, "%.*s", GS_SLICE_FMT(subject->text));
    check_put(&c->lines, tree_text_or(at, "group", "node"), tree_text_or(at, "name", "?"), result,
              hint, "%s", tree_text_or(at, "message", "?"));
}

static gs_err
check_node(struct check *c)
{
    gs_err e;
    const struct tree *list = get(c, "/api/v1/check", "check", &e);

    put_file(c, e == GS_E_OK ? tree_text(c->ask.root, "file") : NULL);
    if (e == GS_E_OK && list->count == 0)
        e = gs_refuse(&c->why, GS_E_MALFORMED, "its response is invalid");
    if (e != GS_E_OK)
        return e;
    c->name = tree_text_or(c->ask.root, "node", "?");
    if (tree_is(c->ask.root, "identity", "mesh"))
        check_put(&c->lines, "node", "roles", CHECK_OK, NULL,
                  "%s nodes are limited; a compromised full node can act as any service",
                  tree_number(c->ask.root, "limited_nodes") > 0 ? "some" : "no");
    c->node = tree_is(c->ask.root, "ready", "true") ? "ready" : "not ready";
    if (!tree_is(c->ask.root, "commit", build_commit()))
        check_put(&c->lines, "node", "version", CHECK_WARNING, "gossamer version",
                  "the node runs another version of gossamer than this command");
    for (size_t i = 0; i < list->count; i++)
        take_line(c, list->items[i]);
    return GS_E_OK;
}

/* Returns the settings of the running node if it has the same state_dir as the configuration that
 * is being checked. Otherwise returns NULL. */
static const struct tree *
find_running(struct check *c)
{
    const struct tree *list;
    gs_err e;

    if (!c->ask.socket)
        return NULL;
    list = get(c, "/api/v1/config", "config", &e);
    c->why.text[0] = '\0'; /* with --pre, it is no error if no node responds */
    if (strcmp(check_machine_setting(list, "state_dir"), c->config->state_dir) != 0)
        return NULL;
    c->name = check_machine_setting(list, "node");
    return list;
}

static bool
runs_as_root(const struct check *c)
{
    struct stat st;

    return stat(c->ask.socket, &st) == 0 && st.st_uid == 0;
}

/* ---- the mesh ---- */

/* The live member with the address or the name of a dead one; NULL: none. */
static const struct tree *
find_successor(const struct tree *members, const struct tree *dead)
{
    GS_VEC_EACH_POINTER(const struct tree, m, members) {
        if (tree_is(m, "state", "alive") &&
            (tree_is(m, "address", tree_text_or(dead, "address", "?")) ||
             tree_is(m, "name", tree_text_or(dead, "name", "?"))))
            return m;
    }
    return NULL;
}

static void
put_dead(struct check *c, const struct tree *members)
{
    struct check_names dead = { 0 };
    size_t replaced = 0;

    for (size_t i = 0; i < members->count; i++)
        replaced += tree_is(members->items[i], "state", "dead") &&
                    find_successor(members, members->items[i]);
    for (size_t i = 0; i < members->count; i++) {
        const struct tree *m = members->items[i], *next;

        if (!tree_is(m, "state", "dead"))
            continue;
        /* If exactly one dead node has been replaced by a new one, report its successor. If several
         * have, report no successors, because a group of machines reuses many addresses, and would
         * get a finding for each of them. */
        next = replaced == 1 ? find_successor(members, m) : NULL;
        if (next)
            check_put(&c->lines, "mesh", "replaced", CHECK_WARNING,
                      gs_arena_printf(&c->ask.arena, "gossamer node forget %s",
                                      tree_text_or(m, "id", "ID")),
                      "the dead node %s was replaced by a new one: %s at %s",
                      tree_text_or(m, "name", "?"), tree_text_or(next, "name", "?"),
                      tree_text_or(next, "address", "?"));
        else
            check_names_add(&dead, "%s", tree_text_or(m, "name", "?"));
    }
    GS_VEC_EACH_POINTER(const struct tree, m, members) {
        if (tree_is(m, "state", "dead") && (replaced != 1 || !find_successor(members, m)))
            check_about(&c->lines, "node %s is dead", tree_text_or(m, "name", "?"));
    }
    if (dead.count > 0)
        check_put(&c->lines, "mesh", "dead", CHECK_WARNING,
                  "start gossamer there; if a machine is gone for good: gossamer node forget NAME, "
                  "or --dead",
                  "nodes are dead: %s", check_names_text(&dead));
}

static gs_err
check_members(struct check *c)
{
    struct check_names by_state[STATES] = { 0 }, twins = { 0 }, versions = { 0 };
    gs_err e;
    const struct tree *list = get(c, "/api/v1/members", "members", &e);

    if (e != GS_E_OK)
        return e;
    c->has_members = list->count > 0;
    c->open = tree_is(c->ask.root, "standing", "open");
    GS_VEC_EACH_POINTER(const struct tree, m, list) {
        const char *name = tree_text_or(m, "name", "?"), *version = tree_text(m, "version");

        for (unsigned k = 0; k < STATES; k++) {
            if (tree_is(m, "state", states[k]))
                check_names_add(&by_state[k], "%s", name);
        }
        if (tree_is(m, "twin", "true"))
            check_names_add(&twins, "%s", name);
        if (version && tree_is(m, "state", "alive") && strcmp(version, build_version()) != 0)
            check_names_add(&versions, "%s has %s", name, version);
    }
    for (unsigned k = 0; k < STATES; k++)
        c->members[k] = (unsigned)by_state[k].count;
    c->twins = twins.count > 0;
    if (c->open)
        check_put(&c->lines, "mesh", "members", CHECK_OK, NULL, "%u node%s alive",
                  c->members[ALIVE], c->members[ALIVE] == 1 ? " is" : "s are");
    if (c->members[SUSPECT] > 0)
        check_put(&c->lines, "mesh", "suspect", CHECK_WARNING, "gossamer members",
                  "nodes do not respond: %s", check_names_text(&by_state[SUSPECT]));
    put_dead(c, list);
    if (c->twins)
        check_put(&c->lines, "mesh", "names", CHECK_WARNING, "gossamer run --node NAME",
                  "two nodes have the same name: %s", check_names_text(&twins));
    if (versions.count > 0)
        check_put(&c->lines, "mesh", "versions", CHECK_WARNING, "gossamer members",
                  "nodes run another version than %s: %s", build_version(),
                  check_names_text(&versions));
    return GS_E_OK;
}

static void
put_finding(struct check *c, const struct tree *f, enum check_result result)
{
    const char *field = tree_text(f, "field");

    check_put(&c->lines, "policy", tree_text_or(f, "code", "?"), result,
              tree_text_or(f, "hint", "gossamer get -A -o yaml prints the objects"), "%s%s%s",
              field ? field : "", field ? ": " : "", tree_text_or(f, "message", "?"));
}

/* Adds the findings of `gossamer analyze`. It skips those about pending objects (stored, but not
 * active), because the findings of /api/v1/check already name these objects. */
static gs_err
check_policy(struct check *c)
{
    gs_err e;
    const struct tree *lists[2] = { get(c, "/api/v1/analyze", "errors", &e) };
    size_t count = 0;

    lists[1] = tree_list(e == GS_E_OK ? c->ask.root : NULL, "warnings");
    for (size_t k = 0; k < GS_COUNT(lists); k++) {
        for (size_t i = 0; i < lists[k]->count; i++) {
            if (!tree_is(lists[k]->items[i], "code", CODE_POLICY_PENDING) && count++ < FINDINGS_MAX)
                put_finding(c, lists[k]->items[i], k == 0 ? CHECK_ERROR : CHECK_WARNING);
        }
    }
    if (count > FINDINGS_MAX)
        check_put(&c->lines, "policy", "findings", CHECK_WARNING, "gossamer analyze lists all",
                  "the routing policy has %zu more", count - FINDINGS_MAX);
    return e;
}

static void
ask_capture(struct check *c)
{
    gs_err e;

    /* On Kubernetes, capture is set up in each pod, so the check of the machine's capture does not
     * apply. */
    if (c->is_viewer || (c->config && c->config->kubernetes.enabled))
        return;
    (void)get(c, "/api/v1/capture", "capture", &e);
    if (e == GS_E_OK && c->ask.root)
        check_capture(&c->lines, c->ask.root);
    c->why.text[0] = '\0';
}

/* Returns false if the node has not responded. */
static bool
ask_all(struct check *c)
{
    gs_err e = check_node(c);

    if (e == GS_E_OK)
        e = check_members(c);
    if (e == GS_E_OK)
        e = check_policy(c);
    if (e == GS_E_OK)
        ask_capture(c);
    if (e != GS_E_OK)
        put_unreachable(c, e);
    return e == GS_E_OK;
}

/* ---- output ---- */

static const char *
result_of(const struct check *c)
{
    if (c->lines.errors > 0)
        return "error";
    return c->lines.warnings > 0 ? "warning" : "ok";
}

static const char *
counts_text(struct check *c)
{
    return gs_arena_printf(&c->ask.arena, "%zu error%s, %zu warning%s", c->lines.errors,
                           c->lines.errors == 1 ? "" : "s", c->lines.warnings,
                           c->lines.warnings == 1 ? "" : "s");
}

/* Returns one line: the first of the worst problems, or else the state of the node. */
static const char *
summary(struct check *c, const struct tree *list)
{
    for (size_t i = 0; i < list->count; i++) {
        const char *message = tree_text(list->items[i], "message");

        if (c->lines.errors + c->lines.warnings > 0 &&
            tree_is(list->items[i], "result", result_of(c)))
            return gs_arena_printf(&c->ask.arena, "%s: %.*s", counts_text(c),
                                   (int)strcspn(message, "\n"), message);
    }
    if (c->pre)
        return c->name ? "ok: the node is running, and this configuration is valid for it"
                       : "ok: a node can start here";
    return gs_arena_printf(&c->ask.arena, "ok: node %s is ready, %u node%s alive", c->name,
                           c->members[ALIVE], c->members[ALIVE] == 1 ? " is" : "s are");
}

static void
write_json(struct check *c, const struct tree *list, struct gs_buf *out)
{
    struct json_out j = { out };
    json_obj(&j);
    json_kstr(&j, "result", result_of(c));
    json_kstr(&j, "summary", summary(c, list));
    admin_problems_json(&j, &c->problems);
    json_kstr(&j, "file", c->config ? c->config->file : c->options.file);
    json_kobj(&j, "node");
    json_kstr(&j, "socket", c->ask.socket);
    json_kstr(&j, "state", c->node);
    json_kstr(&j, "why", c->why.text[0] ? c->why.text : NULL);
    json_obj_end(&j);
    json_kobj(&j, "gossip");
    json_kstr(&j, "keys", c->keys);
    json_kstr(&j, "keys_file", c->keys ? c->keys_path : NULL);
    json_obj_end(&j);
    json_key(&j, "mesh");
    if (c->has_members) {
        json_obj(&j);
        json_kstr(&j, "standing", c->open ? "open" : "closed");
        for (unsigned i = 0; i < STATES; i++)
            json_ku64(&j, states[i], c->members[i]);
        json_kbool(&j, "twins", c->twins);
        json_obj_end(&j);
    } else {
        json_nil(&j);
    }
    json_key(&j, "check");
    json_raw(&j, gs_buf_slice(&c->list));
    json_obj_end(&j);
}

static bool
is_utf8(void)
{
    static const char *const names[] = { "LC_ALL", "LC_CTYPE", "LANG" };

    for (size_t i = 0; i < GS_COUNT(names); i++) {
        const char *locale = getenv(names[i]);

        if (locale && locale[0])
            return strcasestr(locale, "utf-8") || strcasestr(locale, "utf8");
    }
    return false;
}

void
cli_put_finding(struct gs_buf *out, const struct tree *line, struct gs_arena *arena)
{
    static const struct {
        const char *utf8, *ascii;
        int colour;
    } marks[] = {
        [CHECK_OK] = { "√", "[ok]", 32 },
        [CHECK_WARNING] = { "‼", "[!!]", 33 },
        [CHECK_ERROR] = { "×", "[XX]", 31 },
    };
    const char *hint = cli_hint(arena, tree_text(line, "hint"));
    enum check_result result = CHECK_WARNING;
    const char *mark;

    if (tree_is(line, "result", "ok"))
        result = CHECK_OK;
    else if (tree_is(line, "result", "error"))
        result = CHECK_ERROR;
    mark = is_utf8() ? marks[result].utf8 : marks[result].ascii;
    if (cli_colour(stdout))
        (void)gs_buf_printf(out, "\033[%dm%s\033[0m", marks[result].colour, mark);
    else
        (void)gs_buf_put_str(out, mark);
    (void)gs_buf_put_str(out, " ");
    cli_wrap(out, tree_text(line, "message"), is_utf8() ? 2 : 5);
    if (hint) /* not wrapped, so that a command can be copied */
        (void)gs_buf_printf(out, "    hint: %s\n", hint);
}

static bool
is_shown(const struct check *c, const struct tree *line, const char *group)
{
    bool has_problems = c->lines.errors + c->lines.warnings > 0;
    bool is_notable = tree_is(line, "name", "old-process") || tree_is(line, "name", "unserved") ||
                      (tree_is(line, "name", CHECK_CAPTURE_OFF) && has_problems);

    return tree_is(line, "group", group) &&
           (c->all || !tree_is(line, "result", "ok") || is_notable);
}

static void
write_group(struct check *c, const struct tree *list, const char *group, struct gs_buf *out)
{
    (void)gs_buf_printf(out, "%s\n%.*s\n", group, (int)strlen(group), "--------------------");
    for (size_t i = 0; i < list->count; i++) {
        if (is_shown(c, list->items[i], group))
            cli_put_finding(out, list->items[i], &c->ask.arena);
    }
    (void)gs_buf_put_str(out, "\n");
}

static void
write_text(struct check *c, const struct tree *list, struct gs_buf *out)
{
    bool healthy = c->lines.errors + c->lines.warnings == 0;

    for (size_t i = 0; i < list->count && !c->quiet; i++) {
        const char *group = tree_text(list->items[i], "group");
        size_t first = 0;

        while (first <= i && !is_shown(c, list->items[first], group))
            first++;
        if (first == i)
            write_group(c, list, group, out);
    }
    if (c->quiet)
        (void)gs_buf_printf(out, "%s\n", summary(c, list));
    else
        cli_wrap(out, healthy && !c->all ? summary(c, list) : counts_text(c), 0);
}

static void
print(struct check *c)
{
    struct tree *list = NULL;
    GS_BUF_LOCAL(out, OUTPUT_BYTES_MAX);

    if (tree_parse_json(gs_buf_slice(&c->list), NULL, &c->ask.arena, &list, &c->problems) !=
        GS_E_OK)
        GS_UNREACHABLE("our own JSON");
    if (c->format == CLI_JSON || c->format == CLI_YAML) {
        write_json(c, list, &out);
        cli_print_json(c->format, gs_buf_slice(&out));
    } else {
        write_text(c, list, &out);
        cli_print(gs_buf_slice(&out));
    }
}

/* ---- looking ---- */

static int
look(struct check *c)
{
    bool reached = true;

    gs_problems_init(&c->problems);
    gs_buf_init(&c->list, OUTPUT_BYTES_MAX);
    json_init(&c->j, &c->list);
    json_arr(&c->j);
    c->lines = (struct check_lines){ .j = &c->j };
    c->node = "not asked";
    c->name = c->keys = NULL;
    c->why.text[0] = '\0';
    c->has_members = false;
    c->is_viewer = is_viewer(c);
    if (!c->is_viewer)
        check_config(c);
    c->ask = (struct ask){ .socket = find_socket(c) };
    ask_open(&c->ask);
    c->deadline_ms = gs_clock_ns() / 1000000 + c->timeout_ms;
    if (c->pre || !c->ask.socket)
        put_file(c, NULL);
    if (c->pre) {
        if (c->config)
            check_machine(&c->lines, c->config, find_running(c));
    } else if (!c->ask.socket) {
        c->node = "unknown";
        check_put(&c->lines, "node", "reachable", CHECK_ERROR, "gossamer check --socket PATH",
                  "there is no default socket, because no home directory is known");
        reached = false;
    } else {
        if (c->config && !runs_as_root(c))
            check_machine_owners(&c->lines, c->config);
        reached = ask_all(c);
    }
    json_arr_end(&c->j);
    c->is_complete = reached && strcmp(c->node, "ready") == 0;
    if (!reached && c->lines.errors == 1)
        return CLI_UNREACHABLE;
    return c->lines.errors > 0 ? CLI_REFUSED : CLI_GOOD;
}

static void
forget(struct check *c)
{
    config_free(c->config);
    gs_problems_fini(&c->problems);
    gs_buf_fini(&c->list);
    (void)ask_close(&c->ask, CLI_GOOD);
}

/* Runs the checks once. With --wait, it repeats them until there is no error or the time is up. */
static int
look_until_good(struct check *c)
{
    const struct timespec pause = { .tv_nsec = AGAIN_MS * 1000000 };
    uint64_t until_ns = gs_clock_ns() + c->wait_ms * 1000000;
    int code = look(c);

    while (code != CLI_GOOD && c->wait_ms > 0) {
        if (gs_clock_ns() >= until_ns)
            return CLI_TIMEOUT;
        (void)nanosleep(&pause, NULL);
        forget(c);
        code = look(c);
    }
    return code;
}

/* Posts the queued messages. One that fails stays for the next time, unless it is itself
 * refused. */
static void
post_queue(const struct check *c, struct watch *w)
{
    while (w->queue.count > 0) {
        struct gs_why why;
        gs_err e =
            c->webhook_file ? webhook_post(c->webhook_file, w->queue.items[0], &why) : GS_E_OK;

        if (e != GS_E_OK)
            (void)cli_fail(CLI_REFUSED, NULL, "cannot post to the URL in %s: %s", c->webhook_file,
                           why.text);
        if (e != GS_E_OK && e != GS_E_INVALID)
            return;
        watch_drop_first(w);
    }
}

static void
on_stop(int signal GS_UNUSED)
{
    _exit(CLI_GOOD); /* the first process of a container would ignore the signal */
}

/* Repeats the checks until a signal comes, and reports what changes. */
static int
watch(struct check *c)
{
    uint64_t interval_ms = c->interval_ms ?: INTERVAL_MS;
    const struct timespec pause = { (time_t)(interval_ms / 1000),
                                    (long)(interval_ms % 1000) * 1000000 };
    struct watch w = { 0 };
    struct gs_why why;

    if (c->webhook_file && webhook_check(c->webhook_file, &why) != GS_E_OK)
        return cli_fail(CLI_REFUSED, NULL, "%s: %s", c->webhook_file, why.text);
    (void)signal(SIGTERM, on_stop);
    (void)signal(SIGINT, on_stop);
    (void)signal(SIGPIPE, SIG_IGN);
    for (;; (void)nanosleep(&pause, NULL)) {
        const struct tree *list;
        size_t added;

        (void)look(c);
        list = tree_parse_response(gs_buf_slice(&c->list), &c->ask.arena);
        added = list ? watch_update(&w, list, c->is_complete) : 0;
        for (size_t i = w.queue.count - GS_MIN(added, w.queue.count); i < w.queue.count; i++)
            (void)printf("%s %s\n",
                         list_time_text(&c->ask.arena, (double)time(NULL), LIST_DATE_TIME),
                         w.queue.items[i]);
        forget(c);
        if (fflush(stdout) != 0 && !c->webhook_file)
            break;
        post_queue(c, &w);
    }
    watch_fini(&w);
    return CLI_REFUSED;
}

static struct check given = { .timeout_ms = TIMEOUT_MS };

static const struct cli_option options[] = {
    CLI_CONFIG_OPTIONS(given.options),
    { 0, "pre", CLI_SWITCH, &given.pre, NULL, "check whether a node can start here" },
    { 0, "wait", CLI_VALUE, &given.wait_ms, "TIME", "wait until there is no error",
      CLI_DURATION(1, WAIT_MS_MAX) },
    { 0, "timeout", CLI_VALUE, &given.timeout_ms, "TIME",
      "limit for the node's response (default: 5s)", CLI_DURATION(1, WAIT_MS_MAX) },
    { 'a', "all", CLI_SWITCH, &given.all, NULL, "also print the checks that passed" },
    { 'q', "quiet", CLI_SWITCH, &given.quiet, NULL, "print one line, for monitoring" },
    { 'w', "watch", CLI_SWITCH, &given.watches, NULL,
      "keep checking, and print each problem when it appears and ends" },
    { 0, "webhook-file", CLI_TEXT, &given.webhook_file, "FILE",
      "with --watch, also post those to the URL in this file" },
    { 0, "interval", CLI_VALUE, &given.interval_ms, "TIME",
      "with --watch, the time between checks (default: 10s)", CLI_DURATION(1, WAIT_MS_MAX) },
    CLI_SOCKET_OPTION(given.socket),
    CLI_FORMAT_OPTION(given.format),
};

static int
run(struct invocation *in GS_UNUSED)
{
    int code;

    if (given.all && given.quiet)
        return cli_refuse_both("check", "--all", "--quiet");
    if (!given.watches && (given.webhook_file || given.interval_ms > 0))
        return cli_fail(CLI_USAGE, "add --watch", "check: --%s has no effect without --watch",
                        given.webhook_file ? "webhook-file" : "interval");
    if (given.watches &&
        (given.pre || given.all || given.quiet || given.wait_ms > 0 || given.format != CLI_TABLE))
        return cli_refuse_both("check", "--watch", "--pre, --all, --quiet, --wait or -o");
    if (given.watches)
        return watch(&given);
    code = look_until_good(&given);
    print(&given);
    forget(&given);
    return code;
}

const struct command cmd_check = {
    .name = "check",
    .summary = "find problems of the configuration, the node and the mesh",
    .help = "Check the configuration, the node and the mesh. Each problem comes with a command\n"
            "to type next. Without problems, the output is one line.\n\n"
            "It is an error if a route has no healthy endpoint, or if requests are failing on any\n"
            "node: at least 3 in the last minute, and 5 % in the last 10 to 20 seconds.\n\n"
            "--webhook-file posts JSON that Slack's incoming webhooks accept. A problem has ended\n"
            "once three checks in a row have not found it.\n\n"
            "Exit status: 0 if there is no error, 1 if there is one, 3 if the only error is that\n"
            "the node cannot be reached, 4 if errors remain after --wait. Warnings exit with 0.",
    .example = "gossamer check --wait 30s",
    CLI_OPTIONS(options),
    .shared = CLI_NEITHER,
    .run = run,
};
