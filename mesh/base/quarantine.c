/* quarantine.c - tracks which gossip record each thread is working on, so that a crash can be
 * blamed on that record. It also holds the list of quarantined records. Those have crashed or hung
 * the node before, and must not be used. */
#include <gossamer/base/quarantine.h>

#include <stdatomic.h>

#include <gossamer/limits/policy.h>

static _Thread_local const struct gs_subject_scope *innermost;
static uint64_t quarantined[QUARANTINE_MAX];
static size_t quarantined_count;

uint64_t
gs_subject_content(struct gs_slice value)
{
    return gs_hash(value.ptr, value.len, 1);
}

uint64_t
gs_subject_id(struct gs_subject s)
{
    uint64_t id = gs_hash(s.key.ptr, s.key.len, s.content);

    return (s.owner ? gs_hash(s.owner, sizeof(*s.owner), id) : id) | 1;
}

/* The crash handler reads `innermost` to find the record that the thread was working on. The fences
 * here and in gs_subject_leave() keep the compiler from moving that work outside the scope. */
void
gs_subject_enter(struct gs_subject_scope *scope)
{
    scope->outer = innermost;
    innermost = scope;
    atomic_signal_fence(memory_order_seq_cst);
}

void
gs_subject_leave(struct gs_subject_scope *scope)
{
    atomic_signal_fence(memory_order_seq_cst);
    innermost = scope->outer;
}

const struct gs_subject *
gs_subject_current(void)
{
    return innermost && innermost->subject.key.len > 0 ? &innermost->subject : NULL;
}

void
gs_quarantine_set(const uint64_t *ids, size_t count)
{
    GS_ASSERT(count <= QUARANTINE_MAX);
    for (quarantined_count = 0; quarantined_count < count; quarantined_count++)
        quarantined[quarantined_count] = ids[quarantined_count];
}

uint64_t
gs_quarantined(struct gs_subject s)
{
    uint64_t id = quarantined_count > 0 ? gs_subject_id(s) : 0;

    for (size_t i = 0; i < quarantined_count; i++) {
        if (quarantined[i] == id)
            return id;
    }
    return 0;
}
