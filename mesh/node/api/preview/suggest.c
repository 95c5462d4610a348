/* suggest.c - writes the least policy that allows the calls that were seen: one AuthorizationPolicy
 * for each service and a default deny for each namespace, as dry runs. Start reading at
 * on_gathered().
 *
 *     GET /api/v1/authz/suggest[?service=&namespace=&since=]
 *         {"suggestion": YAML, "notes": [TEXT], "objects": N, "since", "missing"}
 *
 * Each kind of call becomes a *permit*, such as "agent may call the tool search". permits.c
 * turns those into rules.
 *
 * The work grows with the product of the calls and the policy, and a limited node can choose its
 * calls. So it is spread over turns of the loop, and has deadlines. A service that misses them gets
 * no policy, because a part of one would lock out callers. */
#include <inttypes.h>

#include <gossamer/authz.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/label.h>
#include <gossamer/cluster.h>
#include <gossamer/limits/access.h>
#include <gossamer/limits/api.h>
#include <gossamer/stats.h>

#include "mesh/node/api/params.h"
#include "mesh/node/api/preview/permits.h"
#include "mesh/node/api/preview/present.h"
#include "mesh/node/api/preview/seen_calls.h"
#include "mesh/model/config/config.h"
#include "mesh/node/history/history.h"
#include "mesh/model/admin/effect.h"
#include "mesh/model/compile/build.h"
#include "mesh/model/records/endpoints.h"
#include "mesh/node/node.h"

#define NOTES_MAX 100
#define RESTRICTED_MAX 32  /* each call is tested against that many sets of rules */
#define NAME_BYTES_MAX 240 /* leaves room for a number in the 253 bytes of an object's name */
#define COMPILED_BYTES_MAX (64u << 20) /* of the rulesets that are built for one service */
#define NOTE_NAMES_BYTES 400           /* a longer list of names goes on in another note */
#define TURN_MS 20 /* after this time, a turn of the loop begins no further service */
/* This many decisions are made without a look at the clock, so that a busy machine does not void
 * the suggestion for a small service. */
#define STEPS_MIN 256

struct names { /* for a note; the texts are in the suggestion's arena */
    const char **items;
    size_t count, cap;
};

struct callee { /* a service with all its ports */
    struct gs_slice ns, name;
    bool has_tools; /* somebody has called a tool, a prompt or a resource of MCP there */
    GS_VEC(const struct seen_call *) calls;
};

struct suggestion {
    struct node *node;
    struct admin_call *call;
    struct seen_calls *seen;
    struct predictor predictor;
    GS_VEC(struct callee *) callees;
    struct gs_map by_name; /* the same, by "NS/NAME" */
    size_t next;           /* the first of them that is not done yet */
    struct gs_timer turn;
    uint64_t until_ns, service_until_ns; /* the deadlines for all services, and the current one */
    uint64_t steps;                      /* for the current service */
    struct names closed;                 /* the services that get a policy without a call */
    struct names unfinished;             /* the services that have missed a deadline */
    struct gs_map open_namespaces;       /* those with a service that is left open */
    struct gs_map callers;               /* those in the next two lists, by their names */
    struct names old_callers, undated_callers;
    struct gs_map listeners; /* those in the next list, by their names */
    struct names listening_callers;
    struct permits permits; /* of the current service */
    /* One of its endpoints for each set of ALLOW rules that apply to some of them. */
    GS_VEC(struct restricted {
        uint64_t id;
        struct seen_call at;
    })
    restricted;
    bool is_restricted_elsewhere; /* that is why add_permit() has failed */
    GS_VEC(const char *) notes;
    struct gs_map noted;
    size_t objects;
    struct gs_buf yaml;
    struct gs_arena arena;
};

static void GS_PRINTF(2, 3)
note(struct suggestion *s, const char *fmt, ...)
{
    char text[1024];
    struct gs_slice copy;

    GS_FORMAT_ARGS(text, sizeof(text), fmt);
    if (gs_map_find(&s->noted, gs_slice_str(text)))
        return;
    copy = gs_arena_copy(&s->arena, gs_slice_str(text));
    (void)gs_map_put(&s->noted, copy, s);
    if (s->notes.count < NOTES_MAX)
        *GS_VEC_PUSH(&s->notes) = copy.ptr;
}

static void
note_call(struct suggestion *s, const char *before, const struct seen_call *c, const char *after)
{
    GS_ARENA_LOCAL(a, 512);

    note(s, "%s %s to %.*s%s.", before, seen_calls_caller(s->seen, c, &a),
         GS_SLICE_FMT(c->texts[SEEN_SERVICE]), after);
}

