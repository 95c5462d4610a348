/* check_entry.c - validates a ServiceEntry beyond the types and limits of fields.def. Much of what
 * is allowed depends on its `resolution`. */
#include <gossamer/base/addr.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"
#include "mesh/model/records/host.h"

enum se_resolution
se_resolution(const struct service_entry *se)
{
    if (gs_slice_eq(se->resolution.text, GS_SLICE("STATIC")))
        return SE_STATIC;
    if (gs_slice_eq(se->resolution.text, GS_SLICE("DNS")))
        return SE_DNS;
    return gs_slice_eq(se->resolution.text, GS_SLICE("DNS_ROUND_ROBIN")) ? SE_DNS_ROUND_ROBIN
                                                                         : SE_NONE;
}

static bool
uses_dns(const struct service_entry *se)
{
    return se_resolution(se) == SE_DNS || se_resolution(se) == SE_DNS_ROUND_ROBIN;
}

static void
check_entry_host(struct reader *r, const struct service_entry *se, size_t index)
{
    const struct policy_text *host = &se->hosts.items[index];
    struct gs_addr ip;

    if (gs_addr_parse_ip(&ip, host->text))
        reader_require(r, false, NULL, host->place,
                       "must be a name; an IP address goes into `addresses`");
    else
        check_hosts_of(r, NULL, host);
    reader_require(r,
                   !gs_slice_starts(host->text, GS_SLICE("*.")) || !uses_dns(se) ||
                       se->endpoints.count > 0 || se->selector.place.given,
                   NULL, host->place,
                   "a wildcard cannot be resolved: add endpoints, or use resolution NONE");
}

static void
check_address(struct reader *r, const struct service_entry *se, size_t index)
{
    const struct policy_text *t = &se->addresses.items[index];
    struct gs_addr ip;
    uint8_t bits;
    bool valid = gs_addr_parse_range(&ip, &bits, t->text);

    reader_require(r, valid, NULL, t->place,
                   "must be an IP address, or a range such as 10.0.0.0/8");
    if (valid && gs_slice_find(t->text, '/') >= 0 && uses_dns(se))
        reader_require(r, false, NULL, t->place, "a range needs the resolution NONE or STATIC");
    else if (valid && bits < (ip.family == 4 ? 32 : 128))
        reader_problem(r, GS_SEV_WARNING, CODE_POLICY_PARTLY, t->place,
                       "a range has no effect in this version: call the service by its host");
}

static bool
is_protocol(struct gs_slice text)
{
    return text.len == 0 ||
           gs_slice_among_nocase(
               text, "http http_proxy https http2 grpc grpc-web tls tcp udp mongo mysql redis");
}

static void
check_port(struct reader *r, const struct service_entry *se, size_t index)
{
    const struct se_port *p = &se->ports.items[index];

    if (p->place.reported)
        return;
    (void)reader_missing(r, "number", p->number.place, "a number is required");
    if (!reader_missing(r, "name", p->name.place, "a name is required"))
        reader_require(r, p->name.text.len > 0 && is_subset_name(p->name.text), "name",
                       p->name.place, "not a valid port name: at most 63 letters, digits and '-'");
    reader_require(r, is_protocol(p->protocol.text), "protocol", p->protocol.place,
                   "must be one of HTTP, HTTPS, HTTP2, GRPC, TLS, TCP, MONGO, MYSQL, REDIS");
    for (size_t i = 0; i < index && p->number.n > 0 && p->name.text.len > 0; i++) {
        if (se->ports.items[i].number.n == p->number.n ||
            gs_slice_eq(se->ports.items[i].name.text, p->name.text)) {
            reader_error(r, NULL, CODE_POLICY_DUPLICATE, p->place,
                         "a port with this name or number is already in the list");
            break;
        }
    }
}

static bool
has_port(const struct service_entry *se, struct gs_slice name)
{
    return GS_ANY(i, se->ports.count, gs_slice_eq(se->ports.items[i].name.text, name));
}

static void
check_endpoint(struct reader *r, const struct service_entry *se, size_t index)
{
    const struct se_endpoint *e = &se->endpoints.items[index];
    struct gs_addr ip;
    bool is_ip = gs_addr_parse_ip(&ip, e->address.text);

    if (e->place.reported ||
        reader_missing(r, "address", e->address.place, "an address is required"))
        return;
    if (gs_slice_starts(e->address.text, GS_SLICE("unix://")))
        reader_error(r, "address", CODE_POLICY_UNSUPPORTED, e->address.place,
                     "unix sockets are not supported in this version");
    else if (se_resolution(se) == SE_STATIC)
        reader_require(r, is_ip, "address", e->address.place,
                       "must be an IP address; for a name, use resolution DNS");
    else if (!is_ip)
        check_host(r, "address", &e->address);
    for (size_t i = 0; i < e->ports.count; i++)
        reader_require(r, has_port(se, e->ports.items[i].name), "ports",
                       e->ports.items[i].name_place, "spec.ports has no port with this name");
    check_pairs(r, "labels", e->labels.items, e->labels.count, label_check_value);
}

static void
check_each(struct reader *r, const char *field, const struct service_entry *se, size_t count,
           void (*check)(struct reader *r, const struct service_entry *se, size_t index))
{
    READER_IN(r, gs_slice_str(field));

    for (size_t i = 0; i < count; i++) {
        READER_IN_INDEX(r, i);

        check(r, se, i);
    }
}

void
check_service_entry(struct reader *r, const struct policy_object *o)
{
    const struct service_entry *se = &o->entry;

    if (se->hosts.count == 0 && !se->hosts.place.reported)
        reader_error(r, "hosts", CODE_POLICY_MISSING, se->hosts.place,
                     "at least one host is required");
    reader_require_word(r, "location", &se->location, "MESH_EXTERNAL, MESH_INTERNAL");
    reader_require_word(r, "resolution", &se->resolution,
                        "NONE, STATIC, DNS, DNS_ROUND_ROBIN, DYNAMIC_DNS");
    reader_require(r, se_resolution(se) != SE_NONE || se->endpoints.count == 0, "endpoints",
                   se->endpoints.place, "endpoints need the resolution STATIC or DNS");
    reader_require(r, se_resolution(se) != SE_DNS_ROUND_ROBIN || se->endpoints.count <= 1,
                   "endpoints", se->endpoints.place,
                   "DNS_ROUND_ROBIN allows only one endpoint; use resolution DNS");
    reader_require(r, !se->selector.place.given || se->endpoints.count == 0, "workloadSelector",
                   se->selector.place, "only one of workloadSelector and endpoints is allowed");
    check_pairs(r, "workloadSelector.labels", se->selector.labels.items, se->selector.labels.count,
                label_check_value);
    if (se->hosts.count * se->ports.count * (se->endpoints.count > 0 ? se->endpoints.count : 1) >
        SERVICE_ENDPOINTS_MAX)
        reader_problem(r, GS_SEV_ERROR, CODE_POLICY_LIMIT, se->place,
                       "hosts times ports times endpoints must be at most %d",
                       SERVICE_ENDPOINTS_MAX);
    if (se->exported.count != 1 || !gs_slice_eq(se->exported.items[0].text, GS_SLICE("~")))
        check_exported(r, se->exported.items, se->exported.count);
    check_each(r, "hosts", se, se->hosts.count, check_entry_host);
    check_each(r, "addresses", se, se->addresses.count, check_address);
    check_each(r, "ports", se, se->ports.count, check_port);
    check_each(r, "endpoints", se, se->endpoints.count, check_endpoint);
    check_alt_names(r, se->names.items, se->names.count);
}
