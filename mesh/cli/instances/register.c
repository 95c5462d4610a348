/* register.c - the commands `gossamer register` and `deregister`. Units of systemd call them while
 * they start and stop, so they must not fail just because the node is down. They ask the node's
 * API, and if the node does not respond, they change its registration files themselves. */
#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/file.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/label.h>
#include <gossamer/limits/api.h>

#include "mesh/cli/command.h"
#include "mesh/node/host/registration.h"

#define WAIT_MS 60000 /* less than the 90 s that systemd allows for a start or a stop */
/* With --close, the command waits this much longer than its timeout. That is enough for the node to
 * close the instance's connections, even if it reloads just then. */
#define CLOSE_MS 10000
#define RETRY_US 50000

struct instance {
    struct ask *ask;
    const char *command;
    const char *service, *address, *ns, *protocol, *health, *cgroup, *account, *when_unhealthy;
    const char *models;
    uint32_t slots; /* 0: not given */
    bool is_exported;
    uint32_t port, uid;    /* If they are not given, `port` is 0 and `uid` is CONFIG_UINT_NONE. */
    uint32_t listener_uid; /* CONFIG_UINT_NONE: not given */
    uint32_t health_port;  /* 0: not given */
    struct cli_texts labels, health_statuses;
    uint64_t timeout_ms;
    bool no_wait, closes;
    /* A node that is stopping responds with 503, and the request is then repeated. This is the last
     * such response that had warnings, or NULL. They are printed if no node takes the request. */
    const struct tree *last_refusal;
};

/* clang-format off */
#define SHARED_OPTIONS(i)                                                                          \
    { 'n', "namespace", CLI_TEXT, &(i).ns, "NS", "namespace (default: that of the node)" },        \
    { 0, "no-wait", CLI_SWITCH, &(i).no_wait, NULL, "return as soon as it is saved" },             \
    { 0, "timeout", CLI_VALUE, &(i).timeout_ms, "TIME", "how long to wait (60s)",                  \
      CLI_DURATION(1, 86400000) }
/* clang-format on */

/* ---- the request ---- */

static void
put_serving(const struct instance *in, struct json_out *j)
{
    struct gs_slice rest = gs_slice_str(in->models), name;

    if (in->slots > 0)
        json_ku64(j, "slots", in->slots);
    if (!in->models)
        return;
    json_karr(j, "models");
    while (gs_slice_cut(&rest, ',', &name))
        json_slice(j, gs_slice_trim(name));
    json_arr_end(j);
}

static void
put_instance(struct instance *in, struct json_out *j)
{
    json_obj(j);
    json_kstr(j, "address", in->address);
    json_kobj(j, "labels");
    for (size_t i = 0; i < in->labels.count; i++) {
        const char *label = in->labels.items[i], *value = strchr(label, '=');

        json_kstr(j, gs_arena_strdup(&in->ask->arena, gs_slice(label, (size_t)(value - label))),
                  value + 1);
    }
    json_obj_end(j);
    put_serving(in, j);
    json_kobj(j, "health");
    if (in->health && in->health[0] == '/')
        json_kstr(j, "http", in->health);
    else if (in->health && strncmp(in->health, "grpc", 4) == 0)
        json_kstr(j, "grpc", in->health[4] ? in->health + 5 : "true");
    else if (in->health && strcmp(in->health, "off") == 0)
        json_kbool(j, "enabled", false);
    if (in->health_statuses.count > 0) {
        json_karr(j, "status");
        for (size_t i = 0; i < in->health_statuses.count; i++)
            json_str(j, in->health_statuses.items[i]);
        json_arr_end(j);
    }
    if (in->health_port != 0)
        json_ku64(j, "port", in->health_port);
    json_obj_end(j);
    json_obj_end(j);
}

/* The cgroup of the systemd unit that runs this command in its ExecStartPost=, or NULL. Such a
 * command is recognized by MAINPID in its environment. */
static const char *
own_unit(struct gs_arena *a)
{
    const char *line = NULL, *end, *unit = NULL;
    GS_BUF_LOCAL(text, 65536);

    if (config_env(environ, "MAINPID") &&
        gs_file_read("/proc/self/cgroup", GS_FILE_ANY, &text, NULL) == GS_E_OK)
        line = strstr(gs_buf_cstr(&text), "0::/");
    if (line && ((end = strstr(line, ".service\n")) || (end = strstr(line, ".service/.control\n"))))
        unit = gs_arena_printf(a, "%.*s.service", (int)(end - line - 3), line + 3);
    return unit;
}

