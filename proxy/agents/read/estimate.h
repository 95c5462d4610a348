/* estimate.h - estimates the tokens of a prompt from its size, for responses without a usage.
 * English text has about four bytes for each token. Images and files in base64 are left out,
 * because providers do not count them by their size. */
#pragma once

#include <gossamer/base/slice.h>

struct estimate {         /* zeroed at first */
    uint32_t data_blocks; /* blocks of the body that look like base64 */
    /* Backslashes in the current block's sample; above ESCAPES_MAX, the block is text. */
    uint8_t escapes;
};

/* Reads the next bytes of the body. offset: how many bytes precede them. The result is the same
 * however the body is divided into pieces. */
void estimate_feed(struct estimate *e, uint64_t offset, struct gs_slice bytes);
uint64_t estimate_tokens(const struct estimate *e, uint64_t body_bytes);
