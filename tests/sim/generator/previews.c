/* previews.c - the oracle "preview". The response to a change of security policy lists the kinds of
 * calls that it would allow or deny. Until the service has another one, all new calls must agree
 * with that list: a denied kind reaches no instance, and no node denies an allowed kind. */
#include <stdlib.h>

#include "mesh/model/config/json.h"
#include "tests/sim/generator/generator.h"

#define LARGE_BYTES 4000000 /* a body of about this size is too large to be read as MCP */

static struct gs_arena arena = { .chunk_bytes = 65536 };

static struct preview {             /* of the last change that may have affected a service */
    const struct tree *rows[NODES]; /* one list for each site */
    unsigned sites;
    uint64_t since_ns; /* all nodes have used the change since then; 0: they do not yet */
    bool is_changing;
    char created[64]; /* the name of the object if it is new, and otherwise "-" */
} previews[SERVICES + 1];
static bool may_lack_labels[SERVICES + 1]; /* the first instance of that service has had none */

void
previews_before(unsigned service, const char *created)
{
    const char *name = created ? strstr(created, "name: ") + strlen("name: ") : "-";

    for (unsigned s = 1; s <= SERVICES; s++) {
        if (service != 0 && s != service)
            continue;
        previews[s] = (struct preview){ .is_changing = true };
        (void)snprintf(previews[s].created, sizeof(previews[s].created), "%.*s",
                       (int)strcspn(name, " ,}"), name);
    }
}

void
previews_add(const char *response)
{
    const struct tree *root = tree_parse_response(gs_slice_str(strchr(response, '{')), &arena);

    run_trace(gs_slice_before(gs_slice_str(strstr(response, "\"preview\"") ?: ""), '\n'),
              "the change has");

    GS_EACH(struct preview, p, previews, GS_COUNT(previews)) {
        if (p->is_changing)
            p->rows[p->sites++] = tree_list(root ? tree_find(root, "preview") : NULL, "calls");
    }
}

void
previews_after(uint64_t confirmed_ns)
{
    GS_EACH(struct preview, p, previews, GS_COUNT(previews)) {
        p->since_ns = p->is_changing ? confirmed_ns : p->since_ns;
        p->is_changing = false;
    }
}

void
previews_stop(void)
{
    previews_before(0, NULL);
    gs_arena_fini(&arena);
}

void
previews_on_config(const char *config)
{
    char instance[32];

    for (unsigned s = 1; s <= SERVICES; s++) {
        (void)snprintf(instance, sizeof(instance), ":90%u0', health", s);
        may_lack_labels[s] |= strstr(config, instance) != NULL;
    }
}

void
previews_on_request(struct request *r, const struct party *client)
{
    const char *out = client->out.ptr, *body = out + client->head_bytes;
    struct gs_slice start = gs_slice(body, GS_MIN(client->out.len - client->head_bytes, 6000u));

    r->mcp = "unread";
    if (start.len == 0 && !has_field(&client->plan, "upgrade"))
        r->mcp = "empty";
    else if (client->out.len > LARGE_BYTES || has_field(&client->plan, "x-framing"))
        return; /* chunks may divide the words below */
    else if (text_find(start, GS_SLICE("\"name\":\"search\"")))
        r->mcp = "search";
    else if (text_find(start, GS_SLICE("\"name\":\"forbidden-tool\"")))
        r->mcp = "forbidden-tool";
    else if (text_find(start, GS_SLICE("\"method\":\"")))
        r->mcp = "nameless";
}

/* The labels of the server at this port, as in grammar/config.txt; NULL if they are not sure. */
static const char *
labels_at(unsigned port)
{
    if (port / 100 != 90 || service_at(port) > 4)
        return NULL;
    if (is_provider(port))
        return "";
    if (port % 10 == 0 && may_lack_labels[service_at(port)])
        return NULL;
    return port % 10 == 1 || port % 10 == 2 ? "version=v2" : "version=v1";
}

struct attempt_at { /* one attempt of a call */
    const struct request *request;
    unsigned port;
    struct gs_slice principal, method;
};

