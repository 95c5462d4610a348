/* models.c - instances that declare `models`: a call goes to one that has its model, and prefers
 * one that has seen its prompt. */
#include <gossamer/limits/inference.h>

#include "tests/sim/node/operator.h"
#include "tests/sim/node/whole.h"

#define CHAT .method = "POST", .path = "/v1/chat/completions"
#define LIST(items) "{\"object\":\"list\",\"data\":[" items "]}"
#define FORM(name) "--b\r\nContent-Disposition: form-data; name=" name "\r\n\r\ngemma\r\n--b--\r\n"
#define ITEM(name) "{\"id\":\"" name "\"}"

static struct call *
call_model(struct mesh *m, const char *model)
{
    static char text[128];

    (void)snprintf(text, sizeof(text), "{\"messages\":[],\"model\":\"%s\"}", model);
    return ask(m, &(struct ask){ CHAT, .text = text });
}

static bool
only_reaches(struct mesh *m, const char *model, uint32_t instance)
{
    for (uint32_t i = 0; i < 8; i++) {
        const struct call *c = call_model(m, model);

        if (c->status != 200 || c->arrived != 1 || c->arrivals[0].at->index != instance)
            return false;
    }
    return true;
}

static void
a_call_reaches_its_model(struct mesh *m)
{
    const struct call *c;

    m->instances[0].models = "[qwen3]";
    m->instances[1].models = "[gemma, 'llama-*']";
    whole_publish(m);
    expect(m, only_reaches(m, "qwen3", 0) && only_reaches(m, "qwen3:latest", 0));
    expect(m, only_reaches(m, "gemma", 1) && only_reaches(m, "llama-8b", 1));

    c = call_model(m, "phi");
    expect(m, c->status == 404 && c->arrived == 0);
    expect(m, strstr(c->proxy_status, "qwen3") && strstr(c->proxy_status, "gemma,llama-*"));
    for (size_t i = 0; i < 8; i++) { /* .NET sends the second form */
        c = ask(m, &(struct ask){ "POST", "/v1/audio/transcriptions",
                                  .text = i % 2 ? FORM("\"model\"") : FORM("model"),
                                  .fields = "content-type: multipart/form-data; boundary=b\r\n" });
        expect(m, c->status == 200 && c->arrivals[0].at->index == 1);
    }
    for (size_t i = 0; i < 8; i++) { /* as Ollama's command asks */
        c = ask(
            m, &(struct ask){ "POST", "/api/show", .text = "{\"model\":\"\",\"name\":\"gemma\"}" });
        expect(m, c->status == 200 && c->arrivals[0].at->index == 1);
    }
    c = ask(m, &(struct ask){ "POST", "/api/blobs/sha256:1", .text = "weights" });
    expect(m, c->status == 403 && c->arrived == 0 && strstr(c->proxy_status, "several instances"));
    /* Any instance may get a request whose model is not readable, or that is no call. */
    expect(m, ask(m, &(struct ask){ CHAT, .text = "{\"model\":" })->status == 200);
    c = ask(m, &(struct ask){ "POST", "/api/pull", .text = "{\"model\":\"phi\"}" });
    expect(m, c->status == 200);
}

/* A client gives up after 404, but tries again after 503. */
static void
a_model_that_is_down_is_not_unknown(struct mesh *m)
{
    /* Without a policy, an oracle would demand a retry at the other instance. */
    static const struct retry_policy any_policy;
    const struct call *c;

    m->instances[0].models = "[qwen3]";
    m->instances[1].models = "[gemma]";
    whole_publish(m);
    instance_listen(&m->instances[0], false);
    m->setup.retries = &any_policy;
    expect(m, call_model(m, "qwen3")->status == 503);
    converge_within(m, 10 * SECOND);
    expect(m, call_model(m, "qwen3")->status == 503 && m->instances[1].asked == 0);
    expect(m, call_model(m, "phi")->status == 404 && only_reaches(m, "gemma", 1));
    /* So far the node has tried the unhealthy instance. Now it may not even do that. */
    m->more_services = "  when_unhealthy: refuse\n";
    whole_publish(m);
    c = call_model(m, "qwen3");
    expect(m, c->status == 503 && strstr(c->proxy_status, "no usable instance has the model"));
    instance_listen(&m->instances[0], true);
    converge_within(m, 10 * SECOND);
    expect(m, only_reaches(m, "qwen3", 0));
}

