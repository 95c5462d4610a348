/* hide.c - holds back the beginning of an event until it is clear whether the caller gets it. */
#include "proxy/agents/models/hide.h"

#include <gossamer/limits/agents.h>

#include "proxy/agents/models/watch.h"

void
hide_release(struct exchange *x)
{
    struct llm_watch *l = x->llm;

    if (l->held_len > 0)
        side_data(x->downstream, gs_slice(l->held, l->held_len));
    l->held_len = 0;
}

void
hide_pass_events(struct exchange *x, struct gs_slice bytes, struct tokens_step s)
{
    struct gs_slice last = gs_slice_from(bytes, s.event_at);
    struct llm_watch *l = x->llm;

    if (s.event_at > 0) {
        hide_release(x);
        side_data(x->downstream, gs_slice_head(bytes, s.event_at));
        l->is_passing = false;
    }
    if (last.len == 0)
        return;
    if (l->is_passing || l->held_len + last.len > USAGE_EVENT_BYTES_MAX) {
        hide_release(x);
        side_data(x->downstream, last);
        l->is_passing = !s.is_only_usage;
    } else if (s.is_only_usage) {
        l->held_len = 0;
    } else {
        l->held = l->held ?: gs_arena_bytes(&x->arena, USAGE_EVENT_BYTES_MAX);
        memcpy(l->held + l->held_len, last.ptr, last.len);
        l->held_len += last.len;
        exchange_charge(x);
    }
}
