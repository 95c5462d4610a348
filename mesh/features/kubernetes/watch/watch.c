/* watch.c - lists and watches one collection, and retries failures. Start reading at on_done(). */
#include "mesh/features/kubernetes/watch/watch.h"

#include <ctype.h>
#include <stdio.h>

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>
#include <gossamer/limits/http.h>
#include <gossamer/limits/io.h>

#define PAGE_OBJECTS 500
/* A watch asks the server to end it after a random time between this many seconds and twice as
 * many. */
#define WATCH_S 300
/* A watch that has received nothing for this long is opened again. The server sends a bookmark each
 * minute, so a working watch is never silent for so long. */
#define SILENCE_MS 90000
/* Once a watch has been open for this long, we assume that it has delivered all changes that we had
 * missed. */
#define SETTLED_MS 1000
#define RETRY_FIRST_MS 100
#define RETRY_MAX_MS 10000
/* A *miss* is a list request that got 404 for all versions of a CRD. The CRD counts as missing
 * after MISSES_MIN of them. If this node still has objects of that CRD, MISSING_MS must also pass,
 * because an API server that is starting may lack a CRD for a while. That does not delay a real
 * deletion of the CRD, because the watch then reports the deletion of its objects first. */
#define MISSES_MIN 3
#define MISSING_MS 60000

static struct gs_loop *
loop_of(const struct kube_watch *w)
{
    return w->request.client->loop;
}

static void
put_parameter(struct gs_buf *url, const char *name, const char *value)
{
    if (value && value[0])
        (void)gs_buf_printf(url, "&%s=", name);
    for (const char *c = value; c && *c; c++)
        (void)gs_buf_printf(url, isalnum((unsigned char)*c) || strchr("-._", *c) ? "%c" : "%%%02X",
                            (unsigned char)*c);
}

static void
request(struct kube_watch *w)
{
    GS_BUF_LOCAL(url, HEAD_LINE_MAX);

    w->is_watching = w->resource_version[0];
    w->epoch += !w->is_watching && !w->next_page;
    w->sent_ms = loop_of(w)->now_ms;
    if (w->is_watching || w->version == 0)
        w->started_ms = w->sent_ms;
    if (w->is_watching)
        (void)gs_buf_printf(&url, "%s?watch=1&allowWatchBookmarks=true&timeoutSeconds=%u",
                            w->paths[w->version],
                            WATCH_S + gs_rng_below(&loop_of(w)->rng, WATCH_S));
    else
        (void)gs_buf_printf(&url, "%s?limit=%d", w->paths[w->version], PAGE_OBJECTS);
    put_parameter(&url, "fieldSelector", w->selector);
    put_parameter(&url, "resourceVersion", w->resource_version);
    put_parameter(&url, "continue", w->next_page);
    gs_free(w->next_page);
    w->next_page = NULL;
    kube_request_start(&w->request, "GET", gs_buf_cstr(&url), GS_SLICE_NONE);
    gs_loop_arm(loop_of(w), &w->timer, SETTLED_MS);
}

static void
recover(struct kube_watch *w)
{
    if (w->error.text[0])
        GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_INFO, "kubernetes.recovered", "resource=%s", w->plural);
    w->error.text[0] = '\0';
    w->failing_ms = 0;
}

static void
renew(struct kube_watch *w)
{
    w->is_renewing = w->is_watching;
    kube_request_fail(&w->request, "the server stopped sending");
}

static void
on_timer(struct gs_timer *t)
{
    struct kube_watch *w = GS_CONTAINER(t, struct kube_watch, timer);
    uint64_t silent_ms = loop_of(w)->now_ms - w->request.heard_ms;

    if (!w->request.is_active) {
        request(w);
    } else if (silent_ms >= SILENCE_MS) {
        renew(w);
    } else if (w->is_watching && w->request.status == 200) {
        recover(w);
        w->failures = 0;
        gs_loop_arm(loop_of(w), t, SILENCE_MS - silent_ms);
    } else {
        gs_loop_arm(loop_of(w), t, SETTLED_MS);
    }
}

