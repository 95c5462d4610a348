/* trim.c - returns memory that the process no longer needs to the system: free parts of the heap,
 * of buffers and of stacks, and pages of code. Of the program and its libraries, it drops only the
 * pages that are mapped read-only, because the kernel can read those from the file again. */
#include <gossamer/base/trim.h>

#include <link.h>
#include <malloc.h>
#include <pthread.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#include <gossamer/base/alloc.h>

#define STACK_MARGIN_BYTES 16384 /* stays mapped, for the calls that gs_trim_stack() itself makes */
#define SMALL_BYTES (32 * 1024)
#define LARGE_BYTES (256 * 1024) /* from this size on, an allocation has its own mapping */

/* Fixes glibc's thresholds for using mmap() and for shrinking the heap. By default, glibc raises
 * both to fit the largest block that was freed. After one body of 4 MiB, such bodies would grow
 * inside the heap and leave their old copies there. Each thread would also keep 8 MiB at the top of
 * its heap, which malloc_trim() does not release. */
void
gs_trim_large_buffers(void)
{
    (void)mallopt(M_MMAP_THRESHOLD, LARGE_BYTES); /* fails only with a sanitizer's malloc() */
    (void)mallopt(M_TRIM_THRESHOLD, 2 * LARGE_BYTES);
}

static int
drop_object(struct dl_phdr_info *o, size_t size GS_UNUSED, void *arg GS_UNUSED)
{
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);

    for (int i = 0; i < o->dlpi_phnum; i++) {
        const ElfW(Phdr) *p = &o->dlpi_phdr[i];
        uintptr_t from = o->dlpi_addr + p->p_vaddr;
        uintptr_t to = from + p->p_filesz;

        if (p->p_type != PT_LOAD || (p->p_flags & PF_W))
            continue;
        from &= ~(page - 1);
        to = (to + page - 1) & ~(page - 1);
        (void)madvise((void *)from, to - from, MADV_DONTNEED); /* a hint; failing is harmless */
    }
    return 0;
}

void
gs_trim(void)
{
    dl_iterate_phdr(drop_object, NULL);
    gs_trim_heap();
}

void
gs_trim_heap(void)
{
    void *volatile large;

    malloc_trim(0);
    large = gs_alloc(96 * 1024);
    gs_free(large); /* only a large free shrinks the heap of a thread in glibc */
}

void
gs_trim_buffer(void *buffer, size_t bytes)
{
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
    uintptr_t from = ((uintptr_t)buffer + page - 1) & ~(page - 1);
    uintptr_t to = ((uintptr_t)buffer + bytes) & ~(page - 1);

    if (from < to)
        (void)madvise((void *)from, to - from, MADV_DONTNEED);
}

/* When a buffer grows, it may move and leave its old copy in the heap. We release that copy only
 * for a buffer of medium size. The old copy of a small buffer is soon reused, and a large buffer
 * has its own mapping, which grows without a copy. */
void
gs_trim_grow(struct gs_buf *b, size_t more)
{
    struct gs_buf moved = { .max = b->max };
    bool leaves_gap = b->cap >= SMALL_BYTES && b->cap < LARGE_BYTES && more > b->cap - b->len;

    GS_ASSERT(!b->is_secret);
    if (!leaves_gap || b->failed || !gs_buf_reserve(&moved, b->len + more))
        return;
    (void)gs_buf_put_slice(&moved, gs_buf_slice(b));
    gs_trim_buffer(b->ptr, b->cap);
    gs_buf_fini(b);
    *b = moved;
}

void
gs_trim_stack(void)
{
    uintptr_t in_use = (uintptr_t)__builtin_frame_address(0) - STACK_MARGIN_BYTES;
    pthread_attr_t attributes;
    void *lowest;
    size_t bytes;

    if (pthread_getattr_np(pthread_self(), &attributes) != 0)
        return;
    if (pthread_attr_getstack(&attributes, &lowest, &bytes) == 0 &&
        in_use - (uintptr_t)lowest < bytes)
        gs_trim_buffer(lowest, in_use - (uintptr_t)lowest);
    (void)pthread_attr_destroy(&attributes);
}
