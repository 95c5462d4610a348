/* otlp.h - encodes spans as the body of an OTLP request, and reads the response. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/err.h>
#include <gossamer/spans.h>

#include "mesh/model/config/config.h"

struct otlp_source {
    const char *node, *version;   /* the name of the node, and the version of gossamer */
    struct config_pairs resource; /* further attributes of each workload */
    uint64_t wall_offset_ns;      /* added to the times of spans to get times since 1970 */
};

/* Appends the encoded request to `out`. `list` is linked by `next`, and has `count` spans. */
void otlp_encode(const struct otlp_source *from, const struct span *list, size_t count,
                 struct gs_buf *out);

/* Returns how many spans a response with the status 200 has rejected ("Partial Success"). If there
 * are any, *why has the collector's reason, in printable ASCII without quotes. */
uint64_t otlp_rejected(struct gs_slice response, struct gs_why *why);
