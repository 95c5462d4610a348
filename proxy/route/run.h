/* run.h - finds the run of a request. A *run* is one task, with all the calls that it causes on any
 * machine. Pure functions. */
#pragma once

#include <gossamer/call_row.h>
#include <gossamer/head.h>

/* Writes the id of the request's run to `out`, and returns that, or NULL if it has no run. It is
 * the trace id that the caller has sent, or else an id for `command` (caller.command). */
const char *run_of(const struct head *h, uint64_t command, char out[static RUN_TEXT]);
void run_id_of_command(uint64_t command, uint8_t out[static RUN_DIGITS / 2]); /* as a trace id */
