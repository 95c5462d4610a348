/* oracles.c - what must hold for every configuration. None of these checks knows the right response
 * to a request. They rely on marks that the grammar puts into messages and policies: a key names
 * its target, for example, and a policy that denies something names it "forbidden". */
#include <stdlib.h>

#include <openssl/ssl.h>

#include "tests/sim/generator/generator.h"
#include "tests/sim/node/operator.h"

/* If no server fails, a call reaches one server, and those of two mirrors. Each of up to three
 * targets may be asked for its models, or lead to a service with mirrors of its own. */
#define GOOD_DELIVERIES_MAX 12
/* What a killed node has counted within this time may be lost, as the manual says. */
#define LOST_NS (200 * MS)
#define MIRROR_MARK GS_SLICE("x-gossamer-mirror")

/* ---- body: each body arrives whole, with its declared length ---- */

/* The parts of a body that a node may edit, by their beginning and their end. */
static const struct {
    const char *from, *to;
} edits[] = {
    { ",\"stream_options\":{", "}" },     /* it asks for the usage of a stream */
    { ", \"stream_options\":{", "}" },    /* and may move the caller's options to the end */
    { "data: {\"choices\":[],", "\n\n" }, /* it hides the event with that usage */
    { "\"model\":\"", "," },              /* a target has other names for its models */
    { "\"tools\":[", "]" },               /* a policy hides tools */
    { "\"cacheScope\":\"private\"", "," },
    { "\"data\":[", "]" },  /* or models */
    { "\"the key ", "\"" }, /* it masks its key in an error */
    { "\"url\":\"", "\"" }, /* an agent's card leads to the service, not to the instance */
};

uint64_t
body_digest(struct gs_buf *body)
{
    for (size_t i = 0; i < GS_COUNT(edits); i++) {
        char *from = strstr((char *)(uintptr_t)gs_buf_cstr(body), edits[i].from);
        char *to = from ? strstr(from + strlen(edits[i].from), edits[i].to) : NULL;

        if (!to)
            continue;
        to += strlen(edits[i].to);
        memmove(from, to, (size_t)(body->ptr + body->len - to));
        body->len -= (size_t)(to - from);
    }
    /* A node that renames a model makes room for the longest name, and fills the rest with
     * blanks. */
    while (body->len > 0 && body->ptr[body->len - 1] == ' ')
        body->len--;
    return body->len << 32 | gs_crc32c(0, body->ptr, body->len);
}

/* HTTP/2 has its own framing, so translator.c renames the header, and nghttp2 compares it. */
void
judge_unfinished_request(struct party *server)
{
    if (server->in.state == MESSAGE_BODY && has_field(&server->in, "content-length") &&
        body_digest(&server->body) == server->request->digest)
        run_fail(ORACLE_BODY, "call %llu: %u got the whole body, but its length is %llu too large",
                 server->request->id, server->delivery->port, (unsigned long long)server->in.left);
}

static bool
only_listens(const struct party *client)
{
    return gs_slice_eq(message_word(&client->plan, 0), GS_SLICE("GET")) &&
           has_field(&client->plan, "accept") &&
           gs_slice_eq(message_field(&client->in, "content-type"), GS_SLICE("text/event-stream"));
}

void
judge_response(struct party *client)
{
    const struct message *m = &client->in;
    struct request *r = client->request;
    uint64_t number = message_number(m, "x-delivery");
    const char *body = gs_buf_cstr(&client->body);
    const struct delivery *d;
    bool is_sent;

    request_observe(r, gs_slice(body, strnlen(body, START_BYTES)));
    /* No body is really compressed, so a header stands for a key that a node could not find. */
    if (strstr(body, "secret-key-of-") || text_find(head_of(m), GS_SLICE("secret-key-of-")))
        run_fail(ORACLE_KEY, "call %llu: the client got a target's key", r->id);
    r->is_answered_preflight = number == 0 && has_field(m, "access-control-allow-methods");
    if (client->is_websocket) /* the client does not keep the head of the 101 */
        number = number_after(body, "\"delivery\":");
    if (number == 0 && strstr(body, "an-ordinary-api") && r->deliveries[0].is_ordinary)
        run_fail(ORACLE_BODY, "call %llu: a node has rewritten an ordinary list", r->id);
    /* The node has made this response, or has reported in it that the server's has failed. */
    if (number == 0 || m->grpc_status != 0 || strstr(body, "\"gossamer: "))
        return;
    if ((!client->is_websocket && message_number(m, "x-call") != r->id) || number > r->delivered) {
        run_fail(ORACLE_BODY, "call %llu got the response to another call", r->id);
        return;
    }
    d = &r->deliveries[number - 1];
    /* A node ends a stream that only listens when its instance leaves, so that the client connects
     * again. And it takes an error inside a 200 as the end of the response. */
    if (only_listens(client))
        return;
    is_sent = d->is_sent || gs_slice_eq(message_field(m, "x-fails"), GS_SLICE("inside"));
    if (!is_sent || (body_digest(&client->body) != d->digest && !m->to_head)) {
        run_trace(gs_buf_slice(&client->body), "call %llu: without the edits, the body is", r->id);
        run_fail(ORACLE_BODY, "call %llu: the response looks complete, but %u has sent %s", r->id,
                 d->port, d->is_sent ? "another body" : "only a part");
    }
    r->served_by = d;
    r->is_billable = !changes_have_ignored_tokens() && !has_field(m, "content-encoding");
}

