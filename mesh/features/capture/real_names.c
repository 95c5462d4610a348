/* real_names.c - asks the DNS whether the name of a service also belongs to a real host outside the
 * mesh. It looks up one name at a time, in all search domains at once. Each periodic round over all
 * names begins with a lookup of a random label. That finds the domains that resolve every name, and
 * those that do not respond. */
#include "mesh/features/capture/real_names.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>

#define ROUND_MS 30000
/* A round, in which all names are looked up once, lasts ROUND_MS plus this much for each host. So a
 * mesh with many services does not flood the name server. */
#define ROUND_MS_PER_NAME 1000
#define PROBE_FIRST_MS 500
#define PROBE_MAX_MS 8000
#define MISSES_MAX 20
#define FILE_BYTES_MAX 65536

/* ---- search domains ---- */

static void
add_domain(struct real_names *r, struct gs_slice name)
{
    struct search_domain *d = &r->domains[r->domain_count];

    name.len -= gs_slice_ends(name, GS_SLICE("."));
    if (r->domain_count == SEARCH_DOMAINS_MAX || name.len > HOST_BYTES_MAX - 66)
        return;
    (void)snprintf(d->suffix, sizeof(d->suffix), ".%.*s%s", GS_SLICE_FMT(name),
                   name.len ? "." : "");
    for (size_t i = 0; i < r->domain_count; i++) {
        if (strcmp(r->domains[i].suffix, d->suffix) == 0)
            return;
    }
    d->owner = r;
    d->is_searched = name.len > 0;
    r->domain_count++;
}

static void
read_domains(struct real_names *r, const char *path)
{
    struct gs_slice rest = GS_SLICE_NONE, line, word;
    GS_BUF_LOCAL(text, FILE_BYTES_MAX);

    if (gs_file_read(path, GS_FILE_REGULAR, &text, NULL) == GS_E_OK)
        rest = gs_buf_slice(&text);
    for (size_t i = 0; i < rest.len; i++)
        text.ptr[i] = text.ptr[i] == '\t' || text.ptr[i] == '\r' ? ' ' : text.ptr[i];
    while (gs_slice_cut(&rest, '\n', &line) && gs_slice_cut(&line, ' ', &word)) {
        if (!gs_slice_eq(word, GS_SLICE("search")) && !gs_slice_eq(word, GS_SLICE("domain")))
            continue;
        while (gs_slice_cut(&line, ' ', &word))
            add_domain(r, word);
    }
}

/* Finds the domains in which programs search for a bare name. Without a search list, the C library
 * uses the domain of the machine's host name, so this does too. */
static void
find_domains(struct real_names *r)
{
    char hostname[HOST_BYTES_MAX + 1] = "";

    r->domains = gs_calloc(SEARCH_DOMAINS_MAX + 2, sizeof(*r->domains));
    add_domain(r, GS_SLICE(""));
    read_domains(r, "/etc/resolv.conf");
    read_domains(r, "/run/systemd/resolve/resolv.conf");
    (void)gethostname(hostname, HOST_BYTES_MAX);
    if (r->domain_count == 1 && strchr(hostname, '.'))
        add_domain(r, gs_slice_str(strchr(hostname, '.') + 1));
    r->domains[r->domain_count++] =
        (struct search_domain){ .owner = r, .kind = NAME_CLUSTER, .suffix = ".svc.cluster.local." };
}

/* ---- steps ---- */

static uint32_t
checksum(const struct search_domain *d)
{
    return gs_crc32c(0, d->suffix, strlen(d->suffix));
}

/* Decides from the DNS results of all search domains whether a name is "real", which means that a
 * real host has it, or "free" for our hosts file.
 *
 * An address in the virtual range comes from our own line in the hosts file, so it does not make
 * the name real.
 *
 * A real name becomes free only when the domain in which it was found reports that the name does
 * not exist, or when that domain has been missing from the search list for MISSES_MAX rounds of
 * lookups.
 *
 * If a domain has failed even the test lookup of a random label, it is ignored until it responds,
 * and names that are not yet known as real count as free there. Otherwise a machine without DNS
 * would get no names in its hosts file. */
