/* host.c - validates the host names in policy objects and requests, and converts them to the
 * canonical form that host.h describes. */
#include "mesh/model/records/host.h"

#include <stdio.h>

#include <gossamer/base/addr.h>
#include <gossamer/base/label.h>

#define HOST_MAX 255
#define LABEL_MAX 63

static char domain_suffix[128] = ".svc.cluster.local";

void
host_set_domain(const char *domain)
{
    (void)snprintf(domain_suffix, sizeof(domain_suffix), ".svc.%s", domain);
}

const char *
host_domain_suffix(void)
{
    return domain_suffix;
}

static bool
is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool
is_number(struct gs_slice s)
{
    return s.len > 0 && GS_ALL(i, s.len, is_digit(s.ptr[i]));
}

/* RFC 1123; upper case is allowed. */
static bool
is_dns_label(struct gs_slice s)
{
    char lower[LABEL_MAX];

    return s.len <= LABEL_MAX && name_is_label(gs_slice_lower(s, lower));
}

gs_err
host_check(struct gs_slice host, struct gs_why *why)
{
    struct gs_slice rest = host;
    struct gs_slice label = GS_SLICE_NONE;

    if (host.len == 0)
        return gs_refuse(why, GS_E_INVALID, "a host must not be empty");
    if (host.len > HOST_MAX)
        return gs_refuse(why, GS_E_INVALID, "a host has at most %d bytes", HOST_MAX);
    if (host.ptr[0] == '*')
        return gs_refuse(why, GS_E_INVALID, "a wildcard is not allowed here");
    if (gs_addr_parse_ip(&(struct gs_addr){ 0 }, host))
        return gs_refuse(why, GS_E_UNSUPPORTED,
                         "an IP address as host is not supported in this version");
    if (host.ptr[host.len - 1] == '.')
        rest.len--;
    while (gs_slice_cut(&rest, '.', &label)) {
        if (!is_dns_label(label))
            return gs_refuse(why, GS_E_INVALID,
                             "host \"%.*s\" is not valid: \"%.*s\" is not a valid part of a name",
                             GS_SLICE_FMT(host), GS_SLICE_FMT(label));
    }
    if (is_number(label))
        return gs_refuse(why, GS_E_INVALID, "host \"%.*s\" is not valid: its last part is a number",
                         GS_SLICE_FMT(host));
    return GS_E_OK;
}

static bool
cut_suffix(struct gs_slice *s, struct gs_slice suffix)
{
    if (s->len <= suffix.len || !gs_slice_ends(*s, suffix))
        return false;
    s->len -= suffix.len;
    return true;
}

struct gs_slice
host_canonical(struct gs_slice host, struct gs_slice ns, char out[HOST_TEXT])
{
    struct gs_slice name;

    if (host.len > 1 && host.ptr[host.len - 1] == '.')
        host.len--;
    /* Cut the host so that it fits in `out`. Only a record that was not validated has a host this
     * long, and the shortened name matches no service. */
    host.len = GS_MIN(host.len, HOST_MAX);
    ns.len = GS_MIN(ns.len, LABEL_MAX);
    name = gs_slice_lower(host, out);
    if (host.len > 0 && host.ptr[0] == '*') {
        out[name.len] = '\0';
        return name;
    }
    GS_ASSERT(name.len <= HOST_MAX);
    if (!cut_suffix(&name, gs_slice_str(domain_suffix)) &&
        !cut_suffix(&name, GS_SLICE(".svc.cluster.local")) && !cut_suffix(&name, GS_SLICE(".svc")))
        (void)cut_suffix(&name, GS_SLICE(".mesh"));
    if (gs_slice_find(name, '.') < 0) {
        out[name.len] = '.';
        name.len += 1 + gs_slice_lower(ns, out + name.len + 1).len;
    }
    GS_ASSERT(name.len < HOST_TEXT);
    out[name.len] = '\0';
    return name;
}

bool
host_includes(struct gs_slice pattern, struct gs_slice host)
{
    char full[HOST_TEXT + sizeof(domain_suffix)];

    if (!gs_slice_starts(pattern, GS_SLICE("*")))
        return gs_slice_eq(pattern, host);
    pattern = gs_slice_from(pattern, 1);
    (void)snprintf(full, sizeof(full), "%.*s%s", GS_SLICE_FMT(host), domain_suffix);
    return gs_slice_ends(host, pattern) || gs_slice_ends(gs_slice_str(full), pattern);
}

bool
host_instance(struct gs_slice text, struct gs_addr *out)
{
    ptrdiff_t colon = gs_slice_rfind(text, ':');
    struct gs_slice name = gs_slice_head(text, colon < 0 ? text.len : (size_t)colon);
    ptrdiff_t dot = gs_slice_rfind(name, '.');
    uint64_t port = 0, hash;

    if (gs_addr_parse(out, text, NULL) == GS_E_OK)
        return out->port > 0 && !gs_addr_is_any(out);
    if (!name_is_subdomain(name) || (colon >= 0 && (dot < 0 || name.ptr[dot + 1] < 'a')))
        return false;
    if (colon < 0 ? gs_addr_parse_ip(out, name)
                  : !gs_slice_to_u64(gs_slice_from(text, (size_t)colon + 1), &port) || port == 0 ||
                        port > UINT16_MAX)
        return false;
    hash = gs_hash(name.ptr, name.len, 0);
    /* The prefix 100::/64 is reserved for traffic that is discarded (RFC 6666). */
    *out = (struct gs_addr){ .family = 6, .port = (uint16_t)port, .ip = { 1 } };
    memcpy(out->ip + 8, &hash, sizeof(hash));
    return true;
}