/* ---- key: a key reaches only its own target ---- */

static void
judge_keys(const struct party *server, unsigned port)
{
    const struct request *r = server->request;
    const char *key = text_find(head_of(&server->in), GS_SLICE("secret-key-of-"));
    char host[64];

    (void)snprintf(host, sizeof(host), "%.*s", GS_SLICE_FMT(message_field(&server->in, "host")));
    key = key ? key + strlen("secret-key-of-") : NULL;
    /* The key of a target in the mesh names a service, and any other key names a port. */
    if (key && (key[0] == 's' ? strtoul(key + 1, NULL, 10) != service_at(port)
                              : strtoul(key, NULL, 10) != port))
        run_fail(ORACLE_KEY, "call %llu: %u got the key of %.*s", r->id, port,
                 (int)strcspn(key, "\r"), key);
    if (key && key[0] != 's' &&
        number_after(host, host[0] == 's' ? "s" : ":") !=
            (host[0] == 's' ? service_at(port) : port))
        run_fail(ORACLE_KEY, "call %llu: %u got its key with the Host %s", r->id, port, host);
    /* If a host has only a route, its destination counts as the service that the client has
     * called. */
    if (is_provider(port) && service_at(port) != r->service && changes_have_kept_service(r) &&
        text_find(head_of(&server->in), GS_SLICE("secret-of-the-caller")))
        run_fail(ORACLE_KEY, "call %llu to s%u: %u got the caller's key", r->id, r->service, port);
    if (service_at(port) == r->service && has_field(&server->in, "anthropic-version") &&
        !has_field(&server->in, "x-gossamer-mirror") &&
        gs_slice_starts(message_word(&server->in, 1), GS_SLICE("/v1/models?not-anthropic")) &&
        text_find(head_of(&server->in), GS_SLICE("secret-of-the-caller")))
        run_fail(ORACLE_KEY, "call %llu: %u got a key for Anthropic", r->id, port);
}

/* The key of a target in the mesh has to travel, but that of a provider stays on its node. */
void
judge_sent_to_node(struct gs_slice bytes)
{
    if (text_find(bytes, GS_SLICE("secret-key-of-9")))
        run_fail(ORACLE_KEY, "n%u has sent a provider's key to another node", machines.here->index);
}

/* Only the nodes speak TLS here. */
WRAP(int, SSL_write_ex, SSL *ssl, const void *bytes, size_t len, size_t *written)
{
    judge_sent_to_node(gs_slice(bytes, len));
    return __real_SSL_write_ex(ssl, bytes, len, written);
}

void
judge_report(struct gs_slice text)
{
    /* The last one is the end of the valid token in grammar/requests.txt. */
    static const char *const secrets[] = { "secret-key-of-", "secret-of-the-caller", "FmNZ3IFBg" };

    for (size_t i = 0; i < GS_COUNT(secrets); i++) {
        if (text_find(text, gs_slice_str(secrets[i])))
            run_fail(ORACLE_KEY, "a node shows an operator the secret %s", secrets[i]);
    }
}

/* ---- identity: an instance sees the principal of the call's own caller ---- */

/* The callers of one node share its connections to the others. The ports 4150 and 4151 each belong
 * to a service account (grammar/config.txt), and the calls at all others are the node's own. */
void
request_principal(const struct request *r, char *out, size_t size)
{
    if (r->port >= 4150)
        (void)snprintf(out, size, "/ns/default/sa/%s", r->port == 4150 ? "agent" : "helper");
    else
        (void)snprintf(out, size, "/node/n%u", r->node);
}

