/* month_files.c - writes the manifests for one commit of a month of releases. */
#include "tests/sim/generator/month_files.h"

const char *
month_files_subset(const struct files *f, enum role role)
{
    static const char *const names[][ROLES] = { { "stable", "canary" }, { "blue", "green" } };

    return names[f->subset_names][role];
}

void
month_files_put_subsets(const struct files *f, struct gs_buf *out)
{
    gs_buf_put_str(out, "\"spec\":{\"host\":\"web\",\"subsets\":[");
    for (enum role r = 0; r < ROLES; r++)
        gs_buf_printf(out, "%s{\"name\":\"%s\",\"labels\":{\"version\":\"v%u\"}}", r > 0 ? "," : "",
                      month_files_subset(f, r), f->versions[r]);
    gs_buf_put_str(out, "]}");
}

static void
put_destinations(const struct files *f, struct gs_buf *out)
{
    gs_buf_put_str(out, "\"route\":[");
    for (uint32_t i = 0; i < 1u + f->lists_canary; i++) {
        enum role r = f->lists_canary && f->is_canary_first ? CANARY - i : i;

        gs_buf_printf(out, "%s{\"destination\":{\"host\":\"web\",\"subset\":\"%s\"},\"weight\":%u}",
                      i > 0 ? "," : "", month_files_subset(f, r),
                      r == STABLE ? f->stable_weight : 100 - f->stable_weight);
    }
    gs_buf_put_str(out, "]}");
}

void
month_files_put_route(const struct files *f, struct gs_buf *out)
{
    gs_buf_put_str(out, "\"spec\":{\"hosts\":[\"web\"],\"http\":[");
    if (f->has_testers)
        gs_buf_printf(out,
                      "{\"name\":\"testers\",\"match\":[{\"headers\":{\"x\":{\"exact\":\"y\"}}}],"
                      "\"route\":[{\"destination\":{\"host\":\"web\",\"subset\":\"%s\"}}]},",
                      month_files_subset(f, STABLE));
    for (unsigned i = 0; i < PATHS; i++) {
        if (!(f->paths >> i & 1))
            continue;
        gs_buf_printf(out, "{\"name\":\"path%u\",\"match\":[{\"uri\":{\"prefix\":\"/%u\"}}],", i,
                      i);
        put_destinations(f, out);
        gs_buf_put_str(out, ",");
    }
    if (f->has_own_rule) {
        gs_buf_put_str(out, "{\"name\":\"own\",\"match\":[{\"uri\":{\"prefix\":\"/own\"}}],");
        put_destinations(&(struct files){ .stable_weight = 70,
                                          .lists_canary = true,
                                          .subset_names = f->subset_names },
                         out);
        gs_buf_put_str(out, ",");
    }
    gs_buf_printf(out, "{\"name\":\"rest\",\"timeout\":\"%us\",", f->timeout_s);
    put_destinations(f, out);
    gs_buf_put_str(out, "]}");
}

static void
put_backends(const struct files *f, struct gs_buf *out)
{
    gs_buf_put_str(out, "\"backendRefs\":[");
    for (uint32_t i = 0; i < ROLES; i++) {
        enum role r = f->is_canary_first ? CANARY - i : i;

        gs_buf_printf(out, "%s{\"name\":\"web-%s\",\"port\":80,\"weight\":%u}", i > 0 ? "," : "",
                      month_files_subset(f, r),
                      r == STABLE ? f->stable_weight : 100 - f->stable_weight);
    }
    gs_buf_put_str(out, "]}");
}

void
month_files_put_http_route(const struct files *f, struct gs_buf *out)
{
    gs_buf_put_str(out, "\"spec\":{\"parentRefs\":[{\"group\":\"\",\"kind\":\"Service\","
                        "\"name\":\"web\"}],\"rules\":[");
    if (f->has_testers)
        gs_buf_put_str(out, "{\"name\":\"testers\",\"matches\":[{\"headers\":[{\"name\":\"x\","
                            "\"value\":\"y\"}]}],"
                            "\"backendRefs\":[{\"name\":\"web-stable\",\"port\":80}]},");
    for (unsigned i = 0; i < PATHS; i++) {
        if (!(f->paths >> i & 1))
            continue;
        gs_buf_printf(out, "{\"name\":\"path%u\",\"matches\":[{\"path\":{\"value\":\"/%u\"}}],", i,
                      i);
        put_backends(f, out);
        gs_buf_put_str(out, ",");
    }
    if (f->has_own_rule) {
        gs_buf_put_str(out, "{\"name\":\"own\",\"matches\":[{\"path\":{\"value\":\"/own\"}}],");
        put_backends(&(struct files){ .stable_weight = 70,
                                      .lists_canary = true,
                                      .subset_names = f->subset_names },
                     out);
        gs_buf_put_str(out, ",");
    }
    gs_buf_printf(out, "{\"name\":\"rest\",\"timeouts\":{\"request\":\"%us\"},", f->timeout_s);
    put_backends(f, out);
    gs_buf_put_str(out, "]}");
}

static void
put_service(const struct files *f, struct gs_buf *out, enum role r)
{
    gs_buf_printf(out,
                  "\"spec\":{\"selector\":{\"version\":\"v%u\"},\"clusterIPs\":[\"10.96.0.%u\"],"
                  "\"ports\":[{\"name\":\"http\",\"port\":80}]}",
                  f->versions[r], 10 + r);
}

void
month_files_put_stable(const struct files *f, struct gs_buf *out)
{
    put_service(f, out, STABLE);
}

void
month_files_put_canary(const struct files *f, struct gs_buf *out)
{
    put_service(f, out, CANARY);
}