static void
put_listener(struct instance *in, struct json_out *j)
{
    const char *unit = in->address && !in->cgroup && in->uid == CONFIG_UINT_NONE
                           ? own_unit(&in->ask->arena)
                           : NULL;

    if (in->listener_uid != CONFIG_UINT_NONE)
        json_ku64(j, "listener_uid", in->listener_uid);
    else if (unit)
        json_kstr(j, "listener_cgroup", unit);
}

static void
put_body(struct instance *in, struct gs_buf *out)
{
    struct json_out j = { out };
    json_obj(&j);
    json_kstr(&j, "name", in->service);
    json_kstr_optional(&j, "namespace", in->ns);
    if (in->port != 0)
        json_ku64(&j, "port", in->port);
    json_kstr_optional(&j, "protocol", in->protocol);
    json_kstr_optional(&j, "when_unhealthy", in->when_unhealthy);
    if (in->is_exported)
        json_kbool(&j, "export", true);
    put_listener(in, &j);
    json_kobj(&j, "identity");
    json_kstr_optional(&j, "cgroup", in->cgroup);
    if (in->uid != CONFIG_UINT_NONE)
        json_ku64(&j, "uid", in->uid);
    json_kstr_optional(&j, "service_account", in->account);
    json_obj_end(&j);
    json_karr(&j, "instances");
    if (in->address)
        put_instance(in, &j);
    json_arr_end(&j);
    json_obj_end(&j);
}

/* ---- a node that does not respond ---- */

/* If this process is root, switches to the user who controls `path`. The reason is that the node's
 * user could replace its files and folders with links, and root must not follow such links with its
 * own privileges. Whoever owns a folder controls all paths through it. So this function walks along
 * the path and takes the last owner who is not root. The walk stops at a link that such a user
 * owns. Returns false if the path is missing, or if the switch has failed. */
static bool
become_owner_of(struct gs_arena *a, const char *path)
{
    struct stat st, root, owner = { .st_uid = 0 };
    size_t len = strlen(path);

    /* In a user namespace, the machine's root has an id other than 0. The owner of / shows
     * which. */
    if (stat("/", &root) != 0)
        return false;
    for (size_t end = 1; end <= len && !S_ISLNK(owner.st_mode); end++) {
        if (end != len && path[end] != '/')
            continue;
        if (lstat(gs_arena_strdup(a, gs_slice(path, end)), &st) == 0 && st.st_uid != 0 &&
            st.st_uid != root.st_uid)
            owner = st;
    }
    if (geteuid() == 0 && owner.st_uid != 0) {
        if (setgroups(0, NULL) != 0 || setegid(owner.st_gid) != 0 || seteuid(owner.st_uid) != 0)
            return false;
    }
    return lstat(path, &st) == 0;
}

/* Finds the state_dir and the namespace of a node that does not respond. They come from the file
 * that the node has written beside its socket (REGISTRATION_NOTE), or from the system's
 * configuration file. Returns false if no node is known to use this socket. */
static bool
find_node(struct ask *a, struct config *node)
{
    const char *file = gs_arena_printf(&a->arena, "%s" REGISTRATION_NOTE, a->socket);
    const char *system = cli_config_peek(CONFIG_SYSTEM_FILE, "admin.socket", &a->arena);
    const char *slash, *folder;

    if (strcmp(a->socket, system ? system : CONFIG_SYSTEM_SOCKET) == 0 && access(file, F_OK) != 0)
        /* The node has stopped, and systemd has removed the note file beside its socket. Read the
         * system's configuration file instead. */
        file = CONFIG_SYSTEM_FILE;
    slash = strrchr(file, '/');
    /* Become the folder's owner before looking at the file, because that user could replace the
     * file after it was examined. */
    folder = gs_arena_printf(&a->arena, "%.*s.", slash ? (int)(slash + 1 - file) : 0, file);
    if (!become_owner_of(&a->arena, folder) || !become_owner_of(&a->arena, file) ||
        eaccess(file, R_OK) != 0)
        return false;
    node->state_dir = cli_config_peek(file, "state_dir", &a->arena);
    node->state_dir = node->state_dir ? node->state_dir : CONFIG_SYSTEM_STATE;
    node->ns = cli_config_peek(file, "namespace", &a->arena);
    node->ns = node->ns ? node->ns : "default";
    folder = gs_arena_printf(&a->arena, "%s/.", node->state_dir);
    return name_is_label(gs_slice_str(node->ns)) &&
           (become_owner_of(&a->arena, folder) || errno == ENOENT || geteuid() != 0);
}

