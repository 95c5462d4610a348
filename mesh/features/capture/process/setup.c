/* setup.c - applies a plan to this machine: the nftables table, the route and the names in the
 * hosts file. Start reading at setup_apply(). Each part is written only when it is marked as stale,
 * and a failure is kept for the status. */
#include "mesh/features/capture/process/setup.h"

#include <errno.h>
#include <limits.h>
#include <netinet/in.h>
#include <unistd.h>

#include <linux/netfilter.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/json_out.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>

#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/features/capture/process/nft.h"
#include "mesh/features/capture/process/routes.h"

/* The chain runs after the raw table (-300), and before connection tracking and NAT, such as that
 * of Docker's published ports. */
#define CHAIN_PRIORITY (-290)
#define PAUSE_FACTOR 4 /* after setup_apply(), pause for this many times its duration */
/* The longest pause after setup_apply(). It needs a limit, because the measured duration includes
 * any time for which this process was stopped. */
#define PAUSE_MAX_MS 2000

static const char *const part_names[SETUP_PARTS] = { "plan",  "listener", "range", "guard",
                                                     "users", "rules",    "route", "hosts" };

static bool
has_failed(const struct setup *s, enum setup_part part)
{
    return s->problems[part].text[0] != '\0';
}

/* Records the result of one part, and logs it if it differs from the last. Returns whether e is
 * GS_E_OK. */
static bool
report(struct setup *s, enum setup_part part, gs_err e, const struct gs_why *why)
{
    if (e == GS_E_OK && has_failed(s, part))
        LOG_INFO("capture.recovered", "part=%s", part_names[part]);
    else if (e != GS_E_OK && strcmp(why->text, s->problems[part].text) != 0)
        LOG_ERROR("capture.failed", "part=%s why=\"%s\"", part_names[part], why->text);
    s->problems[part] = e == GS_E_OK ? (struct gs_why){ "" } : *why;
    return e == GS_E_OK;
}

/* ---- the table ---- */

static void
put_capture_rules(struct nft *t, const struct plan *p, const struct refused *refused)
{
    refused_put_sets(t);
    refused_put_keys(t, refused);
    nft_rule(t); /* reset connections to refused addresses, but only within the range */
    nft_from_loopback(t);
    nft_to_range(t, &p->range, p->bits);
    nft_tcp_syn(t);
    refused_put_reset(t, p->range.family);

    nft_rule(t);
    nft_from_loopback(t);
    nft_to_range(t, &p->range, p->bits);
    nft_tcp(t);
    nft_tproxy(t, &p->listener);
    nft_accept(t);

    nft_rule(t); /* no listener took the connection, so the node is stopped: reset it */
    nft_from_loopback(t);
    nft_to_range(t, &p->range, p->bits);
    nft_tcp(t);
    nft_reset(t);

    /* Drop all other packets to the range, because UDP would otherwise reach local programs. */
    nft_rule(t);
    nft_to_range(t, &p->range, p->bits);
    nft_drop(t);
}

/* Resets connections from other hosts to the guarded addresses. Packets that this host only
 * forwards are never refused, whatever the plan has. */
static void
put_guard_rules(struct nft *t, const struct guard_addresses *all)
{
    nft_rule(t);
    nft_from_loopback(t);
    nft_accept(t);
    for (const struct gs_addr *a = all->items; a < all->items + all->count; a++) {
        if (gs_addr_is_loopback(a))
            continue;
        nft_rule(t);
        nft_tcp_syn_to_own(t, a);
        nft_goto(t, REJECTED_CHAIN);
    }
}

enum { WITH_CAPTURE = 1, WITH_GUARD = 2 };

static gs_err
write_table(struct setup *s, unsigned with, struct gs_why *why)
{
    struct nft t;
    gs_err e = nft_claim(s->nft_fd, SETUP_TABLE, why);

    if (e != GS_E_OK)
        return e;
    gs_buf_clear(&s->rules);
    nft_begin(&t, SETUP_TABLE, &s->rules);
    if (with & WITH_GUARD)
        rejected_put_chain(&t);
    nft_chain(&t, "capture", "filter", NF_INET_PRE_ROUTING, CHAIN_PRIORITY);
    if (with & WITH_CAPTURE)
        put_capture_rules(&t, &s->plan, &s->refused);
    if (with & WITH_GUARD)
        put_guard_rules(&t, &s->guarded);
    if ((with & WITH_GUARD) && s->plan.users.count > 0)
        local_users_put_chains(&t, CHAIN_PRIORITY, &s->users, &s->guarded, &s->wanted.owners);
    e = nft_commit(&t, s->nft_fd, why);
    if (e != GS_E_OK)
        gs_buf_clear(&s->rules);
    s->installed = e == GS_E_OK ? with : 0;
    return e;
}

