/* fuzz_plan.c - what a node sends to the capture process. Whatever is accepted may add only names
 * of the mesh and addresses of a reserved range to the hosts file. */
#include <gossamer/addresses.h>

#include "mesh/features/capture/process/hosts_file.h"
#include "tests/fuzz/fuzz.h"

static void
check_line(struct gs_slice line)
{
    struct gs_slice word;
    struct gs_addr a;

    GS_ASSERT(line.len < 500 && gs_slice_ends(line, GS_SLICE(HOSTS_FILE_MARK)));
    line.len -= strlen(HOSTS_FILE_MARK);
    GS_ASSERT(gs_slice_cut(&line, ' ', &word) && gs_addr_parse_ip(&a, word) && a.family == 4);
    GS_ASSERT((a.ip[0] >= 240 && a.ip[0] < 255) || (a.ip[0] == 198 && a.ip[1] / 2 == 9));
    while (gs_slice_cut(&line, ' ', &word)) {
        for (size_t i = 0; i < word.len; i++)
            GS_ASSERT(word.ptr[i] && strchr("abcdefghijklmnopqrstuvwxyz0123456789-.", word.ptr[i]));
        GS_ASSERT(gs_slice_find(word, '.') < 0 || gs_slice_ends(word, GS_SLICE(".mesh")) ||
                  gs_slice_ends(word, GS_SLICE(".svc.cluster.local")));
        GS_ASSERT(!gs_slice_eq(word, GS_SLICE("localhost")));
    }
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_buf text, omitted;
    struct gs_slice rest, line;
    struct plan p, again;

    if (plan_read(gs_slice(data, size), &p, NULL) != GS_E_OK)
        return 0;
    gs_buf_init(&text, 2 * PLAN_BYTES_MAX);
    gs_buf_init(&omitted, PLAN_BYTES_MAX);
    hosts_file_edit(GS_SLICE(""), &(struct hosts_edit){ &p, "here", &omitted }, &text);
    for (rest = gs_buf_slice(&text); rest.len > 0 && gs_slice_cut(&rest, '\n', &line);)
        check_line(line);
    gs_buf_clear(&text);
    plan_write(&p, &text);
    GS_ASSERT(plan_read(gs_buf_slice(&text), &again, NULL) == GS_E_OK);
    GS_ASSERT(again.hosts.count == p.hosts.count && again.guards.count == p.guards.count);
    plan_fini(&again);
    plan_fini(&p);
    gs_buf_fini(&text);
    gs_buf_fini(&omitted);
    return 0;
}