static gs_err
change_files(struct instance *in, const struct config *node, const struct config_service *s,
             struct gs_slice body, struct gs_why *why)
{
    struct gs_arena *a = &in->ask->arena;
    const char *dir = gs_arena_printf(a, "%s/" REGISTRATION_DIR, node->state_dir);
    struct gs_addr address = in->address ? s->instances.items->at.address : (struct gs_addr){ 0 };

    if (strcmp(in->command, "register") == 0)
        return registration_save(
            dir, registration_name(a, s->ns, s->name, &address, (uint16_t)s->port), body, why);
    if (eaccess(dir, R_OK) != 0 && gs_file_exists(dir))
        return gs_refuse(why, GS_E_DENIED, "cannot read %s", dir);
    return registration_delete(
        dir, registration_name(a, s->ns, s->name, &address, (uint16_t)in->port), why);
}

static void
print_saved(struct instance *in, const struct config_service *s, const char *reason)
{
    GS_BUF_LOCAL(out, 4096);

    (void)fprintf(
        stderr,
        "gossamer: warning: the node at %s %s; the change is saved, and takes effect when "
        "the node runs\n",
        in->ask->socket, reason);
    if (in->last_refusal)
        (void)ask_print_findings(in->last_refusal, "warnings", stderr);
    struct json_out j = { &out };
    json_obj(&j);
    json_kstr(&j, "service", s->name);
    json_kstr(&j, "namespace", s->ns);
    json_kstr_optional(&j, "address", in->address);
    json_kstr(&j, "state", "saved");
    json_obj_end(&j);
    in->ask->body = gs_buf_slice(&out);
    (void)ask_print_json(in->ask);
}

/* Changes the node's files directly, because the node could not be asked. e and failure are the
 * error of that attempt. Returns the exit code. */
static int
save_for_later(struct instance *in, struct gs_slice body, gs_err e, const struct gs_why *failure)
{
    struct config node = { .file = NULL }, *c = NULL;
    GS_PROBLEMS_LOCAL(problems);
    struct gs_why why;
    int code = CLI_GOOD;

    if (e == GS_E_DENIED || !find_node(in->ask, &node))
        return cli_unreachable(e, in->ask->socket, failure);
    if (config_load_services(&node, NULL, body, &c, &problems) != GS_E_OK)
        code = cli_fail(CLI_REFUSED, problems.items->hint, "%s: %s",
                        problems.items->field ? problems.items->field : in->command,
                        problems.items->message);
    else if (change_files(in, &node, c->services.items, body, &why) != GS_E_OK)
        code = cli_fail(CLI_UNREACHABLE, geteuid() != 0 ? cli_hint_root(&in->ask->arena) : NULL,
                        "the node does not respond, and the change cannot be saved: %s", why.text);
    else
        print_saved(in, c->services.items,
                    e == GS_E_NOT_FOUND ? "is not running" : "does not respond");
    config_free(c);
    return code;
}

/* ---- a node that runs ---- */

/* Sends the request to the node. A node that is stopping or reloading does not take it, so the
 * request is repeated until a new node process takes it, or until no node runs any more. In the
 * second case there is nothing left to wait for, because the instance's requests have ended with
 * the node. */
static gs_err
ask_until_taken(struct instance *in, struct gs_slice body, struct gs_why *why)
{
    struct ask *a = in->ask;
    uint64_t now_ms = gs_clock_ns() / 1000000, end_ms = now_ms + in->timeout_ms;
    uint64_t extra_ms = in->closes ? CLOSE_MS : 0;

    for (; now_ms < end_ms + extra_ms; now_ms = gs_clock_ns() / 1000000) {
        unsigned long long wait_ms = in->no_wait || now_ms > end_ms ? 0 : end_ms - now_ms;
        /* A short request comes first, so that a frozen node is noticed without the long wait. */
        gs_err e = ask_try(a, "GET", "/live", GS_SLICE_NONE, ASK_MS, why);

        if (e == GS_E_OK)
            e = ask_try(a, "POST",
                        gs_arena_printf(&a->arena, "/api/v1/%s?wait=%llums%s", in->command, wait_ms,
                                        in->closes ? "&close=true" : ""),
                        body, wait_ms + extra_ms + ASK_MS, why);
        if (e == GS_E_OK ? a->status != 503 : e != GS_E_IO && e != GS_E_MALFORMED)
            return e;
        if (e == GS_E_OK && tree_list(a->root, "warnings")->count > 0)
            in->last_refusal = a->root;
        (void)usleep(RETRY_US);
    }
    return gs_refuse(why, GS_E_TIMEOUT, "it is stopping or reloading");
}

