/* codec_copy.c - adds the field that names the cluster to the value of a policy object, and removes
 * it again. The field is the last one and has a fixed size, so neither function has to decode the
 * value. */
#include <string.h>

#include <gossamer/base/cursor.h>

#include "mesh/model/records/codec.h"
#include "mesh/model/records/codec_numbers.h"

/* The first byte of a policy object's value, in msgpack: a map with two fields, or with three if
 * the value also names the cluster. */
#define MAP_OF_2 "\x82"
#define MAP_OF_3 "\x83"
/* The bytes before the id: the field's number, msgpack's type "bin 8", and the length. */
static const char cluster_head[] = { CODEC_OBJECT_CLUSTER, (char)0xc4, 8 };

void
codec_put_copy(struct gs_slice value, uint64_t cluster, struct gs_buf *out)
{
    char id[8];

    GS_ASSERT(gs_slice_starts(value, GS_SLICE(MAP_OF_2)));
    gs_put_be(id, cluster, sizeof(id));
    (void)gs_buf_put_str(out, MAP_OF_3);
    (void)gs_buf_put_slice(out, gs_slice_from(value, 1));
    (void)gs_buf_put(out, cluster_head, sizeof(cluster_head));
    (void)gs_buf_put(out, id, sizeof(id));
}

uint64_t
codec_read_copy(struct gs_slice copy, struct gs_buf *value)
{
    size_t end = copy.len - CODEC_CLUSTER_BYTES;

    if (copy.len <= CODEC_CLUSTER_BYTES || !gs_slice_starts(copy, GS_SLICE(MAP_OF_3)) ||
        memcmp(copy.ptr + end, cluster_head, sizeof(cluster_head)) != 0) {
        (void)gs_buf_put_slice(value, copy);
        return 0;
    }
    (void)gs_buf_put_str(value, MAP_OF_2);
    (void)gs_buf_put(value, copy.ptr + 1, end - 1);
    return gs_get_be(copy.ptr + end + sizeof(cluster_head), 8);
}