static void
auto_follows_the_instance(struct mesh *m)
{
    struct instance *a = &m->instances[0], *b = &m->instances[1];
    struct node *owner = &m->nodes[a->machine->index];
    struct process *new;

    a->models = b->models = "auto";
    a->model_list = LIST(ITEM("qwen3"));
    whole_publish(m);
    /* As long as the list of b is not known, b may have any model. */
    expect(m, only_reaches(m, "qwen3", 0) && only_reaches(m, "phi", 1));
    b->model_list = LIST(ITEM("gemma"));
    mesh_run(m, (SERVED_RETRY_MS * 2 + 1000) * MS);
    expect(m, only_reaches(m, "gemma", 1) && call_model(m, "phi")->status == 404);

    a->model_list = LIST(ITEM("phi"));
    mesh_run(m, (SERVED_READ_MS + SERVED_RETRY_MS + 1000) * MS);
    expect(m, only_reaches(m, "phi", 0) && call_model(m, "qwen3")->status == 404);

    /* A name with a blank cannot be listed, so b may have further models. */
    b->model_list = LIST(ITEM("gemma") "," ITEM("a b"));
    mesh_run(m, (SERVED_READ_MS + 1000) * MS);
    expect(m, only_reaches(m, "phi", 0) && only_reaches(m, "qwen3", 1));
    expect(m, only_reaches(m, "a b", 1));
    b->model_list = LIST(ITEM("gemma"));
    mesh_run(m, (SERVED_READ_MS + 1000) * MS);

    /* The new process cannot read the list, so it must have got it from the old one. */
    a->model_list = NULL;
    new = whole_take_over(owner);
    mesh_until(m, owner->process == new);
    mesh_run(m, 5 * SECOND);
    expect(m, only_reaches(m, "phi", 0) && call_model(m, "qwen3")->status == 404);
}

static uint32_t
count_in(const char *text, const char *part)
{
    uint32_t count = 0;

    for (; (text = strstr(text, part)); text++)
        count++;
    return count;
}

static void
the_lists_are_merged(struct mesh *m)
{
    const char *list;

    m->instances[0].models = "auto";
    m->instances[0].model_list = LIST(ITEM("qwen3") "," ITEM("gemma"));
    m->instances[1].models = "[gemma, phi]";
    m->instances[1].model_list = LIST(ITEM("gemma") "," ITEM("undeclared"));
    whole_publish(m);
    m->nodes[0].raw_requests += 1 + m->instance_count;
    list = operator_fetch(&m->nodes[0], "tools", "/v1/models");
    expect(m, count_in(list, "\"id\"") == 3 && count_in(list, "\"qwen3\"") == 1);
    expect(m, count_in(list, "\"gemma\"") == 1 && count_in(list, "\"phi\"") == 1);
}

static void
a_list_with_too_many_items_is_left_out(struct mesh *m)
{
    static char text[16 * SERVED_COMPARED_MAX];
    char *at = stpcpy(text, "{\"data\":[");
    const char *list;

    for (uint32_t i = 0; i < SERVED_COMPARED_MAX; i++)
        at = stpcpy(at, ITEM("a") ",");
    (void)stpcpy(at, ITEM("phi4") "]}");
    m->instances[0].models = "[qwen3]";
    m->instances[0].model_list = LIST(ITEM("qwen3"));
    m->instances[1].models = "[gemma, 'phi*']";
    m->instances[1].model_list = text;
    whole_publish(m);
    m->nodes[0].raw_requests += 1 + m->instance_count;
    list = operator_fetch(&m->nodes[0], "tools", "/v1/models");
    expect(m, strstr(list, "qwen3") && strstr(list, "gemma") && !strstr(list, "phi4"));
    expect(m, node_counters(&m->nodes[0]).model_lists_missed == 1);
}

