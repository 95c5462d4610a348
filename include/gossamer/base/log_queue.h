/* log_queue.h - writes logs on threads of their own, so that no destination can delay the node.
 *
 *     LOG_INFO(), ... ──────────┬──▶ queue ──thread──▶ standard error
 *     the access log ──no file──┘
 *                    └──────────────▶ queue ──thread──▶ its file
 *
 * A queue holds LOG_QUEUE_BYTES. If its destination hangs, further lines are dropped and counted.
 * All functions are for any thread. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <gossamer/base/slice.h>

#define LOG_QUEUE_BYTES (4u << 20)

struct gs_log_file {
    /* The path of the log file, or NULL for standard error. A process can log to only one file. */
    const char *path;
    uint64_t max_bytes; /* the file is rotated at this size; 0: never */
    uint32_t keep;      /* how many rotated files are kept */
};

/* Makes the lines of the program log go through a queue from now on. Before this call they are
 * written at once, which is what a short-lived command-line tool needs. Call it after the last
 * fork(). */
void gs_log_queue_start(void);
/* Write or queue one line of the program log. */
void gs_log_queue_line(struct gs_slice line);
/* If the program log is a regular file, waits briefly until its lines are written. */
void gs_log_queue_settle(void);
/* Queue whole lines of the access log. False: the queue is full, and they were dropped. */
bool gs_log_queue_append(const struct gs_log_file *f, struct gs_slice lines);
/* The failed writes to this destination since the last call. */
uint64_t gs_log_queue_take_failures(const char *path);
uint64_t gs_log_queue_lost(void); /* lines that did not reach standard error */
/* Before the process exits: wait until the queues are written, at most a second for each. */
void gs_log_queue_flush(void);

/* Appends to the file, after rotating it if it would get too large. Blocks. Returns false if the
 * rotation or the write failed. */
bool gs_log_file_write(const struct gs_log_file *f, struct gs_slice lines);
