/* test_problems.c - the order of problems by cause, and the messages of `check --watch`. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "mesh/node/api/overview/problems.h"
#include "mesh/cli/check/watch.h"
#include "mesh/cli/check/webhook.h"
#include "mesh/model/config/json.h"

#define CALLS(from, to, ...)                                                                       \
    problems_add_calls(&p, "a/" from, "a/" to, &(struct problem_calls){ __VA_ARGS__ })

/* The services in order, each with its cause in brackets. It frees the problems. */
static const char *
order_of(struct problems *p)
{
    static char text[512];
    size_t len = 0;

    text[0] = '\0';
    problems_order(p);
    GS_VEC_EACH_POINTER(const struct problem, at, p)
        len += (size_t)snprintf(text + len, sizeof(text) - len, at->cause ? "%s(%s) " : "%s%s ",
                                at->name + 2, at->cause ? at->cause->name + 2 : "");
    problems_fini(p);
    return text;
}

static void
the_end_of_a_chain_comes_first_at_any_rate(void **state GS_UNUSED)
{
    for (unsigned n = 1; n <= 1000000; n *= 1000) {
        struct problems p;

        problems_init(&p, 1);
        CALLS("me", "agent", 9 * n, .failed = 9 * n);
        CALLS("agent", "tool", 8 * n, .failed = 8 * n);
        CALLS("tool-v2", "gateway", 7 * n, .failed = 7 * n);
        CALLS("gateway", "llm", 6 * n, .failed = 6 * n);
        CALLS("me", "llm", 1e5 * n);
        CALLS("me", "fine", 1e5 * n);
        assert_string_equal(order_of(&p), "llm gateway(llm) tool(llm) agent(llm) ");
    }
}

static void
cancelled_calls_count_only_if_a_caller_fails_for_them(void **state GS_UNUSED)
{
    struct problems p;

    problems_init(&p, 1);
    CALLS("me", "feed", 20, .cancelled = 20);
    CALLS("me", "agent", 9, .failed = 9);
    CALLS("agent", "gateway", 7, .cancelled = 7);
    CALLS("gateway", "llm", 6, .cancelled = 6);
    assert_string_equal(order_of(&p), "llm gateway(llm) agent(llm) feed ");
}

static void
a_few_bad_calls_do_not_explain_many(void **state GS_UNUSED)
{
    struct problems p;

    problems_init(&p, 1);
    CALLS("me", "web", 100, .failed = 100);
    CALLS("web", "db", 100, .failed = 6);
    assert_string_equal(order_of(&p), "web db ");
}

static void
an_ejected_instance_stays_a_problem(void **state GS_UNUSED)
{
    for (unsigned failed = 0; failed <= 30; failed += 30) {
        struct problems p;

        problems_init(&p, 1);
        CALLS("me", "triage", 300, .failed = failed);
        CALLS("triage", "specialist", 3000, .failed = failed);
        problems_add_endpoints(&p, "a/specialist", (struct problem_endpoints){ 2, 1, 1, 1 });
        assert_string_equal(order_of(&p),
                            failed ? "specialist triage(specialist) " : "specialist ");
    }
}

/* ---- check --watch ---- */

#define DEAD(subjects)                                                                             \
    "{\"name\":\"dead\",\"result\":\"warning\",\"message\":\"M\",\"hint\":\"H\",\"subjects\":"     \
    "[" subjects "]}"
#define FINDING(name, result, message)                                                             \
    "{\"name\":\"" name "\",\"result\":\"" result "\",\"message\":\"" message "\",\"hint\":\"H\"}"

static const char *
look(struct watch *w, const char *findings, bool is_complete)
{
    static char text[512];
    GS_ARENA_LOCAL(arena, 1024);
    size_t added = watch_update(w, tree_from_json(GS_ARENA_SLICE(&arena, "[%s]", findings), &arena),
                                is_complete);

    assert_int_equal(added, w->queue.count);
    for (text[0] = '\0'; w->queue.count > 0; watch_drop_first(w))
        (void)snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s|", w->queue.items[0]);
    return text;
}

