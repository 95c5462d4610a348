/* changes.c - plays the operator. It draws the configuration of each node and the policy of each
 * service, and later draws parts of them again while requests are in flight. */
#include <stdlib.h>

#include "tests/sim/generator/generator.h"
#include "tests/sim/node/operator.h"
#include "tests/sim/node/process.h"
#include "tests/sim/node/whole.h"

#define OBJECTS_MAX 128
#define CALLERS_EVERY 6 /* changes; so that previews have calls before them and after them */
#define SECURITY "security.istio.io"
#define CONFIGURED 4 /* s1 to s4 are in the configuration */

struct object {
    const struct rule *rule;
    unsigned service;
    struct gs_buf text; /* empty: there is no such object now */
    uint64_t since_ns;  /* all nodes have used this text since then */
};

static struct object objects[OBJECTS_MAX];
static unsigned object_count;

/* The numbers of the changes that have last drawn each part of a node's configuration. Part 0 has
 * the settings, and the others are services. */
static uint64_t versions[NODES][CONFIGURED + 1];
/* The kinds HOLDER and HELD are those of a shared service, on the nodes with and without its
 * keys. */
static enum kind { ABSENT, IN_MESH, EXTERNAL, HOLDER, HELD } kinds[NODES][CONFIGURED + 1];
static uint64_t kind_since_ns[NODES][CONFIGURED + 1];
static bool has_ignored_tokens; /* a node has had metrics.llm: false */

/* Records evidence for the open calls to a service (0: to any) from a node (NODES: from any). */
static void
note_open_calls(unsigned node, unsigned service, const char *text)
{
    for (uint64_t id = 1; id <= run.outcome->calls; id++) {
        struct request *r = request_find(id);

        if (!r->is_over && (node == NODES || r->node == node) &&
            (!service || r->service == service))
            request_observe(r, gs_slice_str(text));
    }
}

/* ---- configuration ---- */

static void
draw_part(const char *rule, unsigned node, unsigned part, uint64_t version, struct gs_buf *out)
{
    struct draw d = run_draw(rule, version * 16 + part);
    struct gs_buf subject = BUFFER;

    (void)gs_buf_printf(&subject, "s%u n%u%s", part, node,
                        kinds[node][part] == HOLDER ? " shared" : "");
    for (unsigned other = 1; other <= CONFIGURED; other++) {
        if (kinds[node][other] < EXTERNAL)
            (void)gs_buf_printf(&subject, " inner%u", other);
    }
    d.subject = gs_buf_slice(&subject);
    draw_set(&d, "s", "%u", part);
    draw_set(&d, "n", "%u", node);
    draw_set(&d, "ip", "10.0.0.%u", node + 1);
    grammar_draw(rule, &d, out);
    gs_buf_fini(&subject);
}

/* Appends the list of the services of one kind. Its key is also the name of their rule. */
static void
put_services(const char *rule, enum kind kind, unsigned node, struct gs_buf *out)
{
    (void)gs_buf_printf(out, "\n%s: [", rule);
    for (unsigned s = 1; s <= CONFIGURED; s++) {
        if ((kinds[node][s] == HOLDER ? EXTERNAL : kinds[node][s]) != kind)
            continue;
        (void)gs_buf_put_str(out, "\n  ");
        draw_part(rule, node, s, versions[node][s], out);
    }
    (void)gs_buf_put_str(out, "]");
}

void
changes_draw_config(unsigned node, struct gs_buf *out)
{
    for (unsigned s = 1; s <= CONFIGURED; s++) {
        uint64_t version = run_has("kind_changes") ? versions[node][s] : 0;
        enum kind kind = s == 4 ? IN_MESH : run_number("kind", version * 16 + s);
        uint64_t holders = kind == EXTERNAL ? run_number("holders", version * 16 + s) : 0;

        if (holders != 0)
            kind = holders >> node & 1 ? HOLDER : HELD;
        if (kinds[node][s] != kind) {
            note_open_calls(node, s, "[its service changed its kind]");
            kind_since_ns[node][s] = machines.now_ns + MS; /* when the node has read the file */
        }
        kinds[node][s] = kind;
    }
    draw_part("fixed", node, 0, 0, out);
    draw_part("settings", node, 0, versions[node][0], out);
    put_services("services", IN_MESH, node, out);
    put_services("external", EXTERNAL, node, out);
}

