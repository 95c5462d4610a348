/* delegated.c - keeps one subscription to the SPIRE agent for each pod, which delivers and renews
 * the pod's SVID. Changes are collected for a few milliseconds, and then passed on together. Start
 * reading at delegated_set_pods(). Source: "Delegated Identity API" in the documentation of the
 * SPIRE agent. */
#include "mesh/node/identity/delegated.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/log.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/subscription.h"
#include "mesh/workload.pb-c.h"

#define METHOD "/spire.api.agent.delegatedidentity.v1.DelegatedIdentity/SubscribeToX509SVIDs"
/* How long a new pod waits for its SVID. This must be less than 10 s, because the CNI plugin and a
 * take-over each wait only that long. */
#define WAIT_MS 8000
/* Changes are collected for this long, because the agent renews many SVIDs at once. */
#define BATCH_MS 10
#define CHAIN_BYTES_MAX (16 * 1024)
#define BUNDLE_BYTES_MAX (8u << 20)

struct pod {
    struct delegated *all;
    struct gs_arena arena;
    const char *uid, *name, *path;
    struct gs_slice request; /* the encoded request with the pod's selectors; gs_free() the bytes */
    /* The subscription to this pod's SVID. It is NULL until the node has its own certificate and
     * the trusted root certificates. */
    struct subscription *call;
    struct credentials *svid; /* NULL: none */
    struct gs_why error;      /* empty: the last response was valid */
    struct gs_timer wait; /* armed while the pod waits for its first SVID, for at most WAIT_MS */
    bool has_started, has_response, is_listed;
    bool is_passed_on; /* the workers have an SVID for this pod */
};

struct delegated {
    const struct source_options *o;
    struct credentials *node;  /* the node's own certificate and the roots; NULL: none yet */
    GS_VEC(struct pod *) pods; /* sorted by uid */
    struct gs_timer batch;
    bool has_new_svids, has_new_states;
    bool has_pods, has_response, is_ready;
    void (*changed)(void *arg);
    void *arg;
};

/* ---- messages ---- */

static gs_err
read_svid(const Workload__PodSvid *s, const char *path, const struct credentials *node,
          struct credentials **out, struct gs_why *why)
{
    const char *domain = credentials_domain(node);
    struct credentials *c = NULL;
    struct credentials_info leaf;
    GS_BUF_LOCAL(chain, CHAIN_BYTES_MAX);
    GS_BUF_LOCAL(bundle, BUNDLE_BYTES_MAX);
    gs_err e;

    for (size_t i = 0; i < s->chain->n_certificates; i++)
        (void)gs_buf_put_slice(
            &chain, gs_slice(s->chain->certificates[i].data, s->chain->certificates[i].len));
    credentials_bundle(node, &bundle);
    e = chain.failed
            ? gs_refuse(why, GS_E_INVALID, "the certificate chain is too long")
            : credentials_parse(&(struct credentials_svid){ gs_buf_slice(&chain),
                                                            gs_slice(s->key.data, s->key.len),
                                                            gs_buf_slice(&bundle) },
                                1, domain, "", &c, why);
    if (e != GS_E_OK)
        return e;
    GS_ASSERT(credentials_leaf(c, 0, &leaf));
    if (strcmp(leaf.name + strlen("spiffe://") + strlen(domain), path) != 0) {
        credentials_unref(c);
        return gs_refuse(why, GS_E_INVALID, "the certificate is for %.200s", leaf.name);
    }
    *out = c;
    return GS_E_OK;
}

gs_err
delegated_decode(struct gs_slice message, const char *path, const struct credentials *node,
                 struct credentials **out, struct gs_why *why)
{
    Workload__PodResponse *r =
        workload__pod_response__unpack(NULL, message.len, (const uint8_t *)message.ptr);
    gs_err e = GS_E_NOT_FOUND;

    if (!r)
        return gs_refuse(why, GS_E_INVALID, "the response is malformed");
    for (size_t i = 0; i < r->n_svids; i++) {
        const Workload__PodSvid *s = r->svids[i];

        if (e == GS_E_NOT_FOUND && s->chain && s->chain->id &&
            strcmp(s->chain->id->path, path) == 0)
            e = read_svid(s, path, node, out, why);
        if (s->key.len > 0)
            explicit_bzero(s->key.data, s->key.len);
    }
    workload__pod_response__free_unpacked(r, NULL);
    return e;
}

