/* instance.c - simulated instances of the service. The request, or else the instance's default
 * (mood), determines what the instance does: its deed.
 *
 *     request ─▶ find its call ─▶ the call's deed for this arrival, or the instance's mood ─▶ do it
 *
 * Deeds are in deeds.c. */
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/stream.h>

#include "tests/sim/path/flow.h"
#include "tests/sim/path/listener_sim.h"
#include "tests/sim/path/mesh.h"
#include "tests/sim/path/message.h"
#include "tests/sim/path/translator.h"
#include "tests/sim/path/visit.h"

#define INSTANCE_PORT 9000

/* ---- connections ---- */

static void
do_free(struct gs_defer *g)
{
    gs_free(GS_CONTAINER(g, struct visit, deferred_free));
}

static void
on_closed(void *sink)
{
    struct visit *v = sink;

    gs_loop_disarm(v->at->loop, &v->timer);
    gs_list_remove(&v->link);
    gs_loop_free_later(v->at->loop, &v->deferred_free, do_free);
}

static size_t
on_room(void *sink)
{
    struct visit *v = sink;

    if (v->switched)
        return stream_room(v->stream);
    return v->request.state == MESSAGE_WHOLE || v->pauses ? 0 : LOOP_SCRATCH_BYTES;
}

/* ---- requests ---- */

/* An instance does not read while it works, so it notices only later that a request was given
 * up. Such requests do not count. */
static void
count_at_once(struct instance *i)
{
    uint32_t count = 0;

    GS_LIST_EACH(n, &i->conns) {
        const struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        count += v->call && !v->call->over && !v->stream->closing &&
                 v->arrival + 1 == v->call->arrivals + v->call->arrived;
    }
    i->most_at_once = count > i->most_at_once ? count : i->most_at_once;
}

static void
arrive(struct visit *v)
{
    struct instance *i = v->at;
    struct call *c = call_find(i->mesh, message_number(&v->request, "x-call"));
    bool copy = message_field(&v->request, "x-gossamer-mirror").len > 0;

    if (!c || (copy ? c->copied : c->arrived) == ARRIVALS_MAX) {
        mesh_fail(i->mesh, PATH_CROSSED, "%s got a request that nobody sent, or often", i->name);
        return;
    }
    v->call = c;
    v->arrival = copy ? &c->copies[c->copied++] : &c->arrivals[c->arrived++];
    *v->arrival = (struct arrival){ .at = i, .at_ns = machines.now_ns };
    v->deed = c->arrived == 1 ? c->first : c->then;
    if (!v->deed.kind || copy)
        v->deed = i->mood;
    if (v->deed.kind->has_body && visit_is_head(v))
        v->deed = deed_parse("ok");
    i->mesh->last_request = v->request;
    i->asked++;
    if (i->slots > 0)
        count_at_once(i);
    i->asked_ns = machines.now_ns;
    machine_trace(i->machine, NULL, v->deed.kind->name, c->id, c->arrived);
    if (v->deed.kind->at_head)
        v->deed.kind->run(v);
    else if (message_field(&v->request, "expect").len > 0)
        visit_write(v, "HTTP/1.1 100 Continue\r\n\r\n");
}

static void
request_came(struct visit *v)
{
    struct call *c = v->call;

    if (v->request.length != c->body || (v->request.spoilt && !c->text) ||
        v->request.trailer != (c->chunked ? c->id : 0))
        mesh_fail(v->at->mesh, PATH_TRUNCATED, "%s got another body than %llu bytes of %llu",
                  v->at->name, (unsigned long long)c->body, (unsigned long long)c->id);
    v->arrival->complete = true;
    v->arrival->executed = v->deed.kind->executes;
    v->deed.kind->run(v);
}

/* True: the request was a health check. */
static bool
serve_check(struct visit *v)
{
    if (!gs_slice_eq(message_word(&v->request, 1), GS_SLICE("/healthz")))
        return false;
    if (v->at->ignores_checks) {
        visit_next(v);
        return true;
    }
    visit_write(v, v->at->unready ? "HTTP/1.1 503 S\r\n" : "HTTP/1.1 200 S\r\n");
    visit_write(v, "content-length: 0\r\n\r\n");
    visit_next(v);
    return true;
}

/* True: the request was for the list of an instance that declares models. */
static bool
serve_model_list(struct visit *v)
{
    const char *list = v->at->model_list ?: "";
    char head[64];

    if (!v->at->models || !gs_slice_eq(message_word(&v->request, 1), GS_SLICE("/v1/models")))
        return false;
    (void)snprintf(head, sizeof(head), "HTTP/1.1 %d S\r\ncontent-length: %zu\r\n\r\n",
                   list[0] ? 200 : 503, strlen(list));
    visit_write(v, head);
    visit_write(v, list);
    visit_next(v);
    return true;
}