/* Each target has a key of its own, which names the target. */
static void
put_key_file(struct machine *m, const char *prefix, unsigned target)
{
    char path[32], line[64];

    (void)snprintf(path, sizeof(path), "/etc/%s%u", prefix, target);
    (void)snprintf(line, sizeof(line), "%s: secret-key-of-%s%u\n",
                   target % 10 == 6 ? "x-functions-key" : "x-api-key", prefix, target);
    disk_put(m, path, gs_slice_str(line));
}

void
changes_put_config(const struct node *n, struct gs_buf *out)
{
    unsigned node = n->machine->index;

    for (unsigned s = 1; s <= CONFIGURED; s++) {
        put_key_file(n->machine, "s", s);
        for (unsigned port = 9004 + 10 * s; port <= 9006 + 10 * s; port++)
            put_key_file(n->machine, "", port);
    }
    changes_draw_config(node, out);
    previews_on_config(gs_buf_cstr(out));
    has_ignored_tokens |= strstr(out->ptr, "llm: false") != NULL;
    run.buffer_mb = number_after(gs_buf_cstr(out), "buffer_mb: ");
    run_trace(gs_buf_slice(out), "the configuration of n%u", node);
}

/* Only n0 is sure to have an instance of each service in the mesh. */
bool
changes_have_kept_service(const struct request *r)
{
    if (r->service > CONFIGURED)
        return changes_have_kept(r->service, "kind: ServiceEntry", r->started_ns);
    return kind_since_ns[r->node][r->service] <= r->started_ns &&
           (kinds[r->node][r->service] == EXTERNAL || kinds[r->node][r->service] == HOLDER ||
            (kinds[r->node][r->service] == IN_MESH && r->node == 0));
}

bool
changes_use_holder(unsigned node, unsigned service)
{
    return service <= CONFIGURED && kinds[node][service] == HELD;
}

bool
changes_is_holder(unsigned node)
{
    return GS_ANY(s, CONFIGURED + 1, kinds[node][s] == HOLDER);
}

bool
changes_have_shared(unsigned service, uint64_t since_ns)
{
    return service <= CONFIGURED &&
           !GS_ANY(i, NODES, kinds[i][service] < HOLDER || kind_since_ns[i][service] > since_ns);
}

bool
changes_have_ignored_tokens(void)
{
    return has_ignored_tokens;
}

/* The nodes reload one after the other, so they disagree for a while. */
static void
reload(uint64_t number)
{
    unsigned part = (unsigned)run_number("reloaded_part", number);

    for (unsigned i = 0; i < NODES; i++) {
        struct node *n = &run.mesh->nodes[(number + i) % NODES];

        versions[n->machine->index][part] = number;
        note_open_calls(n->machine->index, part, "[its node reloaded]");
        node_publish(n);
        mesh_run(run.mesh, run_number("reload_pause_ms", number * NODES + i) * MS);
        if (process_reload_error(n->process)[0])
            run_fail(ORACLE_GRAMMAR, "a reload failed: %s", process_reload_error(n->process));
    }
}

/* ---- policy ---- */

void
changes_draw_object(const struct rule *r, unsigned service, uint64_t version, struct gs_buf *out)
{
    char name[3] = { 's', (char)('0' + service) };
    struct draw d = run_draw(r->name.ptr, version * 16 + service);

    d.subject = gs_slice_str(name);
    draw_set(&d, "s", "%u", service);
    grammar_draw(r->name.ptr, &d, out);
}

/* Each site has a policy of its own, so the operator makes each change in both. Returns true if all
 * nodes have confirmed it. */