static void
print_result(const struct ask *a)
{
    const char *address = tree_text(a->root, "address");

    (void)printf("%s/%s%s%s: %s", tree_text_or(a->root, "namespace", "-"),
                 tree_text_or(a->root, "service", "?"), address ? " at " : "",
                 address ? address : "", tree_text_or(a->root, "state", "?"));
    if (tree_number(a->root, "asked") > 0 && !tree_is(a->root, "state", "not registered"))
        (void)printf(", confirmed by %.0f of %.0f nodes in %.0f ms",
                     tree_number(a->root, "confirmed"), tree_number(a->root, "asked"),
                     tree_number(a->root, "ms"));
    (void)printf("\n");
    (void)fflush(stdout);
}

static int
send_change(struct instance *in)
{
    struct gs_why why = { "" };
    GS_BUF_LOCAL(body, ADMIN_BODY_MAX);
    int code;
    gs_err e;

    if (in->no_wait && in->timeout_ms > 0)
        return cli_refuse_both(in->command, "--timeout", "--no-wait");
    in->timeout_ms = in->timeout_ms > 0 ? in->timeout_ms : WAIT_MS;
    /* Without a socket, ask_get() prints the usual error and returns its exit code. */
    if (!in->ask->socket)
        return ask_get(in->ask, "/live");
    put_body(in, &body);
    e = ask_until_taken(in, gs_buf_slice(&body), &why);
    code = e == GS_E_OK ? ask_result(in->ask) : save_for_later(in, gs_buf_slice(&body), e, &why);
    if (code == CLI_GO_ON && !ask_print_json(in->ask)) {
        print_result(in->ask);
        (void)ask_print_findings(in->ask->root, "warnings", stderr);
    }
    return code;
}

/* ---- the commands ---- */

/* Sets *uid from a user's name or number, and does nothing if text is NULL. Returns false after
 * printing an error. */
static bool
find_user(const char *text, uint32_t *uid)
{
    const struct passwd *entry;
    uint64_t number;

    if (!text)
        return true;
    if (gs_slice_to_u64(gs_slice_str(text), &number) && number < CONFIG_UINT_NONE)
        *uid = (uint32_t)number;
    else if ((entry = getpwnam(text)))
        *uid = entry->pw_uid;
    else
        (void)cli_fail(CLI_USAGE, "write the name or the id of a user", "there is no user \"%s\"",
                       text);
    return *uid != CONFIG_UINT_NONE;
}

static int
check_options(const struct instance *in)
{
    const char *h = in->health;
    bool describes_instance = h || in->when_unhealthy || in->health_port != 0 ||
                              in->health_statuses.count > 0 || in->labels.count > 0 || in->models ||
                              in->slots > 0;
    bool names_caller = in->cgroup || in->uid != CONFIG_UINT_NONE;

    if (in->address && strstr(in->address, "://"))
        return cli_fail(CLI_USAGE,
                        gs_arena_printf(&in->ask->arena,
                                        "for an instance on this machine, write IP:PORT, such as "
                                        "127.0.0.1:8080. For a server outside the mesh, "
                                        "such as a model provider, add this to the node's "
                                        "configuration: external: [{ name: %s, targets: [URL] }]",
                                        in->service),
                        "register: ADDRESS cannot be a URL");
    for (size_t i = 0; i < in->labels.count; i++) {
        if (!strchr(in->labels.items[i], '='))
            return cli_fail(CLI_USAGE, "--label version=v2", "--label: \"%s\" is not NAME=VALUE",
                            in->labels.items[i]);
    }
    if (h && h[0] != '/' && !gs_slice_among(gs_slice_str(h), "tcp grpc off") &&
        strncmp(h, "grpc:", 5) != 0)
        return cli_fail(CLI_USAGE, "--health /healthz",
                        "--health: \"%s\" is not a path, grpc, grpc:NAME, tcp or off", h);
    if (!in->address && (describes_instance || !names_caller))
        return cli_fail(CLI_USAGE,
                        "add the address of the instance; a caller that serves nothing takes only "
                        "--cgroup or --uid",
                        "register: ADDRESS is missing");
    return CLI_GO_ON;
}

static struct instance given = { .uid = CONFIG_UINT_NONE, .listener_uid = CONFIG_UINT_NONE };
static const char *given_user, *given_listener;

