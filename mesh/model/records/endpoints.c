/* endpoints.c - validates the records in which nodes list their instances, and converts their keys.
 * The rest of the model relies on the addresses, labels and names in a record being valid. */
#include "mesh/model/records/endpoints.h"

#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/label.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/services.h>

/* The longest name of a protocol. Any word is accepted, because later versions may add
 * protocols. */
#define PROTOCOL_MAX 16

_Static_assert(ENDPOINTS_KEY_TEXT <= RECORD_KEY_MAX, "every service can be published");

int
endpoints_key_compare(const struct endpoints_key *a, const struct endpoints_key *b)
{
    int order = gs_slice_cmp(a->ns, b->ns) ?: gs_slice_cmp(a->name, b->name);

    return order ?: a->port - b->port;
}

gs_err
endpoints_key_check(const struct endpoints_key *k, struct gs_why *why)
{
    if (k->port == 0 || !name_is_label(k->ns) || !name_is_subdomain(k->name))
        return gs_refuse(why, GS_E_INVALID,
                         "its key is not NAMESPACE/SERVICE:PORT of lower-case letters, digits, '-' "
                         "and, in the service, '.'");
    return GS_E_OK;
}

const char *
endpoints_key_text(const struct endpoints_key *k, char out[ENDPOINTS_KEY_TEXT])
{
    int len = snprintf(out, ENDPOINTS_KEY_TEXT, "%.*s/%.*s:%u", GS_SLICE_FMT(k->ns),
                       GS_SLICE_FMT(k->name), k->port);

    GS_ASSERT(len > 0);
    GS_ASSERT(len < ENDPOINTS_KEY_TEXT);
    return out;
}

/* Returns the port, or 0 if the text is not a number from 1 to 65535 without leading zeros. */
static uint16_t
parse_port(struct gs_slice text)
{
    uint64_t port = 0;

    if (text.len == 0 || text.ptr[0] == '0' || !gs_slice_to_u64(text, &port) || port > UINT16_MAX)
        return 0;
    return (uint16_t)port;
}

gs_err
endpoints_key_parse(struct gs_slice key, struct endpoints_key *out, struct gs_why *why)
{
    ptrdiff_t slash = gs_slice_find(key, '/');
    ptrdiff_t colon = gs_slice_rfind(key, ':');
    struct endpoints_key k = { .port = 0 };

    if (slash > 0 && colon > slash) {
        k.ns = gs_slice_head(key, (size_t)slash);
        k.name = gs_slice(key.ptr + slash + 1, (size_t)(colon - slash - 1));
        k.port = parse_port(gs_slice_from(key, (size_t)colon + 1));
    }
    if (endpoints_key_check(&k, why) != GS_E_OK)
        return GS_E_MALFORMED;
    *out = k;
    return GS_E_OK;
}

const char *
endpoints_record_key(const struct endpoints_key *k, char out[ENDPOINTS_KEY_TEXT])
{
    (void)snprintf(out, ENDPOINTS_KEY_TEXT, "%.*s/%.*s", GS_SLICE_FMT(k->ns),
                   GS_SLICE_FMT(k->name));
    return out;
}

gs_err
endpoints_record_parse(struct gs_slice key, struct endpoints_key *out, struct gs_why *why)
{
    struct endpoints_key k = { .name = key };

    if (!gs_slice_cut(&k.name, '/', &k.ns) || !name_is_label(k.ns) || !name_is_subdomain(k.name))
        return gs_refuse(why, GS_E_MALFORMED,
                         "its key is not NAMESPACE/SERVICE of lower-case letters, digits, '-' "
                         "and, in the service, '.'");
    *out = k;
    return GS_E_OK;
}

uint32_t
endpoints_account(struct gs_slice name)
{
    return (uint32_t)gs_hash(name.ptr, name.len, 0) | 1;
}

static int
compare_instances(const void *a, const void *b)
{
    const struct endpoints_instance *x = a, *y = b;

    return gs_addr_cmp(&x->addr, &y->addr);
}

static int
compare_labels(const void *a, const void *b)
{
    const struct policy_pair *x = a, *y = b;

    return gs_slice_cmp(x->name, y->name);
}

