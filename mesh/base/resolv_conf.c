/* resolv_conf.c - reads resolv.conf, apart from its servers. res_ninit() would return only six
 * search domains, and a pod may have 32. */
#include "mesh/base/resolv_conf.h"

#include <stdio.h>

#include <gossamer/base/check.h>

#define DOCKER_SERVER "127.0.0.11"
#define PODMAN_DOMAIN "dns.podman"

static bool
is_blank(char c)
{
    return c == ' ' || c == '\t' || c == '\r';
}

static bool
next_word(struct gs_slice *rest, struct gs_slice *word)
{
    size_t len = 0;

    while (rest->len > 0 && is_blank(rest->ptr[0]))
        *rest = gs_slice_from(*rest, 1);
    if (rest->len == 0)
        return false;
    while (len < rest->len && !is_blank(rest->ptr[len]))
        len++;
    *word = gs_slice_head(*rest, len);
    *rest = gs_slice_from(*rest, len);
    return true;
}

static void
read_number(struct gs_slice option, const char *prefix, uint64_t max, unsigned *out)
{
    uint64_t n = 0;

    if (gs_slice_starts(option, gs_slice_str(prefix)) &&
        gs_slice_to_u64(gs_slice_from(option, strlen(prefix)), &n))
        *out = (unsigned)(n < max ? n : max);
}

static void
read_options(struct resolv_conf *c, struct gs_slice rest)
{
    for (struct gs_slice option; next_word(&rest, &option);) {
        read_number(option, "ndots:", 15, &c->ndots);
        read_number(option, "timeout:", 30, &c->timeout_s);
        read_number(option, "attempts:", 5, &c->attempts);
        c->rotates |= gs_slice_eq(option, GS_SLICE("rotate"));
        c->uses_tcp |= gs_slice_eq(option, GS_SLICE("use-vc"));
        c->uses_edns |= gs_slice_eq(option, GS_SLICE("edns0"));
        c->skips_ipv6 |= gs_slice_eq(option, GS_SLICE("no-aaaa"));
        c->skips_bare_names |= gs_slice_among(option, "no-tld-query no_tld_query");
    }
}

struct resolv_conf
resolv_conf_parse(const struct resolv_sources *from)
{
    struct resolv_conf c = { .ndots = 1, .timeout_s = 5, .attempts = 2 };
    const char *dot = strchr(from->hostname, '.');

    c.search = gs_slice_str(dot ? dot + 1 : "");
    for (struct gs_slice rest = from->file, line; gs_slice_cut(&rest, '\n', &line);) {
        struct gs_slice keyword;
        struct gs_slice first;

        if (!next_word(&line, &keyword))
            continue;
        if (gs_slice_eq(keyword, GS_SLICE("options")))
            read_options(&c, line);
        else if (gs_slice_among(keyword, "search domain") && next_word(&line, &first))
            c.search = gs_slice(first.ptr, first.len + (keyword.ptr[0] == 's' ? line.len : 0));
        else if (gs_slice_eq(keyword, GS_SLICE("nameserver")) && next_word(&line, &first))
            c.is_of_engine |= gs_slice_eq(first, GS_SLICE(DOCKER_SERVER));
    }
    for (struct gs_slice rest = c.search, domain; next_word(&rest, &domain);)
        c.is_of_engine |= gs_slice_eq(domain, GS_SLICE(PODMAN_DOMAIN));
    if (from->local_domain)
        c.search = gs_slice_str(from->local_domain);
    if (from->options)
        read_options(&c, gs_slice_str(from->options));
    c.timeout_s += c.timeout_s == 0;
    c.attempts += c.attempts == 0;
    return c;
}

struct resolv_search
resolv_conf_search(const struct resolv_conf *c, const char *host)
{
    struct resolv_search s = { .host = gs_slice_str(host), .domains = c->search };
    unsigned dots = 0;

    for (const char *at = host; *at; at++)
        dots += *at == '.';
    if (gs_slice_ends(s.host, GS_SLICE("."))) {
        s.host.len--;
        s.domains = GS_SLICE("");
    }
    s.host_is_first = dots >= c->ndots;
    s.host_is_due = s.host_is_first || dots > 0 || s.domains.len == 0 || !c->skips_bare_names;
    return s;
}

static bool
write_name(struct gs_slice host, struct gs_slice domain, char out[static RESOLV_NAME_BYTES])
{
    return snprintf(out, RESOLV_NAME_BYTES, "%.*s.%.*s%s", GS_SLICE_FMT(host), GS_SLICE_FMT(domain),
                    domain.len > 0 ? "." : "") < RESOLV_NAME_BYTES;
}

bool
resolv_conf_next(struct resolv_search *s, char out[static RESOLV_NAME_BYTES])
{
    struct gs_slice domain;

    while (!(s->host_is_due && s->host_is_first) && next_word(&s->domains, &domain)) {
        domain.len -= gs_slice_ends(domain, GS_SLICE("."));
        if (domain.len == 0 && s->host_is_first)
            continue;
        s->host_is_due = s->host_is_due && domain.len > 0; /* "." stands for the host itself */
        if (write_name(s->host, domain, out))
            return true;
    }
    if (!s->host_is_due)
        return false;
    s->host_is_due = false;
    return write_name(s->host, GS_SLICE(""), out);
}