static void
a_problem_is_posted_when_it_appears_gets_worse_and_ends(void **state GS_UNUSED)
{
    struct watch w = { 0 };

    assert_string_equal(look(&w, FINDING("x", "ok", "fine"), true), "");
    assert_string_equal(look(&w, FINDING("x", "warning", "1 of 9"), true),
                        "Warning: 1 of 9 (hint: H)|");
    assert_string_equal(look(&w, FINDING("x", "warning", "2 of 9"), true), "");
    assert_string_equal(look(&w, "", true), "");
    assert_string_equal(look(&w, FINDING("x", "error", "9 of 9"), true),
                        "Error: 9 of 9 (hint: H)|");
    assert_string_equal(look(&w, FINDING("x", "warning", "3 of 9"), true), "");
    for (int i = 1; i <= WATCH_LOOKS + 1; i++)
        assert_string_equal(look(&w, "", true), i == WATCH_LOOKS ? "No longer so: 1 of 9|" : "");
    watch_fini(&w);
}

static void
each_subject_is_news(void **state GS_UNUSED)
{
    struct watch w = { 0 };

    assert_string_equal(look(&w, DEAD("\"a\",\"b\",\"c\""), true), "Warning: M (hint: H)|");
    assert_string_equal(look(&w, DEAD("\"a\",\"b\",\"c\",\"d\""), true),
                        "Warning: M. New: d (hint: H)|");
    for (int i = 1; i <= WATCH_LOOKS; i++)
        assert_string_equal(look(&w, DEAD("\"b\",\"d\""), true),
                            i == WATCH_LOOKS ? "No longer seen by the nodes that respond: a; c|"
                                             : "");
    watch_fini(&w);
}

static void
a_restart_of_the_node_is_no_news_and_ends_nothing(void **state GS_UNUSED)
{
    struct watch w = { 0 };

    assert_string_not_equal(look(&w, DEAD("\"a\""), true), "");
    assert_string_equal(look(&w, FINDING("reachable", "error", "down"), false), "");
    assert_string_equal(look(&w, DEAD("\"a\""), true), "");
    for (int i = 1; i <= 2 * WATCH_LOOKS; i++)
        assert_string_equal(look(&w, FINDING("reachable", "error", "down"), false),
                            i == WATCH_LOOKS ? "Error: down (hint: H)|" : "");
    assert_string_equal(look(&w, DEAD("\"a\""), true), "");
    watch_fini(&w);
}

static void
a_name_becomes_no_link_and_no_mention(void **state GS_UNUSED)
{
    GS_BUF_LOCAL(body, 65536);
    static char flood[200000];

    webhook_body("<!here> @all\n[y](http://z/) &", &body);
    assert_string_equal(gs_buf_cstr(&body),
                        "{\"text\":\"&lt;!here&gt; @\u200ball [y]\u200b(http:\u200b//z/) &amp;\"}");
    gs_buf_clear(&body);
    webhook_body(memset(flood, 'x', sizeof(flood) - 1), &body);
    assert_in_range(body.len, 1000, 2000);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_end_of_a_chain_comes_first_at_any_rate),
        cmocka_unit_test(cancelled_calls_count_only_if_a_caller_fails_for_them),
        cmocka_unit_test(a_few_bad_calls_do_not_explain_many),
        cmocka_unit_test(an_ejected_instance_stays_a_problem),
        cmocka_unit_test(a_problem_is_posted_when_it_appears_gets_worse_and_ends),
        cmocka_unit_test(each_subject_is_news),
        cmocka_unit_test(a_restart_of_the_node_is_no_news_and_ends_nothing),
        cmocka_unit_test(a_name_becomes_no_link_and_no_mention),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
