/* messages.h - requests and responses in one line, "GET /path name:value ...", and what the policy
 * of a model does with them. The host is "web". */
#pragma once

#include "tests/unit/models.h"

#include "proxy/exchange/begin.h"
#include "proxy/route/rule.h"

#define OBJECT(api, kind, metadata, spec)                                                          \
    "---\n{ apiVersion: " api "/v1, kind: " kind ", metadata: { name: " metadata                   \
    " },\nspec: { " spec " } }\n"
#define HTTP_ROUTE(metadata, spec) OBJECT("gateway.networking.k8s.io", "HTTPRoute", metadata, spec)
#define RATE_LIMIT(spec) OBJECT("gossamer.dev", "RateLimit", "r", spec)

static inline void
read_message(const char *text, struct head *h, struct field fields[8])
{
    struct gs_slice rest = gs_slice_str(text), item;

    *h = (struct head){ .is_request = true, .authority = GS_SLICE("web"), .fields = fields };
    assert_true(gs_slice_cut(&rest, ' ', &h->method));
    assert_true(gs_slice_cut(&rest, ' ', &h->path));
    h->is_head = gs_slice_eq(h->method, GS_SLICE("HEAD"));
    h->is_connect = gs_slice_eq(h->method, GS_SLICE("CONNECT"));
    while (gs_slice_cut(&rest, ' ', &item)) {
        size_t colon = (size_t)gs_slice_find(item, ':');

        fields[h->count++] = (struct field){ .name = gs_slice_head(item, colon),
                                             .value = gs_slice_from(item, colon + 1) };
    }
}

static inline void
write_message(struct gs_buf *out, const struct head *h)
{
    if (h->is_request)
        (void)gs_buf_printf(out, "%.*s %.*s %.*s", GS_SLICE_FMT(h->method),
                            GS_SLICE_FMT(h->authority), GS_SLICE_FMT(h->path));
    else
        (void)gs_buf_printf(out, "%u", h->status);
    for (size_t i = 0; i < h->count; i++)
        (void)gs_buf_printf(out, " %.*s:%.*s", GS_SLICE_FMT(h->fields[i].name),
                            GS_SLICE_FMT(h->fields[i].value));
}

struct client { /* receives a response */
    struct side side;
    struct gs_buf *got;
    bool ended;
};

static inline void
on_head(struct side *to, struct head *h)
{
    struct client *c = GS_CONTAINER(to, struct client, side);

    write_message(c->got, h);
    if (h->has_length && h->length > 0)
        (void)gs_buf_printf(c->got, " [%u]", (unsigned)h->length);
}

static inline void
on_data(struct side *to, struct gs_slice bytes)
{
    struct client *c = GS_CONTAINER(to, struct client, side);

    (void)gs_buf_printf(c->got, " %.*s", GS_SLICE_FMT(bytes));
}

static inline void
on_end(struct side *to)
{
    GS_CONTAINER(to, struct client, side)->ended = true;
}

/* Sends the rule's own response, as an exchange would. */
static inline void
send_own_response(const struct exchange_route *r, const struct head *request, struct side *to,
                  struct gs_arena *arena)
{
    struct rule_response made = rule_response(r, request, GS_SLICE_NONE, arena);

    if (!made.is_preflight)
        rule_edit_response(r, request, &made.head, arena);
    side_head(to, &made.head);
    if (made.head.framing != FRAMING_NONE && made.body.len > 0)
        side_data(to, made.body);
    side_end(to);
}

/* "BACKEND*WEIGHT ... REQUEST > RESPONSE", or the response of the rule. Edits are those of the
 * first backend. */
static inline void
write_outcome(struct gs_buf *out, const struct route_table *t, const struct caller *from,
              const char *request)
{
    static const struct side_ops ops = { .head = on_head, .data = on_data, .end = on_end };
    struct client c = { .side.ops = &ops, .got = out };
    struct head h, response = { .status = 200 };
    struct exchange_route r = { 0 };
    struct field fields[8];
    struct gs_arena arena;
    int rule, match;

    read_message(request, &h, fields);
    rule = t ? route_match(t, from, &h, &match) : -1;
    if (rule < 0) {
        (void)gs_buf_put_str(out, t ? "404" : "no rules");
        return;
    }
    r.rule = &t->rules[rule];
    r.match = match < 0 ? NULL : &r.rule->matches[match];
    gs_arena_init(&arena, NULL, 0, 4096);
    if (rule_responds(r.rule, &h)) {
        send_own_response(&r, &h, &c.side, &arena);
    } else {
        r.backend = r.rule->backend_count > 0 ? r.rule->backends : NULL;
        for (const struct route_backend *b = r.backend; b && b < r.backend + r.rule->backend_count;
             b++)
            (void)gs_buf_printf(out, "%s*%u ", b->service == NO_ID ? "invalid" : b->host.ptr,
                                b->weight);
        assert_true(rule_edit_request(&r, &h, &arena));
        write_message(out, &h);
        (void)gs_buf_put_str(out, " > ");
        rule_edit_response(&r, &h, &response, &arena);
        write_message(out, &response);
    }
    gs_arena_fini(&arena);
}