static void
judge(struct real_names *r, struct name_verdict *v)
{
    struct name_verdict now = { .name = v->name, .state = NAME_FREE };
    bool stays_real = v->state == NAME_REAL && v->misses < MISSES_MAX, is_listed = false;

    for (const struct search_domain *d = r->domains; d < r->domains + r->domain_count; d++) {
        enum gs_resolved result =
            d->of_any_name == GS_RESOLVE_UNKNOWN ? d->lookup.result : GS_RESOLVE_FAILED;
        bool fails_for_this_name =
            result == GS_RESOLVE_FAILED && d->of_any_name == GS_RESOLVE_UNKNOWN && d->is_searched;

        if (d->kind != r->asked_kind)
            continue;
        if (result == GS_RESOLVED &&
            !gs_addr_in_range(&d->lookup.addrs[0], &r->book->range, r->book->bits))
            now = (struct name_verdict){ v->name, NAME_REAL, checksum(d) };
        else if (fails_for_this_name && now.state == NAME_FREE && v->state != NAME_FREE)
            now.state = NAME_UNSURE;
        if (v->state == NAME_REAL && v->real_in == checksum(d)) {
            is_listed = true;
            stays_real = result == GS_RESOLVE_FAILED;
        }
    }
    if (now.state != NAME_REAL && stays_real)
        now =
            (struct name_verdict){ v->name, NAME_REAL, v->real_in, is_listed ? 0 : v->misses + 1 };
    if (now.state != v->state || now.real_in != v->real_in) {
        r->book->revision++;
        r->changed(r);
    }
    *v = now;
}

static void ask_next(struct real_names *r);

static void
on_result(struct gs_resolve *lookup)
{
    struct search_domain *d = GS_CONTAINER(lookup, struct search_domain, lookup);
    struct real_names *r = d->owner;
    size_t at = address_book_index(r->book, r->asked);

    if (r->asked == 0)
        d->of_any_name = lookup->result;
    if (d->of_any_name == GS_RESOLVE_FAILED)
        gs_loop_arm(r->loop, &r->probe, r->probe_ms);
    if (--r->waiting > 0)
        return;
    if (at < r->book->all.count && r->book->all.items[at]->ip == r->asked)
        judge(r, &r->book->all.items[at]->verdicts[r->asked_kind]);
    ask_next(r);
}

static void
look_up(struct real_names *r, struct search_domain *d, const char *name, const char *suffix)
{
    GS_ASSERT((size_t)snprintf(d->lookup.host, sizeof(d->lookup.host), "%s%s", name, suffix) <
              sizeof(d->lookup.host));
    d->lookup.done = on_result;
    gs_resolve_start(r->loop, &d->lookup);
    r->waiting++;
}

static struct name_verdict *
choose(struct real_names *r, struct booking *k, enum name_kind kind)
{
    r->asked = k->ip;
    r->asked_kind = kind;
    return &k->verdicts[kind];
}

/* Picks the next name to look up: a new one if there is any, or else the next of the round. Returns
 * NULL if none is left. */
static struct name_verdict *
next_name(struct real_names *r)
{
    const struct address_book *b = r->book;

    for (; r->next_new < b->all.count * NAME_KINDS; r->next_new++) {
        struct booking *k = b->all.items[r->next_new / NAME_KINDS];
        enum name_kind kind = r->next_new % NAME_KINDS;

        if (k->verdicts[kind].name && k->verdicts[kind].state == NAME_UNASKED)
            return choose(r, k, kind);
    }
    for (size_t i = address_book_index(b, (uint32_t)(r->next / NAME_KINDS)) * NAME_KINDS;
         i < b->all.count * NAME_KINDS; i++) {
        struct booking *k = b->all.items[i / NAME_KINDS];
        uint64_t place = (uint64_t)k->ip * NAME_KINDS + i % NAME_KINDS;

        if (place >= r->next && k->verdicts[i % NAME_KINDS].name) {
            r->next = place + 1;
            return choose(r, k, i % NAME_KINDS);
        }
    }
    r->pass = r->pass == PASS_REPEATS ? PASS_RUNS : PASS_DONE;
    if (r->pass == PASS_DONE)
        return NULL;
    r->next = 0;
    return next_name(r);
}

