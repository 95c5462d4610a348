/* month_security.c - draws what a team does with its security policy in a month, and judges the
 * prunings and the suggestions by what real requests get. Start reading at run_month().
 *
 * The oracles know nothing about the meaning of a policy. They send the same requests before and
 * after a change, and compare. */
#include "tests/sim/generator/month_security.h"

#include "mesh/model/config/json.h"
#include "tests/sim/node/operator.h"

#define STEPS 30
#define FILES_MAX 6
#define YAML_BYTES 60000
#define PICK(m, all) (all)[gs_rng_below(&(m)->rng, GS_COUNT(all))]

/* A key, and a token of the issuer "i" that it has signed. */
#define JWKS                                                                                       \
    "jwks: '{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"kid\":\"a\","                           \
    "\"x\":\"Z75vw0dQA-WO-8YBtli1RXNYHEWQuZL2xRQrx8YOEdM\","                                       \
    "\"y\":\"rBtuEis2m4xq8u925-FKDNbmjnP6JY6K146y99zUHPg\"}]}'"
#define TOKEN                                                                                      \
    "eyJhbGciOiJFUzI1NiIsImtpZCI6ImEifQ.eyJpc3MiOiJpIiwic3ViIjoiYW5uIn0.qEJiCfTsYVDpE4MMQ2rFlC6"   \
    "ASFO1ef_mnftyMqJfyCtFuTPFU1gPUTUTWR4TfQ9CauOkG960CoUERFmNZ3IFBg"
#define BEARER "authorization: Bearer " TOKEN "\r\n"

struct month_counts month_counts;

struct file {      /* in git */
    unsigned name; /* 0: there is no such file */
    const char *kind, *ns, *scope, *spec;
};

struct files {
    struct file all[FILES_MAX];
};

static struct month {
    struct files git;
    unsigned names; /* how many names files have had */
    bool uses[CALLERS][SERVICES];
    bool has_worked[CALLERS][SERVICES]; /* such a call was served in the last day */
} month;

static bool
one_in(struct mesh *m, uint64_t n)
{
    return gs_rng_below(&m->rng, n) == 0;
}

static struct node *
any_node(struct mesh *m)
{
    return &m->nodes[gs_rng_below(&m->rng, MONTH_NODES)];
}

static void GS_PRINTF(2, 3)
trace(const struct mesh *m, const char *fmt, ...)
{
    static char text[2 * YAML_BYTES];

    if (!m->setup.trace)
        return;
    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    (void)fprintf(m->setup.trace, "step: %s\n", text);
}

/* Returns false if the change is refused because it would open a service. */
static bool
apply_at_any_node(struct mesh *m, const char *path, const char *yaml)
{
    struct apply a = { NULL };

    operator_post(&a, any_node(m), path, yaml);
    mesh_until(m, a.over);
    trace(m, "%s\n%s\n%s", path, yaml, operator_response());
    if (a.status != 200 && !strstr(operator_response(), "GS0141"))
        mesh_fail(m, PATH_EXPECTED, "setup: %s", operator_response());
    return a.status == 200;
}

/* ---- the files ---- */

#define FROM(name) "from: [{ source: { serviceAccounts: [" name "] } }]"
#define LOGIN(issuer, more) "jwtRules: [{ issuer: " issuer ", " JWKS more " }]"
#define FILLS_USER ", outputClaimToHeaders: [{ header: x-user, claim: sub }]"

/* Other kinds refuse requests too. These two refuse the path /admin, which no program calls. The
 * budget does so because the first probe uses it up. */
static struct file
draw_refusal(struct mesh *m)
{
    if (one_in(m, 2))
        return (struct file){ month.names, "RateLimit", "default", "host: llm, scope: mesh, ",
                              "limits: [{ name: a, requests: 1, reset: monthly, "
                              "match: [{ uri: { prefix: /admin } }] }]" };
    return (struct file){ month.names, "VirtualService", "default", "hosts: [web], ",
                          "http: [{ match: [{ uri: { prefix: /admin } }], "
                          "directResponse: { status: 403 } }, "
                          "{ route: [{ destination: { host: web } }] }]" };
}

static const char *
group_of(const struct file *f)
{
    if (strcmp(f->kind, "RateLimit") == 0)
        return "gossamer.dev";
    return strcmp(f->kind, "VirtualService") == 0 ? "networking.istio.io" : "security.istio.io";
}