static void
on_data(void *sink, struct gs_slice bytes)
{
    struct visit *v = sink;

    if (v->at->mesh->setup.protocol == WORKLOAD_AUTO && !v->served && v->request.head_len == 0 &&
        flow_is_opening(bytes)) {
        on_closed(v);
        flow_serve(v->at, v->stream, bytes);
        return;
    }
    if (v->switched) {
        stream_write_slice(v->stream, bytes);
        return;
    }
    while (bytes.len > 0 && !v->stream->closing) {
        bool headed = v->request.state != MESSAGE_HEAD;

        bytes = gs_slice_from(bytes, message_feed(&v->request, bytes));
        if (v->request.state == MESSAGE_WRONG) {
            mesh_fail(v->at->mesh, PATH_CROSSED, "%s was sent what is no request", v->at->name);
            visit_close(v);
            return;
        }
        if (!headed && v->request.state != MESSAGE_HEAD && !serve_check(v) && !serve_model_list(v))
            arrive(v);
        if (v->call)
            deed_on_data(v);
        if (v->request.state != MESSAGE_WHOLE || v->stream->closing || !v->call)
            return;
        request_came(v);
        if (v->call && bytes.len > 0) {
            mesh_fail(v->at->mesh, PATH_CROSSED, "%s was sent a request too early", v->at->name);
            return;
        }
    }
}

static void
on_ended(void *sink, enum stream_end how)
{
    struct visit *v = sink;

    if (v->switched && how == STREAM_FIN)
        return;
    if (v->switched && how == STREAM_EOF) {
        stream_shutdown(v->stream);
        visit_later(v, 1); /* closes when all was sent */
    } else if (!v->stream->closing)
        visit_close(v);
}

static void
on_drained(void *sink)
{
    struct visit *v = sink;

    if (v->switched)
        stream_resume(v->stream);
    else if (v->call && v->arrival->status > 0)
        visit_write_more(v);
}

static const struct stream_sink_ops visit_ops = { on_room,    on_data, on_ended,
                                                  on_drained, NULL,    on_closed };

static void
serve(struct instance *i, struct stream *s)
{
    struct visit *v = gs_zalloc(sizeof(*v));

    v->at = i;
    v->stream = s;
    gs_list_init(&v->link);
    gs_timer_init(&v->timer, deed_on_timer);
    message_init(&v->request, false, false);
    gs_list_push_back(&i->conns, &v->link);
    stream_attach(s, &visit_ops, v);
}

static void
on_accepted(void *arg, int fd)
{
    struct instance *i = arg;
    const struct setup *s = &i->mesh->setup;

    i->accepted++;
    if (s->protocol == WORKLOAD_HTTP2 || s->protocol == WORKLOAD_GRPC)
        translator_serve(i, fd, serve);
    else if (s->protocol == WORKLOAD_TCP || s->greets)
        flow_serve(i, stream_tcp_accept(i->loop, fd, &visit_ops, NULL), GS_SLICE_NONE);
    else
        serve(i, stream_tcp_accept(i->loop, fd, &visit_ops, NULL));
}

/* ---- for scenarios ---- */

void
instance_init(struct mesh *m, uint32_t index, struct machine *at)
{
    struct instance *i = &m->instances[index];

    i->mesh = m;
    i->index = index;
    i->name[0] = (char)('a' + index);
    i->machine = at;
    i->loop = m->outside[at->index];
    i->address = at->address;
    i->address.port = (uint16_t)(INSTANCE_PORT + index);
    i->version = index < m->instance_count / 2 ? 1 : 2;
    i->tier = TIER_HEALTHY;
    i->listed = true;
    i->mood = deed_parse("ok");
    gs_list_init(&i->conns);
    gs_list_init(&i->parties);
    instance_listen(i, true);
}

void
instance_listen(struct instance *i, bool listens)
{
    struct gs_why why = { "" };
    int fd;

    i->mesh->changed_ns = machines.now_ns;
    if (!listens) {
        gs_listener_close(i->listener);
        i->listener = NULL;
        flows_abort(i);
        translator_abort(i);
        GS_LIST_EACH_SAFE(n, &i->conns)
            stream_abort(GS_LIST_ENTRY(n, struct visit, link)->stream);
    } else if (!i->listener) {
        fd = gs_listen_tcp(&i->address, false, &why);
        GS_ASSERT(fd >= 0);
        i->listener =
            gs_listener_new(i->loop, fd, &(struct gs_listener_events){ on_accepted, NULL, i, 0 });
    }
}

void
instance_mood(struct instance *i, const char *deed)
{
    i->mood = deed_parse(deed);
}

void
instance_say(struct instance *i, const char *text)
{
    loop_touch(i->loop);
    GS_LIST_EACH(n, &i->conns) {
        struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        if (v->holds && !v->stream->closing)
            visit_write(v, text);
    }
}

void
instance_release(struct instance *i)
{
    i->held = 0;
    loop_touch(i->loop);
    GS_LIST_EACH_SAFE(n, &i->conns) {
        struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        if (v->holds && !v->stream->closing) {
            visit_respond(v, 200, "");
            visit_next(v);
        }
    }
}

uint32_t
instance_conns(const struct instance *i)
{
    uint32_t count = 0;

    GS_LIST_EACH(n, &i->conns)
        count++;
    return count;
}

void
instance_close_idle(struct instance *i, struct gs_rng *r)
{
    uint32_t count = instance_conns(i);
    uint32_t skip = count > 0 ? gs_rng_below(r, count) : 0;

    GS_LIST_EACH_SAFE(n, &i->conns) {
        struct visit *v = GS_LIST_ENTRY(n, struct visit, link);

        if (skip > 0 || !v->served || v->call || v->stream->closing || v->request.head_len > 0) {
            skip -= skip > 0;
            continue;
        }
        i->discarded += stream_sim_unread(v->stream) > 0;
        visit_close(v);
        return;
    }
}