static void
add_selector(Workload__PodRequest *r, const char *value, struct gs_arena *a)
{
    static char type[] = "k8s";
    Workload__Selector *s = r->selectors[r->n_selectors++] = gs_arena_alloc(a, sizeof(*s));

    workload__selector__init(s);
    s->type = type;
    s->value = (ProtobufCBinaryData){ strlen(value), (uint8_t *)(uintptr_t)value };
}

/* Encodes the request for a pod's SVID. It has those selectors of SPIRE's attestor "k8s" that do
 * not depend on a container or on the pod's owner. */
static struct gs_slice
make_request(const struct delegated_pod *p, const char *node, struct gs_arena *a)
{
    const char *const fixed[][2] = { { "ns", p->ns },
                                     { "sa", p->account },
                                     { "pod-uid", p->uid },
                                     { "pod-name", p->name },
                                     { "node-name", node } };
    Workload__PodRequest r = WORKLOAD__POD_REQUEST__INIT;
    uint8_t *bytes;

    r.selectors = gs_arena_alloc(a, (GS_COUNT(fixed) + p->label_count) * sizeof(void *));
    for (size_t i = 0; i < GS_COUNT(fixed); i++)
        add_selector(&r, gs_arena_printf(a, "%s:%s", fixed[i][0], fixed[i][1]), a);
    for (const struct label *l = p->labels; l && l < p->labels + p->label_count; l++)
        add_selector(&r,
                     gs_arena_printf(a, "pod-label:%.*s:%.*s", GS_SLICE_FMT(l->name),
                                     GS_SLICE_FMT(l->value)),
                     a);
    bytes = gs_arena_alloc(a, workload__pod_request__get_packed_size(&r));
    return gs_slice(bytes, workload__pod_request__pack(&r, bytes));
}

/* ---- passing changes on ---- */

static struct credentials *
join(const struct delegated *d, const struct credentials *node)
{
    const struct credentials **svids = gs_calloc(d->pods.count + 1, sizeof(void *));
    struct credentials *c;
    size_t count = 0;

    for (size_t i = 0; i < d->pods.count; i++) {
        if (d->pods.items[i]->svid)
            svids[count++] = d->pods.items[i]->svid;
    }
    c = credentials_for_pods(node, svids, count);
    gs_free(svids);
    return c;
}

/* Returns true if each pod has got a response from the SPIRE agent, or has waited long enough. The
 * time limit keeps a single pod from blocking the node's start. But if the agent has responded for
 * no pod at all, the result stays false, and the node keeps waiting. */
static bool
has_responses(const struct delegated *d)
{
    GS_VEC_EACH_POINTER(const struct pod, p, &d->pods) {
        if (!p->has_response && gs_timer_armed(&p->wait))
            return false;
    }
    return d->has_pods && (d->has_response || d->pods.count == 0);
}

/* Passes the collected changes on. The certificates go first and the states of the pods second, so
 * the workers have a pod's certificate before a snapshot lists that pod as identified. */
static void
on_batch(struct gs_timer *t)
{
    struct delegated *d = GS_CONTAINER(t, struct delegated, batch);
    bool is_ready = d->is_ready || has_responses(d);
    bool has_changed = d->has_new_states || is_ready != d->is_ready;
    struct credentials *c = d->has_new_svids ? join(d, d->node) : NULL;

    d->has_new_svids = d->has_new_states = false;
    if (c)
        d->o->pods_changed(d->o->arg, c);
    credentials_unref(c);
    for (size_t i = 0; i < d->pods.count; i++)
        d->pods.items[i]->is_passed_on = d->pods.items[i]->svid != NULL;
    d->is_ready = is_ready;
    if (has_changed && d->changed)
        d->changed(d->arg);
}

static void
pass_on_soon(struct delegated *d)
{
    gs_loop_arm_once(d->o->loop, &d->batch, BATCH_MS);
}