static void
judge_identity(const struct party *server, unsigned port)
{
    const struct request *r = server->request;
    struct gs_slice seen = message_field(&server->in, "x-forwarded-client-cert");
    char own[64];

    request_principal(r, own, sizeof(own));
    if (seen.len > 0 && !gs_slice_ends(seen, gs_slice_str(own)))
        run_fail(ORACLE_IDENTITY, "call %llu of %s: %u got %.*s", r->id, own, port,
                 GS_SLICE_FMT(seen));
}

/* ---- denied: a denied request reaches no instance ---- */

/* A policy contains one of these words only if it denies every request with that word. A node reads
 * a model's name only on a model's path, and a token only in its header. A route may have copied
 * the token to another header, where it means nothing. */
static const struct {
    const char *word, *path, *header;
} forbidden[] = {
    { "forbidden-path", "" },
    { "forbidden-header", "" },
    { "forbidden-signature", "", "authorization" },
    { "forbidden-tool", "" },
    { "forbidden-model", "/v1/" },
    { "forbidden-model", "/api" },
    { "forbidden-model", "/load_" },
    { "forbidden-model", "/update_" },
};

static void
judge_denied(const struct party *server, unsigned port, struct gs_slice text)
{
    for (size_t i = 0; i < GS_COUNT(forbidden); i++) {
        const char *header = forbidden[i].header;

        if (text_find(header ? message_field(&server->in, header) : text,
                      gs_slice_str(forbidden[i].word)) &&
            gs_slice_contains(message_word(&server->in, 1), forbidden[i].path) &&
            changes_have_kept(service_at(port), forbidden[i].word, server->request->started_ns))
            run_fail(ORACLE_DENIED, "call %llu: %u got %s", server->request->id, port,
                     forbidden[i].word);
    }
}

/* ---- what a server gets ---- */

void
judge_head(struct party *server, unsigned port)
{
    struct gs_slice head = head_of(&server->in);
    const char *mark = text_find(head, MIRROR_MARK);

    if (!server->request) { /* health checks, spans, and requests for keys and lists of models */
        if (!gs_slice_among(message_word(&server->in, 1), "/healthz /v1/traces /keys /v1/models"))
            run_fail(ORACLE_BODY, "%u got a request that nobody has sent: %.60s", port, head.ptr);
        return;
    }
    if (server->has_login)
        run_fail(ORACLE_KEY, "call %llu inherits a login at %u", server->request->id, port);
    server->has_login = gs_slice_among(
        gs_slice_before(message_field(&server->in, "authorization"), ' '), "NTLM Kerberos");
    judge_keys(server, port);
    judge_identity(server, port);
    judge_denied(server, port, head);
    judge_preview_at_server(server, port);
    if (server->request->delivered == DELIVERIES_MAX)
        run_fail(ORACLE_FAN_OUT, "call %llu has reached servers more than %u times",
                 server->request->id, DELIVERIES_MAX);
    if (mark && text_find(gs_slice_from(head, (size_t)(mark - head.ptr) + 1), MIRROR_MARK))
        run_fail(ORACLE_FAN_OUT, "call %llu: %u got a mirror's copy of a copy", server->request->id,
                 port);
}

void
judge_request(struct party *server)
{
    struct request *r = server->request;
    const char *body = gs_buf_cstr(&server->body);
    struct gs_slice start = gs_slice(body, strnlen(body, START_BYTES));

    run_trace(start, "call %llu: %u has the whole body", r->id, server->delivery->port);
    request_observe(r, start);
    judge_denied(server, server->delivery->port, start);
    if (has_field(&server->in, "upgrade") && !server->is_websocket && start.len > 0)
        run_fail(ORACLE_BODY, "call %llu: %u could read the body of an upgrade as a request", r->id,
                 server->delivery->port);
    /* The frame of a WebSocket is sent only to a server that has accepted the upgrade. */
    if (r->is_upgrade && !server->is_websocket ? start.len > 0
                                               : body_digest(&server->body) != r->digest)
        run_fail(ORACLE_BODY, "call %llu: %u got another body than the client has sent", r->id,
                 server->delivery->port);
}

/* ---- budget: a service has served what its budget was charged ---- */

/* A provider's node charges its calls, whereas those to an instance are charged by the caller's. */
static bool
may_have_lost_usage(const struct request *r)
{
    unsigned node = is_provider(r->served_by->port) ? r->served_by->sender : r->node;

    return kills_have_hit(node, r, LOST_NS);
}

/* A call that passes the same host twice counts twice. A call to a shared provider can do that only
 * through a target in the mesh, which a holder uses only for the callers on its own machine. */
