/* frames.h - writes and reads the files in state_dir/history. A file is a sequence of frames:
 *
 *     type | length | payload | checksum       each a LEB128 number, except the payload
 *
 * Frames do not depend on each other, so files can be concatenated. Unknown types are skipped. */
#pragma once

#include <gossamer/stats.h>

#include "mesh/node/history/history.h"

void frames_put_history(struct gs_buf *out, const struct history *h);
void frames_put_request(void *out, const struct proxy_request *r); /* out: a struct gs_buf */
void frames_put_event(struct gs_buf *out, uint64_t time_ms, struct gs_slice json);
void frames_put_began(struct gs_buf *out, uint64_t time_ms); /* when recording began */
void frames_put_feature(struct gs_buf *out, const char *name, struct gs_slice bytes);

struct frames_sink { /* arguments are borrowed */
    void (*entry)(void *arg, uint64_t time_s, const struct history_key *key, const struct tally *t);
    proxy_request_cb request;
    void (*event)(void *arg, uint64_t time_ms, struct gs_slice json);
    void (*began)(void *arg, uint64_t time_ms);
    void (*feature)(void *arg, struct gs_slice name, struct gs_slice bytes); /* may be NULL */
};

/* Passes each frame in `bytes` to the sink. Returns false if a frame is damaged or incomplete. The
 * frames before it have then been passed to the sink. */
bool frames_read(struct gs_slice bytes, const struct frames_sink *sink, void *arg);