/* Returns the body of a call. Each turn adds two blocks to the prompt of the previous one. */
static const char *
prompt_of(uint32_t conversation, uint32_t turn)
{
    static char text[16 * PREFIX_BLOCK_BYTES];
    size_t len = (size_t)snprintf(text, sizeof(text), "{\"model\":\"qwen3\",\"messages\":\"");
    size_t added = (size_t)(4 + 2 * turn) * PREFIX_BLOCK_BYTES;

    memset(text + len, 'a' + (int)conversation, added);
    (void)snprintf(text + len + added, sizeof(text) - len - added, "\"}");
    return text;
}

/* Given  four conversations and four instances
 * When   each turn is sent from another node, and the conversations change their order
 * Then   each conversation has an instance of its own, and stays there */
static void
a_conversation_returns(struct mesh *m)
{
    const struct instance *homes[4] = { NULL };

    for (uint32_t i = 0; i < m->instance_count; i++)
        m->instances[i].models = "[qwen3]";
    whole_publish(m);
    for (uint32_t turn = 0; turn < m->node_count; turn++) {
        for (uint32_t i = 0; i < GS_COUNT(homes); i++) {
            uint32_t k = (i + turn) % GS_COUNT(homes);
            const struct call *c =
                ask(m, &(struct ask){ CHAT, .text = prompt_of(k, turn), .node = &m->nodes[turn] });

            homes[k] = homes[k] ?: c->arrivals[0].at;
            expect(m, c->status == 200 && c->arrivals[0].at == homes[k]);
            mesh_run(m, 100 * MS);
        }
    }
    for (uint32_t i = 0; i < m->instance_count; i++)
        expect(m, m->instances[i].asked == m->node_count);
}

static void
a_prompt_that_only_waited_is_not_seen(struct mesh *m)
{
    struct instance *i = &m->instances[0];

    i->slots = 1;
    whole_publish(m);
    ask_start(m, &(struct ask){ CHAT, "hold", .text = "{}" });
    mesh_until(m, i->held == 1);
    ask(m, &(struct ask){ CHAT, .text = prompt_of(0, 0), .leaves_ms = 500 });
    mesh_run(m, SECOND);
    instance_release(i);
    for (uint64_t seen = 0; seen <= 4; seen += 4) {
        expect(m, ask(m, &(struct ask){ CHAT, .text = prompt_of(0, 0) })->status == 200);
        expect(m, node_counters(&m->nodes[i->machine->index]).prompt_blocks_seen == seen);
    }
}

static bool
keeps_connection(struct mesh *m, const char *deed)
{
    expect(m, ask(m, &(struct ask){ CHAT, deed, .text = "{}" })->status == 200);
    mesh_run(m, 100 * MS);
    return node_counters(&m->nodes[m->instances[0].machine->index]).upstream_idle > 0;
}

/* llama.cpp closes its connection after each stream, without saying so. */
static void
a_stream_ends_its_connection(struct mesh *m)
{
    converge_within(m, 10 * SECOND);
    expect(m, keeps_connection(m, "error_event"));
    m->response_headers = "server: llama.cpp\r\n";
    expect(m, !keeps_connection(m, "error_event") && keeps_connection(m, "ok"));
    m->response_headers = NULL;
    m->instances[0].slots = 1;
    whole_publish(m);
    expect(m, !keeps_connection(m, "error_event") && keeps_connection(m, "ok"));
}

static bool
takes_turns(struct mesh *m, const char *model)
{
    const struct instance *first = call_model(m, model)->arrivals[0].at;

    return call_model(m, model)->arrivals[0].at != first;
}

static void
a_loaded_model_stays(struct mesh *m)
{
    uint32_t first;

    m->instances[0].models = m->instances[1].models = "[qwen3, gemma]";
    whole_publish(m);
    expect(m, takes_turns(m, "qwen3"));
    first = call_model(m, "gemma")->arrivals[0].at == &m->instances[1];
    expect(m, only_reaches(m, "qwen3", !first) && only_reaches(m, "Gemma:latest", first));
    mesh_run(m, 301 * SECOND); /* by now, gemma is unloaded */
    expect(m, takes_turns(m, "qwen3"));
}

