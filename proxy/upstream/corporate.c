/* corporate.c - supports a corporate HTTP proxy: decides which hosts bypass it, writes the CONNECT
 * request for a tunnel, and reads the response. no_proxy has no standard, so this follows curl and
 * Go. */
#include <gossamer/corporate.h>

#include <ctype.h>
#include <stdio.h>

#include <gossamer/limits/http.h>

static bool
is_in_range(const struct gs_addr *addr, struct gs_slice text)
{
    struct gs_addr range;
    uint8_t bits;

    return gs_addr_parse_range(&range, &bits, text) && gs_addr_in_range(addr, &range, bits);
}

/* Returns the IPv4 address that an IPv6 address stands for (RFC 4291 2.5.5), or `addr`. */
static struct gs_addr
unmapped(const struct gs_addr *addr)
{
    struct gs_addr v4 = { .family = 4 };

    if (!is_in_range(addr, GS_SLICE("::ffff:0:0/96")) && !is_in_range(addr, GS_SLICE("::/96")) &&
        !is_in_range(addr, GS_SLICE("64:ff9b::/96")))
        return *addr;
    memcpy(v4.ip, addr->ip + 12, 4);
    return v4;
}

bool
corporate_is_forbidden(const struct gs_addr *addr)
{
    struct gs_addr plain = unmapped(addr); /* :: and ::1 become 0.0.0.0 and 0.0.0.1 */

    return is_in_range(&plain, GS_SLICE("0.0.0.0/8")) || gs_addr_is_loopback(&plain) ||
           gs_addr_is_metadata(&plain);
}

bool
corporate_is_internal(const struct gs_addr *addr)
{
    static const char *const ranges[] = { "10.0.0.0/8",    "172.16.0.0/12", "192.168.0.0/16",
                                          "100.64.0.0/10", "240.0.0.0/4",   "fc00::/7" };
    struct gs_addr plain = unmapped(addr);

    return GS_ANY(i, GS_COUNT(ranges), is_in_range(&plain, gs_slice_str(ranges[i]))) ||
           corporate_is_forbidden(addr);
}

static bool
is_in_domain(struct gs_slice host, struct gs_slice domain)
{
    size_t at;

    while (domain.len > 0 && (domain.ptr[0] == '*' || domain.ptr[0] == '.'))
        domain = gs_slice_from(domain, 1);
    if (domain.len == 0 || domain.len > host.len)
        return false;
    at = host.len - domain.len;
    return (at == 0 || host.ptr[at - 1] == '.') &&
           gs_slice_eq_nocase(gs_slice_from(host, at), domain);
}

/* Can this be a name on the internet? Its last label must begin with a letter, because a proxy may
 * read 2852039166, 127.1 or 0x7f.1 as an address. */
static bool
is_public_name(struct gs_slice host)
{
    static const char *const local[] = { "localhost", "localdomain", "local",        "internal",
                                         "svc",       "home.arpa",   "metadata.goog" };
    ptrdiff_t dot = gs_slice_rfind(host, '.');

    if (dot <= 0 || (size_t)dot + 1 == host.len || !isalpha((unsigned char)host.ptr[dot + 1]))
        return false;
    for (size_t i = 0; i < host.len; i++) {
        if (!isalnum((unsigned char)host.ptr[i]) && gs_slice_find(GS_SLICE("-._"), host.ptr[i]) < 0)
            return false;
    }
    return !GS_ANY(i, GS_COUNT(local), is_in_domain(host, gs_slice_str(local[i])));
}

bool
corporate_is_bypassed(const char *exceptions, struct gs_slice host, uint16_t port)
{
    struct gs_slice rest = gs_slice_str(exceptions), item;
    struct gs_addr addr;
    bool is_address = gs_addr_parse_ip(&addr, host);

    host.len -= gs_slice_ends(host, GS_SLICE(".")) ? 1 : 0;
    if (is_address ? corporate_is_internal(&addr) : !is_public_name(host))
        return true;
    while (gs_slice_cut(&rest, ',', &item)) {
        ptrdiff_t colon;
        uint64_t only_port;

        item = gs_slice_trim(item);
        colon = gs_slice_rfind(item, ':');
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

/* ---- tunnels ---- */

const char *
corporate_authority(const char *host, uint16_t port, struct gs_arena *arena)
{
    return gs_arena_printf(arena, strchr(host, ':') ? "[%s]:%u" : "%s:%u", host, port);
}

const char *
corporate_connect(const struct corporate_proxy *p, const char *authority, struct gs_arena *arena)
{
    if (!p->authorization)
        return gs_arena_printf(arena, "CONNECT %s HTTP/1.1\r\nHost: %s\r\n\r\n", authority,
                               authority);
    return gs_arena_printf(arena,
                           "CONNECT %s HTTP/1.1\r\nHost: %s\r\nProxy-Authorization: %s\r\n\r\n",
                           authority, authority, p->authorization);
}

bool
corporate_read(struct corporate_response *r, struct gs_slice byte,
               char failure[static CORPORATE_FAILURE_TEXT])
{
    const char *status = r->status + strlen("HTTP/1.1 ");
    bool is_last = byte.ptr[0] == '\n' && r->at_line_start;

    if (r->bytes < sizeof(r->status) - 1)
        r->status[r->bytes] = byte.ptr[0];
    if (byte.ptr[0] != '\r')
        r->at_line_start = byte.ptr[0] == '\n';
    if (++r->bytes < HEAD_LINE_MAX && !is_last)
        return false;
    failure[0] = '\0';
    if (!is_last || byte.len > 1 || strncmp(r->status, "HTTP/1.", 7) != 0 ||
        strspn(status, "0123456789") != 3)
        (void)snprintf(failure, CORPORATE_FAILURE_TEXT,
                       "the corporate proxy has sent an invalid response");
    else if (status[0] != '2')
        (void)snprintf(failure, CORPORATE_FAILURE_TEXT, "the corporate proxy has responded with %s",
                       status);
    return true;
}
