/* frozen.c - saves and restores the state that a restart needs. The versions of records are
 * immutable, so gossip_freeze() copies none of them, and only takes a reference to each. Another
 * thread writes them to disk. The saved state is a sequence of these frames:
 *
 *     GOSSIP_FRAME_RECORD   the bytes of one version of a record, either current or former
 *     GOSSIP_FRAME_FLOOR    store.floor_hlc, 8 bytes little endian
 *     GOSSIP_FRAME_DOUBT    the key_hash of a doubtful record, 8 bytes big endian
 *     GOSSIP_FRAME_MESH     the mesh id, 4 bytes big endian
 *     GOSSIP_FRAME_DEAD     id of a member, and since when it is dead: wall clock, big endian
 *     GOSSIP_FRAME_LEFT     the same for a member that has left
 *     GOSSIP_FRAME_REMOVED  the same for one that an operator has removed, and then its boot
 *     GOSSIP_FRAME_LOST     empty: an earlier file was damaged, and no peer has replaced it yet
 *     GOSSIP_FRAME_NEW      empty: this node has never been ready, so the state may be incomplete
 *
 * A dead member is removed a fixed time after its death. Without GOSSIP_FRAME_DEAD, each restart
 * would count that time from zero, so a node that restarts often would never remove dead
 * members. */
#include <string.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/vec.h>

#include "gossip/core.h"

#define FLOOR_BYTES 8
#define DOUBT_BYTES 8
#define MESH_BYTES 4
#define DEAD_BYTES (GS_ID_BYTES + 8)
#define REMOVED_BYTES (DEAD_BYTES + 8)

struct small_frame { /* a frame of any kind other than GOSSIP_FRAME_RECORD */
    uint16_t kind, len;
    char bytes[REMOVED_BYTES];
};

struct gossip_frozen {
    GS_VEC(struct version *) versions;
    GS_VEC(struct small_frame) others;
};

/* ---- saving ---- */

static void
add_version(struct gossip_frozen *f, struct version *v)
{
    version_ref(v);
    *GS_VEC_PUSH(&f->versions) = v;
}

static void
add_floor(struct gossip_frozen *f, uint64_t floor)
{
    struct small_frame *frame = GS_VEC_PUSH(&f->others);

    *frame = (struct small_frame){ .kind = GOSSIP_FRAME_FLOOR, .len = FLOOR_BYTES };
    gs_put_le(frame->bytes, floor, FLOOR_BYTES);
}

static void
add_doubt(struct gossip_frozen *f, const struct record *r)
{
    struct small_frame *frame = GS_VEC_PUSH(&f->others);

    *frame = (struct small_frame){ .kind = GOSSIP_FRAME_DOUBT, .len = DOUBT_BYTES };
    gs_put_be(frame->bytes, r->key_hash, DOUBT_BYTES);
}

static void
add_mesh(struct gossip_frozen *f, uint32_t id)
{
    struct small_frame *frame = GS_VEC_PUSH(&f->others);

    *frame = (struct small_frame){ .kind = GOSSIP_FRAME_MESH, .len = MESH_BYTES };
    gs_put_be(frame->bytes, (uint64_t)id << 32, 8);
}

static void
add_gone(struct gossip_frozen *f, const struct member_hot *h, uint64_t wall_ahead_ms)
{
    bool has_left = h->state == GOSSIP_LEFT || (h->state == GOSSIP_UNKNOWN && h->cold->had_left);
    struct small_frame *frame = GS_VEC_PUSH(&f->others);

    *frame = (struct small_frame){ .kind = has_left ? GOSSIP_FRAME_LEFT : GOSSIP_FRAME_DEAD,
                                   .len = DEAD_BYTES };
    memcpy(frame->bytes, h->cold->id.bytes, GS_ID_BYTES);
    gs_put_be(frame->bytes + GS_ID_BYTES, h->since_ms + wall_ahead_ms, 8);
    if (!h->has_record) {
        frame->kind = GOSSIP_FRAME_REMOVED;
        frame->len = REMOVED_BYTES;
        gs_put_be(frame->bytes + DEAD_BYTES, h->boot, 8);
    }
}