/* Writes the table, with the rules for capture, for the guard, or both. If the kernel lacks a
 * module for one of the two, the other is still installed. */
static void
apply_table(struct setup *s, unsigned with)
{
    struct gs_why why;
    gs_err e = write_table(s, with, &why), last = e;

    if (last == GS_E_UNSUPPORTED && with == (WITH_CAPTURE | WITH_GUARD)) {
        last = write_table(s, WITH_CAPTURE, NULL);
        last = last == GS_E_UNSUPPORTED ? write_table(s, WITH_GUARD, NULL) : last;
    }
    /* Nothing could be written, so the kernel still has the former rules. Remove them. */
    if (last == GS_E_UNSUPPORTED)
        last = write_table(s, 0, NULL);
    s->table_stale = last != GS_E_OK && last != GS_E_UNSUPPORTED;
    (void)report(s, SETUP_RULES, e, &why);
}

static bool
are_equal(const struct guard_addresses *a, const struct guard_addresses *b)
{
    return a->count == b->count && GS_ALL(i, a->count, gs_addr_eq(&a->items[i], &b->items[i]));
}

static bool
are_same_owners(const struct guard_owners *a, const struct guard_owners *b)
{
    return a->count == b->count &&
           GS_ALL(i, a->count,
                  a->items[i].uid == b->items[i].uid &&
                      gs_addr_eq(&a->items[i].address, &b->items[i].address));
}

static uint64_t
hash_listeners(const struct guard_host *h, const struct guard_addresses *on_ports)
{
    uint64_t sum = 0;

    GS_VEC_EACH(const struct guard_listener, l, &h->listeners) {
        size_t at = GS_VEC_LOWER_BOUND(on_ports, a, a->port < l->address.port);

        if (at < on_ports->count && on_ports->items[at].port == l->address.port)
            sum += gs_hash(&l->inode, sizeof(l->inode), 0);
    }
    return sum;
}

/* Finds the addresses to guard. The kernel does not report when a program starts to listen, so this
 * runs every second. If a guarded port has a new socket, sshd's ports are read again, because that
 * socket may be sshd's. */
static void
find_guarded(struct setup *s)
{
    struct guard_set wanted = { { NULL } };
    struct guard_addresses guarded = { NULL };
    struct guard_host host = { 0 };
    struct gs_why why;
    gs_err e = s->plan.guards.count > 0 ? guard_host_read(&host, &why) : GS_E_OK;
    uint64_t hash;

    (void)report(s, SETUP_GUARD, e, &why);
    for (size_t i = 0; i < s->plan.guards.count; i++)
        guard_find(&host, &s->plan.guards.items[i], &s->wanted, &wanted);
    hash = hash_listeners(&host, &wanted.addresses);
    if (hash != s->listeners_hash || !are_equal(&wanted.addresses, &s->wanted.addresses))
        guard_read_ssh(&host, &s->ssh);
    for (size_t i = 0; i < wanted.addresses.count; i++) {
        if (!guard_ports_has(&s->ssh, wanted.addresses.items[i].port))
            *GS_VEC_PUSH(&guarded) = wanted.addresses.items[i];
    }
    s->table_stale = s->table_stale || !are_equal(&guarded, &s->guarded) ||
                     !are_same_owners(&wanted.owners, &s->wanted.owners);
    guard_host_fini(&host);
    guard_set_fini(&s->wanted);
    gs_free(s->guarded.items);
    s->wanted = wanted;
    s->guarded = guarded;
    s->listeners_hash = hash;
}

/* A user that does not exist is looked up again, because it may be created later. */
static void
find_users(struct setup *s)
{
    struct gs_why why;
    bool changed;
    gs_err e = local_users_find(&s->users, &s->plan, &changed, &why);

    s->users_stale = !report(s, SETUP_USERS, e, &why);
    s->table_stale = s->table_stale || changed;
}

/* ---- the route and the names ---- */

static void
apply_route(struct setup *s, const struct route *range)
{
    struct gs_why why;

    s->routes_stale = !report(s, SETUP_ROUTE, routes_set(s->route_fd, range, &why), &why);
}

/* Writes the names to the hosts file. If another program has the file open for writing, we report
 * an error only after SETUP_BUSY_TRIES attempts, because that program usually finishes in a
 * moment. */
