/* fuzz_hosts.c - the hosts file, and the files of sshd. Adding names and removing them again must
 * leave all lines of others as they were. */
#include "mesh/features/capture/process/guard.h"
#include "mesh/features/capture/process/hosts_file.h"
#include "mesh/features/capture/address_book.h"
#include "tests/fuzz/fuzz.h"

static struct gs_buf
edit(struct gs_slice old, const struct plan *p)
{
    struct gs_buf out, omitted;

    gs_buf_init(&out, old.len + 256);
    gs_buf_init(&omitted, 256);
    hosts_file_edit(old, &(struct hosts_edit){ p, "here", &omitted }, &out);
    GS_ASSERT(!out.failed);
    gs_buf_fini(&omitted);
    return out;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct plan none = { .bits = 0 };
    struct gs_slice old = gs_slice(data, size);
    struct guard_ports ports = { { 0 } };
    struct gs_buf clean, with, twice, without;
    struct address_book book;
    struct plan p;

    GS_ASSERT(plan_read(GS_SLICE("range 240.66.0.0/16\nhost 240.66.1.1 web.mesh web\n"), &p,
                        NULL) == GS_E_OK);
    clean = edit(old, &none);
    with = edit(old, &p);
    twice = edit(gs_buf_slice(&with), &p);
    without = edit(gs_buf_slice(&with), &none);
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&with), gs_buf_slice(&twice)));
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&clean), gs_buf_slice(&without)));
    GS_ASSERT(gs_slice_eq(gs_buf_slice(&clean), old) ||
              memmem(data, size, HOSTS_FILE_MARK, strlen(HOSTS_FILE_MARK)));
    guard_scan_ssh(old, &ports);
    address_book_init(&book, &p.range, p.bits);
    address_book_recover(&book, old);
    addresses_unref(address_book_table(&book, 0));
    address_book_fini(&book);
    gs_buf_fini(&clean);
    gs_buf_fini(&with);
    gs_buf_fini(&twice);
    gs_buf_fini(&without);
    plan_fini(&p);
    return 0;
}