static int
run(struct invocation *in)
{
    int code;

    given.ask = &in->ask;
    given.command = in->command->name;
    given.service = in->operands[0];
    given.address = in->operands[1];
    if (!find_user(given_user, &given.uid) || !find_user(given_listener, &given.listener_uid))
        return CLI_USAGE;
    code = strcmp(given.command, "register") == 0 ? check_options(&given) : CLI_GO_ON;
    return code == CLI_GO_ON ? send_change(&given) : code;
}

static const struct cli_option register_options[] = {
    { 0, "port", CLI_VALUE, &given.port, "PORT", "port that callers use (80)",
      CLI_NUMBER(1, 65535) },
    { 0, "protocol", CLI_TEXT, &given.protocol, "P", "http (default), http2, grpc, tcp or auto" },
    { 0, "label", CLI_TEXTS, &given.labels, "NAME=VALUE", "a label, such as version=v2" },
    { 0, "health", CLI_TEXT, &given.health, "CHECK",
      "an HTTP path, grpc, grpc:NAME, tcp (default) or off" },
    { 0, "health-port", CLI_VALUE, &given.health_port, "PORT",
      "port for the check (that of ADDRESS)", CLI_NUMBER(1, 65535) },
    { 0, "health-status", CLI_TEXTS, &given.health_statuses, "N",
      "a status that passes; repeatable (200 to 399)" },
    { 0, "when-unhealthy", CLI_TEXT, &given.when_unhealthy, "WHAT",
      "avoid it (default), refuse new connections, close all" },
    { 0, "models", CLI_TEXT, &given.models, "A,B", "its models, or auto to read them from it" },
    { 0, "slots", CLI_VALUE, &given.slots, "N", "most requests that it works on at once",
      CLI_NUMBER(1, 65535) },
    { 0, "export", CLI_SWITCH, &given.is_exported, NULL, "share the service with other sites" },
    { 0, "cgroup", CLI_TEXT, &given.cgroup, "UNIT",
      "unit or cgroup path whose calls are this service's" },
    { 0, "uid", CLI_TEXT, &given_user, "USER", "user whose calls are this service's" },
    { 0, "service-account", CLI_TEXT, &given.account, "NAME", "name in its certificate (SERVICE)" },
    { 0, "listener-uid", CLI_TEXT, &given_listener, "USER",
      "user who may listen on ADDRESS (default: the first)" },
    SHARED_OPTIONS(given),
};

const struct command cmd_register = {
    .name = "register",
    .summary = "add an instance of a service on this node; deregister reverses it",
    .help = "Add an instance that listens on ADDRESS, such as 127.0.0.1:8080, to this node. The\n"
            "command returns when the instance is healthy and all nodes use it. The instance\n"
            "stays until gossamer deregister, also over restarts. Repeating it is safe.\n\n"
            "Without ADDRESS, give a name to a caller that serves nothing, such as a cron job.\n\n"
            "If the node is stopped or another node does not respond, it warns and exits with 0.\n"
            "If the instance is not healthy in time, it exits with 4. In a unit, write:\n"
            "  ExecStartPost=+/usr/bin/gossamer register web 127.0.0.1:8080 --health /healthz",
    .example = "gossamer register web 127.0.0.1:8080 --label version=v2",
    .operands = { "SERVICE [ADDRESS]", 1, 2 },
    CLI_OPTIONS(register_options),
    .run = run,
};

static const struct cli_option deregister_options[] = {
    { 0, "port", CLI_VALUE, &given.port, "PORT", "only for this port of the service",
      CLI_NUMBER(1, 65535) },
    { 0, "close", CLI_SWITCH, &given.closes, NULL,
      "end what is left after the timeout; with --no-wait, now" },
    SHARED_OPTIONS(given),
};

const struct command cmd_deregister = {
    .name = "deregister",
    .summary = "remove it, after its requests have ended",
    .help = "Undo gossamer register. The instance gets no new requests, and the command returns\n"
            "when its requests and connections have ended. Then it is safe to stop the instance.\n"
            "Repeating it is safe. Without ADDRESS, remove a caller that serves nothing.\n\n"
            "If the node is stopped or another node does not respond, it warns and exits with 0.\n"
            "If requests remain after the timeout, it exits with 4. With --close, it ends them\n"
            "instead, as the pools of database clients need. In a unit, write:\n"
            "  ExecStop=+/usr/bin/gossamer deregister web 127.0.0.1:8080",
    .example = "gossamer deregister web 127.0.0.1:8080",
    .operands = { "SERVICE [ADDRESS]", 1, 2 },
    CLI_OPTIONS(deregister_options),
    .run = run,
};