static void
a_pulled_model_can_be_called_at_once(struct mesh *m)
{
    struct instance *at;

    m->instances[0].models = m->instances[1].models = "auto";
    m->instances[0].model_list = m->instances[1].model_list = LIST(ITEM("qwen3"));
    whole_publish(m);
    /* llama.cpp ignores the name, so an invented one would get past a DENY of its model. */
    (void)ask(m, &(struct ask){ "POST", "/apply-template", .text = "{\"model\":\"phi\"}" });
    expect(m,
           ask(m, &(struct ask){ "POST", "/x/api/pull", .text = "{\"model\":\"phi\"}" })->status ==
               200);
    expect(m, call_model(m, "phi")->status == 404);
    at = ask(m, &(struct ask){ "POST", "/api/pull", .text = "{\"model\":\"phi\"}" })->arrivals[0].at
             ?: &m->instances[0];
    at->model_list = LIST(ITEM("phi:latest") "," ITEM("gemma"));
    expect(m, only_reaches(m, "phi:latest", at->index));
    /* The pull also makes the instance's node read the list again. */
    mesh_run(m, (2 * SERVED_RETRY_MS + 1000) * MS);
    expect(m, only_reaches(m, "gemma", at->index) && only_reaches(m, "qwen3", !at->index));
}

/* ---- instances that refuse or hang ---- */

static void
serve_slowly(struct mesh *m, uint32_t slots)
{
    GS_EACH(struct instance, i, m->instances, m->instance_count) {
        i->models = "[qwen3]";
        i->slots = slots;
        instance_mood(i, "late:5000");
    }
    whole_publish(m);
}

/* Makes a call, and returns the instance that has got it. */
static struct instance *
home_of(struct mesh *m, const char *text)
{
    return ask(m, &(struct ask){ CHAT, .text = text })->arrivals[0].at ?: &m->instances[0];
}

/* Given  three instances, of which the one that has just served a prompt begins to refuse at once
 * When   calls with that prompt overlap, so that only the other two are ever busy
 * Then   it gets no more of them than with round robin, and never two in a row */
static void
errors_attract_no_calls(struct mesh *m)
{
    static const char *const moods[] = { "429", "limited:1", "401", "400", "500" };

    for (uint32_t row = 0; row < 2 * GS_COUNT(moods); row++) {
        const char *text = row % 2 ? "{}" : prompt_of(row, 0);
        const struct instance *last = NULL;
        struct instance *bad;

        serve_slowly(m, 4 * gs_rng_below(&m->rng, 2));
        bad = home_of(m, text);
        instance_mood(bad, moods[row / 2]);
        bad->asked = 0;
        for (uint32_t i = 0; i < 18; i++) {
            const struct call *c = ask_start(m, &(struct ask){ CHAT, .text = text });

            mesh_run(m, 2 * SECOND);
            expect(m, last != bad || c->arrivals[0].at != bad);
            last = c->arrivals[0].at;
        }
        mesh_until(m, m->calls_open == 0);
        expect(m, bad->asked <= 6);
        instance_mood(bad, "late:5000");
        bad->asked = 0;
        for (uint32_t i = 0; i < 24; i++)
            ask_start(m, &(struct ask){ CHAT, .text = "{}" });
        mesh_until(m, m->calls_open == 0);
        expect(m, bad->asked > 0 || node_ejects(&m->nodes[0], bad)); /* its repair is detected */
    }
}

/* An instance that refuses always has a free slot. */
static void
errors_attract_no_waiting_calls(struct mesh *m)
{
    struct instance *bad = &m->instances[gs_rng_below(&m->rng, m->instance_count)];

    serve_slowly(m, 4);
    instance_mood(bad, "429");
    for (uint32_t i = 0; i < 30; i++) {
        ask_start(m, &(struct ask){ CHAT, .text = "{}" });
        mesh_run(m, 50 * MS);
    }
    mesh_until(m, m->calls_open == 0);
    expect(m, bad->asked <= 10);
}

