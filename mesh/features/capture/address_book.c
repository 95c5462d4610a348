/* address_book.c - assigns virtual addresses to hosts, and saves and restores them. The bookings
 * are in an array that is sorted by address, and in a map by host. */
#include "mesh/features/capture/address_book.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/log.h>
#include <gossamer/base/rng.h>
#include <gossamer/limits/shared.h>

#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/node/host/state.h"

void
address_book_init(struct address_book *b, const struct gs_addr *range, uint8_t bits)
{
    *b = (struct address_book){ .range = *range, .bits = bits };
    gs_map_init(&b->by_host, gs_rng_seed_from_system());
}

void
address_book_fini(struct address_book *b)
{
    for (size_t i = 0; i < b->all.count; i++)
        gs_free(b->all.items[i]);
    gs_free(b->all.items);
    gs_map_fini(&b->by_host);
}

size_t
address_book_index(const struct address_book *b, uint32_t ip)
{
    return GS_VEC_LOWER_BOUND(&b->all, item, (*item)->ip < ip);
}

/* Whether a new booking may get this address. It must be in the range, above the reserved addresses
 * at its start, and unused. It must not end in 0 or 255, because some programs refuse those. */
static bool
is_available(const struct address_book *b, uint32_t ip)
{
    uint32_t offset = ip - addresses_number(&b->range);
    size_t at = address_book_index(b, ip);
    bool is_in_range = offset >> (32 - b->bits) == 0 && offset > ADDRESS_PROBE;
    bool is_unused = at == b->all.count || b->all.items[at]->ip != ip;

    return is_in_range && is_unused && ip % 256 != 0 && ip % 256 != 255;
}

static size_t
capacity(const struct address_book *b)
{
    size_t usable = ((size_t)254 << (24 - b->bits)) - ADDRESS_PROBE;

    return usable < ADDRESSES_MAX ? usable : ADDRESSES_MAX;
}

static struct booking *
add(struct address_book *b, uint32_t ip, struct gs_slice host)
{
    struct booking *k = gs_zalloc(sizeof(*k) + host.len + 1);
    size_t at = address_book_index(b, ip);

    k->ip = ip;
    memcpy(k->host, host.ptr, host.len);
    *GS_VEC_INSERT(&b->all, at) = k;
    (void)gs_map_put(&b->by_host, gs_slice(k->host, host.len), k);
    b->live++;
    return k;
}

static void
remove_oldest_released(struct address_book *b)
{
    size_t oldest = 0;

    for (size_t i = 1; i < b->all.count; i++) {
        /* `released` is 0 for a booking that is still in use. Subtracting 1 wraps that 0 around to
         * the highest value, so any released booking compares as older. */
        if (b->all.items[i]->released - 1 < b->all.items[oldest]->released - 1)
            oldest = i;
    }
    GS_ASSERT(b->all.items[oldest]->released != 0);
    (void)gs_map_remove(&b->by_host, gs_slice_str(b->all.items[oldest]->host));
    gs_free(b->all.items[oldest]);
    GS_VEC_REMOVE(&b->all, oldest);
}

struct booking *
address_book_get(struct address_book *b, struct gs_slice host)
{
    struct booking *k = gs_map_find(&b->by_host, host);
    uint32_t base = addresses_number(&b->range), last = UINT32_MAX >> b->bits, offset;

    if (!k && b->live == capacity(b))
        return NULL;
    if (!k) {
        if (b->all.count == capacity(b))
            remove_oldest_released(b);
        for (offset = (uint32_t)gs_hash(host.ptr, host.len, 0);
             !is_available(b, base + (offset & last));)
            offset++;
        k = add(b, base + (offset & last), host);
        k->revision = ++b->revision;
    } else if (k->released != 0) {
        k->released = 0;
        b->live++;
        b->revision++;
    }
    k->seen = true;
    return k;
}

void
address_book_sweep(struct address_book *b)
{
    GS_VEC_EACH_POINTER(struct booking, k, &b->all) {
        if (!k->seen && k->released == 0) {
            k->released = ++b->releases;
            for (struct name_verdict *v = k->verdicts; v < k->verdicts + NAME_KINDS; v++) {
                v->name = NULL;
                v->state = v->state == NAME_REAL ? NAME_REAL : NAME_UNASKED;
            }
            b->live--;
            b->revision++;
        }
        k->seen = false;
    }
}