static uint64_t
most_passes(const struct request *r, unsigned service)
{
    bool may_return = run_has("inner") && !changes_use_holder(r->node, service);

    return changes_have_shared(service, r->started_ns) && !may_return ? 1 : 2;
}

/* The budget "audit" has an account for each call, so one call's charge cannot hide another's. The
 * account must have at least the tokens of the response that the client got from this service.
 * Apart from estimates, it must not have more than all servers have reported. */
static void
judge_budget(const struct request *r, unsigned service)
{
    const struct delivery *d = r->served_by;
    uint64_t served = d && service_at(d->port) == service ? d->tokens : 0, reported = 0;
    uint64_t used, estimated;
    const char *account;
    char path[96], name[64];

    if (!changes_have_kept(service, "name: audit", r->started_ns))
        return;
    for (d = r->deliveries; d < r->deliveries + r->delivered; d++)
        reported += d->tokens;
    (void)snprintf(path, sizeof(path), "/api/v1/limits?service=s%u%s&value=%llu", service,
                   service == 5 ? ".example.com" : "", r->id);
    (void)snprintf(name, sizeof(name), "\"audit\",\"caller\":\"(all)\",\"value\":\"%llu\"", r->id);
    account = strstr(operator_get(&run.mesh->nodes[r->node], path), name);
    run_trace(gs_slice_str(strchr(operator_response(), '{')), "call %llu: the budget of s%u has",
              r->id, service);
    if (strstr(operator_response(), "\"limits\":[]"))
        return; /* a reload has removed the service, so the API no longer shows its budgets */
    /* A preflight may pass one host on its way to a target in the mesh, whose rule answers it. */
    (void)snprintf(name, sizeof(name), "\"calls\",\"caller\":\"(all)\",\"value\":\"%llu\"", r->id);
    if (r->is_answered_preflight && !(run_has("external") && run_has("inner")) &&
        number_after(strstr(operator_response(), name), "\"used\":") > 0)
        run_fail(ORACLE_BUDGET, "call %llu: s%u was charged a preflight that it never got", r->id,
                 service);
    used = number_after(account, "\"used\":");
    estimated = number_after(account, "\"estimated\":");
    if ((used < served && !may_have_lost_usage(r)) ||
        used > estimated + most_passes(r, service) * reported)
        run_fail(ORACLE_BUDGET,
                 "call %llu: s%u has served %llu tokens and all servers %llu, but its budget was "
                 "charged %llu, of which %llu are estimated",
                 r->id, service, (unsigned long long)served, (unsigned long long)reported,
                 (unsigned long long)used, (unsigned long long)estimated);
}

void
judge_call(const struct request *r)
{
    unsigned good = 0;

    if (!r->is_over)
        run_fail(ORACLE_REST, "call %llu has no end", r->id);
    for (unsigned i = 0; i < r->delivered; i++)
        good += r->deliveries[i].is_good;
    if (r->deliveries[0].is_ordinary && r->deliveries[0].is_final && r->deliveries[1].is_ordinary &&
        r->deliveries[1].port == r->deliveries[0].port)
        run_fail(ORACLE_FAN_OUT, "call %llu was repeated after a 400", r->id);
    if (good > GOOD_DELIVERIES_MAX)
        run_fail(ORACLE_FAN_OUT, "call %llu was served %u times", r->id, good);
    judge_budget(r, r->service);
    if (r->served_by && service_at(r->served_by->port) != r->service)
        judge_budget(r, service_at(r->served_by->port));
}

/* ---- bill: two nodes see each call to a shared provider, but only one bills it ---- */

struct bill {          /* in tokens */
    uint64_t served;   /* what the clients got from the service */
    uint64_t at_risk;  /* the part of that which a killed holder may not have saved */
    uint64_t reported; /* by the service's targets */
};

static void
add_to_bill(struct bill *b, const struct request *r, unsigned service)
{
    GS_EACH(const struct delivery, d, r->deliveries, r->delivered) {
        if (service_at(d->port) != service)
            continue;
        b->reported += d->tokens;
        if (d != r->served_by || !r->is_billable)
            continue;
        b->served += d->tokens;
        b->at_risk += kills_have_hit(d->sender, r, LOST_NS) ? d->tokens : 0;
    }
}

/* A row of `gossamer cost` must have at least the tokens that were served, unless the response
 * names a gap. Apart from estimates, it must never have more than the targets have reported.
 * row: NULL if it is missing. */
