/* check_l4.c - validates the conditions that only the tcp and tls rules of a VirtualService have:
 * SNI hosts and subnets. check_vs.c validates what they share with http rules. */
#include <gossamer/base/addr.h>

#include "mesh/model/records/checks.h"
#include "mesh/model/records/codes.h"

static bool
has_host(const struct virtual_service *vs, struct gs_slice name)
{
    for (size_t i = 0; i < vs->hosts.count; i++) {
        struct gs_slice host = vs->hosts.items[i].text;

        if (gs_slice_starts(host, GS_SLICE("*")) ? gs_slice_ends(name, gs_slice_from(host, 1))
                                                 : gs_slice_eq(name, host))
            return true;
    }
    return false;
}

void
check_sni_hosts(struct reader *r, const struct virtual_service *vs, const struct vs_match *m)
{
    if (m->sni_hosts.count == 0 && !m->sni_hosts.place.reported && !m->place.reported)
        reader_error(r, "sniHosts", CODE_POLICY_MISSING, m->sni_hosts.place,
                     "at least one item is required");
    for (size_t i = 0; i < m->sni_hosts.count; i++)
        reader_require(r, has_host(vs, m->sni_hosts.items[i].text), "sniHosts",
                       m->sni_hosts.items[i].place,
                       "this name is not among the hosts of the VirtualService");
}

void
check_subnets(struct reader *r, const struct vs_match *m)
{
    struct gs_addr range;
    uint8_t bits;

    for (size_t i = 0; i < m->subnets.count; i++)
        reader_require(r, gs_addr_parse_range(&range, &bits, m->subnets.items[i].text),
                       "destinationSubnets", m->subnets.items[i].place,
                       "must be an IP address, or a range such as 10.0.0.0/8");
    if (m->subnets.count > 0)
        reader_warning(r, "destinationSubnets", CODE_POLICY_PARTLY, m->subnets.place,
                       "matches only connections to an address of a ServiceEntry, not those "
                       "to a name");
    if (m->source_subnet.place.given)
        reader_warning(r, "sourceSubnet", CODE_POLICY_NO_EFFECT, m->source_subnet.place,
                       "has no effect, as in Istio: use sourceLabels or sourceNamespace");
}