struct address_table *
address_book_table(const struct address_book *b, uint64_t revision)
{
    struct address_table *t = addresses_new(&b->range, b->bits);

    for (size_t i = 0; i < b->all.count; i++) {
        if (b->all.items[i]->revision <= revision)
            addresses_add(t, b->all.items[i]->ip, b->all.items[i]->host);
    }
    return t;
}

/* ---- the file: one frame for each booking ---- */

void
address_book_write(const struct address_book *b, struct gs_buf *out)
{
    struct state_writer w;
    struct gs_slice bytes;
    GS_BUF_LOCAL(frame, 1024);

    state_writer_init(&w, STATE_ADDRESSES);
    GS_VEC_EACH_POINTER(const struct booking, k, &b->all) {
        gs_buf_clear(&frame);
        cursor_put_be(&frame, k->ip, 8);
        cursor_put_be(&frame, k->released, 8);
        cursor_put_bytes(&frame, gs_slice_str(k->host));
        for (size_t n = 0; n < NAME_KINDS; n++) {
            cursor_put_be(&frame, k->verdicts[n].state, 8);
            cursor_put_be(&frame, k->verdicts[n].real_in, 8);
        }
        state_put(&w, STATE_FRAME_ADDRESS, gs_buf_slice(&frame));
    }
    GS_ASSERT(state_end(&w, &bytes) == GS_E_OK);
    *out = w.out;
}

static bool
may_restore(const struct address_book *b, uint32_t ip, struct gs_slice host)
{
    return b->all.count < capacity(b) && is_available(b, ip) && plan_allows_name(host) &&
           !gs_map_find(&b->by_host, host);
}

void
address_book_restore(struct address_book *b, struct gs_slice frame)
{
    struct cursor c = { .rest = frame };
    uint32_t ip = (uint32_t)cursor_number(&c, UINT32_MAX);
    uint64_t released = cursor_number(&c, INT64_MAX);
    struct gs_slice host = cursor_bytes(&c, HOST_BYTES_MAX);
    struct booking *k;

    if (c.failed || !may_restore(b, ip, host))
        return;
    k = add(b, ip, host);
    k->released = released;
    for (size_t n = 0; n < NAME_KINDS; n++) {
        k->verdicts[n].state = (enum name_state)cursor_number(&c, NAME_UNSURE);
        k->verdicts[n].real_in = (uint32_t)cursor_number(&c, UINT32_MAX);
    }
    b->live -= released != 0;
    b->releases = released > b->releases ? released : b->releases;
}

/* Recovers hosts and their virtual addresses (bookings) from the text of the hosts file.
 * Applications already use those addresses and names, so they must be usable at once. Each booking
 * therefore gets revision 0, which counts as already saved. Its names are marked NAME_FREE, so that
 * they need not wait for a DNS lookup. */
void
address_book_recover(struct address_book *b, struct gs_slice hosts)
{
    struct gs_slice line, names, name;
    struct gs_addr address;
    struct booking *k;

    while (gs_slice_cut(&hosts, '\n', &line)) {
        if (!hosts_file_read_line(line, &address, &names) || !gs_slice_cut(&names, ' ', &name) ||
            !may_restore(b, addresses_number(&address), name))
            continue;
        k = add(b, addresses_number(&address), name);
        b->revision++;
        while (gs_slice_cut(&names, ' ', &name)) {
            if (address_book_kind(name) != NAME_KINDS)
                k->verdicts[address_book_kind(name)].state = NAME_FREE;
        }
    }
}

enum name_kind
address_book_kind(struct gs_slice name)
{
    if (gs_slice_find(name, '.') < 0)
        return NAME_BARE;
    return gs_slice_ends(name, GS_SLICE(".mesh")) ? NAME_KINDS : NAME_CLUSTER;
}

bool
address_book_load(struct address_book *b, const char *dir)
{
    struct state_file file = { NULL };
    struct gs_why why = { "" };
    gs_err e = state_load(dir, ADDRESS_BOOK_FILE, STATE_ADDRESSES, gs_clock_wall_ms(), &file, &why);

    if (e != GS_E_OK && e != GS_E_NOT_FOUND)
        LOG_WARN("state.set_aside", "file=" ADDRESS_BOOK_FILE " why=\"%s\"", why.text);
    for (size_t i = 0; i < file.count; i++) {
        if (file.frames[i].kind == STATE_FRAME_ADDRESS)
            address_book_restore(b, file.frames[i].bytes);
    }
    state_file_fini(&file);
    return e != GS_E_NOT_FOUND;
}