static struct file
draw_file(struct mesh *m)
{
    static const char *const authorizations[] = {
        "rules: [{ " FROM("default/ann") " }]",
        "rules: [{ " FROM("default/ann, default/bob") " }]",
        "rules: [{ to: [{ operation: { notPaths: [/admin] } }] }]",
        "rules: [{ from: [{ source: { requestPrincipals: ['*'] } }] }]",
        "rules: [{}]",
        "action: DENY, rules: [{ " FROM("default/bob") " }]",
        "action: DENY, rules: [{ to: [{ operation: { paths: [/admin] } }] }]",
        "action: AUDIT, rules: [{}]",
    };
    static const char *const logins[] = {
        LOGIN("i", ""),
        LOGIN("i", FILLS_USER),
        LOGIN("i", ", presence: REQUIRED"),
        LOGIN("i", ", presence: REQUIRED" FILLS_USER),
        LOGIN("staff", ""),
        LOGIN("staff", ", fromHeaders: [{ name: x-staff }]"),
    };
    static const char *const modes[] = { "mtls: { mode: STRICT }", "mtls: { mode: STRICT }",
                                         "mtls: { mode: PERMISSIVE }", "mtls: { mode: UNSET }" };
    static const char *const selectors[] = { "", "selector: { matchLabels: { version: v1 } }, ",
                                             "selector: { matchLabels: { app: web } }, " };
    static const char *const targets[] = {
        "targetRefs: [{ kind: Service, name: tools }], ",
        "targetRefs: [{ kind: Service, name: llm }], ",
        "targetRefs: [{ kind: Service, name: agent }, { kind: Service, name: web }], ",
    };
    struct file f = { ++month.names, .ns = "default", .scope = PICK(m, selectors) };
    uint64_t kind = gs_rng_below(&m->rng, 6);

    if (kind == 5)
        return draw_refusal(m);
    f.kind = kind < 2   ? "AuthorizationPolicy"
             : kind < 4 ? "RequestAuthentication"
                        : "PeerAuthentication";
    f.spec = kind < 2 ? PICK(m, authorizations) : kind < 4 ? PICK(m, logins) : PICK(m, modes);
    if (kind < 4 && one_in(m, 2))
        f.scope = PICK(m, targets);
    else if (!f.scope[0] && one_in(m, 2))
        f.ns = "istio-system";
    return f;
}

/* The Note is there because a set cannot be pruned to nothing. */
static bool
sync_files(struct mesh *m, const char *path)
{
    GS_BUF_LOCAL(yaml, YAML_BYTES);

    gs_buf_put_str(&yaml, "---\n{ apiVersion: gossamer.dev/v1, kind: Note, metadata: { name: a }, "
                          "spec: { text: a } }\n");
    GS_EACH(const struct file, f, month.git.all, FILES_MAX) {
        if (f->name != 0)
            gs_buf_printf(&yaml,
                          "---\n{ apiVersion: %s/v1, kind: %s, "
                          "metadata: { name: p%u, namespace: %s }, spec: { %s%s } }\n",
                          group_of(f), f->kind, f->name, f->ns, f->scope, f->spec);
    }
    return apply_at_any_node(m, path, gs_buf_cstr(&yaml));
}

#define SYNC "/api/v1/apply?applyset=git&prune=true"

static void
add_files(struct mesh *m)
{
    GS_EACH(struct file, f, month.git.all, FILES_MAX) {
        if (f->name == 0 && one_in(m, 2))
            *f = draw_file(m);
    }
    expect(m, sync_files(m, SYNC));
}

/* ---- the oracle "pruning" ---- */

static const struct month_request probes[] = {
    { "GET", "/", "x-user: forged\r\n" },
    { "GET", "/", "authorization: Bearer a.b.c\r\n" },
    { "GET", "/", "x-staff: a.b.c\r\n" BEARER },
    { "GET", "/", "x-user: forged\r\n" BEARER },
    { "GET", "/admin", BEARER },
};
static const enum month_caller probers[] = { ANN, BOB, PLAINTEXT };

struct openings {
    enum month_result of[SERVICES][GS_COUNT(probers)][GS_COUNT(probes)];
};

