/* served.c - the names of the mesh's services, and of those that it has had. They never pass
 * through to the DNS, where web.shop belongs to a stranger. A restart forgets none of them. */
#include <stdio.h>
#include <stdlib.h>

#include <gossamer/base/alloc.h>

#include "mesh/model/compile/build.h"

#define HASH_BYTES 8 /* in mesh.state, little endian */

static struct former_names *
former_of(const struct model *m)
{
    return snapshot_current(m->o.hub)->former;
}

static int
compare_hashes(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return (*x > *y) - (*x < *y);
}

/* A ServiceEntry, and an `external` service with a dot, stand for hosts outside the mesh. */
static void
add_service(struct model *m, const struct catalog_service *s)
{
    bool has_dot = gs_slice_find(s->name, '.') >= 0;
    char host[2 * HOST_BYTES_MAX + 2];

    if (outside_entry(s) || (external_offer(s) && has_dot))
        return;
    (void)snprintf(host, sizeof(host), "%.*s.%.*s", GS_SLICE_FMT(s->name), GS_SLICE_FMT(s->ns));
    *GS_VEC_PUSH(&m->served) = names_hash(gs_slice_str(host));
    if (has_dot || gs_slice_eq(s->ns, m->o.ns))
        *GS_VEC_PUSH(&m->served) = names_hash(s->name);
}

void
served_update(struct model *m)
{
    __typeof__(m->served) before = m->served;
    size_t at = 0;

    memset(&m->served, 0, sizeof(m->served));
    for (size_t i = 0; i < m->catalog.count; i++)
        add_service(m, m->catalog.items[i]);
    if (m->served.count > 0)
        qsort(m->served.items, m->served.count, sizeof(uint64_t), compare_hashes);
    for (size_t i = 0; i < before.count; i++) {
        while (at < m->served.count && m->served.items[at] < before.items[i])
            at++;
        if (at == m->served.count || m->served.items[at] != before.items[i])
            former_names_put(former_of(m), before.items[i]);
    }
    gs_free(before.items);
}

static void
put_hash(struct gs_buf *out, uint64_t hash)
{
    uint8_t bytes[HASH_BYTES];

    for (size_t i = 0; i < HASH_BYTES; i++)
        bytes[i] = (uint8_t)(hash >> 8 * i);
    (void)gs_buf_put(out, bytes, sizeof(bytes));
}

void
model_former_frame(const struct model *m, struct gs_buf *out)
{
    const struct former_names *f = former_of(m);

    gs_buf_clear(out);
    for (size_t i = f->next > FORMER_NAMES_MAX ? f->next - FORMER_NAMES_MAX : 0; i < f->next; i++)
        put_hash(out, f->hashes[i % FORMER_NAMES_MAX]);
}

void
model_restore_former(struct model *m, struct gs_slice bytes)
{
    for (size_t at = 0; at + HASH_BYTES <= bytes.len; at += HASH_BYTES) {
        uint64_t hash = 1; /* as in names_hash() */

        for (size_t i = 0; i < HASH_BYTES; i++)
            hash |= (uint64_t)(uint8_t)bytes.ptr[at + i] << 8 * i;
        former_names_put(former_of(m), hash);
    }
}
