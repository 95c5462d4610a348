/* corporate.c - see corporate.h. no_proxy has no standard, so this follows curl and Go. */
#include <gossamer/corporate.h>

#include <gossamer/base/vec.h>

static bool
is_in_range(const struct gs_addr *addr, struct gs_slice text)
{
    struct gs_addr range;
    uint8_t bits;

    return gs_addr_parse_range(&range, &bits, text) && gs_addr_in_range(addr, &range, bits);
}

static bool
is_internal(const struct gs_addr *addr)
{
    static const char *const ranges[] = { "10.0.0.0/8",    "172.16.0.0/12", "192.168.0.0/16",
                                          "100.64.0.0/10", "240.0.0.0/4",   "fc00::/7" };

    for (size_t i = 0; i < GS_COUNT(ranges); i++) {
        if (is_in_range(addr, gs_slice_str(ranges[i])))
            return true;
    }
    return gs_addr_is_loopback(addr) || gs_addr_is_any(addr) || gs_addr_is_metadata(addr);
}

static bool
is_in_domain(struct gs_slice host, struct gs_slice domain)
{
    size_t at;

    while (domain.len > 0 && (domain.ptr[0] == '*' || domain.ptr[0] == '.'))
        domain = gs_slice_from(domain, 1);
    at = host.len - domain.len;
    return domain.len > 0 && domain.len <= host.len && (at == 0 || host.ptr[at - 1] == '.') &&
           gs_slice_eq_nocase(gs_slice_from(host, at), domain);
}

bool
corporate_is_bypassed(const char *exceptions, struct gs_slice host, uint16_t port)
{
    struct gs_slice rest = gs_slice_str(exceptions), item;
    struct gs_addr addr;
    bool is_address = gs_addr_parse_ip(&addr, host);

    if (is_address ? is_internal(&addr) : is_in_domain(host, GS_SLICE("localhost")))
        return true;
    while (gs_slice_cut(&rest, ',', &item)) {
        ptrdiff_t colon = gs_slice_rfind(item = gs_slice_trim(item), ':');
        uint64_t only_port;

        if (gs_slice_eq(item, GS_SLICE("*")) || (is_address && is_in_range(&addr, item)))
            return true;
        if (colon > 0 && gs_slice_to_u64(gs_slice_from(item, (size_t)colon + 1), &only_port) &&
            only_port == port)
            item.len = (size_t)colon;
        if (is_address ? gs_slice_eq(host, item) : is_in_domain(host, item))
            return true;
    }
    return false;
}