/* ---- one pod ---- */

/* Returns whether the pod has its certificate (SVID), still waits for it, or has to do without. A
 * new pod waits for up to WAIT_MS. A pod that is already running stops waiting as soon as the SPIRE
 * agent has responded for it, even without an SVID. */
static enum pod_identity
identity_of(const struct pod *p)
{
    if (p->svid)
        return p->is_passed_on ? POD_IDENTIFIED : POD_IDENTITY_AWAITED;
    return gs_timer_armed(&p->wait) && !(p->has_started && p->has_response) ? POD_IDENTITY_AWAITED
                                                                            : POD_UNIDENTIFIED;
}

static void
log_unidentified(const struct pod *p)
{
    GS_LOG_AT_MOST(
        GS_LOG_MANY, GS_LOG_WARN, "pod.no_identity", "pod=%s path=%s why=\"%s\"", p->name, p->path,
        p->error.text[0] ? p->error.text : "SPIRE has no such entry for the pod on this Node");
}

static void
on_waited(struct gs_timer *t)
{
    struct pod *p = GS_CONTAINER(t, struct pod, wait);

    log_unidentified(p);
    p->all->has_new_states = true;
    pass_on_soon(p->all);
}

/* Handles a response of the agent for one pod. If it lacks the SVID, SPIRE has no entry for the pod
 * (any more), and the pod loses its SVID. If the response is invalid, the pod keeps it. */
static bool
on_received(void *arg, struct gs_slice message, struct gs_why *why)
{
    struct pod *p = arg;
    struct delegated *d = p->all;
    struct credentials *svid = NULL;

    if (delegated_decode(message, p->path, d->node, &svid, why) == GS_E_INVALID)
        return false;
    /* The SPIRE agent may have started late. So when its very first response arrives, every pod
     * gets the full WAIT_MS again to wait for its SVID. */
    for (size_t i = 0; !d->has_response && i < d->pods.count; i++)
        gs_loop_arm(d->o->loop, &d->pods.items[i]->wait, WAIT_MS);
    d->has_response = true;
    p->error.text[0] = '\0';
    if (svid)
        gs_loop_disarm(d->o->loop, &p->wait);
    else if (p->svid)
        log_unidentified(p);
    d->has_new_states |= !p->has_response || !svid != !p->svid;
    d->has_new_svids |= svid || p->svid;
    credentials_unref(p->svid);
    p->svid = svid;
    p->has_response = true;
    pass_on_soon(d);
    return true;
}

static void
on_failed(void *arg, const char *why)
{
    struct pod *p = arg;

    if (!p->error.text[0])
        LOG_WARN("identity.not_loaded", "pod=%s why=\"%s\"", p->name, why);
    (void)gs_refuse(&p->error, GS_E_IO, "%s", why);
}

static void
subscribe(struct pod *p)
{
    const struct source_options *o = p->all->o;
    const char *socket = o->config->identity.admin_socket;

    subscription_close(p->call);
    p->call = subscription_new(&(struct subscription_options){ .loop = o->loop,
                                                               .name = socket,
                                                               .socket = socket,
                                                               .method = METHOD,
                                                               .request = p->request,
                                                               .received = on_received,
                                                               .failed = on_failed,
                                                               .arg = p });
}

static struct pod *
pod_new(struct delegated *d, const struct delegated_pod *from)
{
    struct pod *p = gs_zalloc(sizeof(*p));

    p->all = d;
    gs_arena_init(&p->arena, NULL, 0, 256);
    p->uid = gs_arena_strdup(&p->arena, gs_slice_str(from->uid));
    p->name = gs_arena_printf(&p->arena, "%s/%s", from->ns, from->name);
    p->path = gs_arena_printf(&p->arena, "/ns/%s/sa/%s", from->ns, from->account);
    gs_timer_init(&p->wait, on_waited);
    gs_loop_arm(d->o->loop, &p->wait, WAIT_MS);
    return p;
}

static void
pod_free(struct pod *p)
{
    subscription_close(p->call);
    gs_loop_disarm(p->all->o->loop, &p->wait);
    credentials_unref(p->svid);
    gs_free((void *)(uintptr_t)p->request.ptr);
    gs_arena_fini(&p->arena);
    gs_free(p);
}