/* Sends all probes. If `before` is not NULL, none may get further than it did then. */
static struct openings
probe(struct mesh *m, const struct openings *before)
{
    struct openings now;

    for (enum month_service s = 0; s < SERVICES; s++) {
        for (size_t c = 0; c < GS_COUNT(probers); c++) {
            for (size_t p = 0; p < GS_COUNT(probes); p++) {
                now.of[s][c][p] = month_call(m, probers[c], s, probes[p]);
                if (before && now.of[s][c][p] > before->of[s][c][p])
                    mesh_fail(m, PATH_EXPECTED, "pruning: %s now %s %s with probe %zu",
                              month_callers[probers[c]],
                              before->of[s][c][p] == REFUSED ? "reaches" : "forges its user at",
                              month_services[s], p);
            }
        }
    }
    return now;
}

/* After a commit with new files, another one loses or renames some, maybe while a service has no
 * instance. If the sync is refused, the team reverts the commit, or forces it. */
static void
prune(struct mesh *m)
{
    enum month_service idle = (enum month_service)gs_rng_below(&m->rng, 3 * SERVICES);
    struct openings before;
    struct files former;
    bool is_accepted;

    add_files(m);
    before = probe(m, NULL);
    former = month.git;
    do {
        struct file *f = &PICK(m, month.git.all);

        f->name = f->name != 0 && one_in(m, 3) ? ++month.names : 0;
    } while (one_in(m, 2));
    if (idle < SERVICES)
        month_scale(m, idle, false);
    is_accepted = sync_files(m, SYNC);
    if (idle < SERVICES)
        month_scale(m, idle, true);
    month_counts.pruned += is_accepted && memcmp(&former, &month.git, sizeof(former)) != 0;
    month_counts.refused += !is_accepted;
    if (is_accepted)
        (void)probe(m, &before);
    else if (one_in(m, 2))
        month.git = former;
    else
        expect(m, sync_files(m, SYNC "&force=true"));
}

/* ---- the callers' programs ---- */

#define JSON "content-type: application/json\r\n" BEARER
#define RPC(method, params)                                                                        \
    "{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"" method "\",\"params\":{" params "}}"

/* The calls of a program to each service, as the SDKs of A2A and MCP make them. */
static const struct program_call {
    enum month_service to;
    enum {
        WORK,           /* all day */
        PROTOCOL_START, /* only around a restart, as every client of that protocol does */
        OWN_START,      /* the same, but no node could guess it */
    } when;
    struct month_request request;
} program_calls[] = {
    { AGENT, PROTOCOL_START, { "GET", "/.well-known/agent-card.json", BEARER } },
    { AGENT, WORK, { "POST", "/a2a", JSON "a2a-version: 1.0\r\n", RPC("SendMessage", "") } },
    { TOOLS, PROTOCOL_START, { "DELETE", "/mcp", BEARER } },
    { TOOLS, PROTOCOL_START, { "POST", "/mcp", JSON MCP_FIELDS, RPC("initialize", "") } },
    { TOOLS, PROTOCOL_START, { "GET", "/mcp", BEARER } },
    { TOOLS, WORK, { "POST", "/mcp", JSON MCP_FIELDS, RPC("tools/call", "\"name\":\"find\"") } },
    { WEB, OWN_START, { "GET", "/config", BEARER } },
    { WEB, WORK, { "PUT", "/orders", JSON, "{}" } },
    { LLM, OWN_START, { "GET", "/v1/files", BEARER } },
    { LLM, WORK, { "POST", "/v1/chat/completions", JSON, "{\"model\":\"m\"}" } },
};

struct served {
    bool is[CALLERS][GS_COUNT(program_calls)];
};

static struct served
run_programs(struct mesh *m, bool restarts)
{
    struct served served = { { { false } } };

    for (enum month_caller c = 0; c < CALLERS; c++) {
        for (size_t i = 0; i < GS_COUNT(program_calls); i++) {
            const struct program_call *p = &program_calls[i];

            if (!month.uses[c][p->to] || (p->when != WORK && !restarts))
                continue;
            served.is[c][i] = month_call(m, c, p->to, p->request) != REFUSED;
            month.has_worked[c][p->to] |= served.is[c][i] && p->when == WORK;
        }
    }
    return served;
}

static void
restart_callers(struct mesh *m)
{
    (void)run_programs(m, true);
}

static void
pass_a_day(struct mesh *m)
{
    month_pass_a_day(m);
    memset(month.has_worked, 0, sizeof(month.has_worked));
    (void)run_programs(m, false);
}

static void
replace_a_machine(struct mesh *m)
{
    struct node *n = any_node(m);

    month_replace(m, n, one_in(m, 3));
}

/* ---- the oracle "suggestion" ---- */

/* A note excuses a call if it names the missing records of the service's node, or the calls of this
 * caller to this service. That a caller has run for long excuses only what no node could guess. */
