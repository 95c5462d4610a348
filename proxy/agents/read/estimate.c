/* estimate.c - estimates the tokens of a prompt. It divides the body into blocks, and samples the
 * first bytes of each to see whether the block is text or base64. In text, the first blank ends the
 * test, so a large prompt takes little time. */
#include "proxy/agents/read/estimate.h"

#define BYTES_PER_TOKEN 4
#define BLOCK_BYTES 256
#define SAMPLE_BYTES 64
/* A sample of base64 may have up to this many backslashes, because some JSON encoders escape '/' or
 * '+'. A sample with more is text. For example, Chinese text written as \uXXXX would otherwise look
 * like base64, but it has ten backslashes in a sample. */
#define ESCAPES_MAX 6

static const bool is_base64[UINT8_MAX + 1] = {
    ['+'] = true,         ['-'] = true, ['/' ... '9'] = true,
    ['A' ... 'Z'] = true, ['_'] = true, ['a' ... 'z'] = true,
};

/* Adds the backslashes in the sample to `escapes`. Any other character outside base64 proves that
 * the block is text, so it raises the count above the limit at once. */
static unsigned
count_escapes(unsigned escapes, struct gs_slice sample)
{
    const uint8_t *c = (const uint8_t *)sample.ptr;
    size_t i = 0;

    /* An image has megabytes of base64, so take four characters with one branch. */
    while (i + 4 <= sample.len &&
           (is_base64[c[i]] & is_base64[c[i + 1]] & is_base64[c[i + 2]] & is_base64[c[i + 3]]))
        i += 4;
    for (; i < sample.len && escapes <= ESCAPES_MAX; i++) {
        if (!is_base64[c[i]])
            escapes = c[i] == '\\' ? escapes + 1 : ESCAPES_MAX + 1;
    }
    return escapes;
}

void
estimate_feed(struct estimate *e, uint64_t offset, struct gs_slice bytes)
{
    size_t in_block = offset % BLOCK_BYTES;

    for (size_t at = 0; at < bytes.len; at += BLOCK_BYTES - in_block, in_block = 0) {
        size_t wanted = in_block < SAMPLE_BYTES ? SAMPLE_BYTES - in_block : 0;
        size_t len = wanted < bytes.len - at ? wanted : bytes.len - at;

        e->escapes =
            (uint8_t)count_escapes(in_block > 0 ? e->escapes : 0, gs_slice(bytes.ptr + at, len));
        e->data_blocks += len > 0 && len == wanted && e->escapes <= ESCAPES_MAX;
    }
}

uint64_t
estimate_tokens(const struct estimate *e, uint64_t body_bytes)
{
    uint64_t data_bytes = (uint64_t)e->data_blocks * BLOCK_BYTES;

    return body_bytes > data_bytes ? (body_bytes - data_bytes) / BYTES_PER_TOKEN : 0;
}
