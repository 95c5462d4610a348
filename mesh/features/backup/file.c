/* file.c - writes and reads the file of a backup. Reading validates every part, so that a restore
 * finds nothing wrong after it has begun to change the mesh. */
#include "mesh/features/backup/file.h"

#include <inttypes.h>

#include <gossamer/base/clock.h>
#include <gossamer/base/cursor.h>
#include <gossamer/base/pulse.h>
#include <gossamer/crypto.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/spending.h>

#include "mesh/features/cost/block.h"
#include "mesh/node/identity/invite_table.h"

#define HEADING GS_SLICE("gossamer backup\n")
#define NODE_BYTES_MAX 253

void
backup_put_object(struct gs_slice key, uint64_t born_hlc, struct gs_slice value, struct gs_buf *out)
{
    cursor_put_bytes(out, key);
    cursor_put_be(out, born_hlc, 8);
    cursor_put_bytes(out, value);
}

void
backup_write(const struct backup *b, struct gs_buf *out)
{
    struct gs_digest sum;

    (void)gs_buf_put_slice(out, HEADING);
    cursor_put_be(out, BACKUP_FORMAT, 8);
    cursor_put_be(out, b->made_ms, 8);
    cursor_put_bytes(out, b->node);
    for (size_t i = 0; i < BACKUP_PARTS; i++)
        cursor_put_bytes(out, b->parts[i]);
    sum = crypto_digest(gs_buf_slice(out));
    (void)gs_buf_put(out, &sum, sizeof(sum));
}

bool
backup_has_heading(struct gs_slice bytes)
{
    return gs_slice_starts(bytes, gs_slice_head(HEADING, HEADING.len - 1));
}

/* ---- the parts ---- */

static gs_err
read_object(struct cursor *c, struct gs_arena *arena, struct policy_object **out,
            struct gs_why *why)
{
    struct gs_slice key = gs_arena_copy(arena, cursor_bytes(c, RECORD_KEY_MAX));
    uint64_t born_hlc = cursor_be(c, 8);
    struct gs_slice value = cursor_bytes(c, RECORD_VALUE_MAX), ns, name;
    GS_PROBLEMS_LOCAL(problems);
    enum policy_kind kind;
    struct gs_why reason;

    if (c->failed || policy_key_parse(key, &kind, &ns, &name) != GS_E_OK)
        return gs_refuse(why, GS_E_MALFORMED, "has policy that this version cannot read");
    if (policy_decode(key, value, arena, out, &reason) != GS_E_OK)
        return gs_refuse(why, GS_E_MALFORMED, "has an invalid %s: %s", key.ptr, reason.text);
    if (policy_validate(*out, &problems) != GS_E_OK)
        return gs_refuse(why, GS_E_MALFORMED, "has an invalid %s: %s", key.ptr,
                         problems.items[0].message);
    (*out)->born_hlc = born_hlc;
    (*out)->exported_version = GS_SLICE("backup");
    return GS_E_OK;
}

static gs_err
read_policy(struct backup *b, struct gs_arena *arena, struct gs_why *why)
{
    struct cursor c = { b->parts[BACKUP_POLICY] };
    size_t most = GS_MIN(c.rest.len / 24 + 1, (size_t)APPLY_OBJECTS_MAX); /* 3 numbers each */

    b->objects = gs_arena_alloc(arena, most * sizeof(*b->objects));
    while (c.rest.len > 0) {
        struct policy_object *o = NULL;

        gs_pulse_beat();
        if (b->object_count == most)
            return gs_refuse(why, GS_E_MALFORMED, "has more than %zu objects", most);
        if (read_object(&c, arena, &o, why) != GS_E_OK)
            return GS_E_MALFORMED;
        b->objects[b->object_count++] = o;
    }
    return GS_E_OK;
}

static bool
read_cost(struct backup *b)
{
    struct gs_slice rest = b->parts[BACKUP_COST];
    uint64_t day = UINT64_MAX;
    struct block block;

    while (rest.len > 0) {
        gs_pulse_beat();
        if (!block_next(&rest, &block))
            return false;
        b->day_count += block.id.day != day;
        day = block.id.day;
    }
    return true;
}

static bool
read_invites(struct backup *b)
{
    struct invite_table table;
    bool is_valid = invite_table_read(b->parts[BACKUP_INVITES], &table);

    b->invite_count = table.entries.count;
    invite_table_clear(&table);
    return is_valid;
}

/* Returns the name of a part that is malformed, or NULL. */
static const char *
find_malformed(struct backup *b)
{
    if (!read_cost(b))
        return "cost";
    if (!spending_is_export(b->parts[BACKUP_BUDGETS]))
        return "budgets";
    if (!read_invites(b))
        return "invites";
    return b->parts[BACKUP_FINGERPRINTS].len % sizeof(struct gs_digest) != 0 ? "bans" : NULL;
}

/* ---- the file ---- */

/* Every format ends with the checksum, so that damage is not taken for a newer format. */
static bool
cut_checksum(struct gs_slice *bytes)
{
    struct gs_digest sum;

    if (bytes->len < HEADING.len + sizeof(sum))
        return false;
    bytes->len -= sizeof(sum);
    sum = crypto_digest(*bytes);
    return memcmp(&sum, bytes->ptr + bytes->len, sizeof(sum)) == 0;
}

gs_err
backup_read(struct gs_slice bytes, struct gs_arena *arena, struct backup *out, struct gs_why *why)
{
    struct backup b = { 0 };
    const char *malformed;
    struct cursor c;
    uint64_t format;

    if (!backup_has_heading(bytes))
        return gs_refuse(why, GS_E_MALFORMED, "%s",
                         bytes.len == 0 ? "is empty" : "is no file of gossamer backup");
    if (gs_slice_starts(gs_slice_from(bytes, HEADING.len - 1), GS_SLICE("\r")))
        return gs_refuse(why, GS_E_MALFORMED,
                         "is damaged: a terminal or a transfer as text has changed its line ends");
    if (!cut_checksum(&bytes))
        return gs_refuse(why, GS_E_MALFORMED, "is damaged or incomplete: its checksum is wrong");
    c = (struct cursor){ gs_slice_from(bytes, HEADING.len) };
    if ((format = cursor_be(&c, 8)) != BACKUP_FORMAT)
        return gs_refuse(why, GS_E_MALFORMED,
                         "has format %" PRIu64 ", which needs a newer version of gossamer", format);
    b.made_ms = cursor_number(&c, UINT64_MAX >> 16);
    b.node = cursor_bytes(&c, NODE_BYTES_MAX);
    for (size_t i = 0; i < BACKUP_PARTS; i++)
        b.parts[i] = cursor_bytes(&c, BACKUP_BYTES_MAX);
    if ((malformed = c.failed || c.rest.len > 0 ? "contents" : find_malformed(&b)))
        return gs_refuse(why, GS_E_MALFORMED, "is damaged: its %s cannot be read", malformed);
    if (read_policy(&b, arena, why) != GS_E_OK)
        return GS_E_MALFORMED;
    *out = b;
    return GS_E_OK;
}

void
backup_put_summary(const struct backup *b, struct json_out *j)
{
    char time[GS_TIME_TEXT];

    json_ku64(j, "format", BACKUP_FORMAT);
    json_kstr(j, "created", gs_time_text(b->made_ms, time));
    json_kslice(j, "node", b->node);
    json_ku64(j, "objects", b->object_count);
    json_ku64(j, "days", b->day_count);
    json_ku64(j, "invites", b->invite_count);
}
