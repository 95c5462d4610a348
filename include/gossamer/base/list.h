/* list.h - an intrusive, circular, doubly linked list. An unlinked node points to itself. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include <gossamer/base/check.h>

struct gs_list {
    struct gs_list *next, *prev;
};

static inline void
gs_list_init(struct gs_list *l)
{
    l->next = l->prev = l;
}

static inline bool
gs_list_empty(const struct gs_list *l)
{
    return l->next == l;
}

static inline bool
gs_list_linked(const struct gs_list *n)
{
    return n->next != n;
}

static inline void
gs_list_push_back(struct gs_list *l, struct gs_list *n)
{
    n->prev = l->prev;
    n->next = l;
    l->prev->next = n;
    l->prev = n;
}

static inline void
gs_list_push_front(struct gs_list *l, struct gs_list *n)
{
    gs_list_push_back(l->next, n);
}

static inline void
gs_list_remove(struct gs_list *n) /* does nothing if unlinked */
{
    n->prev->next = n->next;
    n->next->prev = n->prev;
    gs_list_init(n);
}

static inline struct gs_list *
gs_list_pop_front(struct gs_list *l) /* NULL when empty */
{
    struct gs_list *n = l->next;

    if (n == l)
        return NULL;
    gs_list_remove(n);
    return n;
}

/* Move all nodes of `from` to the end of `to`. */
static inline void
gs_list_splice(struct gs_list *to, struct gs_list *from)
{
    if (gs_list_empty(from))
        return;
    from->next->prev = to->prev;
    to->prev->next = from->next;
    from->prev->next = to;
    to->prev = from->prev;
    gs_list_init(from);
}

#define GS_LIST_ENTRY(node, type, member) GS_CONTAINER(node, type, member)
#define GS_LIST_EACH(pos, list)                                                                    \
    for (struct gs_list *pos = (list)->next; pos != (list); pos = pos->next)
/* The body may remove `pos`, but no other node. */
#define GS_LIST_EACH_SAFE(pos, list)                                                               \
    for (struct gs_list *pos = (list)->next, *pos##_next = pos->next; pos != (list);               \
         pos = pos##_next, pos##_next = pos->next)

/* The structure that has `node` at this offset, or NULL if `node` is the list's head. */
static inline void *
gs_list_item(const struct gs_list *list, struct gs_list *node, size_t offset)
{
    return node == list ? NULL : (char *)node - offset;
}

/* Like GS_LIST_EACH, but `item` points to the `type` whose `member` is in the list. */
#define GS_LIST_EACH_ENTRY(type, item, list, member)                                               \
    for (type *item = gs_list_item(list, (list)->next, offsetof(type, member)); item;              \
         item = gs_list_item(list, item->member.next, offsetof(type, member)))
/* The body may remove `item`, but no other one. */
#define GS_LIST_EACH_ENTRY_SAFE(type, item, list, member)                                          \
    for (type *item = gs_list_item(list, (list)->next, offsetof(type, member)), *item##_next;      \
         item &&                                                                                   \
         (item##_next = gs_list_item(list, item->member.next, offsetof(type, member)), true);      \
         item = item##_next)
