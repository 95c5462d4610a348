/* addr.c - converts IP addresses and ports from and to text and socket addresses. It also compares
 * them, and recognizes special ones, such as loopback and the metadata services of clouds. */
#include <gossamer/base/addr.h>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>

#define ADDR_IP_TEXT 46 /* INET6_ADDRSTRLEN */

_Static_assert(ADDR_IP_TEXT == INET6_ADDRSTRLEN, "any address fits");
_Static_assert(GS_ADDR_TEXT >= ADDR_IP_TEXT + 9, "brackets, colon, port, NUL fit");

static const uint8_t mapped_prefix[12] = { 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff };

static size_t
ip_bytes(const struct gs_addr *a)
{
    if (a->family == 4)
        return 4;
    return a->family == 6 ? 16 : 0;
}

static gs_err
ip_parse(struct gs_addr *a, struct gs_slice host)
{
    char text[ADDR_IP_TEXT];
    bool bracketed = host.len >= 2 && host.ptr[0] == '[' && host.ptr[host.len - 1] == ']';

    if (gs_slice_eq(host, GS_SLICE("*"))) {
        a->family = 4;
        return GS_E_OK;
    }
    if (bracketed)
        host = gs_slice(host.ptr + 1, host.len - 2);
    if (host.len == 0 || host.len >= sizeof(text) || memchr(host.ptr, '\0', host.len))
        return GS_E_INVALID;
    memcpy(text, host.ptr, host.len);
    text[host.len] = '\0';
    a->family = bracketed ? 6 : 4;
    if (inet_pton(bracketed ? AF_INET6 : AF_INET, text, a->ip) != 1)
        return GS_E_INVALID;
    return GS_E_OK;
}

gs_err
gs_addr_parse(struct gs_addr *a, struct gs_slice text, struct gs_why *why)
{
    struct gs_addr parsed = { 0 };
    ptrdiff_t colon = gs_slice_rfind(text, ':');
    struct gs_slice port_text;
    uint64_t port = 0;

    if (colon < 0)
        return gs_refuse(why, GS_E_INVALID, "\"%.*s\" has no port, expected ADDRESS:PORT",
                         GS_SLICE_FMT(text));
    port_text = gs_slice_from(text, (size_t)colon + 1);
    if (port_text.len > 5 || !gs_slice_to_u64(port_text, &port) || port > UINT16_MAX)
        return gs_refuse(why, GS_E_INVALID, "\"%.*s\" is not a port, expected 0 to 65535",
                         GS_SLICE_FMT(port_text));
    if (ip_parse(&parsed, gs_slice_head(text, (size_t)colon)) != GS_E_OK)
        return gs_refuse(why, GS_E_INVALID,
                         "\"%.*s\" is no IP address, expected 192.0.2.1, [2001:db8::1] or *",
                         (int)colon, text.ptr);
    parsed.port = (uint16_t)port;
    *a = parsed;
    return GS_E_OK;
}

static char *
put_decimal(char *at, unsigned n)
{
    if (n >= 10)
        at = put_decimal(at, n / 10);
    *at = (char)('0' + n % 10);
    return at + 1;
}

bool
gs_addr_parse_ip(struct gs_addr *a, struct gs_slice text)
{
    struct gs_addr ip = { .family = gs_slice_find(text, ':') < 0 ? 4 : 6 };
    char copy[ADDR_IP_TEXT] = "";

    if (text.len == 0 || text.len >= sizeof(copy) || gs_slice_find(text, '\0') >= 0)
        return false;
    memcpy(copy, text.ptr, text.len);
    if (inet_pton(ip.family == 4 ? AF_INET : AF_INET6, copy, ip.ip) != 1)
        return false;
    *a = ip;
    return true;
}

