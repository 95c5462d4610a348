/* outside.c - builds the parts of a service's blob that concern servers outside the mesh: their
 * origins, and failover between targets. It also compiles the `tls` settings of a
 * DestinationRule. */
#include <gossamer/limits/api.h>
#include <gossamer/limits/requests.h>

#include "mesh/model/compile/build.h"
#include "mesh/model/records/retry_on.h"

#define FAILOVER_ON "5xx,429,reset,connect-failure"

const struct service_entry *
outside_entry(const struct catalog_service *s)
{
    const struct catalog_offer *offer = external_offer(s);

    return offer && offer->entry ? &offer->entry->active->object->entry : NULL;
}

enum service_kind
outside_kind(const struct catalog_service *s)
{
    const struct service_entry *se = outside_entry(s);

    if (s->uses_holders)
        return SERVICE_HELD;
    if (!se)
        return external_offer(s) ? SERVICE_TARGETS : SERVICE_MESH;
    return se->selector.place.given || gs_slice_eq(se->location.text, GS_SLICE("MESH_INTERNAL"))
               ? SERVICE_MESH
               : SERVICE_ENTRY;
}

void
outside_endpoint(const struct external_instance *from, uint32_t stat, struct endpoint *e,
                 struct gs_arena *a)
{
    struct origin *origin = gs_arena_alloc(a, sizeof(*origin));

    *origin = external_copy_origin(&from->origin, a);
    origin->stat = stat;
    e->origin = origin;
    e->zone = gs_arena_copy(a, from->zone);
    e->priority = from->priority;
    e->weight = (uint16_t)((e->weight * from->weight + 99) / 100);
}

void
outside_listed(const struct catalog_instance *from, struct endpoint *e, struct gs_arena *a)
{
    struct origin *origin = gs_arena_zalloc(a, sizeof(*origin));

    if (from->addr.family == 0) {
        origin->host = gs_arena_copy(a, gs_slice_str(from->host));
        origin->text = GS_ARENA_SLICE(a, "%s:%u", from->host, from->addr.port);
    } else {
        origin->host = gs_arena_copy(a, gs_slice_str(GS_ADDR_IP_TEXT_OF(&from->addr)));
        origin->text = gs_arena_copy(a, gs_slice_str(GS_ADDR_TEXT_OF(&from->addr)));
    }
    origin->stat = NO_ID;
    e->origin = origin;
    e->zone = gs_arena_copy(a, gs_slice_str(from->zone));
}

static void
join_names(const struct policy_text *names, size_t count, struct gs_buf *out)
{
    for (size_t i = 0; i < count; i++)
        (void)gs_buf_printf(out, "%s%.*s", i > 0 ? " " : "", GS_SLICE_FMT(names[i].text));
}

/* Compiles `tls`, or returns NULL if it adds no TLS. ISTIO_MUTUAL adds none, because it stands for
 * the mutual TLS that nodes use between each other anyway. */
static const struct tls_policy *
build_tls(const struct dr_tls *from, const struct service_entry *se, struct gs_arena *a)
{
    bool mutual = gs_slice_eq(from->mode.text, GS_SLICE("MUTUAL"));
    struct tls_policy p = { .sni = from->sni.text, .insecure = from->insecure.yes };
    GS_BUF_LOCAL(names, OBJECT_BYTES_MAX);

    if (!mutual && !gs_slice_eq(from->mode.text, GS_SLICE("SIMPLE")))
        return NULL;
    if (!gs_slice_eq(from->roots.text, GS_SLICE("system")))
        p.files[TLS_ROOTS] = from->roots.text;
    p.files[TLS_REVOKED] = from->revoked.text;
    if (mutual) {
        p.files[TLS_CERTIFICATE] = from->certificate.text;
        p.files[TLS_KEY] = from->key.text;
    }
    join_names(from->names.items, from->names.count, &names);
    if (se && names.len == 0)
        join_names(se->names.items, se->names.count, &names);
    p.names = gs_buf_slice(&names);
    return external_copy_tls(&p, a);
}

/* Builds the retry policy that fails over between the targets of an `external` service. Each target
 * is tried once, without a pause. proxy/exchange/retries.c decides which POSTs it
 * applies to. */
static const struct retry_policy *
build_failover(uint32_t targets, struct gs_arena *a)
{
    struct retry_policy *p = gs_arena_zalloc(a, sizeof(*p));
    struct gs_slice wrong;

    p->on_text = GS_SLICE(FAILOVER_ON);
    GS_ASSERT(retry_on_parse(p->on_text, &p->on, &wrong) == GS_E_OK);
    p->count = (targets < TRIED_MAX ? targets : TRIED_MAX) - 1;
    return p;
}

void
outside_subset(const struct catalog_service *s, const struct traffic *t, struct subset *out,
               struct gs_arena *a)
{
    const struct catalog_offer *offer = external_offer(s);
    struct outlier_policy *outliers;

    if (t->tls)
        out->tls = build_tls(t->tls, outside_entry(s), a);
    if (!offer || offer->entry || out->count < 2)
        return;
    out->failover = build_failover(out->count, a);
    if (out->outliers)
        return;
    out->outliers = outliers = gs_arena_alloc(a, sizeof(*outliers));
    *outliers = outlier_policy_default;
    /* Any one target can take all requests, so the share of ejected targets is not limited. */
    outliers->max_percent = 100;
}

void
outside_addresses(const struct catalog_service *s, struct service *out, struct gs_arena *a)
{
    const struct service_entry *se = outside_entry(s);
    struct route_subnet *next;

    if (!se)
        return;
    out->has_entry = true;
    out->subnets = next = gs_arena_alloc(a, (se->addresses.count + 1) * sizeof(*next));
    for (size_t i = 0; i < se->addresses.count; i++)
        next += gs_addr_parse_range(&next->addr, &next->bits, se->addresses.items[i].text);
    out->subnet_count = (uint32_t)(next - out->subnets);
}
