/* h1_validator.h - a strict syntax check for HTTP/1 that reads all input before llhttp does, so
 * that what is rejected does not depend on the version of llhttp. It also finds the end of heads
 * and of chunked bodies. */
#pragma once

#include <gossamer/h1.h>

struct h1_validator {
    uint8_t state;
    bool responses;
    uint8_t digits;      /* bytes read so far of a chunk size, version or status */
    uint8_t blank_lines; /* the number of blank lines before the first line */
    uint8_t minor;
    bool has_target; /* the request target is not empty */
    uint32_t line_bytes;
    uint32_t head_bytes;
    uint32_t ext_bytes; /* the total size of the chunk extensions in this message */
    uint64_t left;      /* the bytes of the current chunk that are still to come */
};

void h1_validator_init(struct h1_validator *v, bool responses);
/* Checks a head, and stops at its end. It also stops once after the first line. That way, an error
 * that llhttp finds in the first line is always reported before one that the validator finds in the
 * next line, however the input is split. *used: number of bytes checked. *done: the head is
 * complete. *patch: index of a minor version digit above 1, which llhttp must see as 1; else
 * SIZE_MAX. */
enum reason h1_validator_head(struct h1_validator *v, struct gs_slice bytes, size_t *used,
                              bool *done, size_t *patch, struct gs_why *why);
/* Call this right after the first line. It checks and splits all field lines at once, up to
 * HEAD_FIELDS_MAX; values keep their blanks. Returns the number of bytes to the end of the head.
 * Returns 0 if the head is incomplete or invalid; then use h1_validator_head(). */
size_t h1_validator_fields(struct h1_validator *v, struct gs_slice bytes, struct field *out,
                           size_t *count);
bool h1_validator_in_first_line(const struct h1_validator *v);
/* h1_validator_chunks() splits a chunked body into runs, which are consecutive bytes of one of
 * these kinds. Only H1_RUN_FRAMING is passed to llhttp, because the llhttp of Debian 12 rejects
 * some valid chunk extensions and trailers. */
enum h1_run {
    H1_RUN_FRAMING,   /* sizes, line ends and data: for llhttp */
    H1_RUN_EXTENSION, /* dropped */
    H1_RUN_TRAILERS,  /* field lines, and the empty line after them */
};
void h1_validator_start_chunks(struct h1_validator *v);
enum reason h1_validator_chunks(struct h1_validator *v, struct gs_slice bytes, size_t *used,
                                enum h1_run *run, bool *done, struct gs_why *why);