/* A result for a body that was not read holds for every body. */
static bool
has_predicted(const struct attempt_at *a, const char *result)
{
    char service[4] = { 's', (char)('0' + service_at(a->port)) };
    const struct preview *p = labels_at(a->port) ? &previews[service_at(a->port)] : NULL;
    const struct request *r = a->request;

    for (unsigned i = 0; p && p->since_ns > 0 && r->started_ns > p->since_ns && i < p->sites; i++) {
        GS_VEC_EACH_POINTER(const struct tree, row, p->rows[i]) {
            bool is_about_it =
                tree_is(row, "service", service) &&
                strcmp(tree_text_or(row, "labels", ""), labels_at(a->port)) == 0 &&
                gs_slice_eq(gs_slice_str(tree_text_or(row, "principal", "?")), a->principal) &&
                gs_slice_eq(gs_slice_str(tree_text(row, "method")), a->method);
            bool has_its_body = tree_is(row, "body", "unread") || tree_is(row, "body", r->mcp) ||
                                tree_is(row, "tool", r->mcp);

            if (is_about_it && has_its_body && tree_is(row, "result", result))
                return true;
        }
    }
    return false;
}

static bool
has_predicted_denial(const struct attempt_at *a)
{
    return has_predicted(a, "denied") || has_predicted(a, "still_denied");
}

static struct gs_slice
text_after(struct gs_slice text, const char *start, char end)
{
    const char *at = text_find(text, gs_slice_str(start));

    return at ? gs_slice_before(gs_slice_from(text, (size_t)(at - text.ptr) + strlen(start)), end)
              : GS_SLICE("");
}

/* An instance that gets no principal may be reached by TCP, where the node sees no method. */
void
judge_preview_at_server(const struct party *server, unsigned port)
{
    const struct request *r = server->request;
    char principal[64] = "cluster.local";
    struct attempt_at a = { r, port, .method = message_word(&server->in, 0) };

    if (!is_provider(port) && !has_field(&server->in, "x-forwarded-client-cert"))
        return;
    request_principal(r, principal + strlen(principal), sizeof(principal) - strlen(principal));
    a.principal = gs_slice_str(principal);
    if (has_predicted_denial(&a))
        run_fail(ORACLE_PREVIEW, "call %llu: a preview has denied %.*s of %s, but %u got it", r->id,
                 GS_SLICE_FMT(a.method), principal, port);
    else if (has_predicted(&a, "allowed") || has_predicted(&a, "unchanged"))
        run_trace(GS_SLICE_NONE, "call %llu: passes, as the preview has predicted", r->id);
}

/* A kind that is "unchanged" may be denied by other policies, but not by one that the change has
 * created. */
void
judge_preview_in_log(const struct request *r, struct gs_slice line)
{
    struct gs_slice why = text_after(line, "\"why\":\"", '"');
    struct gs_slice service = text_after(line, "\"service\":\"default/s", ':');
    struct attempt_at a = { r, .principal = text_after(why, "; caller ", ' '),
                            .method = text_after(line, "\"method\":\"", '"') };
    uint64_t number;

    if (a.principal.len == 0 || !gs_slice_to_u64(service, &number) || number > SERVICES)
        return;
    a.port = 9004 + 10 * (unsigned)number; /* a target has no node */
    if (text_after(line, "\"node\":\"", '"').len > 0 &&
        gs_slice_to_u64(text_after(text_after(line, "\"endpoint\":\"", '"'), ":", '"'), &number))
        a.port = (unsigned)number;
    if (has_predicted(&a, "allowed") ||
        (has_predicted(&a, "unchanged") &&
         gs_slice_eq(text_after(why, "denied by AuthorizationPolicy default/", ' '),
                     gs_slice_str(previews[service_at(a.port)].created))))
        run_fail(ORACLE_PREVIEW, "call %llu: a preview has allowed it at %u, but: %.*s", r->id,
                 a.port, GS_SLICE_FMT(why));
    else if (has_predicted_denial(&a))
        run_trace(GS_SLICE_NONE, "call %llu: is denied, as the preview has predicted", r->id);
}
