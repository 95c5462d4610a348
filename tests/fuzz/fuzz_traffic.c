/* fuzz_traffic.c - the rows that other nodes send for stat, edges and top. */
#include "mesh/model/config/json.h"
#include "mesh/node/history/traffic.h"
#include "tests/fuzz/fuzz.h"

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct traffic *t =
        traffic_new(size % (2 * TRAFFIC_FOR_NODE) | (size % 3 == 0 ? TRAFFIC_BY_TOOL : 0));
    struct gs_problems problems;
    struct gs_arena arena;
    struct tree *rows;
    struct json_out j;
    struct gs_buf out;

    gs_problems_init(&problems);
    gs_arena_init(&arena, NULL, 0, 4096);
    if (tree_parse_json(gs_slice(data, size), NULL, &arena, &rows, &problems) == GS_E_OK) {
        for (size_t i = 0; rows->kind == TREE_SEQ && i < rows->count; i++)
            traffic_merge(t, rows->items[i]);
    }
    gs_arena_fini(&arena); /* nothing may refer to the input */
    gs_buf_init(&out, 1u << 20);
    json_init(&j, &out);
    json_arr(&j);
    for (size_t at = 0; traffic_write(t, &at, &j);)
        continue;
    json_arr_end(&j);
    gs_buf_fini(&out);
    gs_problems_fini(&problems);
    traffic_free(t);
    return 0;
}