static bool
names_gap(const struct tree *notes, enum month_caller c, const struct program_call *p)
{
    GS_ARENA_LOCAL(a, 512);
    const char *node = gs_arena_printf(&a, "on node n%u,", month_host(p->to));
    const char *caller = gs_arena_printf(&a, "default/%s", month_callers[c]);
    const char *edge = gs_arena_printf(&a, "%s to default/%s:", caller, month_services[p->to]);

    GS_VEC_EACH_POINTER(const struct tree, note, notes) {
        bool names_start =
            gs_slice_contains(note->text, "restart them") && gs_slice_contains(note->text, caller);

        if (gs_slice_contains(note->text, node) || gs_slice_contains(note->text, edge) ||
            (names_start && p->when == OWN_START))
            return true;
    }
    return false;
}

/* A program that was locked out for the whole day is not among those that a suggestion must
 * allow. */
static void
judge_restart(struct mesh *m, const struct month *then, const struct served *before,
              const struct tree *notes)
{
    struct served after = run_programs(m, true);

    for (enum month_caller c = 0; c < CALLERS; c++) {
        for (size_t i = 0; i < GS_COUNT(program_calls); i++) {
            const struct program_call *p = &program_calls[i];

            if (!before->is[c][i] || !then->has_worked[c][p->to])
                continue;
            month_counts.calls_kept += after.is[c][i];
            month_counts.calls_excused += !after.is[c][i];
            if (!after.is[c][i] && !names_gap(notes, c, p))
                mesh_fail(m, PATH_EXPECTED, "suggestion: %s may no longer %s %s at %s",
                          month_callers[c], p->request.method, p->request.path,
                          month_services[p->to]);
        }
    }
}

#define ENFORCE "/api/v1/apply?applyset=least"

/* The team enforces the suggestion at once, in place of the last one. Sometimes it then gives up on
 * least privilege, so that the files alone protect the services again. */
static void
suggest(struct mesh *m)
{
    GS_ARENA_LOCAL(a, 4096);
    const char *json = strchr(operator_get(any_node(m), "/api/v1/authz/suggest"), '{');
    const struct tree *root = tree_from_json(gs_slice_str(json), &a);
    static char yaml[YAML_BYTES];
    struct month then = month;
    struct served before;

    trace(m, "%s", json);
    (void)snprintf(yaml, sizeof(yaml), "%s", tree_text_or(root, "suggestion", ""));
    if (!yaml[0])
        return;
    for (char *flag = yaml; (flag = strstr(flag, "\"true\""));)
        memcpy(flag, "\"0\"   ", 6);
    before = run_programs(m, true);
    if (!apply_at_any_node(m, ENFORCE "&prune=true", yaml))
        expect(m, apply_at_any_node(m, ENFORCE, yaml));
    month_counts.suggested++;
    judge_restart(m, &then, &before, tree_list(root, "notes"));
    if (!one_in(m, 3))
        expect(m, apply_at_any_node(m, ENFORCE "&prune=true&force=true",
                                    "---\n{ apiVersion: gossamer.dev/v1, kind: Note, "
                                    "metadata: { name: b }, spec: { text: b } }"));
}

/* ---- the month ---- */

static void
run_month(struct mesh *m)
{
    static const struct step {
        const char *name;
        void (*run)(struct mesh *m);
    } steps[] = {
        { "prune", prune },
        { "prune", prune },
        { "suggest", suggest },
        { "restart the callers", restart_callers },
        { "a day passes", pass_a_day },
        { "a day passes", pass_a_day },
        { "replace a machine", replace_a_machine },
    };

    month = (struct month){ .names = 0 };
    for (enum month_caller c = 0; c < CALLERS; c++) {
        for (enum month_service s = 0; s < SERVICES; s++)
            month.uses[c][s] = !one_in(m, 3);
    }
    month_start(m);
    restart_callers(m);
    for (unsigned i = 0; i < STEPS && !m->failed; i++) {
        const struct step *step = &PICK(m, steps);

        trace(m, "%s", step->name);
        step->run(m);
    }
    month_stop();
}

struct path_result
month_security_run(uint64_t seed, FILE *out)
{
    static const struct scenario_of_path scenario = {
        "month.security", run_month,
        .setup = { WHOLE, .nodes = MONTH_NODES, .instances = 1, .put_config = month_put_config }
    };

    return path_run(&(struct path_run){ .scenario = &scenario, .place = EVERYWHERE, .seed = seed },
                    out);
}
