/* prefix.c - computes, writes and parses the hashes of a prompt. They are the running CRC-32C of
 * its bytes, which processors compute at several GB per second. Anyone can forge a collision, but
 * gains only that their own request goes to another instance. */
#include "proxy/agents/inference/prefix.h"

#include "proxy/agents/read/mcp_read.h"

#define HASHES_DENSE 32        /* so many hashes are one block apart */
#define HASHES_PER_DOUBLING 16 /* after those, their distance doubles after each such run */

/* The members that make up a prompt, in the order in which servers put them before the model. The
 * model and vLLM's cache_salt come first, because prompts that differ in those share no cache. */
static const char *const members[] = {
    "\"model\"",        "\"cache_salt\"", "\"tools\"", "\"system\"",
    "\"instructions\"", "\"messages\"",   "\"input\"", "\"prompt\"",
};

uint32_t
prefix_blocks(uint32_t count)
{
    uint32_t doublings, rest;

    GS_ASSERT(count <= PREFIX_HASHES_MAX);
    if (count <= HASHES_DENSE)
        return count;
    doublings = (count - HASHES_DENSE) / HASHES_PER_DOUBLING;
    rest = (count - HASHES_DENSE) % HASHES_PER_DOUBLING;
    return (HASHES_DENSE + 2 * rest) << doublings;
}

struct hashing {
    struct prefix *out;
    uint32_t crc;
    size_t bytes; /* that `crc` covers */
};

static void
feed(struct hashing *h, struct gs_slice text)
{
    while (text.len > 0 && h->out->count < PREFIX_HASHES_MAX) {
        size_t due = (size_t)prefix_blocks(h->out->count + 1) * PREFIX_BLOCK_BYTES - h->bytes;
        size_t len = text.len < due ? text.len : due;

        h->crc = gs_crc32c(h->crc, text.ptr, len);
        h->bytes += len;
        text = gs_slice_from(text, len);
        if (len == due)
            h->out->hashes[h->out->count++] = h->crc;
    }
}

struct gs_slice
prefix_read(struct gs_slice body, const struct json_outline *outline, struct prefix *out)
{
    struct gs_slice values[GS_COUNT(members)] = { 0 };
    struct hashing h = { out };

    for (struct json_part p = { body, .count_max = PROMPT_MEMBERS_MAX, .outline = outline };
         json_part_next(&p) && !p.is_broken;) {
        for (size_t i = 0; i < GS_COUNT(members); i++) {
            if (gs_slice_eq(p.key, gs_slice_str(members[i])))
                values[i] = p.value;
        }
    }
    out->count = 0;
    for (size_t i = 0; i < GS_COUNT(members); i++)
        feed(&h, values[i]);
    return values[0];
}

struct gs_slice
prefix_text(const struct prefix *p, char out[static PREFIX_TEXT])
{
    for (uint32_t i = 0; i < 8 * p->count; i++)
        out[i] = "0123456789abcdef"[p->hashes[i / 8] >> (28 - 4 * (i % 8)) & 15];
    return gs_slice(out, 8 * (size_t)p->count);
}

bool
prefix_parse(struct gs_slice text, struct prefix *out)
{
    out->count = 0;
    if (text.len % 8 != 0 || text.len > PREFIX_TEXT)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        int digit = gs_hex_value(text.ptr[i]);

        if (digit < 0)
            return false;
        out->hashes[i / 8] = (i % 8 == 0 ? 0 : out->hashes[i / 8] << 4) | (uint32_t)digit;
    }
    out->count = (uint32_t)(text.len / 8);
    return true;
}
