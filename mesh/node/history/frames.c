/* frames.c - writes and reads the frames (records) of the history files. A frame holds one of
 * these: the traffic counts of one time interval (a "step"), one example request, one event, or the
 * counts that a feature such as the cost ledger has saved. */
#include "mesh/node/history/frames.h"

#include <gossamer/base/alloc.h>

#define PAYLOAD_BYTES_MAX (512u << 20)
#define TIME_MAX (UINT64_C(1) << 48) /* so that no sum of times overflows */

/* Each payload begins with a time. The comments list what follows that time. */
enum frame_type {
    FRAME_OLD_STEP = 1, /* like FRAME_STEP, with histograms of OLD_BUCKETS */
    FRAME_REQUEST,      /* kind, is_failure, id, ns, service and json */
    FRAME_EVENT,        /* the event's JSON */
    FRAME_BEGAN,
    FRAME_SLOW,    /* like FRAME_REQUEST, with latency_us instead of is_failure */
    FRAME_FEATURE, /* the feature's name, and the bytes that it has saved */
    FRAME_STEP,    /* for each entry: its key, and its tally */
};

#define OLD_BUCKETS 208

static uint32_t
checksum(uint64_t type, struct gs_slice payload)
{
    return (uint32_t)gs_hash(payload.ptr, payload.len, type);
}

/* ---- writing ---- */

static struct gs_buf
begin_payload(uint64_t time)
{
    struct gs_buf payload = { .max = PAYLOAD_BYTES_MAX };

    tally_put_number(&payload, time);
    return payload;
}

static void
end_frame(struct gs_buf *out, enum frame_type type, struct gs_buf *payload)
{
    tally_put_number(out, type);
    tally_put_bytes(out, gs_buf_slice(payload));
    tally_put_number(out, checksum(type, gs_buf_slice(payload)));
    gs_buf_fini(payload);
}

struct step_writer {
    struct gs_buf *out, payload; /* The payload is empty between two steps of the history. */
    uint64_t time_s;
};

static void
put_entry(void *arg, const struct history_entry *e)
{
    struct step_writer *w = arg;

    if (w->payload.len > 0 && w->time_s != e->time_s)
        end_frame(w->out, FRAME_STEP, &w->payload);
    if (w->payload.len == 0)
        w->payload = begin_payload(e->time_s);
    w->time_s = e->time_s;
    tally_put_bytes(&w->payload, e->key_bytes);
    tally_put_bytes(&w->payload, e->tally);
}

void
frames_put_history(struct gs_buf *out, const struct history *h)
{
    struct step_writer w = { out };

    history_each(h, 0, UINT64_MAX, put_entry, &w);
    if (w.payload.len > 0)
        end_frame(out, FRAME_STEP, &w.payload);
}

void
frames_put_request(void *out, const struct proxy_request *r)
{
    struct gs_buf payload = begin_payload(r->time_ms);

    tally_put_number(&payload, r->kind);
    tally_put_number(&payload, r->latency_us > 0 ? r->latency_us : r->is_failure);
    tally_put_bytes(&payload, r->id);
    tally_put_bytes(&payload, r->ns);
    tally_put_bytes(&payload, r->service);
    tally_put_bytes(&payload, r->json);
    end_frame(out, r->latency_us > 0 ? FRAME_SLOW : FRAME_REQUEST, &payload);
}

void
frames_put_event(struct gs_buf *out, uint64_t time_ms, struct gs_slice json)
{
    struct gs_buf payload = begin_payload(time_ms);

    tally_put_bytes(&payload, json);
    end_frame(out, FRAME_EVENT, &payload);
}

void
frames_put_began(struct gs_buf *out, uint64_t time_ms)
{
    struct gs_buf payload = begin_payload(time_ms);

    end_frame(out, FRAME_BEGAN, &payload);
}

void
frames_put_feature(struct gs_buf *out, const char *name, struct gs_slice bytes)
{
    struct gs_buf payload = begin_payload(0);

    tally_put_bytes(&payload, gs_slice_str(name));
    (void)gs_buf_put_slice(&payload, bytes);
    end_frame(out, FRAME_FEATURE, &payload);
}