/* Names all of them, in as many notes as that takes, and empties the list. */
static void
note_names(struct suggestion *s, const char *before, struct names *all)
{
    GS_BUF_LOCAL(text, 4096);

    for (size_t i = 0; i < all->count; i++) {
        (void)gs_buf_printf(&text, "%s%s", text.len > 0 ? ", " : "", all->items[i]);
        if (text.len > NOTE_NAMES_BYTES || i + 1 == all->count) {
            note(s, "%s: %s.", before, gs_buf_cstr(&text));
            gs_buf_clear(&text);
        }
    }
    gs_free(all->items);
    *all = (struct names){ NULL };
}

static const char *
service_text(struct suggestion *s, struct gs_slice ns, struct gs_slice name)
{
    return gs_arena_printf(&s->arena, "%.*s/%.*s", GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
}

/* Has the current service used up its time or its memory? Once that is so, it stays so. */
static bool
is_exhausted(struct suggestion *s)
{
    return (++s->steps > STEPS_MIN && gs_clock_ns() > s->service_until_ns) ||
           s->predictor.arena.total > COMPILED_BYTES_MAX;
}

/* ---- permits ---- */

/* Does a policy read this name as itself? With a "*", it would be a pattern. */
static bool
is_literal(struct gs_slice name)
{
    return name.len > 0 && stat_is_label(name) && gs_slice_find(name, '*') < 0;
}

static void
add_restricted(struct suggestion *s, const struct seen_call *at)
{
    uint64_t id = s->restricted.count <= RESTRICTED_MAX && !is_exhausted(s)
                      ? predict_admission_id(&s->predictor, at)
                      : 0;

    if (id != 0 && !GS_ANY(i, s->restricted.count, s->restricted.items[i].id == id))
        *GS_VEC_PUSH(&s->restricted) = (struct restricted){ id, *at };
}

/* Looks at the endpoints that were called, which may be gone by now, and at the present ones. */
static void
find_restricted(struct suggestion *s, const struct callee *to)
{
    s->restricted.count = 0;
    GS_VEC_EACH_POINTER(const struct seen_call, c, &to->calls)
        add_restricted(s, c);
    SNAPSHOT_EACH_SERVICE(v, snapshot_current(s->node->hub)) {
        if (!gs_slice_eq(v->name, to->name) || !gs_slice_eq(v->ns, to->ns))
            continue;
        GS_EACH(const struct endpoint, e, v->endpoints, v->endpoint_count) {
            struct seen_call at = present_place(e, &s->predictor.arena);

            add_restricted(s, &at);
        }
    }
}

/* The suggested policy applies to all instances of the service. But a policy with a selector may
 * keep the caller from some of them, such as a canary that only testers may call. */
static bool
is_admitted_everywhere(struct suggestion *s, struct seen_call c, enum predict_path path)
{
    if (s->restricted.count > RESTRICTED_MAX)
        return false;
    GS_VEC_EACH(const struct restricted, r, &s->restricted) {
        if (!gs_slice_eq(r->at.texts[SEEN_SERVICE], c.texts[SEEN_SERVICE]))
            continue;
        c = present_move(c, &r->at);
        if (is_exhausted(s) || !predict_is_admitted(&s->predictor, &c, path))
            return false;
    }
    return true;
}

/* Returns the length of "spiffe://DOMAIN/node/" if the caller is an unnamed process, or else 0. */
static size_t
node_prefix(const struct seen_call *c)
{
    struct gs_slice caller = c->texts[SEEN_CALLER];
    struct gs_slice prefix = gs_slice_head(caller, (size_t)(gs_slice_rfind(caller, '/') + 1));

    return gs_slice_ends(prefix, GS_SLICE("/node/")) && !gs_slice_contains(caller, "/sa/")
               ? prefix.len
               : 0;
}

/* ALLOW policies add up, so a new rule could open what the present ones keep closed, such as other
 * paths. So this adds the permit only if those policies admit every call that it stands for. */
static bool
add_permit(struct suggestion *s, const struct seen_call *c, enum shape shape, struct gs_slice value)
{
    enum predict_path path = shape == SHAPE_START ? PREDICT_START_PATH : PREDICT_ANY_PATH;
    struct seen_call widest = *c;
    struct endpoints_key service;

    /* Machines get replaced, so a rule names all nodes. No node has the name "*", so the present
     * policies admit this caller only if they admit all. */
    if (node_prefix(c) > 0)
        widest.texts[SEEN_CALLER] = GS_ARENA_SLICE(&s->predictor.arena, "%.*s*",
                                                   (int)node_prefix(c), c->texts[SEEN_CALLER].ptr);
    if (shape == SHAPE_ALL || shape == SHAPE_METHODS || shape == SHAPE_START)
        widest.texts[SEEN_BODY] = GS_SLICE(SEEN_MCP_UNREAD);
    if (shape == SHAPE_SESSION)
        widest.texts[SEEN_BODY] = GS_SLICE(SEEN_MCP_NAMELESS);
    if (shape == SHAPE_SESSION || shape == SHAPE_START)
        widest.texts[SEEN_METHOD] = value;
    if (!predict_is_admitted(&s->predictor, &widest, path) ||
        endpoints_key_parse(c->texts[SEEN_SERVICE], &service, NULL) != GS_E_OK)
        return false;
    if (!is_admitted_everywhere(s, widest, path)) {
        s->is_restricted_elsewhere = true;
        return false;
    }
    *GS_VEC_PUSH(&s->permits) =
        (struct permit){ service.port,
                         node_prefix(c) > 0 ? gs_arena_copy(&s->arena, seen_principal(&widest))
                                            : seen_principal(c),
                         shape, value };
    return true;
}

static void
note_narrow_start(struct suggestion *s, const struct seen_call *c)
{
    note_call(s, "Left to the present ALLOW policies, which may deny it: the next start of", c,
              ", where it reads an agent's card or opens a session");
}

/* A session that is still open has not sent its DELETE yet, and the calls that began it may be
 * older than the history. So whoever uses MCP gets all that a session needs. */
static void
add_session(struct suggestion *s, const struct seen_call *c)
{
    static const char *const methods[] = { "GET", "POST", "DELETE" };

    for (size_t i = 0; i < GS_COUNT(methods); i++) {
        if (!add_permit(s, c, SHAPE_SESSION, gs_slice_str(methods[i])))
            note_narrow_start(s, c);
    }
}

/* A client of A2A reads the agent's card only when it starts, which may be long ago. In a record,
 * its tasks look like any other POST, so every caller that posts may read the card. */
static bool
add_method(struct suggestion *s, const struct seen_call *c)
{
    if (!add_permit(s, c, SHAPE_METHODS, c->texts[SEEN_METHOD]))
        return false;
    if (seen_is(c, SEEN_METHOD, "POST") && !add_permit(s, c, SHAPE_START, GS_SLICE("GET")))
        note_narrow_start(s, c);
    return true;
}

/* Returns false if the present ALLOW policies do not let it add a permit for the call. */
static bool
add_permits(struct suggestion *s, const struct callee *to, const struct seen_call *c)
{
    struct gs_slice method = c->texts[SEEN_METHOD], body = c->texts[SEEN_BODY];
    bool is_any = seen_is(c, SEEN_METHOD, SEEN_TCP) || seen_is(c, SEEN_METHOD, STAT_OTHER);
    bool is_unread = gs_slice_among(body, SEEN_MCP_UNREAD " " SEEN_MCP_UNREADABLE);

    if (!gs_slice_among(method, "GET POST PUT HEAD DELETE PATCH OPTIONS") && !is_any)
        return true;
    /* If an earlier suggestion is enforced, it may show that the call was for such a document. */
    if (seen_is(c, SEEN_METHOD, "GET") && predict_is_denied(&s->predictor, c, PREDICT_OTHER_PATH))
        return add_permit(s, c, SHAPE_START, method);
    if (is_any || is_unread || !to->has_tools) {
        if (is_any ? !add_permit(s, c, SHAPE_ALL, GS_SLICE("")) : !add_method(s, c))
            return false;
        if (to->has_tools)
            note_call(s, "Not limited to certain tools: the calls of", c,
                      ", because some of them could not be read as MCP");
        return true;
    }
    if (seen_is(c, SEEN_BODY, SEEN_MCP_EMPTY))
        return add_permit(s, c, SHAPE_SESSION, method);
    add_session(s, c);
    if (!gs_slice_among(body, SEEN_MCP_NAMED))
        return add_permit(s, c, SHAPE_SESSION, method);
    if (!seen_is(c, SEEN_BODY, SEEN_MCP_TOOL))
        return add_permit(s, c, SHAPE_NAMED, body);
    if (is_literal(c->texts[SEEN_TOOL]))
        return add_permit(s, c, SHAPE_TOOLS, c->texts[SEEN_TOOL]);
    note_call(s, "Not allowed: some tool calls of", c,
              ", whose names are unusual, or beyond the limit for one service");
    return true;
}

/* A program may make some calls only when it starts. So unless it has started while the nodes were
 * recording, the policy may deny its next start. That also holds if it has made no call since. */
static void
check_age(struct suggestion *s, struct gs_slice name)
{
    const struct seen_account *account = gs_map_find(&s->seen->by_account, name);
    uint64_t started_ms = account ? account->started_ms : 0;

    if (started_ms >= s->seen->since_ms || gs_map_find(&s->callers, name))
        return;
    name = gs_arena_copy(&s->arena, name);
    (void)gs_map_put(&s->callers, name, s);
    *GS_VEC_PUSH(started_ms > 0 ? &s->old_callers : &s->undated_callers) = name.ptr;
}

/* A program that is known by its port has no identity before it listens, so the policy denies the
 * calls that it makes until then. A restart during the dry run does not show that, because the node
 * remembers the port's owner for some seconds. Only a reboot or a longer pause does. */
static void
check_identity(struct suggestion *s, struct gs_slice name)
{
    const struct seen_account *account = gs_map_find(&s->seen->by_account, name);

    if (account && account->needs_listener && !gs_map_put(&s->listeners, account->name, s))
        *GS_VEC_PUSH(&s->listening_callers) = account->name.ptr;
}

static void
add_call(struct suggestion *s, const struct callee *to, const struct seen_call *c)
{
    struct gs_slice caller = c->texts[SEEN_CALLER];
    bool is_plaintext = seen_is(c, SEEN_SOURCE, SEEN_FROM_PLAINTEXT);
    size_t permits = s->permits.count;
    GS_ARENA_LOCAL(a, 512);

    s->is_restricted_elsewhere = false;
    if (c->allowed + c->open == 0 || seen_is(c, SEEN_BODY, SEEN_MCP_ARRIVING))
        return;
    if (seen_is_direct(c))
        note_call(s, "Past the mesh, where no policy applies: the connections of", c, "");
    else if (predict_is_denied(&s->predictor, c, PREDICT_ANY_PATH))
        return;
    else if (is_plaintext)
        note_call(s, "Not allowed, because only an address could name the caller: the calls of", c,
                  ". Bring it into the mesh, or add a rule with ipBlocks for its network");
    else if (!seen_is(c, SEEN_SOURCE, SEEN_FROM_VERIFIED) ||
             !gs_slice_starts(caller, GS_SLICE("spiffe://")) || !is_literal(seen_principal(c)))
        note_call(s, "Not allowed, because no rule could name the caller: the calls of", c, "");
    else if (!add_permits(s, to, c))
        note_call(s,
                  s->is_restricted_elsewhere
                      ? "Not allowed, because some instances refuse them, so they need a policy "
                        "with a selector: the calls of"
                      : "Left to the present ALLOW policies, which are narrower: some calls of",
                  c, "");
    else if (node_prefix(c) > 0)
        note_call(
            s,
            "Allowed for every unnamed process on every node, also on invited ones: the calls of",
            c, ". To narrow that, run the caller with gossamer exec --as NAME");
    if (s->permits.count == permits)
        return;
    caller = gs_slice_str(seen_calls_caller(s->seen, c, &a));
    check_age(s, caller);
    check_identity(s, caller);
}

/* ---- services ---- */

/* If the dry run replaced an enforced policy, such as an earlier suggestion, the service would be
 * open to all again. So it gets another name. */
static const char *
choose_name(struct suggestion *s, struct gs_slice ns, const char *first)
{
    const char *name = first;
    struct model_object o;

    for (unsigned i = 2;
         model_find_object(s->node->model, POLICY_AUTHORIZATION, ns, gs_slice_str(name), &o) &&
         !effect_is_dry_run(&o);
         i++)
        name = gs_arena_printf(&s->arena, "%s.%u", first, i);
    if (name != first)
        note(s,
             "%.*s/%s is enforced, so its successor is called %s. Delete the old one after you "
             "have enforced that.",
             GS_SLICE_FMT(ns), first, name);
    return name;
}

/* ALLOW policies add up, so the suggested one cannot close what another one allows. choose_name()
 * reports an earlier suggestion. */
static void
note_other_allows(struct suggestion *s, const struct callee *to)
{
    const char *own = gs_arena_printf(&s->predictor.arena, "%.*s/allow-%.*s", GS_SLICE_FMT(to->ns),
                                      GS_SLICE_FMT(to->name));

    GS_VEC_EACH(const struct restricted, r, &s->restricted) {
        const struct authz_ruleset *all = predict_policies(&s->predictor, &r->at);

        for (uint32_t i = 0; i < all->policy_count; i++) {
            const struct authz_policy *p = all->policies[i];

            if (p->action == AUTHZ_ALLOW && !p->dry_run && p->rule_count > 0 &&
                strcmp(p->rules[0].name.policy, own) != 0)
                note(s,
                     "Still open, even where a service is called closed: all that %s allows. ALLOW "
                     "policies add up, so narrow or delete it after you have enforced these.",
                     p->rules[0].name.policy);
        }
    }
}

/* Finds the permits of a service. Returns false if that takes too much time or memory. */
static bool
find_permits(struct suggestion *s, const struct callee *to)
{
    bool is_done;

    s->permits.count = s->steps = 0;
    s->service_until_ns = gs_clock_ns() + SUGGEST_SERVICE_MS * UINT64_C(1000000);
    predict_init(&s->predictor, s->node->model, NULL, s->seen->domain);
    find_restricted(s, to);
    for (size_t i = 0; i < to->calls.count && !is_exhausted(s); i++)
        add_call(s, to, to->calls.items[i]);
    is_done = !is_exhausted(s);
    note_other_allows(s, to);
    predict_fini(&s->predictor);
    return is_done;
}

static void
put_head(struct suggestion *s, const char *comment, struct gs_slice ns, const char *name)
{
    (void)gs_buf_printf(&s->yaml,
                        "---\n%sapiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\n"
                        "metadata:\n  name: \"%s\"\n  namespace: \"%.*s\"\n"
                        "  annotations:\n    istio.io/dry-run: \"true\"\n",
                        comment, choose_name(s, ns, name), GS_SLICE_FMT(ns));
    s->objects++;
}

/* A default deny closes all that has no policy yet, such as tomorrow's new service. It would also
 * close the services that are left open, so their namespaces get none. Neither does the root
 * namespace if it would close others. */
static void
put_default_denies(struct suggestion *s)
{
    struct gs_slice root_ns = gs_slice_str(s->node->config->root_namespace);
    bool is_complete = s->seen->missing.count + s->seen->left_out + s->seen->unlisted == 0;

    for (size_t i = 0; i < s->callees.count && s->seen->query.service.len == 0; i++) {
        struct gs_slice ns = s->callees.items[i]->ns;

        if (i > 0 && gs_slice_eq(ns, s->callees.items[i - 1]->ns))
            continue;
        if (!is_complete || gs_map_find(&s->open_namespaces, ns) || gs_slice_eq(ns, root_ns)) {
            note(s, "No default deny for the namespace %.*s, because it would close %s.",
                 GS_SLICE_FMT(ns),
                 gs_slice_eq(ns, root_ns) ? "all namespaces" : "what is left open, or missing");
            continue;
        }
        put_head(s,
                 "# The default deny: it closes all else in this namespace, also new services.\n",
                 ns, "default-deny");
        (void)gs_buf_put_str(&s->yaml, "spec: {}\n");
    }
}

static void
suggest_for(struct suggestion *s, const struct callee *to)
{
    bool is_pods = gs_slice_eq(to->name, GS_SLICE(POD_SERVICE)) && to->calls.count > 0 &&
                   gs_slice_ends(to->calls.items[0]->texts[SEEN_SERVICE],
                                 GS_ARENA_SLICE(&s->arena, ":%u", POD_INBOUND_PORT));

    if (is_pods || !name_is_subdomain(to->name) ||
        to->name.len > NAME_BYTES_MAX - strlen("allow-")) {
        note(s,
             is_pods ? "Left open: the ports of %.*s/%.*s that no Service has. Select such pods by "
                       "their labels."
                     : "Left open: %.*s/%.*s, whose name cannot be the target of a policy.",
             GS_SLICE_FMT(to->ns), GS_SLICE_FMT(to->name));
        (void)gs_map_put(&s->open_namespaces, to->ns, s);
        return;
    }
    if (gs_clock_ns() > s->until_ns || !find_permits(s, to)) {
        *GS_VEC_PUSH(&s->unfinished) = service_text(s, to->ns, to->name);
        (void)gs_map_put(&s->open_namespaces, to->ns, s);
        return;
    }
    put_head(s, s->permits.count == 0 ? "# This policy has no rules, so it allows no call.\n" : "",
             to->ns, gs_arena_printf(&s->arena, "allow-%.*s", GS_SLICE_FMT(to->name)));
    (void)gs_buf_printf(
        &s->yaml, "spec:\n  targetRefs:\n  - { group: \"\", kind: Service, name: \"%.*s\" }\n",
        GS_SLICE_FMT(to->name));
    permits_put_rules(&s->permits, &s->yaml);
}

/* The result has its own copy of the name, because the snapshot may change between two turns. */
static struct callee *
get_callee(struct suggestion *s, struct gs_slice ns, struct gs_slice name)
{
    GS_ARENA_LOCAL(a, 512);
    struct gs_slice key = GS_ARENA_SLICE(&a, "%.*s/%.*s", GS_SLICE_FMT(ns), GS_SLICE_FMT(name));
    struct callee *to = gs_map_find(&s->by_name, key);

    if (!to) {
        key = gs_arena_copy(&s->arena, key);
        to = gs_arena_alloc(&s->arena, sizeof(*to));
        *to = (struct callee){ gs_slice_head(key, ns.len), gs_slice_from(key, ns.len + 1) };
        (void)gs_map_put(&s->by_name, key, to);
    }
    return to;
}

/* Adds a service that is not known yet to the list of a note. With s->closed, it gets a policy. */
static void
add_uncalled(struct suggestion *s, struct gs_slice ns, struct gs_slice name, struct names *list)
{
    size_t known = s->by_name.count;
    struct callee *to = get_callee(s, ns, name);

    if (s->by_name.count == known)
        return;
    *GS_VEC_PUSH(list) = service_text(s, ns, name);
    if (list == &s->closed)
        *GS_VEC_PUSH(&s->callees) = to;
    else
        (void)gs_map_put(&s->open_namespaces, to->ns, s);
}

static bool
is_asked_for(const struct suggestion *s, const struct service *v)
{
    return seen_query_includes(&s->seen->query, v->ns, v->name) &&
           !cluster_is_pod_service(v->name, v->port);
}

static bool
was_called(struct suggestion *s, const struct service *v)
{
    GS_ARENA_LOCAL(a, 512);
    const struct callee *to =
        v ? gs_map_find(&s->by_name,
                        GS_ARENA_SLICE(&a, "%.*s/%.*s", GS_SLICE_FMT(v->ns), GS_SLICE_FMT(v->name)))
          : NULL;

    return to && to->calls.count > 0;
}

/* A backend with weight 0 gets no calls now, but the next split sends it those of the rule's other
 * backends. So it must not be closed. If the request is for one service, we lack those calls. */
static void
find_standbys(struct suggestion *s, const struct snapshot *root, struct names *out)
{
    const struct route_rule *r;

    for (uint32_t id = 0; id < root->vhost_count; id++) {
        for (size_t at = 0; root->vhosts[id] && (r = rollouts_rule_at(root->vhosts[id], at));
             at++) {
            bool is_used = GS_ANY(i, r->backend_count,
                                  was_called(s, snapshot_service(root, r->backends[i].service)));

            GS_EACH(const struct route_backend, b, r->backends, r->backend_count) {
                const struct service *v = snapshot_service(root, b->service);
                bool is_idle = b->weight == 0 && b->subset_name.len == 0 && r->backend_count > 1;

                if (v && (is_used || is_idle) && is_asked_for(s, v))
                    add_uncalled(s, v->ns, v->name, out);
            }
        }
    }
}

/* The least policy closes a service that nobody has called. But if records are missing, they may be
 * just the ones of that service. And a limited node could make up a provider with any name. */
static void
find_uncalled(struct suggestion *s)
{
    bool is_complete = s->seen->missing.count + s->seen->left_out == 0;
    struct names open = { NULL }, idle = { NULL }, *usual = is_complete ? &s->closed : &open;
    const struct snapshot *root = snapshot_current(s->node->hub);
    struct names standby = { NULL }, refusing = { NULL };

    find_standbys(s, root, &standby);
    /* A call to a service without a ready instance reaches no authorization, so it leaves no
     * record. */
    SNAPSHOT_EACH_SERVICE(v, root) {
        if (is_asked_for(s, v) && v->endpoint_count > 0 &&
            GS_ALL(i, v->endpoint_count, v->endpoints[i].tier == TIER_PENDING))
            add_uncalled(s, v->ns, v->name, &refusing);
    }
    SNAPSHOT_EACH_SERVICE(v, root) {
        if (is_asked_for(s, v) && !GS_ALL(i, v->endpoint_count, v->endpoints[i].is_far))
            add_uncalled(s, v->ns, v->name, name_is_subdomain(v->name) ? usual : &open);
    }
    GS_VEC_EACH_POINTER(const struct seen_provider, p, &s->seen->providers)
        add_uncalled(s, p->ns, p->name, p->is_of_limited ? &open : usual);
    /* A workload that only calls others is a service without instances, too. */
    SNAPSHOT_EACH_SERVICE(v, root) {
        if (is_asked_for(s, v) && v->endpoint_count == 0 &&
            !gs_map_find(&s->seen->by_account, gs_slice_str(service_text(s, v->ns, v->name))))
            add_uncalled(s, v->ns, v->name, &idle);
    }
    note_names(s, "Left open, because a split or a rollout may send them the calls of a route",
               &standby);
    note_names(s, "Left open, because they have no instance now", &idle);
    note_names(s, "Left open, because no instance is ready, so calls are refused and not counted",
               &refusing);
    note_names(s, "Left open, because no call was seen", &open);
    note_names(s, "Closed, because no call was seen", &s->closed);
    if (s->seen->unlisted > 0)
        note(s,
             "Left open: any provider that nobody has called on %zu node%s, because a node "
             "that is stopped cannot list its providers.",
             s->seen->unlisted, s->seen->unlisted == 1 ? "" : "s");
}

/* Could the policy be meant for instances that do not run now? A selector with only a version
 * applies to every service, also to one that has no such version at the moment. */
static bool
may_await_instances(const struct model *m, const struct model_object *o)
{
    const struct az_selector *selector = &o->active->authz.selector;

    if (selector->labels.count == 1 &&
        gs_slice_eq(selector->labels.items[0].name, GS_SLICE("version")))
        return true;
    return strcmp(effect_of(m, o).state, "inactive") == 0;
}

/* find_restricted() knows only the instances that run, or that were called. But a canary usually
 * does neither between two releases. We then cannot tell for which service its policy is meant, so
 * the operator has to decide. */
static void
note_unused_selectors(struct suggestion *s)
{
    struct gs_slice root_ns = gs_slice_str(s->node->config->root_namespace);
    uint64_t until_ns = gs_clock_ns() + SUGGEST_SERVICE_MS * UINT64_C(1000000);
    struct model_object o;
    GS_MAP_LOCAL(namespaces, gs_rng_next(&s->node->loop->rng));

    GS_VEC_EACH_POINTER(const struct callee, to, &s->callees)
        (void)gs_map_put(&namespaces, to->ns, s);
    for (size_t at = 0; model_next_object(s->node->model, &at, &o);) {
        if (!effect_allows_by_selector(&o))
            continue;
        if (!gs_slice_eq(o.ns, root_ns) && !gs_map_find(&namespaces, o.ns))
            continue;
        if (gs_clock_ns() > until_ns || may_await_instances(s->node->model, &o))
            note(s,
                 "%.*s/%.*s may protect a version that does not run now. If so, give that "
                 "service's policy below a selector, or it will open that version.",
                 GS_SLICE_FMT(o.ns), GS_SLICE_FMT(o.name));
    }
}

static void
note_period(struct suggestion *s)
{
    const struct seen_calls *seen = s->seen;
    char since[GS_TIME_TEXT], until[GS_TIME_TEXT];

    note(s, "This allows the calls from %s to %s, and open ones.",
         gs_time_text(seen->since_ms, since), gs_time_text(gs_clock_wall_ms(), until));
    if (seen->latest_since_ms > seen->since_ms + 2 * HISTORY_COARSE_S * 1000)
        note(s, "Some nodes have less: the records of %s begin at %s.", seen->latest_node,
             gs_time_text(seen->latest_since_ms, since));
    GS_VEC_EACH(const struct seen_missing, m, &seen->missing)
        note(s, "Missing: the calls to instances on node %s, because it %s.", m->node, m->why);
}

static int
compare_callees(const void *x, const void *y)
{
    const struct callee *a = *(struct callee *const *)x, *b = *(struct callee *const *)y;

    return gs_slice_cmp(a->ns, b->ns) ?: gs_slice_cmp(a->name, b->name);
}

static void
find_callees(struct suggestion *s)
{
    GS_VEC_EACH_POINTER(const struct seen_call, c, &s->seen->all) {
        struct endpoints_key k;
        struct callee *to;

        if (endpoints_key_parse(c->texts[SEEN_SERVICE], &k, NULL) != GS_E_OK)
            continue;
        to = get_callee(s, k.ns, k.name);
        if (to->calls.count == 0)
            *GS_VEC_PUSH(&s->callees) = to;
        to->has_tools |= gs_slice_among(c->texts[SEEN_BODY], SEEN_MCP_NAMED);
        *GS_VEC_PUSH(&to->calls) = c;
    }
    find_uncalled(s);
    GS_VEC_SORT(&s->callees, compare_callees);
}

/* ---- the request ---- */

/* The last notes are about limits, so NOTES_MAX does not apply to them. */
static void
put_notes(struct suggestion *s, struct json_out *j)
{
    json_karr(j, "notes");
    GS_VEC_EACH_POINTER(const char, text, &s->notes)
        json_str(j, text);
    if (s->noted.count > s->notes.count)
        json_str(j,
                 gs_arena_printf(&s->arena, "%zu further notes are not shown. Ask for one service.",
                                 s->noted.count - s->notes.count));
    if (s->seen->left_out > 0)
        json_str(j,
                 gs_arena_printf(&s->arena,
                                 "Missing: %" PRIu64 " kinds of calls that are beyond a limit, or "
                                 "that a limited node reports about others. Ask for one service.",
                                 s->seen->left_out));
    json_arr_end(j);
}

static void
finish(struct suggestion *s)
{
    struct json_out *j;

    put_default_denies(s);
    GS_VEC_EACH_POINTER(const struct seen_account, a, &s->seen->accounts)
        check_age(s, a->name);
    note_names(s, "Left open, because their calls and policies took too long to test",
               &s->unfinished);
    note_names(s,
               "These callers have run for longer than the records reach, so restart them "
               "during the dry run",
               &s->old_callers);
    note_names(s,
               "These callers may have started before the records begin, so restart them "
               "during the dry run",
               &s->undated_callers);
    note_names(s,
               "These callers have no identity until they listen, so their earlier calls would be "
               "denied after a reboot. Declare identity.uid or identity.cgroup for them",
               &s->listening_callers);
    if (s->yaml.failed) {
        admin_error(s->call, 422, "GS0400", "ask for one namespace, or for one service",
                    "the suggested policy would be larger than %u MiB", YAML_BYTES_MAX >> 20);
    } else {
        j = admin_json(s->call);
        json_kstr(j, "suggestion", gs_buf_cstr(&s->yaml));
        json_ku64(j, "objects", s->objects);
        put_notes(s, j);
        seen_calls_json(s->seen, j);
        admin_json_send(s->call);
    }
    seen_calls_free(s->seen);
    gs_free(s->callees.items);
    gs_map_fini(&s->by_name);
    gs_map_fini(&s->open_namespaces);
    gs_map_fini(&s->callers);
    gs_map_fini(&s->listeners);
    gs_free(s->permits.items);
    gs_free(s->restricted.items);
    gs_free(s->notes.items);
    gs_map_fini(&s->noted);
    gs_buf_fini(&s->yaml);
    gs_arena_fini(&s->arena);
    gs_free(s);
}

static void
on_turn(struct gs_timer *t)
{
    struct suggestion *s = GS_CONTAINER(t, struct suggestion, turn);
    uint64_t until_ns = gs_clock_ns() + TURN_MS * UINT64_C(1000000);

    while (s->next < s->callees.count) {
        struct callee *to = s->callees.items[s->next++];

        suggest_for(s, to);
        gs_free(to->calls.items);
        if (gs_clock_ns() > until_ns) {
            gs_loop_arm(s->node->loop, t, 1);
            return;
        }
    }
    finish(s);
}

static void
on_gathered(void *arg)
{
    struct suggestion *s = arg;

    note_period(s);
    find_callees(s);
    note_unused_selectors(s);
    s->until_ns = gs_clock_ns() + SUGGEST_MS * UINT64_C(1000000);
    gs_timer_init(&s->turn, on_turn);
    gs_loop_arm(s->node->loop, &s->turn, 0);
}

void
api_authz_suggest(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    static const char *const names[] = { "namespace", "service", "since" };
    struct seen_query q = { .with_direct = true,
                            .with_workloads = true,
                            .limit_ms = PREVIEW_DRY_RUN_MS,
                            .done = on_gathered };
    struct period p = { 0, UINT64_MAX };
    struct suggestion *s;

    if (!params_known(c, r, names, GS_COUNT(names)) || !params_period(c, r, &p))
        return;
    if ((admin_query(r, "namespace", &q.ns) && !name_is_label(q.ns)) ||
        (admin_query(r, "service", &q.service) && !name_is_subdomain(q.service))) {
        admin_error(c, 400, "GS0400", "gossamer services lists them",
                    "that is not the name of a service or a namespace");
        return;
    }
    q.arg = s = gs_zalloc(sizeof(*s));
    q.since_ms = p.since_ms;
    s->node = n;
    s->call = c;
    gs_map_init(&s->by_name, gs_rng_next(&n->loop->rng));
    gs_map_init(&s->open_namespaces, gs_rng_next(&n->loop->rng));
    gs_map_init(&s->callers, gs_rng_next(&n->loop->rng));
    gs_map_init(&s->listeners, gs_rng_next(&n->loop->rng));
    gs_buf_init(&s->yaml, YAML_BYTES_MAX);
    gs_arena_init(&s->arena, NULL, 0, 4096);
    s->seen = seen_calls_start(n, &q);
}
