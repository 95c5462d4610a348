/* evidence_wire.c - encodes and decodes the items of an evidence record. */
#include "mesh/node/evidence_wire.h"

#include <gossamer/base/cursor.h>

static uint64_t
take_number(struct cursor *in, unsigned bytes, uint64_t max)
{
    uint64_t n = cursor_be(in, bytes);

    return n < max ? n : max;
}

void
evidence_wire_put(struct gs_buf *out, const struct observation *o, int64_t now_ms)
{
    GS_ASSERT(o->until_ms >= now_ms);
    cursor_put_be(out, o->kind, 1);
    (void)gs_buf_put(out, o->failures, sizeof(o->failures));
    cursor_put_be(out, o->endpoint, 8);
    cursor_put_be(out, o->credential, 8);
    cursor_put_be(out, now_ms > o->at_ms ? (uint64_t)(now_ms - o->at_ms) : 0, 4);
    cursor_put_be(out, (uint64_t)(o->until_ms - now_ms), 4);
}

gs_err
evidence_wire_read(struct gs_slice value, int64_t now_ms,
                   struct observation out[static EVIDENCE_ITEMS_MAX], size_t *count)
{
    if (value.len % EVIDENCE_ITEM_BYTES != 0)
        return GS_E_MALFORMED;
    if (value.len / EVIDENCE_ITEM_BYTES > EVIDENCE_ITEMS_MAX)
        return GS_E_LIMIT;
    *count = 0;
    for (struct cursor in = { value }; in.rest.len > 0;) {
        struct observation o = { .kind = (enum observation_kind)take_number(&in, 1, UINT8_MAX) };
        uint64_t longest_ms = o.kind == OBSERVED_COOLING ? COOLING_MAX_MS : EVIDENCE_TTL_MS;

        for (size_t i = 0; i < GS_COUNT(o.failures); i++)
            o.failures[i] = (uint8_t)take_number(&in, 1, EVIDENCE_FAILURES);
        o.endpoint = take_number(&in, 8, UINT64_MAX);
        o.credential = take_number(&in, 8, UINT64_MAX);
        o.at_ms = now_ms - (int64_t)take_number(&in, 4, UINT32_MAX);
        o.until_ms = now_ms + (int64_t)take_number(&in, 4, longest_ms);
        if (o.kind >= OBSERVED_FAILURE && o.kind <= OBSERVED_COOLING)
            out[(*count)++] = o;
    }
    return GS_E_OK;
}