static bool
post(const char *path, struct gs_buf *text)
{
    bool is_confirmed = true;

    run_trace(gs_buf_slice(text), "%s", path);
    for (unsigned node = 0; node < (run_has("sites") ? NODES : 1); node += 2) {
        struct apply a = { NULL };

        operator_post(&a, &run.mesh->nodes[node], path, gs_buf_cstr(text));
        mesh_until(run.mesh, a.over);
        /* A rollout needs healthy instances of both versions, which the grammar cannot know. */
        if (a.status != 200 && strstr(text->ptr, "kind: Rollout"))
            run_trace(gs_slice_str(strchr(operator_response(), '{')), "%s fails", path);
        else if (a.status != 200)
            run_fail(ORACLE_GRAMMAR, "%s: %s", path, strchr(operator_response(), '{') ?: "");
        is_confirmed &= a.status == 200 && a.confirmed == a.asked;
        if (strstr(text->ptr, SECURITY))
            previews_add(operator_response());
    }
    previews_after(is_confirmed ? machines.now_ns : 0);
    return is_confirmed;
}

static bool
may_select_others(struct gs_buf *text)
{
    return text->len > 0 && !strstr(gs_buf_cstr(text), "targetRef");
}

static void
replace(struct object *o, uint64_t number)
{
    struct gs_buf text = BUFFER;

    changes_draw_object(o->rule, o->service, number, &text);
    if (!gs_slice_eq(gs_buf_slice(&text), gs_buf_slice(&o->text))) {
        o->since_ns = UINT64_MAX;
        note_open_calls(NODES, o->service, "[its policy changed]");
        if (strstr(gs_buf_cstr(&text), SECURITY) || strstr(gs_buf_cstr(&o->text), SECURITY))
            previews_before(may_select_others(&text) || may_select_others(&o->text) ? 0
                                                                                    : o->service,
                            o->text.len == 0 && text.len > 0 ? text.ptr : NULL);
        if (text.len == 0)
            (void)post("/api/v1/delete?force=true", &o->text);
        else if (post("/api/v1/apply?force=true", &text))
            o->since_ns = machines.now_ns;
    }
    gs_buf_fini(&o->text);
    o->text = text;
}

void
changes_apply_all(void)
{
    for (const struct rule *r = grammar.rules; r < grammar.rules + grammar.rule_count; r++) {
        for (unsigned s = 1; s < SERVICES && gs_slice_starts(r->name, GS_SLICE("object_")); s++) {
            GS_ASSERT(object_count < OBJECTS_MAX);
            objects[object_count] = (struct object){ r, s, BUFFER };
            replace(&objects[object_count++], 0);
        }
    }
}

bool
changes_have_kept(unsigned service, const char *word, uint64_t since_ns)
{
    for (const struct object *o = objects; o < objects + object_count; o++) {
        if (o->service == service && o->since_ns <= since_ns &&
            text_find(gs_buf_slice(&o->text), gs_slice_str(word)))
            return true;
    }
    return false;
}

static struct object *
find_object(const char *rule, unsigned service)
{
    struct object *o = objects;

    while (o < objects + object_count &&
           (o->service != service || !gs_slice_eq(o->rule->name, gs_slice_str(rule))))
        o++;
    GS_ASSERT(o < objects + object_count);
    return o;
}

void
changes_make(uint64_t number)
{
    struct draw d = run_draw("change", number);
    struct gs_buf what = BUFFER;

    grammar_draw("change", &d, &what);
    if (strcmp(gs_buf_cstr(&what), "reload") == 0)
        reload(number);
    else if (strcmp(what.ptr, "policy") == 0)
        replace(&objects[d.key % object_count], number);
    else if (strcmp(what.ptr, "server") == 0)
        servers_change(number);
    else
        judge_report(gs_slice_str(operator_get(&run.mesh->nodes[d.key % NODES], OPEN_REQUESTS)));
    if (number % CALLERS_EVERY == 0 && run_has("applies"))
        replace(find_object("object_callers", 1 + (unsigned)(d.key % 3)), number);
    gs_buf_fini(&what);
}
