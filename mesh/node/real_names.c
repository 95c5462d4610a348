/* real_names.c - see real_names.h. Each step asks for one label in all search domains at once. The
 * first step of a round uses a random label, to find domains that answer every name or none. */
#include "mesh/node/real_names.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/file.h>

#define ROUND_MS 30000
#define ROUND_MS_PER_NAME 1000 /* so that many services do not flood the name server */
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
    r->domain_count++;
}

static void
read_domains(struct real_names *r, const char *path)
{
    struct gs_slice rest = GS_SLICE_NONE, line, word;
    struct gs_buf text;

    gs_buf_init(&text, FILE_BYTES_MAX);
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
    gs_buf_fini(&text);
}

/* Without a search list, the C library uses the domain of the host name. */
static void
find_domains(struct real_names *r)
{
    char hostname[HOST_BYTES_MAX + 1] = "";

    r->domains = gs_calloc(SEARCH_DOMAINS_MAX + 1, sizeof(*r->domains));
    add_domain(r, GS_SLICE(""));
    read_domains(r, "/etc/resolv.conf");
    read_domains(r, "/run/systemd/resolve/resolv.conf");
    (void)gethostname(hostname, HOST_BYTES_MAX);
    if (r->domain_count == 1 && strchr(hostname, '.'))
        add_domain(r, gs_slice_str(strchr(hostname, '.') + 1));
}

/* ---- steps ---- */

static uint32_t
checksum(const struct search_domain *d)
{
    return gs_crc32c(0, d->suffix, strlen(d->suffix));
}

/* A real name stays one while its domain does not respond. Any other name is free then, because it
 * hides nothing that works. A virtual address comes from our own line in the hosts file. */
static void
judge(struct real_names *r, struct booking *k)
{
    enum bare_name bare = BARE_FREE;

    for (size_t i = 0; i < r->domain_count && bare == BARE_FREE; i++) {
        const struct search_domain *d = &r->domains[i];
        bool asked = d->of_any_name == GS_RESOLVE_UNKNOWN;
        bool failed = (asked ? d->lookup.result : d->of_any_name) == GS_RESOLVE_FAILED;

        if ((asked && d->lookup.result == GS_RESOLVED &&
             !gs_addr_in_range(&d->lookup.addrs[0], &r->book->range, r->book->bits)) ||
            (failed && k->bare == BARE_REAL && k->real_in == checksum(d))) {
            bare = BARE_REAL;
            k->real_in = checksum(d);
        }
    }
    if (bare == k->bare)
        return;
    k->bare = bare;
    r->book->revision++;
    r->changed(r);
}

static void
on_result(struct gs_resolve *lookup)
{
    struct search_domain *d = GS_CONTAINER(lookup, struct search_domain, lookup);
    struct real_names *r = d->owner;
    size_t at = address_book_index(r->book, r->asked);

    if (r->asked == 0)
        d->of_any_name = lookup->result;
    if (--r->waiting > 0)
        return;
    if (at < r->book->all.count && r->book->all.items[at]->ip == r->asked)
        judge(r, r->book->all.items[at]);
    real_names_ask(r);
}

static void
ask_label(struct real_names *r, uint32_t ip, const char *host)
{
    r->asked = ip;
    for (struct search_domain *d = r->domains; d < r->domains + r->domain_count; d++) {
        if (ip != 0 && d->of_any_name != GS_RESOLVE_UNKNOWN)
            continue;
        (void)snprintf(d->lookup.host, sizeof(d->lookup.host), "%.*s%.191s",
                       (int)strcspn(host, "."), host, d->suffix);
        d->lookup.done = on_result;
        gs_resolve_start(r->loop, &d->lookup);
        r->waiting++;
    }
}

/* New names come before the rest of the round. NULL: none is left. */
static struct booking *
next_booking(struct real_names *r)
{
    const struct address_book *b = r->book;

    for (size_t i = 0; i < b->all.count; i++) {
        if (b->all.items[i]->wants_bare && b->all.items[i]->bare == BARE_UNASKED)
            return b->all.items[i];
    }
    for (size_t i = address_book_index(b, r->next_ip); r->next_ip != 0 && i < b->all.count; i++) {
        r->next_ip = b->all.items[i]->ip + 1;
        if (b->all.items[i]->wants_bare)
            return b->all.items[i];
    }
    r->next_ip = 0;
    return NULL;
}

void
real_names_ask(struct real_names *r)
{
    for (struct booking *k; r->domains && r->waiting == 0 && (k = next_booking(r));) {
        ask_label(r, k->ip, k->host);
        if (r->waiting == 0) /* no domain can be asked */
            judge(r, k);
    }
}

/* ---- rounds ---- */

void
real_names_start(struct real_names *r)
{
    char label[32];

    real_names_stop(r);
    find_domains(r);
    r->next_ip = 1;
    (void)snprintf(label, sizeof(label), "gossamer-%016" PRIx64, gs_rng_seed_from_system());
    ask_label(r, 0, label);
    gs_loop_arm(r->loop, &r->round, ROUND_MS + r->book->live * ROUND_MS_PER_NAME);
}

void
real_names_stop(struct real_names *r)
{
    for (size_t i = 0; i < r->domain_count; i++)
        gs_resolve_cancel(&r->domains[i].lookup);
    gs_free(r->domains);
    r->domains = NULL;
    r->domain_count = r->waiting = 0;
    gs_loop_disarm(r->loop, &r->round);
}

static void
on_round(struct gs_timer *t)
{
    real_names_start(GS_CONTAINER(t, struct real_names, round));
}

void
real_names_init(struct real_names *r, struct gs_loop *loop, struct address_book *book,
                void (*changed)(struct real_names *r))
{
    *r = (struct real_names){ .loop = loop, .book = book, .changed = changed };
    gs_timer_init(&r->round, on_round);
}
