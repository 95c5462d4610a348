/* fuzz_backup.c - the file of `gossamer restore`. The input gets a correct checksum, because the
 * fuzzer could not guess one. What was accepted must be safe to write and to merge. */
#include <gossamer/crypto.h>
#include <gossamer/limits/api.h>
#include <gossamer/spending.h>

#include "mesh/features/backup/file.h"
#include "tests/fuzz/fuzz.h"

static void
use(const struct backup *b, struct gs_slice file)
{
    struct spending *s = spending_new(1);
    GS_BUF_LOCAL(again, BACKUP_BYTES_MAX);

    backup_write(b, &again);
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&again), file));
    for (size_t i = 0; i < b->object_count; i++) {
        gs_buf_fini(&again);
        (void)!policy_encode(b->objects[i], &again);
    }
    spending_import(s, b->parts[BACKUP_BUDGETS], b->made_ms);
    gs_buf_fini(&again);
    GS_ASSERT(!spending_export(s, &(size_t){ 0 }, &again));
    GS_ASSERT(spending_is_export(gs_buf_slice(&again)));
    spending_free(s);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gs_slice content = gs_slice(data, size - GS_MIN(size, sizeof(struct gs_digest)));
    struct gs_digest sum = crypto_digest(content);
    GS_BUF_LOCAL(file, BACKUP_BYTES_MAX);
    GS_ARENA_LOCAL(arena, 4096);
    struct gs_why why;
    struct backup b;

    (void)gs_buf_put_slice(&file, content);
    (void)gs_buf_put(&file, &sum, sizeof(sum));
    if (backup_read(gs_buf_slice(&file), &arena, &b, &why) == GS_E_OK)
        use(&b, gs_buf_slice(&file));
    return 0;
}
