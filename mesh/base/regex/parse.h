/* parse.h - compiles a regular expression to a program of instructions. regex.c turns that program
 * into an automaton for matching, and replace.c runs it to replace matches. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/limits/policy.h>
#include <gossamer/base/slice.h>

#define REGEX_GROUPS 10 /* \0 to \9 */

enum regex_op {
    OP_SET,   /* match one byte of a set, continue at next */
    OP_SPLIT, /* continue at next or, with lower priority, at other */
    OP_JUMP,  /* continue at next */
    OP_BEGIN, /* continue at next, at the beginning of the value only */
    OP_END,   /* continue at next, at the end of the value only */
    /* Like OP_JUMP, but also records the current offset as a bound of a capturing group. The field
     * `set` is 2 * n for the beginning of group n, and 2 * n + 1 for its end. */
    OP_SAVE,
    OP_MATCH,
};

struct regex_inst {
    uint16_t op;
    uint16_t set;
    int16_t next, other; /* relative to this instruction */
};

struct regex_set { /* a set of byte values, with one bit for each */
    uint32_t bits[8];
};

struct regex_program {
    bool captures;   /* set by the caller: emit OP_SAVE for groups */
    unsigned groups; /* the number of capturing groups */
    size_t count, set_count;
    size_t
        written; /* all instructions that the parser has made, also those that a{0} has dropped */
    struct regex_inst insts[REGEX_STATES_MAX]; /* the last one is OP_MATCH */
    struct regex_set sets[REGEX_STATES_MAX];
};

/* Compiles the pattern into *out, which must be zeroed except for `captures`. Returns the same
 * errors as gs_regex_compile(). */
gs_err regex_parse(struct gs_slice pattern, struct regex_program *out, struct gs_why *why)
    GS_MUST_CHECK;

static inline bool
regex_set_has(const struct regex_set *s, unsigned char c)
{
    return s->bits[c / 32] >> (c % 32) & 1;
}
