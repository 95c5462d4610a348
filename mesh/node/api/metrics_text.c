/* metrics_text.c - writes the lines of the Prometheus text format, and streams the families that
 * have series for each service. Those can be large, so they are written in parts. After a few
 * parts, the control thread does other work, and the stream waits if the client is slow. */
#include "mesh/node/api/metrics.h"

#include <inttypes.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/clock.h>
#include <gossamer/proxy.h>

#include "mesh/node/api/server.h"
#include "mesh/node/history/sampler.h"
#include "mesh/node/node.h"

/* The response is written in parts. A part ends after PART_BYTES bytes, or after the counters of
 * PART_NUMBERS ids (each a service, subset and direction). */
#define PART_BYTES (64u << 10)
#define PART_NUMBERS 2048
#define TURN_MS 5 /* after parts for so long, the control thread does other work */

void
metrics_family(struct gs_buf *o, const char *name, const char *type, const char *help)
{
    (void)gs_buf_printf(o, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

void
metrics_value(struct gs_buf *o, const char *name, const char *type, const char *help, double value)
{
    metrics_family(o, name, type, help);
    (void)gs_buf_printf(o, "%s %.15g\n", name, value);
}

void
metrics_series(struct gs_buf *o, const char *name, const char *label, const char *value,
               uint64_t count)
{
    (void)gs_buf_printf(o, "%s{%s=\"%s\"} %" PRIu64 "\n", name, label, value, count);
}

void
metrics_label(struct gs_buf *o, const char *before, struct gs_slice value)
{
    size_t from = 0;

    (void)gs_buf_put_str(o, before);
    (void)gs_buf_put_str(o, "=\"");
    for (size_t i = 0; i < value.len; i++) {
        if (value.ptr[i] != '"' && value.ptr[i] != '\\' && value.ptr[i] != '\n')
            continue;
        (void)gs_buf_printf(o, "%.*s\\%c", (int)(i - from), value.ptr + from,
                            value.ptr[i] == '\n' ? 'n' : value.ptr[i]);
        from = i + 1;
    }
    (void)gs_buf_put_slice(o, gs_slice_from(value, from));
    (void)gs_buf_put_str(o, "\"");
}

/* ---- the series of a row ---- */

void
metrics_begin(const struct metrics_row *r, const char *suffix)
{
    (void)gs_buf_put_str(r->out, r->name);
    (void)gs_buf_put_str(r->out, suffix);
    (void)gs_buf_put_str(r->out, "{");
    (void)gs_buf_put_slice(r->out, gs_buf_slice(&r->labels));
}

void
metrics_count(const struct metrics_row *r, const char *suffix, uint64_t count)
{
    metrics_begin(r, suffix);
    (void)gs_buf_printf(r->out, "} %" PRIu64 "\n", count);
}

void
metrics_histogram(const struct metrics_row *r, const struct metrics_buckets *b,
                  const struct gs_hist_sum *h)
{
    uint64_t below = 0;
    unsigned at = 0;

    for (size_t i = 0; b && i <= b->count; i++) {
        /* Our own buckets are finer than the exported ones, so add up all that end at or below this
         * bound. A bucket that straddles the bound is counted under the next bound. */
        while (i < b->count && at < HIST_BUCKETS &&
               gs_hist_upper_us(at) <= (uint64_t)(b->bounds[i] * b->unit_us + 0.5))
            below += h->bucket[at++];
        metrics_begin(r, "_bucket");
        if (i < b->count)
            (void)gs_buf_printf(r->out, ",le=\"%.15g\"} %" PRIu64 "\n", b->bounds[i], below);
        else
            (void)gs_buf_printf(r->out, ",le=\"+Inf\"} %" PRIu64 "\n", h->count);
    }
    metrics_begin(r, "_sum");
    (void)gs_buf_printf(r->out, "} %.15g\n", (double)h->sum_us / (b ? b->unit_us : 1e6));
    metrics_count(r, "_count", h->count);
}

/* ---- the stream ---- */

struct scrape {
    struct admin_stream stream;
    struct node *node;
    const struct metrics_view *view;
    struct metrics_row row;
    struct gs_buf out;
    struct gs_timer timer;
    size_t family;
    uint32_t id; /* the next counter cell of this family, as an index for stat_names_at() */
};

static void
write_row(void *arg, const struct stat_caller *key)
{
    struct scrape *s = arg;
    const struct metrics_streamed *f = &s->view->families[s->family];

    s->row.key = key;
    s->row.name = f->name;
    gs_buf_clear(&s->row.labels);
    if (s->view->put_labels(&s->row))
        f->write(&s->row, f->which);
}

static void
scrape_free(struct admin_stream *stream)
{
    struct scrape *s = GS_CONTAINER(stream, struct scrape, stream);

    gs_loop_disarm(s->node->loop, &s->timer);
    gs_buf_fini(&s->out);
    gs_buf_fini(&s->row.labels);
    gs_free(s);
}

/* Writes the next part of the response. Only indexes are kept between two parts, and no pointers,
 * so services may come and go meanwhile. */
static void
write_part(struct scrape *s)
{
    const struct stat_names *names = s->node->stat_names;

    for (size_t i = 0; i < PART_NUMBERS && s->out.len < PART_BYTES && s->family < s->view->count;
         i++) {
        const struct metrics_streamed *f = &s->view->families[s->family];

        if (!f->name) {
            s->family++;
            continue;
        }
        if (s->id == 0)
            metrics_family(&s->out, f->name, f->type, f->help);
        if (s->id < stat_names_end(names) && (s->row.label = stat_names_at(names, s->id)) &&
            s->row.label->direction != STAT_ROLLOUT)
            (f->for_all_callers ? sampler_requests : proxy_stat_cells)(s->node->proxy, s->id,
                                                                       write_row, s);
        if (++s->id >= stat_names_end(names)) {
            s->id = 0;
            s->family++;
        }
    }
    if (s->out.len > 0)
        admin_stream_write(&s->stream, gs_buf_slice(&s->out));
    gs_buf_clear(&s->out);
}

static void
on_turn(struct gs_timer *t)
{
    struct scrape *s = GS_CONTAINER(t, struct scrape, timer);
    uint64_t until_ns = gs_clock_ns() + TURN_MS * UINT64_C(1000000);

    do {
        write_part(s);
    } while (s->family < s->view->count && admin_stream_room(&s->stream) &&
             gs_clock_ns() < until_ns);
    if (s->family == s->view->count) {
        admin_stream_end(&s->stream);
        scrape_free(&s->stream);
    } else if (admin_stream_room(&s->stream)) {
        gs_loop_arm(s->node->loop, t, 1);
    }
}

static void
on_resume(struct admin_stream *stream)
{
    struct scrape *s = GS_CONTAINER(stream, struct scrape, stream);

    gs_loop_arm(s->node->loop, &s->timer, 0);
}

/* Called when the node stops. We let the stream go on, because an early end would look like a
 * complete response. If the rest takes too long, admin_close() cuts the connection. */
static void
on_stop(struct admin_stream *stream GS_UNUSED)
{
}

void
metrics_stream(struct node *n, struct admin_call *c, struct gs_buf *first,
               const struct metrics_view *view)
{
    struct scrape *s = gs_alloc(sizeof(*s));

    *s = (struct scrape){ .stream = { on_resume, scrape_free, on_stop },
                          .node = n,
                          .view = view,
                          .row = { .node = n, .out = &s->out },
                          .out = *first,
                          .family = n->proxy ? 0 : view->count };
    s->out.max = METRICS_BYTES_ANY;
    gs_buf_init(&s->row.labels, METRICS_BYTES_ANY);
    gs_timer_init(&s->timer, on_turn);
    if (admin_stream_begin(c, "text/plain; version=0.0.4; charset=utf-8", &s->stream))
        on_turn(&s->timer);
    else
        scrape_free(&s->stream);
}
