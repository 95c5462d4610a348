/* tally.h - a "tally" holds the figures of some requests as a sparse set of numbered counts:
 * requests, failures, bytes, the buckets of histograms, and so on. Two tallies can be added,
 * including their histograms. The numbers are stored on disk, so they must never change. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/stats.h>

enum tally_id {
#define COUNT(member, id, number, shown, metric, help) TALLY_##id = number,
#include <gossamer/counts.def>
#undef COUNT
    TALLY_RECEIVED = 6, /* bytes of request bodies, plus bytes from TCP clients */
    TALLY_SENT = 7,
    TALLY_PLAINTEXT = 8,
    TALLY_OPENED = 10, /* TCP connections */
    TALLY_CLOSED = 11,
    TALLY_CLOSED_MS = 12,
    TALLY_MODEL_RESPONSES = 13,
    TALLY_TCP_RECEIVED = 15, /* the part of TALLY_RECEIVED that is from TCP clients */
    TALLY_TCP_SENT = 16,
    TALLY_TOOL_ERRORS = 17, /* the part of TALLY_FAILED that MCP reports in a 200 response */
    TALLY_SCORES = 20,      /* + enum stat_score */
    TALLY_SQUARES = 28,     /* + enum stat_square */
    TALLY_TOKENS = 32,      /* + enum stat_tokens */
    TALLY_RETRIES = 48,     /* + enum retry_cause */
    /* This and the next two are histograms: add gs_hist_index() to get the id of a bucket. */
    TALLY_LATENCY = 64,
    TALLY_TOTAL = TALLY_LATENCY + HIST_BUCKETS,
    TALLY_FIRST_TOKEN = TALLY_TOTAL + HIST_BUCKETS,
    TALLY_HISTOGRAMS_END = TALLY_FIRST_TOKEN + HIST_BUCKETS,
    /* Add an index of stat_cell.marks to get an id. Those counters record, for a rollout, how many
     * attempts were slow. */
    TALLY_MARKS = 1024,
    /* The calls of one MCP tool are counted at TALLY_TOOL + the usual id, which can be any id less
     * than TALLY_TOTAL. The same calls are also counted for the tool's service, under the usual
     * ids. Because the ids differ, adding the two tallies never counts a call twice. */
    TALLY_TOOL = 1280,
    TALLY_ROUTE = 1600, /* the same for the calls of one route */
    TALLY_CODES = 2048, /* add an HTTP status to get the id that counts it */
    /* The ids from here on count the values of enum reason; see tally_id_of(). */
    TALLY_REASONS = 4096,
};

struct tally {
    struct tally_item {
        uint16_t id;
        uint64_t count; /* never 0 */
    } * items;          /* sorted by id; the owner frees it with gs_free() */
    size_t count, cap;
};

void tally_put(struct tally *t, unsigned id, uint64_t count); /* adds to that count */
uint64_t tally_get(const struct tally *t, unsigned id);
void tally_add(struct tally *t, const struct tally *more);
/* Subtracts an earlier reading of the same counters, which leaves their growth. It allows for the
 * 32-bit buckets of histograms wrapping around. */
void tally_subtract(struct tally *t, const struct tally *before);
/* Adds the histogram that begins at this id to `out`. */
void tally_histogram(const struct tally *t, unsigned first_id, struct gs_hist_sum *out);

/* Returns the id under which a reason is counted. The id is a hash of the reason's name, so a later
 * version can add reasons without changing the ids on disk. */
unsigned tally_id_of(enum reason r);

/* Each of these replaces the content of t with the totals of a worker's counters: those of one cell
 * (one caller and callee), of one model, or of one MCP tool or route. */
void tally_read_cell(struct tally *t, const struct stat_cell *c);
void tally_read_model(struct tally *t, const struct stat_model *m);
void tally_read_part(struct tally *t, enum stat_part_kind kind, const struct stat_part *part);
/* Replaces t with the counts of tools or routes in `from`, moved from TALLY_TOOL + id or
 * TALLY_ROUTE + id to the plain id. So they can be read like the counts of requests. */
void tally_extract_part(struct tally *t, enum stat_part_kind kind, const struct tally *from);
/* Subtracts `less` from t, and leaves out the counts that would be 0 or negative. */
void tally_reduce(struct tally *t, const struct tally *less);
/* Adds these counts of t to the cell: the counters of counts.def, the statuses, the reasons, the
 * retries, and the bytes and durations of TCP connections. */
void tally_write_cell(const struct tally *t, struct stat_cell *c);

/* ---- as bytes: pairs of LEB128 numbers, the distance to the previous id and the count ---- */

void tally_encode(const struct tally *t, struct gs_buf *out);
/* Decodes the bytes into t, and replaces its former content. Returns false if the bytes are
 * malformed. */
bool tally_decode(struct tally *t, struct gs_slice bytes) GS_MUST_CHECK;

void tally_put_number(struct gs_buf *out, uint64_t n);
void tally_put_bytes(struct gs_buf *out, struct gs_slice bytes); /* writes the length first */
/* These read a number or a string of bytes from the beginning of *rest, and remove it there. They
 * return false if *rest is malformed or empty. */
bool tally_take_number(struct gs_slice *rest, uint64_t *n) GS_MUST_CHECK;
bool tally_take_bytes(struct gs_slice *rest, struct gs_slice *bytes) GS_MUST_CHECK;
