/* explain_rule.c - describes what a rule changes. */
#include "mesh/model/operator/explain_rule.h"

#include <inttypes.h>
#include <stdio.h>

#define CHANGE_BYTES_MAX 256 /* longer texts are cut off */

struct changes {
    struct json_out *j;
    bool any;
};

static void add(struct changes *c, const char *fmt, ...) GS_PRINTF(2, 3);

static void
add(struct changes *c, const char *fmt, ...)
{
    char text[CHANGE_BYTES_MAX];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    if (!c->any) {
        json_key(c->j, "changes");
        json_arr(c->j);
    }
    c->any = true;
    json_str(c->j, text);
}

static void
end(struct changes *c)
{
    if (c->any)
        json_arr_end(c->j);
}

static void
add_edits(struct changes *c, const struct header_edits *const edits[EDITS])
{
    static const char *const names[] = { "request", "response" };

    for (size_t i = 0; i < EDITS; i++) {
        const struct header_edits *e = edits[i];

        for (uint32_t k = 0; e && k < e->removed_count; k++)
            add(c, "removes the %s header %.*s", names[i], GS_SLICE_FMT(e->removed[k]));
        for (uint32_t k = 0; e && k < e->set_count; k++)
            add(c, "sets the %s header %.*s: %.*s", names[i], GS_SLICE_FMT(e->set[k].name),
                GS_SLICE_FMT(e->set[k].value));
        for (uint32_t k = 0; e && k < e->added_count; k++)
            add(c, "adds the %s header %.*s: %.*s", names[i], GS_SLICE_FMT(e->added[k].name),
                GS_SLICE_FMT(e->added[k].value));
    }
}

void
explain_edits(const struct header_edits *const edits[EDITS], struct json_out *j)
{
    struct changes c = { .j = j };

    add_edits(&c, edits);
    end(&c);
}

void
explain_actions(const struct route_actions *a, struct json_out *j)
{
    static const char *const parts[] = { [PATH_MATCHED] = "the matched path",
                                         [PATH_WHOLE] = "the path",
                                         [PATH_REGEX] = "matches of a regex in the path" };
    struct changes c = { .j = j };

    if (a->redirects)
        add(&c, "redirects with status %u", a->status);
    else if (a->status > 0)
        add(&c, "responds with status %u and %zu bytes", a->status, a->body.len);
    if (a->path_change != PATH_KEPT)
        add(&c, "replaces %s by %s", parts[a->path_change], a->path.len > 0 ? a->path.ptr : "/");
    if (a->authority.len > 0)
        add(&c, "replaces the host by %.*s", GS_SLICE_FMT(a->authority));
    add_edits(&c, a->edits);
    if (a->cors)
        add(&c, "allows requests of browsers from %" PRIu32 " origins (CORS)",
            a->cors->origin_count);
    if (a->delay_share > 0)
        add(&c, "delays %g %% of the requests by %" PRIu64 " ms",
            100.0 * a->delay_share / SHARE_ALL, a->delay_ms);
    for (uint32_t i = 0; i < a->mirror_count; i++) {
        const struct route_mirror *m = &a->mirrors[i];

        add(&c, "mirrors %g %% of the requests to %.*s%s%.*s%s", 100.0 * m->share / SHARE_ALL,
            GS_SLICE_FMT(m->host), m->subset_name.len > 0 ? " subset " : "",
            GS_SLICE_FMT(m->subset_name), m->subset == NO_ID ? ", which does not exist" : "");
    }
    if (a->abort_share > 0 && a->abort_grpc.len > 0)
        add(&c, "responds to %g %% of the requests with gRPC status %.*s",
            100.0 * a->abort_share / SHARE_ALL, GS_SLICE_FMT(a->abort_grpc));
    else if (a->abort_share > 0)
        add(&c, "responds to %g %% of the requests with status %u",
            100.0 * a->abort_share / SHARE_ALL, a->abort_status);
    end(&c);
}