const char *
gs_addr_text(const struct gs_addr *a, char out[GS_ADDR_TEXT])
{
    char ip[ADDR_IP_TEXT];

    if (ip_bytes(a) == 0) {
        (void)snprintf(out, GS_ADDR_TEXT, "-");
        return out;
    }
    if (a->family == 4) { /* avoids printf(), because the access log calls this for each line */
        char *at = out;

        for (int i = 0; i < 4; i++) {
            at = put_decimal(at, a->ip[i]);
            *at++ = i < 3 ? '.' : ':';
        }
        *put_decimal(at, a->port) = '\0';
        return out;
    }
    GS_ASSERT(inet_ntop(AF_INET6, a->ip, ip, sizeof(ip)));
    (void)snprintf(out, GS_ADDR_TEXT, "[%s]:%u", ip, a->port);
    return out;
}

int
gs_addr_cmp_ip(const struct gs_addr *a, const struct gs_addr *b)
{
    return a->family != b->family ? a->family - b->family : memcmp(a->ip, b->ip, ip_bytes(a));
}

int
gs_addr_cmp(const struct gs_addr *a, const struct gs_addr *b)
{
    return gs_addr_cmp_ip(a, b) ?: a->port - b->port;
}

int
gs_addr_cmp_port_first(const struct gs_addr *a, const struct gs_addr *b)
{
    return a->port != b->port ? a->port - b->port : gs_addr_cmp_ip(a, b);
}

bool
gs_addr_is_any(const struct gs_addr *a)
{
    static const uint8_t zero[16];

    return (a->family == 4 && memcmp(a->ip, zero, 4) == 0) ||
           (a->family == 6 && memcmp(a->ip, zero, 16) == 0);
}

const char *
gs_addr_ip_text(const struct gs_addr *a, char out[GS_ADDR_TEXT])
{
    if (ip_bytes(a) == 0)
        return gs_addr_text(a, out);
    return inet_ntop(a->family == 4 ? AF_INET : AF_INET6, a->ip, out, GS_ADDR_TEXT);
}

bool
gs_addr_eq(const struct gs_addr *a, const struct gs_addr *b)
{
    return a->family == b->family && a->port == b->port && memcmp(a->ip, b->ip, ip_bytes(a)) == 0;
}

bool
gs_addr_is_loopback(const struct gs_addr *a)
{
    static const uint8_t one[16] = { [15] = 1 };

    return a->family == 4 ? a->ip[0] == 127 : memcmp(a->ip, one, sizeof(one)) == 0;
}

socklen_t
gs_addr_to_sockaddr(const struct gs_addr *a, struct sockaddr_storage *out)
{
    struct sockaddr_in v4 = { .sin_family = AF_INET, .sin_port = htons(a->port) };
    struct sockaddr_in6 v6 = { .sin6_family = AF_INET6, .sin6_port = htons(a->port) };

    GS_ASSERT(a->family == 4 || a->family == 6);
    memset(out, 0, sizeof(*out));
    if (a->family == 4) {
        memcpy(&v4.sin_addr, a->ip, 4);
        memcpy(out, &v4, sizeof(v4));
        return sizeof(v4);
    }
    memcpy(&v6.sin6_addr, a->ip, 16);
    memcpy(out, &v6, sizeof(v6));
    return sizeof(v6);
}

gs_err
gs_addr_from_sockaddr(struct gs_addr *a, const struct sockaddr *sa)
{
    struct gs_addr found = { 0 };
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;

    if (sa->sa_family == AF_INET) {
        memcpy(&v4, sa, sizeof(v4));
        found.family = 4;
        found.port = ntohs(v4.sin_port);
        memcpy(found.ip, &v4.sin_addr, 4);
    } else if (sa->sa_family == AF_INET6) {
        memcpy(&v6, sa, sizeof(v6));
        found.port = ntohs(v6.sin6_port);
        if (memcmp(&v6.sin6_addr, mapped_prefix, sizeof(mapped_prefix)) == 0) {
            found.family = 4;
            memcpy(found.ip, (const char *)&v6.sin6_addr + sizeof(mapped_prefix), 4);
        } else {
            found.family = 6;
            memcpy(found.ip, &v6.sin6_addr, 16);
        }
    } else {
        return GS_E_INVALID;
    }
    *a = found;
    return GS_E_OK;
}