/* ---- responses ---- */

static void
on_item(struct kube_request *r, const struct tree *item)
{
    struct kube_watch *w = GS_CONTAINER(r, struct kube_watch, request);

    w->events->put(w, item);
}

static void
keep_version(struct kube_watch *w, const struct tree *t)
{
    const char *version = kube_text(t, "metadata.resourceVersion");

    if (version[0])
        (void)snprintf(w->resource_version, sizeof(w->resource_version), "%s", version);
}

static void
on_event(struct kube_watch *w, const struct tree *event, const struct tree *object)
{
    struct gs_why why;

    if (!object || kube_is(event, "type", "ERROR")) {
        w->request.status = (unsigned)kube_number(object, "code");
        (void)gs_refuse(&why, GS_E_IO, "status %u: %.230s", w->request.status,
                        kube_text(object, "message"));
        kube_request_fail(&w->request, why.text);
        return;
    }
    keep_version(w, object);
    if (kube_is(event, "type", "DELETED"))
        w->events->deleted(w, object);
    else if (!kube_is(event, "type", "BOOKMARK"))
        w->events->put(w, object);
}

static void
on_envelope(struct kube_request *r, const struct tree *envelope, const struct tree *item)
{
    struct kube_watch *w = GS_CONTAINER(r, struct kube_watch, request);

    if (w->is_watching) {
        on_event(w, envelope, item);
    } else if (kube_text(envelope, "metadata.continue")[0]) {
        gs_free(w->next_page);
        w->next_page = gs_strdup(kube_text(envelope, "metadata.continue"));
    } else {
        keep_version(w, envelope);
    }
}

static void
finish_list(struct kube_watch *w, bool is_missing)
{
    if (w->is_missing && !is_missing)
        w->failures = 0;
    w->is_listed = true;
    w->is_missing = is_missing;
    w->misses = 0;
    recover(w);
    w->events->listed(w);
}

static void
retry_later(struct kube_watch *w)
{
    uint64_t ms = (uint64_t)RETRY_FIRST_MS << (w->failures < 10 ? w->failures++ : w->failures);

    ms = ms < RETRY_MAX_MS ? ms : RETRY_MAX_MS;
    /* Add jitter, because all nodes fail at the same time. */
    ms = ms / 2 + gs_rng_below(&loop_of(w)->rng, (uint32_t)ms / 2);
    gs_loop_arm(loop_of(w), &w->timer, ms + w->request.retry_after_ms);
}

static void
on_not_found(struct kube_watch *w)
{
    w->version = w->is_watching ? 0 : w->version + 1;
    if (w->paths[w->version]) {
        request(w);
        return;
    }
    w->version = 0;
    if (w->misses++ == 0)
        w->missed_ms = loop_of(w)->now_ms;
    if (w->is_missing ||
        (w->misses >= MISSES_MIN &&
         (w->events->is_empty(w) || loop_of(w)->now_ms >= w->missed_ms + MISSING_MS)))
        finish_list(w, true);
    else if (w->failing_ms == 0)
        w->failing_ms = loop_of(w)->now_ms;
    retry_later(w);
}

static void
on_failure(struct kube_watch *w)
{
    const struct kube_request *r = &w->request;

    /* Replace quotes and control characters, because the log puts this text in quotes. */
    for (char *c = w->request.error.text; *c; c++)
        *c = *c == '"' || (unsigned char)*c < ' ' ? '\'' : *c;
    if (strcmp(w->error.text, r->error.text) != 0 && r->status != 410)
        GS_LOG_AT_MOST(GS_LOG_MANY, GS_LOG_WARN, "kubernetes.failed", "resource=%s why=\"%s\"",
                       w->plural, r->error.text);
    if (r->status != 410)
        w->error = r->error;
    w->last_status = r->status;
    w->failing_ms = w->failing_ms != 0 ? w->failing_ms : loop_of(w)->now_ms;
    retry_later(w);
    if (w->events->failed)
        w->events->failed(w);
}

