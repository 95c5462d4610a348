/* plan.c - writes a plan as text, and parses and validates that text. */
#include "mesh/features/capture/process/plan.h"

#include <gossamer/addresses.h>
#include <gossamer/base/alloc.h>
#include <gossamer/base/label.h>

#define NAME_BYTES_MAX 253

bool
plan_allows_name(struct gs_slice name)
{
    struct gs_slice rest = name, label;
    uint64_t number;

    if (name.len == 0 || name.len > NAME_BYTES_MAX || gs_slice_to_u64(name, &number))
        return false;
    while (gs_slice_cut(&rest, '.', &label)) {
        if (!name_is_label(label))
            return false;
    }
    return gs_slice_find(name, '.') < 0 || gs_slice_ends(name, GS_SLICE(".mesh")) ||
           gs_slice_ends(name, GS_SLICE(".svc.cluster.local"));
}

void
plan_write(const struct plan *p, struct gs_buf *out)
{
    (void)gs_buf_printf(out, "range %s/%u\n", GS_ADDR_IP_TEXT_OF(&p->range), p->bits);
    if (p->listener.family != 0)
        (void)gs_buf_printf(out, "listener %s\n", GS_ADDR_TEXT_OF(&p->listener));
    GS_VEC_EACH(const struct plan_host, h, &p->hosts) {
        (void)gs_buf_printf(out, "host %s", GS_ADDR_IP_TEXT_OF(&h->address));
        for (size_t k = 0; k < h->name_count; k++)
            (void)gs_buf_printf(out, " %.*s", GS_SLICE_FMT(h->names[k]));
        (void)gs_buf_put_str(out, "\n");
    }
    GS_VEC_EACH(const struct plan_guard, g, &p->guards) {
        (void)gs_buf_printf(out, "guard %s\n", GS_ADDR_TEXT_OF(&g->address));
        if (g->owner != GS_UID_NONE)
            (void)gs_buf_printf(out, "owner %u\n", g->owner);
    }
    GS_VEC_EACH(const struct gs_slice, user, &p->users)
        (void)gs_buf_printf(out, "user %.*s\n", GS_SLICE_FMT(*user));
}

static bool
read_host(struct plan *p, struct gs_slice rest)
{
    struct plan_host h = { .name_count = 0 };
    struct gs_slice word;

    if (p->hosts.count == ADDRESSES_MAX || !gs_slice_cut(&rest, ' ', &word) ||
        !gs_addr_parse_ip(&h.address, word) || !gs_addr_in_range(&h.address, &p->range, p->bits))
        return false;
    while (gs_slice_cut(&rest, ' ', &word)) {
        if (h.name_count == PLAN_NAMES_MAX || !plan_allows_name(word))
            return false;
        h.names[h.name_count++] = word;
    }
    *GS_VEC_PUSH(&p->hosts) = h;
    return h.name_count > 0;
}

static bool
read_address(struct gs_addr *out, struct gs_slice text)
{
    return gs_addr_parse(out, text, NULL) == GS_E_OK && out->port != 0;
}

static bool
read_guard(struct plan *p, struct gs_slice text)
{
    struct plan_guard g = { .owner = GS_UID_NONE };

    if (p->guards.count == PLAN_GUARDS_MAX || !read_address(&g.address, text))
        return false;
    *GS_VEC_PUSH(&p->guards) = g;
    return true;
}

/* The line belongs to the last guard. */
static bool
read_owner(struct plan *p, struct gs_slice text)
{
    uint64_t uid;

    if (p->guards.count == 0 || !gs_slice_to_u64(text, &uid) || uid >= GS_UID_NONE)
        return false;
    p->guards.items[p->guards.count - 1].owner = (uint32_t)uid;
    return true;
}

static bool
read_user(struct plan *p, struct gs_slice name)
{
    if (p->users.count == PLAN_USERS_MAX || name.len > PLAN_USER_BYTES_MAX ||
        GS_ANY(i, name.len, name.ptr[i] <= ' ' || name.ptr[i] > '~'))
        return false;
    *GS_VEC_PUSH(&p->users) = name;
    return true;
}

/* The range comes first, and only once, so that all hosts are checked against it. */
static bool
read_line(struct plan *p, struct gs_slice kind, struct gs_slice rest)
{
    if (gs_slice_eq(kind, GS_SLICE("range")))
        return p->bits == 0 && rest.len > 0 && gs_addr_parse_range(&p->range, &p->bits, rest) &&
               addresses_allow_range(&p->range, p->bits);
    if (p->bits == 0 || rest.len == 0)
        return false;
    if (gs_slice_eq(kind, GS_SLICE("listener")))
        return read_address(&p->listener, rest) && p->listener.family == 4;
    if (gs_slice_eq(kind, GS_SLICE("host")))
        return read_host(p, rest);
    if (gs_slice_eq(kind, GS_SLICE("guard")))
        return read_guard(p, rest);
    if (gs_slice_eq(kind, GS_SLICE("owner")))
        return read_owner(p, rest);
    if (gs_slice_eq(kind, GS_SLICE("user")))
        return read_user(p, rest);
    return true;
}

gs_err
plan_read(struct gs_slice text, struct plan *out, struct gs_why *why)
{
    struct plan p = { .bits = 0 };
    struct gs_slice line, kind;
    size_t number = 0;

    if (text.len > PLAN_BYTES_MAX || !gs_slice_ends(text, GS_SLICE("\n")))
        return gs_refuse(why, GS_E_MALFORMED, "it is incomplete or too large");
    text.len--;
    while (gs_slice_cut(&text, '\n', &line)) {
        number++;
        if (!gs_slice_cut(&line, ' ', &kind) || !read_line(&p, kind, line)) {
            plan_fini(&p);
            return gs_refuse(why, GS_E_MALFORMED, "line %zu is not allowed", number);
        }
    }
    *out = p;
    return GS_E_OK;
}

void
plan_fini(struct plan *p)
{
    gs_free(p->hosts.items);
    gs_free(p->guards.items);
    gs_free(p->users.items);
    *p = (struct plan){ .bits = 0 };
}
