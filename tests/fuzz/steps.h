/* steps.h - reads an input as a list of steps, for targets that hold a conversation:
 *
 *     options
 *     @@>0GET / HTTP/1.1 ...
 *     @@w5
 *
 * A step starts with a newline and "@@". A letter for its kind and a digit follow, and then its
 * bytes, which end where the next step starts. There is no length field, so the fuzzer can insert
 * and remove bytes without breaking the later steps.
 *
 * Starting a node takes a hundred times longer than one step, and the fuzzer changes an input in
 * only a few places. So the step "@@*N" repeats the N steps before it, again and again, each time
 * with small random changes. The input is the seed of those changes, so a run can be repeated. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/rng.h>
#include <gossamer/base/slice.h>

#define STEP_MARK "\n@@"
#define STEPS_MAX 64      /* later ones are ignored, so that no input takes long */
#define STEPS_REPEATED 24 /* by one "*" */
#define STEP_CHANGED_BYTES_MAX 4096

struct step {
    char kind;
    unsigned number; /* 0 to 15: the low four bits of the digit */
    struct gs_slice bytes;
};

struct steps {
    struct gs_slice options; /* the text before the first step */
    struct gs_slice rest;
    unsigned count;
    struct step written[STEPS_MAX]; /* those of the input, so far */
    unsigned written_count;
    unsigned period, repeated; /* of the current "*"; period 0: there is none */
    struct gs_rng rng;
};

static inline struct gs_slice
steps_cut(struct gs_slice *rest)
{
    const char *mark = memmem(rest->ptr, rest->len, STEP_MARK, strlen(STEP_MARK));
    struct gs_slice first = gs_slice_head(*rest, mark ? (size_t)(mark - rest->ptr) : rest->len);

    *rest = gs_slice_from(*rest, first.len + (mark ? strlen(STEP_MARK) : 0));
    return first;
}

static inline struct steps
steps_of(const uint8_t *data, size_t size)
{
    struct steps s = { .rest = gs_slice(data, size) };

    gs_rng_init(&s.rng, gs_hash(data, size, 0));
    s.options = steps_cut(&s.rest);
    return s;
}

/* Returns a copy with one change, which is valid until the next input. */
static inline struct gs_slice
steps_change(struct steps *s, struct gs_slice bytes)
{
    static char copies[STEPS_MAX][2 * STEP_CHANGED_BYTES_MAX];
    static const char special[] = "\0\x01\x7f\x80\xff\"-09e.[{%&";
    char *copy = copies[s->count - 1];
    size_t at, len;

    if (bytes.len == 0 || bytes.len > STEP_CHANGED_BYTES_MAX)
        return bytes;
    at = gs_rng_below(&s->rng, bytes.len);
    len = GS_MIN(1 + gs_rng_below(&s->rng, 16), bytes.len - at);
    memcpy(copy, bytes.ptr, bytes.len);
    switch (gs_rng_below(&s->rng, 6)) {
    case 0: /* drops a piece */
        memcpy(copy + at, bytes.ptr + at + len, bytes.len - at - len);
        return gs_slice(copy, bytes.len - len);
    case 1: /* doubles a piece */
        memcpy(copy + at + len, bytes.ptr + at, bytes.len - at);
        return gs_slice(copy, bytes.len + len);
    case 2:
    case 3:
        copy[at] = special[gs_rng_below(&s->rng, sizeof(special) - 1)];
        return gs_slice(copy, bytes.len);
    default:
        copy[at] = (char)(copy[at] ^ 1 << gs_rng_below(&s->rng, 8));
        return gs_slice(copy, bytes.len);
    }
}

static inline bool
steps_next(struct steps *s, struct step *out)
{
    while (s->count++ < STEPS_MAX) {
        struct gs_slice text;

        if (s->period > 0 && s->repeated < STEPS_REPEATED) {
            *out = s->written[s->written_count - s->period + s->repeated++ % s->period];
            out->bytes = steps_change(s, out->bytes);
            return true;
        }
        if (s->rest.len == 0)
            break;
        text = steps_cut(&s->rest);
        if (text.len < 2)
            continue;
        *out = (struct step){ text.ptr[0], text.ptr[1] & 15u, gs_slice_from(text, 2) };
        s->period = out->kind == '*' ? GS_MIN(out->number, s->written_count) : 0;
        s->repeated = 0;
        if (out->kind != '*') {
            s->written[s->written_count++] = *out;
            return true;
        }
    }
    return false;
}