static void
apply_names(struct setup *s, const struct plan *p)
{
    char hostname[HOST_NAME_MAX + 1] = "";
    struct gs_why why;
    gs_err e;

    (void)gethostname(hostname, HOST_NAME_MAX);
    gs_buf_clear(&s->omitted);
    e = hosts_file_update(HOSTS_FILE, &(struct hosts_edit){ p, hostname, &s->omitted }, &why);
    s->hosts_busy = e == GS_E_AGAIN ? s->hosts_busy + 1 : 0;
    s->hosts_stale = e != GS_E_OK;
    if (e != GS_E_AGAIN || s->hosts_busy >= SETUP_BUSY_TRIES)
        (void)report(s, SETUP_HOSTS, e, &why);
}

bool
setup_apply(struct setup *s)
{
    const struct route range = { s->plan.range, s->plan.bits };
    bool was_in_use = has_failed(s, SETUP_RANGE), captured = setup_is_capturing(s), can_capture;
    struct gs_why why;

    if (s->plan.bits == 0)
        return false;
    if (s->routes_stale)
        (void)report(s, SETUP_RANGE, routes_check_free(s->route_fd, &range, &why), &why);
    s->table_stale = s->table_stale || was_in_use != has_failed(s, SETUP_RANGE);
    can_capture = !has_failed(s, SETUP_RANGE) && s->plan.listener.family != 0;
    if ((s->installed & WITH_GUARD) || s->rejected.count > 0)
        rejected_poll(&s->rejected, s->nft_fd, SETUP_TABLE, gs_clock_ns() / 1000000);
    find_guarded(s);
    if (s->users_stale)
        find_users(s);
    if (s->table_stale)
        apply_table(s, (can_capture ? WITH_CAPTURE : 0) | (s->guarded.count > 0 ? WITH_GUARD : 0));
    if (s->routes_stale || captured != setup_is_capturing(s))
        apply_route(s, s->installed & WITH_CAPTURE ? &range : NULL);
    if (s->hosts_stale || captured != setup_is_capturing(s))
        apply_names(s, setup_is_capturing(s) ? &s->plan : &(struct plan){ .bits = 0 });
    return s->plan.guards.count > 0 || s->table_stale || s->routes_stale || s->hosts_stale;
}

uint64_t
setup_pause_ms(uint64_t took_ms)
{
    return took_ms < PAUSE_MAX_MS / PAUSE_FACTOR ? took_ms * PAUSE_FACTOR : PAUSE_MAX_MS;
}

bool
setup_is_capturing(const struct setup *s)
{
    return (s->installed & WITH_CAPTURE) && !has_failed(s, SETUP_ROUTE);
}

bool
setup_remove(struct setup *s)
{
    s->hosts_busy = 0;
    do
        apply_names(s, &(struct plan){ .bits = 0 });
    while (s->hosts_busy > 0 && s->hosts_busy < SETUP_BUSY_TRIES &&
           (usleep(200000) == 0 || errno == EINTR));
    apply_route(s, NULL);
    return !s->hosts_stale && !s->routes_stale;
}

/* ---- from the node ---- */

bool
setup_set_plan(struct setup *s, struct gs_slice text)
{
    char *copy = gs_slice_dup(text);
    struct gs_why why, reason;
    struct plan p;
    gs_err e = plan_read(gs_slice(copy, text.len), &p, &reason);

    if (e != GS_E_OK)
        (void)gs_refuse(&why, e, "the plan of the node was refused: %s", reason.text);
    if (!report(s, SETUP_PLAN, e, &why)) {
        gs_free(copy);
        return false;
    }
    if (p.bits != s->plan.bits || !gs_addr_eq(&p.range, &s->plan.range) ||
        !gs_addr_eq(&p.listener, &s->plan.listener) || has_failed(s, SETUP_RULES))
        s->table_stale = s->routes_stale = true;
    s->hosts_stale = s->users_stale = true;
    plan_fini(&s->plan);
    gs_free(s->text);
    s->plan = p;
    s->text = copy;
    return true;
}

void
setup_set_refused(struct setup *s, struct gs_slice message)
{
    refused_fini(&s->refused);
    if (!refused_read(message, &s->refused))
        LOG_WARN("capture.bad_message", "bytes=%zu", message.len);
    if (!(s->installed & WITH_CAPTURE) && !s->table_stale)
        return;
    if (refused_replace(s->nft_fd, SETUP_TABLE, &s->refused, NULL) != GS_E_OK)
        s->table_stale = true;
}

/* Whether fd is a socket that listens on an address of this host. No other socket may get
 * IP_TRANSPARENT, because it could then send from the address of another host. */