/* ---- all pods ---- */

static size_t
lower_bound(const struct delegated *d, const char *uid)
{
    return GS_VEC_LOWER_BOUND(&d->pods, p, strcmp((*p)->uid, uid) < 0);
}

static struct pod *
find(const struct delegated *d, const char *uid)
{
    size_t at = lower_bound(d, uid);

    return at < d->pods.count && strcmp(d->pods.items[at]->uid, uid) == 0 ? d->pods.items[at]
                                                                          : NULL;
}

/* Adds or updates a pod. If its selectors have changed, for example its labels, it gets a new
 * subscription, and keeps its SVID until the next response. */
static void
put_pod(struct delegated *d, const struct delegated_pod *from, struct gs_arena *a)
{
    struct gs_slice request = make_request(from, d->o->config->node, a);
    struct pod *p = find(d, from->uid);
    size_t at = lower_bound(d, from->uid);

    if (!p)
        *GS_VEC_INSERT(&d->pods, at) = p = pod_new(d, from);
    p->has_started = from->has_started;
    p->is_listed = true;
    if (gs_slice_eq(request, p->request))
        return;
    gs_free((void *)(uintptr_t)p->request.ptr);
    p->request = gs_slice(memcpy(gs_alloc(request.len), request.ptr, request.len), request.len);
    if (d->node)
        subscribe(p);
}

void
delegated_set_pods(struct delegated *d, const struct delegated_pod *pods, size_t count)
{
    GS_ARENA_LOCAL(arena, 4096);

    for (size_t i = 0; i < count; i++, gs_arena_reset(&arena))
        put_pod(d, &pods[i], &arena);
    for (size_t i = d->pods.count; i-- > 0;) {
        struct pod *p = d->pods.items[i];

        if (p->is_listed) {
            p->is_listed = false;
            continue;
        }
        d->has_new_svids |= p->svid != NULL;
        GS_VEC_REMOVE(&d->pods, i);
        pod_free(p);
    }
    d->has_pods = true;
    pass_on_soon(d);
}

bool
delegated_on_node(struct delegated *d, struct credentials *node, struct gs_why *why)
{
    struct credentials *c = join(d, node);
    bool is_used = d->o->received(d->o->arg, c, why);

    credentials_unref(c);
    if (!is_used)
        return false;
    credentials_unref(d->node);
    d->node = credentials_ref(node);
    for (size_t i = 0; i < d->pods.count; i++) {
        if (!d->pods.items[i]->call)
            subscribe(d->pods.items[i]);
    }
    return true;
}

enum pod_identity
delegated_identity(const struct delegated *d, const char *uid)
{
    const struct pod *p = find(d, uid);

    return p ? identity_of(p) : POD_UNIDENTIFIED;
}

bool
delegated_is_ready(const struct delegated *d)
{
    return d->is_ready;
}

bool
delegated_next(const struct delegated *d, size_t *at, struct delegated_state *out)
{
    const struct pod *p = *at < d->pods.count ? d->pods.items[(*at)++] : NULL;

    if (!p)
        return false;
    *out = (struct delegated_state){ p->name, identity_of(p), NULL, p->path };
    if (p->error.text[0] || (!p->has_response && !gs_timer_armed(&p->wait)))
        out->error = p->error.text[0] ? p->error.text : "no response yet";
    return true;
}

void
delegated_on_change(struct delegated *d, void (*changed)(void *arg), void *arg)
{
    d->changed = changed;
    d->arg = arg;
}

struct delegated *
delegated_new(const struct source_options *o)
{
    struct delegated *d = gs_zalloc(sizeof(*d));

    d->o = o;
    gs_timer_init(&d->batch, on_batch);
    return d;
}

void
delegated_free(struct delegated *d)
{
    if (!d)
        return;
    for (size_t i = 0; i < d->pods.count; i++)
        pod_free(d->pods.items[i]);
    gs_loop_disarm(d->o->loop, &d->batch);
    credentials_unref(d->node);
    gs_free(d->pods.items);
    gs_free(d);
}