struct gossip_frozen *
gossip_freeze(const struct gossip *g)
{
    const struct store *s = &g->records.store;
    struct gossip_frozen *f = gs_zalloc(sizeof(*f));

    GS_VEC_EACH_POINTER(const struct record, r, s) {
        if (records_is_own(&g->records, &r->current->r) && r->current->r.kind < GOSSIP_KIND_SAVED)
            continue; /* this node writes its own records again at each start */
        add_version(f, r->current);
        for (unsigned k = 0; k < r->former_count; k++)
            add_version(f, r->former[k].v);
        if (record_is_doubtful(r))
            add_doubt(f, r);
    }
    if (g->mesh.id != 0)
        add_mesh(f, g->mesh.id);
    if (g->readiness.lost)
        *GS_VEC_PUSH(&f->others) = (struct small_frame){ .kind = GOSSIP_FRAME_LOST };
    if (g->readiness.is_new)
        *GS_VEC_PUSH(&f->others) = (struct small_frame){ .kind = GOSSIP_FRAME_NEW };
    if (s->floor_hlc > 0)
        add_floor(f, s->floor_hlc);
    for (size_t i = 0; s->wall_ahead_ms > 0 && i < g->members.count; i++) {
        const struct member_hot *h = &g->members.items[i];

        if (h->has_record ? !member_is_presumed_alive(h) : member_is_dismissed(h))
            add_gone(f, h, s->wall_ahead_ms);
    }
    return f;
}

bool
gossip_frozen_next(const struct gossip_frozen *f, size_t *at, struct gossip_frame *out)
{
    size_t i = (*at)++;

    if (i < f->versions.count) {
        *out = (struct gossip_frame){ GOSSIP_FRAME_RECORD, f->versions.items[i]->r.bytes };
        memcpy(&out->hash, f->versions.items[i]->r.hash.bytes, sizeof(out->hash));
        return true;
    }
    i -= f->versions.count;
    if (i >= f->others.count)
        return false;
    *out = (struct gossip_frame){ f->others.items[i].kind,
                                  gs_slice(f->others.items[i].bytes, f->others.items[i].len) };
    return true;
}

void
gossip_frozen_free(struct gossip_frozen *f)
{
    if (!f)
        return;
    for (size_t i = 0; i < f->versions.count; i++)
        version_free(f->versions.items[i]);
    gs_free(f->versions.items);
    gs_free(f->others.items);
    gs_free(f);
}

/* ---- restoring ---- */

static gs_err
restore_floor(struct store *s, struct gs_slice bytes, struct gs_why *why)
{
    uint64_t floor;

    if (bytes.len != FLOOR_BYTES)
        return gs_refuse(why, GS_E_MALFORMED, "a floor must have %d bytes", FLOOR_BYTES);
    floor = gs_get_le(bytes.ptr, FLOOR_BYTES);
    s->floor_hlc = GS_MAX(s->floor_hlc, floor);
    return GS_E_OK;
}

static gs_err
restore_doubt(struct records *g, struct gs_slice bytes, struct gs_why *why)
{
    struct record *r;

    if (bytes.len != DOUBT_BYTES)
        return gs_refuse(why, GS_E_MALFORMED, "the hash of a key must have %d bytes", DOUBT_BYTES);
    r = store_find_hash(&g->store, gs_get_be(bytes.ptr, DOUBT_BYTES));
    if (r && r->current->r.class == GOSSIP_OPERATOR && !r->current->r.tombstone)
        records_doubt(g, r);
    return GS_E_OK;
}

static gs_err
restore_gone(struct members *t, uint64_t now_ms, uint64_t wall_ms, bool has_left,
             struct gs_slice bytes, struct gs_why *why)
{
    uint64_t since_ms, age_ms;
    struct member *m;
    struct gs_id id;

    if (bytes.len != DEAD_BYTES)
        return gs_refuse(why, GS_E_MALFORMED, "a frame about a dead member must have %d bytes",
                         DEAD_BYTES);
    memcpy(id.bytes, bytes.ptr, GS_ID_BYTES);
    since_ms = gs_get_be(bytes.ptr + GS_ID_BYTES, 8);
    age_ms = wall_ms > since_ms ? wall_ms - since_ms : 0;
    m = members_find(t, &id);
    if (!m || member_hot(t, m)->state != GOSSIP_UNKNOWN)
        return GS_E_OK;
    member_hot(t, m)->since_ms = now_ms - (age_ms < DEAD_KEPT_MS ? age_ms : DEAD_KEPT_MS);
    m->had_left = has_left;
    m->had_gone = true;
    return GS_E_OK;
}