static void
judge_row(const char *row, struct bill b, bool has_gap, const char *subject)
{
    uint64_t billed =
        number_after(row, "\"input_tokens\":") + number_after(row, "\"output_tokens\":");
    uint64_t most = b.reported + number_after(row, "\"estimated_input_tokens\":") +
                    number_after(row, "\"estimated_output_tokens\":");

    if (billed > most)
        run_fail(ORACLE_BILL, "%s has billed %llu tokens too many", subject,
                 (unsigned long long)(billed - most));
    if (billed < b.served - b.at_risk)
        run_fail(ORACLE_BILL, "%s has billed %llu tokens too few", subject,
                 (unsigned long long)(b.served - b.at_risk - billed));
    else if (billed < b.served && !has_gap)
        run_fail(ORACLE_BILL, "%s has lost %llu tokens in a kill, but cost names no gap", subject,
                 (unsigned long long)(b.served - billed));
}

/* In the total, the calls that a kill may have lost would hide others that are billed twice. So in
 * a run with a kill, each call has a user of its own, and thus a row. */
void
judge_bill(unsigned service)
{
    struct bill total = { 0 };
    const char *response;
    char text[64], subject[32];
    bool has_gap;

    if (run.outcome->calls == 0 || !changes_have_shared(service, machines.now_ns))
        return;
    (void)snprintf(text, sizeof(text), "/api/v1/cost?since=2000-01&by=user&service=s%u", service);
    response = operator_get(&run.mesh->nodes[0], text);
    has_gap = strstr(response, "last calls may be missing") != NULL;
    for (uint64_t id = 1; id <= run.outcome->calls; id++) {
        const struct request *r = request_find(id);
        struct bill own = { 0 };

        add_to_bill(&total, r, service);
        if (!kills_are_planned() || !changes_have_shared(service, r->started_ns))
            continue;
        add_to_bill(&own, r, service);
        (void)snprintf(text, sizeof(text), "\"user\":\"user-%llu\"", r->id);
        (void)snprintf(subject, sizeof(subject), "call %llu: s%u", r->id, service);
        judge_row(strstr(response, text), own, has_gap, subject);
    }
    (void)snprintf(subject, sizeof(subject), "s%u", service);
    run_trace(gs_slice_str(strstr(response, "\"total\":") ?: ""),
              "s%u has served %llu tokens, of which a kill may have lost %llu; cost has", service,
              (unsigned long long)total.served, (unsigned long long)total.at_risk);
    if (changes_have_shared(service, request_find(1)->started_ns))
        judge_row(strstr(response, "\"total\":"), total, has_gap, subject);
}

/* ---- rest: all counts are 0 ---- */

/* A slot is for a request on which its instance still works. A server learns a little later than
 * its node that a request has ended, so only a difference that lasts for a second counts. */
void
judge_slots(void)
{
    static unsigned times[NODES];

    for (unsigned i = 0; i < NODES; i++) {
        const struct node *n = &run.mesh->nodes[i];
        struct slot_counts c = servers_count_slots(n);
        bool has_too_many = c.taken > 0 && c.taken + c.answered > node_counters(n).exchanges_open;

        times[i] = has_too_many ? times[i] + 1 : 0;
        if (times[i] == 10)
            run_fail(ORACLE_REST, "n%u keeps a slot for a request that has its response", i);
    }
}

/* This runs while the node still does, so that stopping cannot clean up for it. ../path/oracle.c
 * checks more once the node has stopped. */
void
judge_rest(struct node *n)
{
    struct proxy_counters c = node_counters(n);
    const struct {
        const char *name;
        uint64_t value;
    } counts[] = {
        { "requests", c.exchanges_open },
        { "copies for mirrors", c.mirrors_open },
        { "requests that leave the mesh", c.egress_open },
        { "queued bytes", c.queued_bytes },
        { "slots", servers_count_slots(n).taken },
    };

    for (size_t i = 0; i < GS_COUNT(counts); i++) {
        if (counts[i].value != 0)
            run_fail(ORACLE_REST, "n%u is at rest, but counts %llu %s", n->machine->index,
                     (unsigned long long)counts[i].value, counts[i].name);
    }
    if (!strstr(operator_get(n, OPEN_REQUESTS), "\"waits_for\""))
        return;
    mesh_run(run.mesh, 100 * MS); /* a node may just be asking an issuer for its keys again */
    if (strstr(operator_get(n, OPEN_REQUESTS), "\"waits_for\""))
        run_fail(ORACLE_REST, "n%u is at rest, but lists an open request", n->machine->index);
}