static void
on_done(struct kube_request *r)
{
    struct kube_watch *w = GS_CONTAINER(r, struct kube_watch, request);
    bool is_renewed = w->is_renewing;
    /* 504: the server's resourceVersion is older than ours, for example after a restore. */
    bool cannot_resume = r->status == 410 || r->status == 404 || r->status == 504;

    gs_loop_disarm(loop_of(w), &w->timer);
    w->is_renewing = false;
    if (!w->is_watching && !r->error.text[0] && !w->next_page && !w->resource_version[0])
        (void)gs_refuse(&r->error, GS_E_MALFORMED, "the response is not a list");
    /* If a list has failed, or a watch has failed and cannot be resumed, list again from the
     * start. */
    if (r->error.text[0] && (!w->is_watching || cannot_resume)) {
        w->resource_version[0] = '\0';
        gs_free(w->next_page);
        w->next_page = NULL;
    }
    if (r->status == 404 && w->is_optional) {
        on_not_found(w);
    } else if (r->error.text[0] && !is_renewed) {
        on_failure(w);
    } else if (w->is_watching && !is_renewed) {
        retry_later(w);
    } else {
        bool is_complete = !w->is_watching && !w->next_page;

        request(w);
        if (is_complete)
            finish_list(w, false);
    }
}

/* ---- public ---- */

bool
kube_watch_confirm(struct kube_watch *w, uint64_t since_ms)
{
    bool is_open = w->is_watching && w->request.is_active && w->request.status == 200;
    uint64_t tried_ms = w->failing_ms != 0 ? w->sent_ms : w->started_ms;

    if (is_open && w->started_ms <= since_ms)
        renew(w);
    else if (!w->request.is_active && tried_ms <= since_ms && w->request.retry_after_ms == 0)
        gs_loop_arm(loop_of(w), &w->timer, LOOP_TICK_MS);
    return w->failing_ms == 0 && w->started_ms > since_ms &&
           (w->is_missing ? !w->request.is_active
                          : is_open && loop_of(w)->now_ms >= w->started_ms + SETTLED_MS);
}

bool
kube_watch_list_again(struct kube_watch *w)
{
    if (!w->is_watching || !w->request.is_active || w->request.status != 200)
        return false;
    w->resource_version[0] = '\0';
    renew(w);
    return true;
}

void
kube_watch_start(struct kube_watch *w, struct kube_client *c)
{
    w->request = (struct kube_request){ c, on_item, on_envelope, on_done };
    w->failing_ms = c->loop->now_ms;
    gs_timer_init(&w->timer, on_timer);
    request(w);
}

void
kube_watch_stop(struct kube_watch *w)
{
    if (!w->request.client)
        return;
    gs_loop_disarm(loop_of(w), &w->timer);
    kube_request_stop(&w->request);
    gs_free(w->next_page);
    w->next_page = NULL;
}

void
kube_watch_check(const struct kube_watch *w)
{
    if (!w->request.client)
        return;
    GS_ASSERT(w->request.is_stopped || w->request.is_active || gs_timer_armed(&w->timer));
    GS_ASSERT(!w->request.is_stopped || !gs_timer_armed(&w->timer));
    GS_ASSERT(w->version < GS_COUNT(w->paths) && w->paths[w->version]);
    GS_ASSERT(w->is_listed || w->failing_ms != 0);
    GS_ASSERT(!w->error.text[0] || w->failing_ms != 0);
    GS_ASSERT(!w->is_missing || (w->is_optional && w->is_listed));
    GS_ASSERT(!w->is_renewing || w->is_watching);
    GS_ASSERT(!w->next_page || (w->request.is_active && !w->is_watching));
}
