/* parse.h - compiles an expression to a program of instructions, from which regex.c computes sets
 * of positions. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/limits.h>
#include <gossamer/base/slice.h>

#define REGEX_GROUPS 10 /* \0 to \9 */

enum regex_op {
    OP_SET,   /* match one byte of a set, continue at next */
    OP_SPLIT, /* continue at next or, with lower priority, at other */
    OP_JUMP,  /* continue at next */
    OP_BEGIN, /* continue at next, at the beginning of the value only */
    OP_END,   /* continue at next, at the end of the value only */
    OP_SAVE,  /* continue at next; group set / 2 begins here, or ends if `set` is odd */
    OP_MATCH,
};

struct regex_inst {
    uint16_t op;
    uint16_t set;
    int16_t next, other; /* relative to this instruction */
};

struct regex_set { /* of bytes */
    uint32_t bits[8];
};

struct regex_program {
    bool captures;   /* input: groups get OP_SAVE */
    unsigned groups; /* that capture */
    size_t count, set_count;
    struct regex_inst insts[REGEX_STATES_MAX]; /* the last one is OP_MATCH */
    struct regex_set sets[REGEX_STATES_MAX];
};

/* out: zeroed, except for `captures`. Errors as gs_regex_compile(). */
gs_err regex_parse(struct gs_slice pattern, struct regex_program *out, struct gs_why *why)
    GS_MUST_CHECK;

static inline bool
regex_set_has(const struct regex_set *s, unsigned char c)
{
    return s->bits[c / 32] >> (c % 32) & 1;
}