struct gs_addr
gs_addr_local(struct gs_addr bound)
{
    if (bound.family == 0 || !gs_addr_is_any(&bound))
        return bound;
    return bound.family == 4 ? (struct gs_addr){ 4, bound.port, { 127, 0, 0, 1 } }
                             : (struct gs_addr){ 6, bound.port, { [15] = 1 } };
}

bool
gs_addr_covers(const struct gs_addr *bound, const struct gs_addr *to)
{
    return gs_addr_eq(bound, to) ||
           (gs_addr_is_any(bound) && bound->port == to->port && bound->family >= to->family);
}

bool
gs_addr_is_metadata(const struct gs_addr *a)
{
    static const struct prefix {
        uint8_t bytes, ip[16];
    } ipv4[] = {
        { 2, { 169, 254 } },
        { 4, { 100, 100, 100, 200 } }, /* Alibaba */
        { 4, { 168, 63, 129, 16 } },   /* Azure */
        { 4, { 192, 0, 0, 192 } },     /* Oracle */
    };
    static const struct prefix ipv6[] = {
        { 4, { 0xfd, 0x00, 0x0e, 0xc2 } },                                 /* AWS */
        { 4, { 0xfd, 0x20, 0x00, 0xce } },                                 /* Google */
        { 6, { 0xfd, 0x00, 0xa9, 0xfe, 0xa9, 0xfe } },                     /* Akamai */
        { 16, { 0xfd, 0x00, 0x01, 0x00, [12] = 0x01, 0x00, 0x02, 0x00 } }, /* Alibaba */
        { 16, { 0xfd, 0x00, 0x00, 0xc1, [12] = 0xa9, 0xfe, 0xa9, 0xfe } }, /* Oracle */
        { 16, { 0xfd, 0x00, 0x00, 0x42, [15] = 0x42 } },                   /* Scaleway */
    };
    static const uint8_t mapped[12] = { [10] = 0xff, [11] = 0xff };
    static const uint8_t nat64[12] = { 0x00, 0x64, 0xff, 0x9b }; /* RFC 6052 2.1 */
    const uint8_t *ip = a->ip;
    bool is_ipv4 = a->family == 4;

    if (!is_ipv4 &&
        (memcmp(ip, mapped, sizeof(mapped)) == 0 || memcmp(ip, nat64, sizeof(nat64)) == 0)) {
        is_ipv4 = true;
        ip += sizeof(mapped);
    }
    for (size_t i = 0; i < (is_ipv4 ? GS_COUNT(ipv4) : GS_COUNT(ipv6)); i++) {
        if (is_ipv4 ? memcmp(ip, ipv4[i].ip, ipv4[i].bytes) == 0
                    : memcmp(ip, ipv6[i].ip, ipv6[i].bytes) == 0)
            return true;
    }
    return !is_ipv4 && ip[0] == 0xfe && (ip[1] & 0xc0) == 0x80;
}

bool
gs_addr_parse_range(struct gs_addr *a, uint8_t *bits, struct gs_slice text)
{
    struct gs_slice ip = text;
    uint64_t all, n;

    if (!gs_slice_cut(&text, '/', &ip) || !gs_addr_parse_ip(a, ip))
        return false;
    n = all = a->family == 4 ? 32 : 128;
    if ((text.ptr && !gs_slice_to_u64(text, &n)) || n > all)
        return false;
    *bits = (uint8_t)n;
    return true;
}

bool
gs_addr_in_range(const struct gs_addr *a, const struct gs_addr *range, uint8_t bits)
{
    unsigned bytes = bits / 8, rest = bits % 8;

    return a->family == range->family && memcmp(a->ip, range->ip, bytes) == 0 &&
           (rest == 0 || (a->ip[bytes] ^ range->ip[bytes]) >> (8 - rest) == 0);
}

uint64_t
gs_owner_hash(struct gs_owner owner, const struct gs_addr *addr)
{
    return owner.uid != GS_UID_NONE ? gs_hash(&owner.uid, sizeof(owner.uid), owner.cgroup)
                                    : gs_hash(addr->ip, sizeof(addr->ip), 0);
}
