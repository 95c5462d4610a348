/* estimate.c - estimates the tokens of a prompt. It divides the body into blocks, and samples the
 * first bytes of each to see whether the block is text or base64. In text, the first blank ends the
 * test, so a large prompt takes little time. */
#include "proxy/agents/read/estimate.h"

#include <gossamer/base/check.h>
#include <gossamer/base/vector.h>

#define BYTES_PER_TOKEN 4
#define BLOCK_BYTES 256
#define SAMPLE_BYTES 64
/* A sample of base64 may have up to this many backslashes, because some JSON encoders escape '/' or
 * '+'. A sample with more is text. For example, Chinese text written as \uXXXX would otherwise look
 * like base64, but it has ten backslashes in a sample. */
#define ESCAPES_MAX 6

/* Adds the backslashes in the sample to `escapes`. Any other character outside base64 proves that
 * the block is text, so it raises the count above the limit at once. */
static unsigned
count_escapes(unsigned escapes, const char sample[static SAMPLE_BYTES])
{
    for (size_t at = 0; at < SAMPLE_BYTES && escapes <= ESCAPES_MAX; at += GS_VECTOR_BYTES) {
        gs_vector v = gs_vector_load(sample + at), lower = v | 0x20;
        gs_vector is_base64 = ((lower >= 'a') & (lower <= 'z')) | ((v >= '/') & (v <= '9')) |
                              (v == '+') | (v == '-') | (v == '_');
        uint64_t others = gs_vector_bits(~is_base64);

        if (others != 0 && others != gs_vector_bits(v == '\\'))
            return ESCAPES_MAX + 1;
        for (; others != 0; others &= others - 1)
            escapes++;
    }
    return GS_MIN(escapes, ESCAPES_MAX + 1U);
}

void
estimate_feed(struct estimate *e, uint64_t offset, struct gs_slice bytes)
{
    size_t in_block = offset % BLOCK_BYTES;

    for (size_t at = 0; at < bytes.len; at += BLOCK_BYTES - in_block, in_block = 0) {
        size_t wanted = in_block < SAMPLE_BYTES ? SAMPLE_BYTES - in_block : 0;
        size_t len = wanted < bytes.len - at ? wanted : bytes.len - at;
        const char *sample = bytes.ptr + at;
        char padded[SAMPLE_BYTES] GS_UNINITIALIZED;

        if (len < SAMPLE_BYTES)
            sample = memcpy(memset(padded, 'A', sizeof(padded)), sample, len);
        e->escapes = (uint8_t)count_escapes(in_block > 0 ? e->escapes : 0, sample);
        e->data_blocks += len > 0 && len == wanted && e->escapes <= ESCAPES_MAX;
    }
}

uint64_t
estimate_tokens(const struct estimate *e, uint64_t body_bytes)
{
    uint64_t data_bytes = (uint64_t)e->data_blocks * BLOCK_BYTES;

    return body_bytes > data_bytes ? (body_bytes - data_bytes) / BYTES_PER_TOKEN : 0;
}