static void
ask_next(struct real_names *r)
{
    for (struct name_verdict *v; r->domains && r->waiting == 0 && (v = next_name(r));) {
        for (struct search_domain *d = r->domains; d < r->domains + r->domain_count; d++) {
            if (d->kind == r->asked_kind && d->of_any_name == GS_RESOLVE_UNKNOWN)
                look_up(r, d, v->name, d->kind == NAME_BARE ? d->suffix : ".");
        }
        /* No lookup was started, because no search domain is usable for this name. So decide at
         * once. */
        if (r->waiting == 0)
            judge(r, v);
    }
}

void
real_names_ask(struct real_names *r)
{
    r->next_new = 0;
    ask_next(r);
}

/* ---- domains that have failed ---- */

/* Handles the result of a probe, which tests whether a search domain that has failed responds
 * again. If it does, all names must be looked up once more, because this domain was skipped for
 * them. */
static void
on_probed(struct gs_resolve *probe)
{
    struct search_domain *d = GS_CONTAINER(probe, struct search_domain, probe);
    struct real_names *r = d->owner;

    d->of_any_name = probe->result;
    if (probe->result == GS_RESOLVE_FAILED) {
        gs_loop_arm(r->loop, &r->probe, r->probe_ms);
        return;
    }
    r->pass = PASS_REPEATS;
    ask_next(r);
}

static void
on_probe(struct gs_timer *t)
{
    struct real_names *r = GS_CONTAINER(t, struct real_names, probe);

    r->probe_ms *= r->probe_ms < PROBE_MAX_MS ? 2 : 1;
    for (struct search_domain *d = r->domains; d < r->domains + r->domain_count; d++) {
        if (d->of_any_name != GS_RESOLVE_FAILED || d->probe.lookup)
            continue;
        memcpy(d->probe.host, d->lookup.host, sizeof(d->probe.host));
        d->probe.done = on_probed;
        gs_resolve_start(r->loop, &d->probe);
    }
}

/* ---- rounds ---- */

void
real_names_start(struct real_names *r)
{
    char label[32];

    real_names_stop(r);
    find_domains(r);
    r->next = r->next_new = 0;
    r->pass = PASS_RUNS;
    r->probe_ms = PROBE_FIRST_MS;
    r->asked = 0;
    (void)snprintf(label, sizeof(label), "gossamer-%016" PRIx64, gs_rng_seed_from_system());
    for (size_t i = 0; i < r->domain_count; i++)
        look_up(r, &r->domains[i], label, r->domains[i].suffix);
    gs_loop_arm(r->loop, &r->round, ROUND_MS + r->book->live * ROUND_MS_PER_NAME);
}

void
real_names_stop(struct real_names *r)
{
    for (size_t i = 0; i < r->domain_count; i++) {
        gs_resolve_cancel(&r->domains[i].lookup);
        gs_resolve_cancel(&r->domains[i].probe);
    }
    gs_free(r->domains);
    r->domains = NULL;
    r->domain_count = r->waiting = 0;
    gs_loop_disarm(r->loop, &r->round);
    gs_loop_disarm(r->loop, &r->probe);
}

/* Starts the next round, in which all names are looked up in the DNS again. If the last round has
 * not finished, the new one continues with the name that was being looked up. */
static void
on_round(struct gs_timer *t)
{
    struct real_names *r = GS_CONTAINER(t, struct real_names, round);
    uint64_t next = r->pass == PASS_DONE || r->next == 0 ? 0 : r->next - 1;
    bool repeats = r->pass == PASS_REPEATS;

    real_names_start(r);
    r->next = next;
    r->pass = repeats ? PASS_REPEATS : PASS_RUNS;
}

void
real_names_init(struct real_names *r, struct gs_loop *loop, struct address_book *book,
                void (*changed)(struct real_names *r))
{
    *r = (struct real_names){ .loop = loop, .book = book, .changed = changed };
    gs_timer_init(&r->probe, on_probe);
    gs_timer_init(&r->round, on_round);
}