static bool
is_local_listener(int fd)
{
    struct guard_host host = { 0 };
    struct gs_addr bound;
    int listens = 0;
    bool is_local;

    if (getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &(socklen_t){ sizeof(listens) }) != 0 ||
        !listens || gs_listen_addr(fd, &bound) != GS_E_OK)
        return false;
    (void)!guard_host_read(&host, NULL); /* the host's addresses are filled in even if this fails */
    is_local = guard_is_here(&host, &bound);
    guard_host_fini(&host);
    return is_local;
}

void
setup_prepare_listener(struct setup *s, int fd)
{
    struct gs_why why;
    gs_err e = GS_E_OK;

    if (!is_local_listener(fd))
        e = gs_refuse(&why, GS_E_INVALID,
                      "the node has sent a socket that is no listener on an address of this host");
    else if (setsockopt(fd, IPPROTO_IP, IP_TRANSPARENT, &(int){ 1 }, sizeof(int)) != 0)
        e = gs_refuse(&why, GS_E_IO, "cannot set IP_TRANSPARENT on the listener of the node: %s",
                      strerror(errno));
    (void)report(s, SETUP_LISTENER, e, &why);
}

/* ---- the status ---- */

static void
put_lines(struct json_out *j, const char *key, struct gs_slice rest)
{
    struct gs_slice line;

    json_karr(j, key);
    while (gs_slice_cut(&rest, '\n', &line) && line.len > 0)
        json_slice(j, line);
    json_arr_end(j);
}

static void
put_rejected_users(struct json_out *j, const struct setup *s)
{
    json_karr(j, "rejected_users");
    GS_VEC_EACH(const struct rejected_host, client, &s->rejected) {
        if (!(s->installed & WITH_GUARD) || client->host.family)
            continue;
        json_obj(j);
        json_ku64(j, "uid", client->uid);
        json_ku64(j, "port", client->host.port);
        json_obj_end(j);
    }
    json_arr_end(j);
}

void
setup_status(const struct setup *s, struct gs_buf *out)
{
    struct json_out j = { out };
    json_obj(&j);
    json_ku64(&j, "pid", (uint64_t)getpid());
    json_kbool(&j, "capturing", setup_is_capturing(s));
    put_lines(&j, "rules", gs_buf_slice(&s->rules));
    put_lines(&j, "omitted", gs_buf_slice(&s->omitted));
    json_karr(&j, "guarded");
    for (size_t i = 0; (s->installed & WITH_GUARD) && i < s->guarded.count; i++)
        json_str(&j, GS_ADDR_TEXT_OF(&s->guarded.items[i]));
    json_arr_end(&j);
    json_karr(&j, "rejected");
    for (size_t i = 0; (s->installed & WITH_GUARD) && i < s->rejected.count; i++) {
        if (s->rejected.items[i].host.family)
            json_str(&j, GS_ADDR_TEXT_OF(&s->rejected.items[i].host));
    }
    json_arr_end(&j);
    put_rejected_users(&j, s);
    json_kobj(&j, "problems");
    for (unsigned i = 0; i < SETUP_PARTS; i++) {
        if (has_failed(s, i))
            json_kstr(&j, part_names[i], s->problems[i].text);
    }
    json_obj_end(&j);
    json_obj_end(&j);
}

/* ---- start and end ---- */

/* Only one socket can own the nftables table. So claiming the table also works as a lock, which
 * keeps a second capture process from changing the route and the hosts file. If the kernel lacks
 * nftables, the process still runs, so that `gossamer check` can report the problem. */
gs_err
setup_init(struct setup *s, int nft_fd, struct gs_why *why)
{
    gs_err e;

    *s = (struct setup){ .nft_fd = nft_fd >= 0 ? nft_fd : netlink_open(NETLINK_NETFILTER),
                         .route_fd = netlink_open(NETLINK_ROUTE) };
    gs_buf_init(&s->rules, PLAN_BYTES_MAX);
    gs_buf_init(&s->omitted, PLAN_BYTES_MAX);
    e = nft_claim(s->nft_fd, SETUP_TABLE, why);
    if (e == GS_E_DENIED || e == GS_E_IN_USE)
        return e;
    (void)report(s, SETUP_RULES, e, why);
    return GS_E_OK;
}

void
setup_fini(struct setup *s)
{
    if (s->nft_fd >= 0)
        (void)close(s->nft_fd);
    if (s->route_fd >= 0)
        (void)close(s->route_fd);
    plan_fini(&s->plan);
    gs_free(s->text);
    guard_set_fini(&s->wanted);
    gs_free(s->users.items);
    gs_free(s->guarded.items);
    gs_free(s->rejected.items);
    refused_fini(&s->refused);
    gs_buf_fini(&s->rules);
    gs_buf_fini(&s->omitted);
}
