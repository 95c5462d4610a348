/* json_blocks.h - the lexer's loops that take 64 bytes at a time; see json_lexer.h. */
#pragma once

#include <gossamer/base/json_lexer.h>

struct json_blocks {
    const char *(*pass_text)(struct json_lexer *l, const char *p, const char *end);
    const char *(*pass_skipped)(struct json_lexer *l, const char *p, const char *end);
    const char *(*pass_words)(const char *p, const char *end);
};

extern const struct json_blocks json_blocks;
extern const struct json_blocks json_blocks_avx2, json_blocks_avx512; /* only on x86-64 */