/* ---- reading ---- */

/* Histograms used to end at 268 s, so the second and the third one began at lower ids. */
static void
widen_histograms(struct tally *t)
{
    size_t kept = 0;

    GS_VEC_EACH(struct tally_item, item, t) {
        unsigned at = (unsigned)item->id - TALLY_LATENCY;

        if (at < 3 * OLD_BUCKETS)
            item->id = (uint16_t)(item->id + at / OLD_BUCKETS * (HIST_BUCKETS - OLD_BUCKETS));
        else if (at < 3 * HIST_BUCKETS)
            continue; /* this id had no meaning, and would now break the order */
        t->items[kept++] = *item;
    }
    t->count = kept;
}

static bool
read_step(uint64_t type, uint64_t time_s, struct gs_slice rest, const struct frames_sink *sink,
          void *arg)
{
    struct gs_slice key_bytes, tally_bytes;
    struct history_key key;
    struct tally t = { 0 };
    bool good = true;

    while (good && rest.len > 0) {
        good = tally_take_bytes(&rest, &key_bytes) && tally_take_bytes(&rest, &tally_bytes) &&
               history_key_decode(key_bytes, &key) && tally_decode(&t, tally_bytes);
        if (good && type == FRAME_OLD_STEP)
            widen_histograms(&t);
        if (good)
            sink->entry(arg, time_s, &key, &t);
    }
    gs_free(t.items);
    return good;
}

static bool
take_object(struct gs_slice *rest, struct gs_slice *json)
{
    return tally_take_bytes(rest, json) && gs_slice_starts(*json, GS_SLICE("{")) &&
           gs_slice_ends(*json, GS_SLICE("}"));
}

static bool
read_request(bool is_slow, uint64_t time_ms, struct gs_slice rest, const struct frames_sink *sink,
             void *arg)
{
    struct proxy_request r = { .time_ms = time_ms };
    uint64_t number;

    if (!tally_take_number(&rest, &r.kind) || !tally_take_number(&rest, &number) ||
        !tally_take_bytes(&rest, &r.id) || !tally_take_bytes(&rest, &r.ns) ||
        !tally_take_bytes(&rest, &r.service) || !take_object(&rest, &r.json))
        return false;
    r.is_failure = !is_slow && number != 0;
    r.latency_us = is_slow ? number : 0;
    sink->request(arg, &r);
    return true;
}

static bool
read_payload(uint64_t type, struct gs_slice rest, const struct frames_sink *sink, void *arg)
{
    struct gs_slice json, name;
    uint64_t time;

    if (!tally_take_number(&rest, &time) || time >= TIME_MAX)
        return false;
    switch (type) {
    case FRAME_OLD_STEP:
    case FRAME_STEP:
        return read_step(type, time, rest, sink, arg);
    case FRAME_REQUEST:
    case FRAME_SLOW:
        return read_request(type == FRAME_SLOW, time, rest, sink, arg);
    case FRAME_EVENT:
        if (!take_object(&rest, &json))
            return false;
        sink->event(arg, time, json);
        return true;
    case FRAME_BEGAN:
        sink->began(arg, time);
        return true;
    case FRAME_FEATURE:
        if (!tally_take_bytes(&rest, &name))
            return false;
        if (sink->feature)
            sink->feature(arg, name, rest);
        return true;
    default:
        return true;
    }
}

bool
frames_read(struct gs_slice bytes, const struct frames_sink *sink, void *arg)
{
    struct gs_slice payload;
    uint64_t type, sum;

    while (bytes.len > 0) {
        if (!tally_take_number(&bytes, &type) || !tally_take_bytes(&bytes, &payload) ||
            !tally_take_number(&bytes, &sum))
            return false;
        if (sum != checksum(type, payload) || !read_payload(type, payload, sink, arg))
            return false;
    }
    return true;
}