/* No new call arrives that could show that the instance works. */
static void
a_mistake_leaves_no_instance_idle(struct mesh *m)
{
    serve_slowly(m, 1);
    ask_start(m, &(struct ask){ CHAT, "late:30000", .text = "{}" });
    mesh_run(m, SECOND);
    ask(m, &(struct ask){ CHAT, "400", .text = "{}" });
    expect(m, ask(m, &(struct ask){ CHAT, .text = "{}", .leaves_ms = 10000 })->status == 200);
    mesh_until(m, m->calls_open == 0);
}

static void
mistakes_move_no_other_conversation(struct mesh *m)
{
    static const uint32_t mistakes[] = { 1, 2, 7, 400 };
    const struct instance *homes[3];

    serve_slowly(m, 4);
    for (uint32_t k = 0; k < GS_COUNT(homes); k++)
        homes[k] = home_of(m, prompt_of(k, 0));
    for (uint32_t turn = 0; turn < GS_COUNT(mistakes); turn++) {
        for (uint32_t i = 0; i < mistakes[turn]; i++)
            ask(m, &(struct ask){ CHAT, turn % 2 ? "401" : "400", .text = prompt_of(9, 0) });
        for (uint32_t k = 0; k < GS_COUNT(homes); k++)
            expect(m, home_of(m, prompt_of(k, turn + 1)) == homes[k]);
    }
}

static void
a_caller_leaves_a_warm_instance_that_hangs(struct mesh *m)
{
    const struct ask a = { CHAT, .text = prompt_of(0, 0), .leaves_ms = 30000 };

    serve_slowly(m, 4);
    instance_mood(home_of(m, a.text), "hang");
    for (uint32_t i = 0; i < 6; i++) {
        expect(m, (ask(m, &a)->status == 200) == (i > 0));
        mesh_run(m, SECOND);
    }
}

const struct scenario_of_path model_scenarios[] = {
    { "models.a_call_reaches_its_model", a_call_reaches_its_model, .setup = { WHOLE } },
    { "models.a_model_that_is_down_is_not_unknown", a_model_that_is_down_is_not_unknown,
      .setup = { WHOLE } },
    { "models.auto_follows_the_instance", auto_follows_the_instance, .setup = { WHOLE } },
    { "models.the_lists_are_merged", the_lists_are_merged, .setup = { WHOLE } },
    { "models.a_conversation_returns", a_conversation_returns, .where = ONLY_EVERYWHERE,
      .setup = { WHOLE, .nodes = 5, .instances = 4 } },
    { "models.a_stream_ends_its_connection", a_stream_ends_its_connection,
      .setup = { WHOLE, .instances = 1 } },
    { "models.a_prompt_that_only_waited_is_not_seen", a_prompt_that_only_waited_is_not_seen,
      .setup = { WHOLE, .instances = 1 } },
    { "models.a_list_with_too_many_items_is_left_out", a_list_with_too_many_items_is_left_out,
      .setup = { WHOLE } },
    { "models.a_loaded_model_stays", a_loaded_model_stays, .setup = { WHOLE } },
    { "models.a_pulled_model_can_be_called_at_once", a_pulled_model_can_be_called_at_once,
      .setup = { WHOLE } },
    { "models.errors_attract_no_calls", errors_attract_no_calls,
      .setup = { WHOLE, .instances = 3, .workers = 4 } },
    { "models.errors_attract_no_waiting_calls", errors_attract_no_waiting_calls,
      .setup = { WHOLE, .instances = 3, .workers = 4 } },
    { "models.a_mistake_leaves_no_instance_idle", a_mistake_leaves_no_instance_idle,
      .setup = { WHOLE, .workers = 4 } },
    { "models.mistakes_move_no_other_conversation", mistakes_move_no_other_conversation,
      .setup = { WHOLE, .instances = 3, .workers = 4 } },
    { "models.a_caller_leaves_a_warm_instance_that_hangs",
      a_caller_leaves_a_warm_instance_that_hangs,
      .setup = { WHOLE, .instances = 3, .workers = 4 } },
    { NULL },
};