static gs_err
restore_removed(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, struct gs_slice bytes,
                struct gs_why *why)
{
    struct wire_claim c = { .state = GOSSIP_LEFT };
    struct cursor at = { bytes };
    uint64_t since_ms;

    cursor_copy(&at, c.id.bytes, GS_ID_BYTES);
    since_ms = cursor_be(&at, 8);
    c.boot = cursor_be(&at, 8);
    if (at.failed || c.boot > BOOT_MAX)
        return gs_refuse(why, GS_E_MALFORMED, "a frame about a removed member is malformed");
    c.age_s = wall_ms > since_ms ? (uint32_t)((wall_ms - since_ms) / 1000) : 0;
    if (g->sessions)
        member_add_dismissed(g, now_ms, &c);
    return GS_E_OK;
}

static gs_err
restore_record(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, struct gs_slice bytes,
               struct gs_why *why)
{
    uint64_t boot = g->records.boot;
    struct record *r;
    struct gs_id owner;
    gs_err e = records_restore(&g->records, now_ms, wall_ms, bytes, &r, why);

    if (!g->sessions)
        return e;
    if (g->records.boot != boot)
        members_replace_self(g, boot, g->members.incarnation);
    if (!r || r->current->r.class != GOSSIP_OWNER)
        return e;
    owner = r->current->r.version.writer;
    if (!members_find(&g->members, &owner) && !admission_add(g, now_ms, NULL, &owner))
        records_forget(&g->records, &owner);
    else if (r->current->r.kind == GOSSIP_KIND_NODE)
        member_on_record(g, now_ms, r);
    quota_count(g, &owner);
    return e;
}

gs_err
gossip_restore(struct gossip *g, uint64_t now_ms, uint64_t wall_ms, uint16_t kind,
               struct gs_slice bytes, struct gs_why *why)
{
    GS_ASSERT(!g->readiness.started);
    records_note_wall(&g->records, now_ms, wall_ms);
    switch (kind) {
    case GOSSIP_FRAME_RECORD:
        return restore_record(g, now_ms, wall_ms, bytes, why);
    case GOSSIP_FRAME_FLOOR:
        return restore_floor(&g->records.store, bytes, why);
    case GOSSIP_FRAME_DOUBT:
        return restore_doubt(&g->records, bytes, why);
    case GOSSIP_FRAME_DEAD:
    case GOSSIP_FRAME_LEFT:
        return restore_gone(&g->members, now_ms, wall_ms, kind == GOSSIP_FRAME_LEFT, bytes, why);
    case GOSSIP_FRAME_REMOVED:
        return restore_removed(g, now_ms, wall_ms, bytes, why);
    case GOSSIP_FRAME_LOST:
        gossip_set_policy_lost(g);
        return GS_E_OK;
    case GOSSIP_FRAME_NEW:
        g->readiness.is_new = true;
        return GS_E_OK;
    case GOSSIP_FRAME_MESH:
        if (bytes.len != MESH_BYTES)
            return gs_refuse(why, GS_E_MALFORMED, "a mesh id must have %d bytes", MESH_BYTES);
        mesh_id_set(g, (uint32_t)gs_get_be(bytes.ptr, 4));
        return GS_E_OK;
    default:
        return gs_refuse(why, GS_E_UNSUPPORTED, "unknown frame kind %u", kind);
    }
}

bool
gossip_frame_is_own(const struct gossip *g, uint16_t kind, struct gs_slice bytes,
                    struct gossip_record *out)
{
    struct wire_record w;

    if (kind != GOSSIP_FRAME_RECORD || wire_read_record(bytes, &w) != GS_E_OK ||
        !records_is_own(&g->records, &w.r))
        return false;
    *out = w.r;
    out->source = NULL;
    return true;
}

bool
gossip_frame_is_of_member(uint16_t kind, struct gs_slice bytes)
{
    struct wire_record w;

    if (kind == GOSSIP_FRAME_RECORD)
        return wire_read_record(bytes, &w) == GS_E_OK && w.r.class == GOSSIP_OWNER;
    return kind == GOSSIP_FRAME_DEAD || kind == GOSSIP_FRAME_LEFT || kind == GOSSIP_FRAME_REMOVED;
}
