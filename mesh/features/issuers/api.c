/* api.c - shows the issuers' keys to operators and to other nodes, and defines the struct feature
 * through which the node calls this folder.
 *
 *   GET /api/v1/issuer-keys?source=HASH   for other nodes: the keys as in saved.h, or {} */
#include <inttypes.h>

#include <gossamer/limits/access.h>

#include "mesh/node/api/check/check_lines.h"
#include "mesh/node/api/metrics.h"
#include "mesh/node/api/server.h"
#include "mesh/features/issuers/issuers.h"
#include "mesh/node/node.h"

/* NULL: the feature is off. */
static const struct issuers *
issuers_of(const struct node *n)
{
    return feature_state(n, "issuers");
}

/* Returns the next issuer that is in use and whose keys are not written in the policy itself, or
 * NULL after the last one. Set *at to 0 to start. */
static const struct issuer *
next_remote(const struct issuers *all, size_t *at)
{
    while (all && *at < all->sorted.count) {
        const struct issuer *i = all->sorted.items[(*at)++];

        if (i->is_used && jwt_source_parts(i->name).kind != JWT_SOURCE_INLINE)
            return i;
    }
    return NULL;
}

void
api_issuer_keys(struct node *n, struct admin_call *c, const struct admin_request *r)
{
    const struct issuers *all = issuers_of(n);
    struct json_out *j = admin_json(c);
    struct saved_keys s;
    struct gs_slice text;
    uint64_t hash;
    bool wants = all && admin_query(r, "source", &text) && gs_slice_to_u64(text, &hash);

    for (size_t k = 0; wants && k < all->sorted.count; k++) {
        if (issuers_saved(all->sorted.items[k], &s) && issuers_hash(s.source) == hash) {
            saved_write(&s, j);
            wants = false;
        }
    }
    admin_json_send(c);
}

static void
put_findings(struct check_lines *l, const struct node *n)
{
    struct check_names lacking = { .count = 0 }, stale = { .count = 0 };
    const struct issuers *all = issuers_of(n);
    const struct issuer *i;
    struct saved_keys s;
    size_t current = 0;

    for (size_t at = 0; (i = next_remote(all, &at));) {
        struct gs_slice url = issuers_url(i);

        url.len = url.len < 80 ? url.len : 80;
        if (!i->is_fetched)
            check_names_add(&lacking, "an issuer that is not a URL, and has no jwks or jwksUri");
        else if (i->failures == 0)
            current += i->keys != NULL;
        else if (!issuers_saved(i, &s))
            check_names_add(&lacking, "%.*s (%.160s)", GS_SLICE_FMT(url), i->error.text);
        else
            check_names_add(&stale, "%.*s (%.160s; fetched %" PRIu64 " min ago)", GS_SLICE_FMT(url),
                            i->error.text, s.age_ms / 60000);
    }
    if (lacking.count > 0)
        check_put(l, "security", "issuer_keys", CHECK_ERROR,
                  "check the URL; with egress: deny its host needs a ServiceEntry",
                  "tokens get 401, because this node has no keys of %s",
                  check_names_text(&lacking));
    if (stale.count > 0)
        check_put(l, "security", "issuer_unreachable", CHECK_WARNING,
                  "check the URL; the keys stay in use for 7 days after their last fetch",
                  "cannot refresh the keys of %s", check_names_text(&stale));
    if (all && all->has_left_out)
        check_put(
            l, "security", "issuer_limit", CHECK_ERROR,
            "let RequestAuthentications share their jwksUri, or move instances to other nodes",
            "some tokens get 401, because this node's instances need more than %d key sets, "
            "or a tenant more than %d",
            JWT_SOURCES_MAX, JWT_TENANT_SOURCES_MAX);
    if (all && all->save.has_failed)
        check_put(l, "security", "issuer_keys_unsaved", CHECK_WARNING,
                  "see issuers.not_saved in the log",
                  "cannot save the issuers' keys, so a restart would lose them");
    if (current > 0 && lacking.count + stale.count == 0)
        check_put(l, "security", "issuer_keys", CHECK_OK, NULL, "the issuers' keys are current");
}

/* Writes one series of a metric. The label `url` lacks the URL's query, so two sources may have the
 * same value there. The label `id`, a hash of the source's name, keeps their series apart. */
static void
put_series(struct gs_buf *out, const char *name, const struct issuer *i, const char *more,
           uint64_t value)
{
    (void)gs_buf_put_str(out, name);
    metrics_label(out, "{url", issuers_url(i));
    (void)gs_buf_printf(out, ",id=\"%08" PRIx32 "\"%s} %" PRIu64 "\n",
                        (uint32_t)issuers_hash(i->name), more, value);
}

static void
put_metrics(const struct node *n, struct gs_buf *out)
{
    const struct issuer *i;

    metrics_family(out, "gossamer_issuer_fetches_total", "counter",
                   "Fetches of the keys of a token issuer, by result.");
    for (size_t at = 0; (i = next_remote(issuers_of(n), &at));) {
        put_series(out, "gossamer_issuer_fetches_total", i, ",result=\"ok\"", i->succeeded);
        put_series(out, "gossamer_issuer_fetches_total", i, ",result=\"failed\"", i->failed);
    }
    metrics_family(out, "gossamer_issuer_fetched_timestamp_seconds", "gauge",
                   "When the keys in use were last fetched, since 1970; 0: this node has none.");
    for (size_t at = 0; (i = next_remote(issuers_of(n), &at));)
        put_series(out, "gossamer_issuer_fetched_timestamp_seconds", i, "",
                   i->keys ? i->fetched_ms / 1000 : 0);
}

static void
on_flush(void *self, const struct model_flush_result *f)
{
    if (f->seq > 0)
        issuers_update(self);
}

const struct feature issuers_feature = {
    .name = "issuers",
    .stage = FEATURE_RUNNING,
    .create = issuers_new,
    .start = issuers_start,
    .on_flush = on_flush,
    .stop = issuers_stop,
    .on_drained = issuers_on_drained,
    .free = issuers_free,
    .put_findings = put_findings,
    .put_metrics = put_metrics,
};
