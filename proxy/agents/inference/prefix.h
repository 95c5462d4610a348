/* prefix.h - hashes of the beginnings of a prompt. A server of models caches the work for prompts
 * that it has read, but it can reuse that work only for a prompt that begins with the same bytes.
 * Comparing these hashes shows how much two prompts have in common, without a tokenizer and without
 * sending the prompt. A wrong result costs only time. Pure functions.
 *
 * The prompt is cut into blocks of PREFIX_BLOCK_BYTES. Each hash covers everything from the start
 * to the end of a block. The first 32 blocks each have one, and after that the hashes thin out, so
 * that all of them fit into one header:
 *
 *     hash     1 2 3 ... 32 | 33 34 ... 48 | 49 ... 64  | ... | 113 ... 128
 *     blocks   1 2 3 ... 32 | 34 36 ... 64 | 68 ... 128 | ... | 1088 ... 2048 */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/slice.h>
#include <gossamer/limits/inference.h>

struct json_outline;

struct prefix {
    uint32_t count; /* 0: the request has no prompt, or one of less than a block */
    uint32_t hashes[PREFIX_HASHES_MAX];
};

uint32_t prefix_blocks(uint32_t count); /* the blocks that the first `count` hashes cover */

/* Hashes the prompt in the JSON body of a call to a model. Returns the value of the member "model"
 * as JSON, or an empty slice. If the JSON is not valid, the members before the error count. */
struct gs_slice prefix_read(struct gs_slice body, const struct json_outline *outline,
                            struct prefix *out);

/* Between nodes, each hash is written as 8 hexadecimal digits. */
#define PREFIX_TEXT (8 * PREFIX_HASHES_MAX)
struct gs_slice prefix_text(const struct prefix *p, char out[static PREFIX_TEXT]);
/* Returns false if the text is not valid. out->count is then 0. */
bool prefix_parse(struct gs_slice text, struct prefix *out);
