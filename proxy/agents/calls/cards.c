/* cards.c - reads the URLs in an agent card, and checks that each one leads to a host of the mesh.
 * A small table keeps the host of a bad URL for each endpoint, and `gossamer check` reads it. */
#include "proxy/agents/calls/cards.h"

#include <stdio.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/calls/mcp_filter.h"
#include "proxy/agents/read/mcp_read.h"

static const struct lexer_field fields[] = {
    LEXER_FIELD(".supportedInterfaces[].url", 1),
    LEXER_FIELD(".url", 1), /* A2A 0.3 uses this field and the next */
    LEXER_FIELD(".additionalInterfaces[].url", 1),
    { .id = 0 },
};

void
cards_on_response(struct exchange *x)
{
    lexer_init(&x->call->lexer, fields, "", LEXER_DOCUMENTS);
}

/* Returns the host and port of a URL. The scheme is optional, because the address of a gRPC
 * interface has none. A user and password are left out, because `gossamer check` prints the
 * result. */
static struct gs_slice
authority_of(struct gs_slice url)
{
    const char *slashes = memmem(url.ptr, url.len, "://", 3);

    url = gs_slice_from(url, slashes ? (size_t)(slashes + 3 - url.ptr) : 0);
    url = gs_slice_before(gs_slice_before(url, '/'), '?');
    return gs_slice_from(url, (size_t)(gs_slice_rfind(url, '@') + 1));
}

/* Returns true if the URL's host belongs to the mesh. It also returns true for the host by which
 * the caller has just fetched the agent card, such as a forwarded port. */
static bool
leads_into_mesh(const struct exchange *x, struct gs_slice url)
{
    const struct service *s = snapshot_service(x->worker->root, x->service_id);
    struct gs_slice authority = authority_of(url);
    char host[HOST_BYTES_MAX + 1];
    struct host_target to;
    uint16_t port;
    size_t len;

    if (!s || authority.len == 0 || gs_slice_eq_nocase(authority, x->route.called))
        return true;
    if (!head_split_authority(authority, host, &len, &port))
        return false;
    if (gs_slice_starts_nocase(url, GS_SLICE("https:")) && len == authority.len)
        port = 443;
    else if (gs_slice_eq_nocase(authority, x->head.authority))
        return true;
    to = snapshot_find(x->worker->root, gs_slice(host, len), port, s->ns);
    return to.service || to.routes;
}

/* Records that this endpoint's card leads to `host`, outside the mesh. An empty host means that the
 * card is good, and clears the entry. If the table is full, its oldest entry is replaced. */
static void
record(struct proxy *p, uint64_t endpoint, struct gs_slice host)
{
    struct stray_card *at = NULL;

    (void)pthread_mutex_lock(&p->cards_lock);
    for (size_t i = 0; i < GS_COUNT(p->cards); i++)
        at = p->cards[i].endpoint == endpoint ? &p->cards[i] : at;
    if (!at && host.len > 0)
        at = &p->cards[p->card_count++ % GS_COUNT(p->cards)];
    if (at) {
        at->endpoint = host.len > 0 ? endpoint : 0;
        (void)snprintf(at->host, sizeof(at->host), "%.*s", GS_SLICE_FMT(host));
    }
    (void)pthread_mutex_unlock(&p->cards_lock);
}

bool
cards_on_data(struct exchange *x, struct gs_slice bytes)
{
    struct agent_call *c = x->call;
    struct lexer_token t;

    while (lexer_next(&c->lexer, &bytes, &t)) {
        if (t.kind == LEXER_END) {
            record(x->worker->proxy, c->endpoint, GS_SLICE(""));
            return true;
        }
        if (t.kind == LEXER_STRING && !leads_into_mesh(x, t.text)) {
            struct gs_slice host = authority_of(t.text);

            record(x->worker->proxy, c->endpoint,
                   stat_is_label(host) ? host : GS_SLICE("another host"));
            return true;
        }
    }
    return false;
}

bool
proxy_stray_card(struct proxy *p, uint64_t endpoint, char host[static PROXY_CARD_HOST_BYTES])
{
    bool found = false;

    if (!p)
        return false;
    (void)pthread_mutex_lock(&p->cards_lock);
    for (size_t i = 0; i < GS_COUNT(p->cards) && i < p->card_count && !found; i++) {
        if ((found = p->cards[i].endpoint == endpoint))
            memcpy(host, p->cards[i].host, PROXY_CARD_HOST_BYTES);
    }
    (void)pthread_mutex_unlock(&p->cards_lock);
    return found;
}

/* ---- a card that is fetched from NAME.localhost ---- */

/* Returns the host and port inside a URL if they name the called service, or else an empty slice.
 * The URL is the text of a JSON string, in which some encoders escape each slash. */
static struct gs_slice
own_authority(const struct exchange *x, struct gs_slice url)
{
    const struct service *s = snapshot_service(x->worker->root, x->service_id);
    struct gs_slice scheme =
        gs_slice_str(gs_slice_contains(url, ":\\/") ? "http:\\/\\/" : "http://");
    char host[HOST_BYTES_MAX + 1];
    uint16_t port;
    size_t len;

    if (!s || !gs_slice_starts_nocase(url, scheme))
        return GS_SLICE_NONE;
    url = gs_slice_from(url, scheme.len);
    url = gs_slice_before(gs_slice_before(gs_slice_before(url, '/'), '\\'), '?');
    if (!head_split_authority(url, host, &len, &port))
        return GS_SLICE_NONE;
    return gs_slice_eq_nocase(url, x->asked->authority) ||
                   snapshot_find(x->worker->root, gs_slice(host, len), port, s->ns).service == s
               ? url
               : GS_SLICE_NONE;
}

/* A signed card stays as it is, because its signature covers the URLs. */
static bool
edit_card(struct exchange *x, struct gs_slice card, struct gs_buf *out)
{
    const char *copied = card.ptr, *end = card.ptr + card.len;
    struct json_part p = { card };
    struct lexer_token t;
    struct lexer l;

    while (json_part_next(&p)) {
        if (gs_slice_eq(p.key, GS_SLICE("\"signatures\"")) && gs_slice_find(p.value, '{') >= 0)
            return false;
    }
    lexer_init(&l, fields, "", LEXER_DOCUMENTS);
    while (!p.is_broken && lexer_next(&l, &card, &t)) {
        struct gs_slice own = t.kind == LEXER_STRING ? own_authority(x, t.raw) : GS_SLICE_NONE;

        if (own.len == 0)
            continue;
        (void)gs_buf_put(out, copied, (size_t)(own.ptr - copied));
        (void)gs_buf_put_slice(out, x->route.called);
        copied = own.ptr + own.len;
    }
    return gs_buf_put(out, copied, (size_t)(end - copied)) == GS_E_OK && !out->failed;
}

void
cards_on_request(struct exchange *x)
{
    if (gs_slice_contains(x->route.called, ".localhost"))
        mcp_filter_edit(x, edit_card);
}
