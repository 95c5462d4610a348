/* ledger.c - each number is the text of a Note, such as "w3.000017", and is searched for in memory
 * and on the disks. */
#include "tests/sim/node/ledger.h"

#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/node/process.h"

#define THINK_NS (2 * SECOND)
#define DIGITS 6

/* ---- the disks ---- */

static uint64_t
on_disk_of(const struct writer *w, uint32_t node)
{
    struct gs_slice rest = disk_get(&machines.at[node], "/var/lib/gossamer/mesh.state");
    char mark[16];
    uint64_t highest = 0;
    const char *at;
    int len = snprintf(mark, sizeof(mark), "w%u.", w->node);

    while (rest.len > 0 && (at = memmem(rest.ptr, rest.len, mark, (size_t)len))) {
        char digits[DIGITS + 1] = "";
        uint64_t n;

        rest = gs_slice_from(rest, (size_t)(at + len - rest.ptr));
        memcpy(digits, rest.ptr, rest.len < DIGITS ? rest.len : DIGITS);
        n = strtoull(digits, NULL, 10);
        highest = n > highest ? n : highest;
    }
    return highest;
}

/* ---- writing ---- */

static void write_next(void *subject, uint64_t unused);

static void
rest(struct writer *w)
{
    if (w->ledger->over)
        w->ledger->busy--;
    else
        machines_at(machines.now_ns + gs_rng_next(&w->ledger->mesh->rng) % THINK_NS, write_next, w,
                    0);
}

/* The nodes that confirmed the change must have it, unless they were stopped since. */
static void
judge_confirmed(const struct writer *w)
{
    struct mesh *m = w->ledger->mesh;
    uint32_t most = 0;

    for (uint32_t i = 0; i < m->node_count; i++) {
        const struct node *n = &m->nodes[i];

        most += !n->process || n->starts != w->starts[i] ||
                process_note(n->process, w->node) >= w->next;
    }
    if (most < w->apply.confirmed)
        mesh_fail(m, PATH_LOST, "%llu of n%u was confirmed by %llu nodes, and %u have it",
                  (unsigned long long)w->next, w->node, (unsigned long long)w->apply.confirmed,
                  most);
}

static void
on_written(struct apply *a)
{
    struct writer *w = GS_CONTAINER(a, struct writer, apply);
    const struct node *n = &w->ledger->mesh->nodes[w->node];

    if (a->status == 500 && n->process && n->starts == w->starts[w->node])
        mesh_fail(w->ledger->mesh, PATH_LOST, "n%u made a change that it could not save", w->node);
    if (a->status == 200 && n->process && n->starts == w->starts[w->node]) {
        if (on_disk_of(w, w->node) < w->next)
            mesh_fail(w->ledger->mesh, PATH_LOST, "n%u acknowledged %llu, which is not on its disk",
                      w->node, (unsigned long long)w->next);
        judge_confirmed(w);
        w->acknowledged = w->next;
        w->on_disk = true;
        w->ledger->acknowledged++;
    } else {
        w->ledger->refused++;
    }
    machine_trace(&machines.at[w->node], NULL, "applied", w->next, a->status);
    rest(w);
}

static void
write_next(void *subject, uint64_t unused)
{
    struct writer *w = subject;
    char text[256];

    (void)unused;
    (void)snprintf(text, sizeof(text),
                   "apiVersion: gossamer.dev/v1\nkind: Note\nmetadata: { name: w%u }\n"
                   "spec: { text: w%u.%0*llu }\n",
                   w->node, w->node, DIGITS, (unsigned long long)++w->next);
    w->apply.done = on_written;
    for (uint32_t i = 0; i < w->ledger->mesh->node_count; i++)
        w->starts[i] = w->ledger->mesh->nodes[i].starts;
    apply_start(&w->apply, &w->ledger->mesh->nodes[w->node], text);
}

void
ledger_start(struct ledger *l, struct mesh *m)
{
    l->mesh = m;
    for (uint32_t i = 0; i < m->node_count; i++) {
        l->writers[i] = (struct writer){ .ledger = l, .node = i };
        l->busy++;
        rest(&l->writers[i]);
    }
}

/* ---- losses ---- */

static uint64_t
known_anywhere(const struct writer *w)
{
    const struct mesh *m = w->ledger->mesh;
    uint64_t highest = 0;

    for (uint32_t i = 0; i < m->node_count; i++) {
        uint64_t n = on_disk_of(w, i);

        highest = n > highest ? n : highest;
        n = m->nodes[i].process ? process_note(m->nodes[i].process, w->node) : 0;
        highest = n > highest ? n : highest;
    }
    return highest;
}

void
ledger_on_loss(struct ledger *l, uint32_t node, bool disk)
{
    for (uint32_t i = 0; i < l->mesh->node_count; i++) {
        struct writer *w = &l->writers[i];
        uint64_t left = known_anywhere(w);

        w->on_disk = w->on_disk && !(disk && i == node);
        if (left >= w->acknowledged)
            continue;
        if (w->on_disk)
            mesh_fail(l->mesh, PATH_LOST, "n%u acknowledged %llu, and %llu is on its disk", i,
                      (unsigned long long)w->acknowledged, (unsigned long long)left);
        w->acknowledged = left;
    }
}

void
ledger_end(struct ledger *l)
{
    struct mesh *m = l->mesh;

    l->over = true;
    mesh_until(m, l->busy == 0);
    converge_within(m, 10 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++) {
        uint64_t n = process_note(m->nodes[0].process, i);

        if (n < l->writers[i].acknowledged || n > l->writers[i].next)
            mesh_fail(m, PATH_LOST, "n%u acknowledged %llu, and %llu is there", i,
                      (unsigned long long)l->writers[i].acknowledged, (unsigned long long)n);
    }
}