void
endpoints_sort(struct endpoints *e)
{
    if (e->count > 0)
        qsort(e->instances, e->count, sizeof(*e->instances), compare_instances);
    for (size_t i = 0; i < e->count; i++) {
        if (e->instances[i].label_count > 0)
            qsort(e->instances[i].labels, e->instances[i].label_count,
                  sizeof(*e->instances[i].labels), compare_labels);
    }
}

bool
endpoints_same_labels(const struct endpoints *a, const struct endpoints *b)
{
    for (size_t i = 0; a->count == b->count && i < a->count; i++) {
        const struct endpoints_instance *x = &a->instances[i], *y = &b->instances[i];

        if (x->label_count != y->label_count)
            return false;
        for (size_t l = 0; l < x->label_count; l++) {
            if (!gs_slice_eq(x->labels[l].name, y->labels[l].name) ||
                !gs_slice_eq(x->labels[l].value, y->labels[l].value))
                return false;
        }
    }
    return a->count == b->count;
}

static bool
is_word(struct gs_slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        char c = s.ptr[i];
        bool is_lower = c >= 'a' && c <= 'z', is_digit = c >= '0' && c <= '9';

        if (!is_lower && !is_digit && c != '-')
            return false;
    }
    return s.len > 0 && s.len <= PROTOCOL_MAX;
}

/* Is it an address that one can connect to? An IPv4 address that is mapped into IPv6 is refused, so
 * that each address has only one form. */
static bool
is_address(const struct gs_addr *a)
{
    static const uint8_t any[16];
    static const uint8_t mapped[12] = { 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff };

    if (a->port == 0 || memcmp(a->ip, any, sizeof(any)) == 0)
        return false;
    return a->family == 4 || (a->family == 6 && memcmp(a->ip, mapped, sizeof(mapped)) != 0);
}

static gs_err
check_labels(const struct endpoints_instance *i, struct gs_why *why)
{
    gs_err e;

    if (i->label_count > POLICY_LABELS_MAX)
        return gs_refuse(why, GS_E_INVALID, "an instance has %zu labels; at most %d are allowed",
                         i->label_count, POLICY_LABELS_MAX);
    for (size_t l = 0; l < i->label_count; l++) {
        if (l > 0 && gs_slice_cmp(i->labels[l - 1].name, i->labels[l].name) >= 0)
            return gs_refuse(why, GS_E_INVALID, "labels are not sorted, or a name appears twice");
        if ((e = label_check_key(i->labels[l].name, why)) != GS_E_OK ||
            (e = label_check_value(i->labels[l].value, why)) != GS_E_OK)
            return e;
    }
    return GS_E_OK;
}

static gs_err
check_port(const struct endpoints *e, struct gs_why *why)
{
    gs_err failed = GS_E_OK;

    if (!is_word(e->protocol))
        return gs_refuse(why, GS_E_INVALID,
                         "its protocol is not a word of 1 to %d lower-case letters", PROTOCOL_MAX);
    if (e->count > SERVICE_ENDPOINTS_MAX)
        return gs_refuse(why, GS_E_INVALID, "it has %zu instances; at most %d are allowed",
                         e->count, SERVICE_ENDPOINTS_MAX);
    for (size_t i = 0; i < e->count && failed == GS_E_OK; i++) {
        GS_ASSERT(e->instances[i].tier != TIER_LOST);
        if (!is_address(&e->instances[i].addr))
            return gs_refuse(why, GS_E_INVALID, "an instance has no address to connect to");
        if (i > 0 && gs_addr_cmp(&e->instances[i - 1].addr, &e->instances[i].addr) >= 0)
            return gs_refuse(why, GS_E_INVALID,
                             "instances are not sorted, or an address appears twice");
        failed = check_labels(&e->instances[i], why);
        if (failed == GS_E_OK)
            failed = serving_check_models(gs_slice_str(e->instances[i].serving.models), why);
    }
    return failed;
}

gs_err
endpoints_check(const struct endpoints *e, struct gs_why *why)
{
    gs_err failed = GS_E_OK;

    for (size_t ports = 1; e && failed == GS_E_OK; e = e->next, ports++) {
        if (ports > SERVICE_PORTS_MAX)
            return gs_refuse(why, GS_E_INVALID, "it has more than %d ports", SERVICE_PORTS_MAX);
        if (e->next && e->next->port <= e->port)
            return gs_refuse(why, GS_E_INVALID, "ports are not sorted, or one appears twice");
        failed = check_port(e, why);
    }
    return failed;
}
