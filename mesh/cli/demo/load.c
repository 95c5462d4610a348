/* load.c - runs the clients of the demo. They share one schedule, so that together they keep the
 * rate: each client waits for the next free time, sends a request, and counts the response. */
#include "mesh/cli/demo/load.h"

#include <stdlib.h>
#include <stdio.h>
#include <unistd.h>

#include <gossamer/base/check.h>

#include "mesh/cli/demo/agent.h"
#include "mesh/cli/demo/cluster.h"

#define TIMEOUT_MS 120000
/* If the clients fall more than this far behind their schedule, as after a pause of the machine,
 * they do not catch up. */
#define BEHIND_US 50000

void
load_init(struct load *l, const struct gs_addr *to)
{
    *l = (struct load){ .to = *to };
    GS_ASSERT(pthread_mutex_init(&l->turn, NULL) == 0);
    GS_ASSERT(pthread_mutex_init(&l->lock, NULL) == 0);
    for (unsigned i = 0; i < LOAD_CLIENTS; i++)
        l->clients[i] = (struct load_client){ l, gs_loop_new("load", gs_rng_seed_from_system()) };
}

void
load_fini(struct load *l)
{
    for (struct load_client *c = l->clients; c < l->clients + LOAD_CLIENTS && c->loop; c++) {
        gs_loop_stop(c->loop);
        gs_loop_run(c->loop);
        gs_loop_free(c->loop);
    }
}

/* Sleeps until the next request is due. Returns false if the client should stop. */
static bool
wait_for_turn(struct load *l)
{
    uint64_t now;

    (void)pthread_mutex_lock(&l->turn);
    now = cluster_now_us();
    if (l->next_us > now && !l->stopping)
        (void)usleep((useconds_t)(l->next_us - now));
    if (l->next_us + BEHIND_US < now)
        l->next_us = now;
    l->next_us += l->interval_us;
    (void)pthread_mutex_unlock(&l->turn);
    return !l->stopping;
}

static void
count_offered(struct load_count *c)
{
    uint64_t in_flight = ++c->offered - c->completed - c->failed;

    c->at_once = in_flight > c->at_once ? in_flight : c->at_once;
}

/* `version` is that of the specialist that responded, 1 or 2. It is 0 if the request failed. */
static void
count_response(struct load_count *c, int version, bool backup, const char *failure)
{
    c->completed += version > 0;
    c->v1 += version == 1;
    c->v2 += version == 2;
    c->backup += version > 0 && backup;
    c->failed += version == 0;
    if (version == 0 && !c->failure[0])
        (void)snprintf(c->failure, sizeof(c->failure), "%s", failure);
    GS_ASSERT(c->completed + c->failed <= c->offered);
}

/* Chooses the end user of a request. Some are listed several times, so that their costs differ. */
static struct agent_context
choose_user(struct gs_rng *rng)
{
    static const char *const users[] = { "alice", "alice", "alice", "alice", "bob",
                                         "bob",   "bob",   "carol", "carol", "dave" };
    struct agent_context context = { "00-tttttttttttttttttttttttttttttttt-0000000000000001-00" };

    /* Each request begins a run. If the nodes export traces, they do that, and sample. */
    gs_rng_hex(rng, context.traceparent + 3, 32);
    if (getenv("OTEL_EXPORTER_OTLP_ENDPOINT") || getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"))
        context.traceparent[0] = '\0';
    (void)snprintf(context.baggage, sizeof(context.baggage), "user.id=%s",
                   users[gs_rng_below(rng, GS_COUNT(users))]);
    return context;
}

/* Sends one message to the sample agent "triage", which calls the agent "specialist". Returns the
 * version of the specialist that took part, or 0 if the request failed. The version is in triage's
 * response, because that includes the responses of all services behind triage. */
static int
ask(const struct load_client *c, bool *backup, char *failure, size_t size)
{
    struct gs_why why = { "" };
    struct agent_context context = choose_user(&c->loop->rng);
    struct agent_message m;
    struct gs_slice question = agent_ask(&m, &c->loop->rng, "triage", &context);
    struct cli_answer answer;
    const char *body;
    int version = 0;

    if (cli_http_tcp(c->loop, &c->load->to, &m.head, question, TIMEOUT_MS, &answer, &why) !=
        GS_E_OK) {
        (void)snprintf(failure, size, "%.190s", why.text);
        return 0;
    }
    body = gs_buf_cstr(&answer.body);
    *backup = strstr(body, "backup-llm") != NULL;
    if (answer.status == 200 && !strstr(body, "TASK_STATE_FAILED")) {
        if (strstr(body, "\"service\":\"specialist\",\"version\":\"v1\""))
            version = 1;
        else if (strstr(body, "\"service\":\"specialist\",\"version\":\"v2\""))
            version = 2;
    }
    (void)snprintf(failure, size, "%u %.*s", answer.status, (int)strcspn(body, "\r\n"), body);
    gs_buf_fini(&answer.body);
    return version;
}

static void *
client(void *arg)
{
    struct load_client *c = arg;
    struct load *l = c->load;
    char failure[200];

    while (wait_for_turn(l)) {
        uint64_t began = cluster_now_us();
        bool backup = false;
        int version;

        (void)pthread_mutex_lock(&l->lock);
        count_offered(&l->count);
        count_offered(&l->total);
        (void)pthread_mutex_unlock(&l->lock);
        version = ask(c, &backup, failure, sizeof(failure));
        (void)pthread_mutex_lock(&l->lock);
        count_response(&l->count, version, backup, failure);
        count_response(&l->total, version, backup, failure);
        if (version > 0)
            gs_hist_add(&l->latency, cluster_now_us() - began);
        (void)pthread_mutex_unlock(&l->lock);
    }
    return NULL;
}

void
load_start(struct load *l, unsigned per_second)
{
    l->stopping = false;
    l->count = (struct load_count){ 0 };
    l->next_us = cluster_now_us();
    l->interval_us = 1000000 / per_second;
    for (unsigned i = 0; i < LOAD_CLIENTS; i++)
        GS_ASSERT(pthread_create(&l->clients[i].thread, NULL, client, &l->clients[i]) == 0);
}

void
load_read(struct load *l, struct load_count *out)
{
    (void)pthread_mutex_lock(&l->lock);
    *out = l->count;
    (void)pthread_mutex_unlock(&l->lock);
}

void
load_stop(struct load *l, struct load_count *out)
{
    l->stopping = true;
    for (unsigned i = 0; i < LOAD_CLIENTS; i++)
        GS_ASSERT(pthread_join(l->clients[i].thread, NULL) == 0);
    *out = l->count;
    GS_ASSERT(out->offered == out->completed + out->failed);
}
