/* keepers.c - money and the usage of users outlive the machines that have counted them. The
 * provider's bill is the truth: no node ever shows more, and after orderly changes all show exactly
 * that. Each call has 1,000 tokens. Ids are random, so the scenarios find nodes by their rank. */
#include "tests/sim/node/keepers.h"

#include <gossamer/model.h>
#include <gossamer/spending.h>
#include <gossamer/limits/requests.h>
#include <gossamer/limits/spending.h>

#include "mesh/features/cost/ledger.h"
#include "tests/sim/node/wiretap.h"

#define HISTORY "/var/lib/gossamer/history/log"
#define GAP "has sent no final report for 2024-11-19"

/* The nodes with high ids are asked first, because a question repairs what a keeper lacks. */
static void
expect_the_bill(struct mesh *m)
{
    for (uint32_t rank = m->node_count - !m->nodes[0].process; rank-- > 0;) {
        uint32_t i = ranked(m, rank);
        unsigned long long used = used_on(m, i, 1), calls = spent(m, i, "");

        if (used != world.used_by[1] || calls != world.used / 1000 ||
            !strstr(operator_response(), "\"missing\":[]"))
            mesh_fail(m, PATH_EXPECTED,
                      "node %u has %llu tokens and %llu calls, but the bill is %u: %s", i, used,
                      calls, world.used_by[1], strstr(operator_response(), "\"missing"));
    }
}

static void
all_machines_are_replaced(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    call_on_all(m);
    for (uint32_t i = 0; i < m->node_count; i++) {
        replace_during_a_call(m, i);
        run_for(m, 8 * SECOND);
    }
    converge_within(m, 30 * SECOND);
    expect(m, world.admitted == 2 * m->node_count);
    expect_the_bill(m);
    end(m);
}

/* With three nodes, the new one is certain to be a keeper. */
static void
a_new_keeper_shows_the_usage_at_once(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    call_on_all(m);
    whole_leave_for_good(&m->nodes[2]);
    disk_lose(m->nodes[2].machine);
    m->nodes[2].machine->dropped_tcp = 4143; /* so that the question comes before any report */
    node_start(&m->nodes[2]);
    converge_within(m, 30 * SECOND);
    expect(m, used_on(m, 2, 1) == 3000);
    end(m);
}

/* Only the keepers have the calls of the first node. They then stop together with two others. */
static void
most_machines_stop_at_once(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    m->setup.join =
        "10.0.0.1\n  - 10.0.0.2\n  - 10.0.0.3\n  - 10.0.0.4\n  - 10.0.0.5\n  - 10.0.0.6";
    replace_during_a_call(m, ranked(m, 5));
    run_for(m, 8 * SECOND);
    for (uint32_t rank = 0; rank < 5; rank++)
        replace_during_a_call(m, ranked(m, rank));
    run_for(m, 25 * SECOND);
    expect(m, world.admitted == 6);
    expect_the_bill(m);
    end(m);
}

static void
all_machines_restart(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    call_on_all(m);
    run_for(m, gs_rng_below(&m->rng, 10) * SECOND);
    replace_during_a_call(m, ranked(m, 4));
    run_for(m, 6 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++) {
        if (m->setup.seed % 2)
            whole_restart(&m->nodes[i]);
        else
            (void)whole_take_over(&m->nodes[i]);
    }
    run_for(m, 15 * SECOND);
    expect_the_bill(m);
    end(m);
}

static void
a_restored_disk_hides_no_calls(struct mesh *m)
{
    struct gs_buf backup = { .max = 1u << 24 };
    uint32_t i;

    begin_with(m, EACH_USER(100000));
    i = ranked(m, m->setup.seed % m->node_count);
    expect(m, is_admitted(m, i));
    run_for(m, 11 * SECOND);
    (void)gs_buf_put_slice(&backup, disk_get(m->nodes[i].machine, HISTORY));
    expect(m, backup.len > 0 && is_admitted(m, i) && is_admitted(m, i));
    restart(m, i);
    node_kill(&m->nodes[i]);
    disk_put(m->nodes[i].machine, HISTORY, gs_buf_slice(&backup));
    gs_buf_fini(&backup);
    node_start(&m->nodes[i]);
    converge_within(m, 30 * SECOND);
    expect(m, is_admitted(m, i));
    expect_the_bill(m);
    end(m);
}

/* No budget applies, so the cost alone must make the node compare its clock. */
static void
a_wrong_clock_books_today(struct mesh *m)
{
    begin_with(m, BUDGET("tokens: 1, reset: daily, caller: nobody"));
    m->nodes[1].machine->clock_ns = (m->setup.seed % 2 ? 40 : -40) * DAY;
    if (m->setup.seed % 4 < 2)
        restart(m, 1);
    run_for(m, 5 * SECOND);
    call_on_all(m);
    run_for(m, 12 * SECOND);
    for (uint32_t i = 0; i < m->node_count; i++)
        expect(m, strstr(operator_get(&m->nodes[i], "/api/v1/cost?by=day"),
                         "\"2024-11-19\",\"calls\":5,"));
    end(m);
}

static void
a_crash_names_a_gap(struct mesh *m)
{
    char gap[128];
    uint32_t i;

    begin_with(m, EACH_USER(100000));
    i = ranked(m, m->setup.seed % m->node_count);
    (void)snprintf(gap, sizeof(gap), "\"missing\":[{\"node\":\"n%u\",\"why\":\"" GAP, i);
    expect(m, is_admitted(m, i) && is_admitted(m, i));
    node_kill(&m->nodes[i]);
    if (m->setup.seed % 2)
        disk_lose(m->nodes[i].machine);
    node_start(&m->nodes[i]);
    run_for(m, 30 * SECOND);
    expect(m, is_admitted(m, i));
    for (uint32_t k = 0; k < m->node_count; k++) {
        expect(m, used_on(m, k, 1) == 3000);
        expect(m, spent(m, k, "") - 2 <= 1 && strstr(operator_response(), gap));
    }
    expect(m, spent(m, 0, "until=2024-11-18") == 0 && !strstr(operator_response(), GAP));
    end(m);
}

/* No other node can keep the open block, and the history is not saved so soon. */
static void
a_crash_of_the_only_node_names_a_gap(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    expect(m, is_admitted(m, 0));
    node_kill(&m->nodes[0]);
    node_start(&m->nodes[0]);
    run_for(m, 12 * SECOND);
    expect(m, spent(m, 0, "") <= 1 && strstr(operator_response(), GAP));
    end(m);
}

static void
a_day_that_has_ended_is_no_gap(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    call_on_all(m);
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns = DAY;
    run_for(m, 35 * SECOND);
    node_kill(&m->nodes[4]);
    disk_lose(m->nodes[4].machine);
    node_start(&m->nodes[4]);
    run_for(m, 30 * SECOND);
    expect_the_bill(m);
    end(m);
}

static void
a_take_over_counts_once(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    call_on_all(m);
    for (uint32_t i = 0; i < m->node_count; i++) {
        start_call(&m->nodes[i], 400, 100, 600, false); /* it ends in the old process */
        run_for(m, SECOND);
        (void)whole_take_over(&m->nodes[i]);
    }
    run_for(m, 2 * SECOND);
    call_on_all(m);
    expect(m, spent(m, 0, "") == 2 * m->node_count && !strstr(operator_response(), GAP));
    run_for(m, 35 * SECOND);
    replace_during_a_call(m, ranked(m, 4));
    run_for(m, 10 * SECOND);
    expect_the_bill(m);
    end(m);
}

/* Cuts the two nodes with the highest ids off from the three keepers, or connects all again. */
static void
set_cut(struct mesh *m, bool is_cut)
{
    for (uint32_t i = 0; i < 5; i++) {
        for (uint32_t k = 0; k < 5; k++)
            machines_cut(m->nodes[ranked(m, i)].machine, m->nodes[ranked(m, k)].machine,
                         is_cut && (i < 3) != (k < 3));
    }
}

static void
a_partition_adds_up(struct mesh *m)
{
    uint32_t last;

    begin_with(m, EACH_USER(12000));
    node_kill(&m->nodes[0]); /* its machine has the provider, which both sides must reach */
    run_for(m, 20 * SECOND);
    last = ranked(m, 4);
    call_on_all(m);
    set_cut(m, true);
    call_on_all(m);
    expect(m, world.admitted == 10); /* no request waits for a keeper */
    run_for(m, 40 * SECOND);
    replace_during_a_call(m, last);
    run_for(m, 10 * SECOND);
    set_cut(m, false);
    converge_within(m, 90 * SECOND);
    run_for(m, 25 * SECOND);
    expect_the_bill(m);
    expect(m, is_admitted(m, last) && !is_admitted(m, last));
    end(m);
}

/* The long scenario has so many users that neither a report nor a response holds them all. */
static void
finished_users_are_refused_everywhere(struct mesh *m)
{
    const uint32_t users = m->node_count > 5 ? 10000 : 300;
    uint32_t last;

    begin_with(m, EACH_USER(1000));
    last = ranked(m, m->node_count - 1);
    for (uint32_t pass = 0; pass < 2; pass++) {
        for (world.user = 1; world.user <= users; world.user++) {
            start_call(&m->nodes[(world.user + pass) % m->node_count], 990, 100, 10, false);
            run_for(m, 5 * MS);
        }
        run_for(m, 2 * SECOND);
        whole_replace(&m->nodes[pass == 0 ? last : ranked(m, 0)]);
        run_for(m, 15 * SECOND);
    }
    expect(m, world.admitted == users && world.refused == users);
    run_for(m, 70 * SECOND); /* the reset must also reach idle nodes */
    post(m, ranked(m, 4), "/api/v1/limits/reset?service=llm&limit=all&caller=u7");
    expect(m, strstr(operator_response(), "\"missing\":[]"));
    world.user = 7;
    expect(m, is_admitted(m, ranked(m, 3)) && !is_admitted(m, ranked(m, 3)));
    end(m);
}

/* Each node calls under its own name. */
static void
many_users_hide_none_of_another_caller(struct mesh *m)
{
    struct gs_buf sums = { .max = 65536 };

    begin_with(m, BUDGET("tokens: 9000, reset: monthly, per: { caller: true, baggage: user.id }"));
    start_call(&m->nodes[1], 1, 100, 1, false);
    for (world.user = 2; world.user < 2 * SPENDING_VALUES_LISTED; world.user++)
        start_call(&m->nodes[2], 100 + world.user, 100, 1, false);
    run_for(m, 5 * SECOND);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/limits"), "\"u1\""));
    expect(m, strstr(operator_response(), "\"u20\"") && !strstr(operator_response(), "\"u19\""));
    /* For a reset, a keeper writes the named user first, so a full response still has that one. */
    expect(m, process_ask(m->nodes[1].process, m->nodes[0].process,
                          "/api/v1/user-sums?source=9&reset=1&caller=u39", &sums) == 200);
    expect(m, sums.len > 40 && memmem(sums.ptr, 40, "=u39", 4));
    gs_buf_fini(&sums);
    end(m);
}

static void
sites_share_cost_but_no_users(struct mesh *m)
{
    begin_with_two_sites(m);
    replace_during_a_call(m, 4);
    run_for(m, 15 * SECOND);
    expect(m, spent(m, 0, "") == 1 && used_on(m, 0, 1) == 0 && used_on(m, 3, 1) == 1000);
    end(m);
}

/* ---- limited nodes ---- */

#define LIMITED 4 /* the index of that node; its invite is for default/tools */

static void
a_limited_node_hears_only_of_its_users(struct mesh *m)
{
    wiretap_start();
    begin_with(m, EACH_USER(2000));
    world.user = 10001;
    expect(m, is_admitted(m, 0) && is_admitted(m, 1));
    post(m, 0, "/api/v1/limits/reset?service=llm&limit=all");
    expect(m, strstr(operator_response(), "\"missing\":[]"));
    world.user = 10002;
    expect(m, is_admitted(m, LIMITED) && is_admitted(m, 0));
    run_for(m, 11 * SECOND);
    expect(m, !is_admitted(m, LIMITED) && !is_admitted(m, 2) && spent(m, LIMITED, "") == 1);
    expect(m, wiretap_has(LIMITED, "u10002", 6) && !wiretap_has(LIMITED, "u10001", 6));
    wiretap_stop();
    end(m);
}

/* Sends the bytes from the limited node to node 0, in the name of the node `as`. Frees them. */
static unsigned
report(struct mesh *m, uint32_t as, const char *path, struct gs_buf *bytes)
{
    struct gs_buf all = { .max = 1u << 20 };
    unsigned status;

    (void)gs_buf_put(&all, &keys_of(m, as)->self->id, GS_ID_BYTES);
    (void)gs_buf_put(&all, (char[16]){ 0 }, 16);
    (void)gs_buf_put_slice(&all, gs_buf_slice(bytes));
    status = process_post(m->nodes[LIMITED].process, m->nodes[0].process, path, gs_buf_slice(&all),
                          NULL);
    gs_buf_fini(&all);
    gs_buf_fini(bytes);
    return status;
}

static uint64_t
wall_ms(const struct mesh *m)
{
    return spending_wall_ms(process_spending(m->nodes[0].process), m->nodes[0].loop->now_ms);
}

/* Writes the report of a process that has charged user 1 with 50,000 tokens of EACH_USER(). */
static struct gs_buf
invent_tokens(struct mesh *m, uint64_t source)
{
    struct model_budgets all = { NULL };
    struct spending *s = spending_new(source);
    struct gs_buf bytes = { .max = 4096 };
    struct spending_charge *c;
    struct gs_arena arena;

    gs_arena_init(&arena, NULL, 0, 1024);
    model_budgets(process_model(m->nodes[0].process), &arena, &all);
    (void)spending_take(s,
                        &(struct spending_request){ (const struct rate_limit *[]){ all.items }, 1,
                                                    "", .now_ms = wall_ms(m),
                                                    .values = &(struct spending_value){ "u1" } },
                        &c);
    spending_settle(c, (struct spending_cost){ 1, { 50000 } });
    (void)spending_write_report(s, &(uint64_t){ 0 }, &bytes);
    spending_free(s);
    gs_free(all.items);
    gs_arena_fini(&arena);
    return bytes;
}

static void
claim_tokens(struct mesh *m, uint64_t source)
{
    struct gs_buf bytes = invent_tokens(m, source);

    expect(m, report(m, LIMITED, "/api/v1/user-report", &bytes) == 200);
    run_for(m, 21 * SECOND);
}

/* Returns the status of the last report. */
static unsigned
flood(struct mesh *m, const struct terms *terms)
{
    unsigned status = 200;

    for (uint32_t n = 0; status == 200 && n < 2 * KEEPERS_INVITE_BACKLOG_MAX;) {
        struct gs_buf bytes = { .max = CALL_BODY_MAX };

        while (bytes.len < KEEPERS_REPORT_BYTES) {
            struct gs_buf one = invent_tokens(m, spending_source(terms, ++n));

            (void)gs_buf_put_slice(&bytes,
                                   gs_slice_from(gs_buf_slice(&one), bytes.len > 0 ? 8 : 0));
            gs_buf_fini(&one);
        }
        status = report(m, LIMITED, "/api/v1/user-report", &bytes);
    }
    return status;
}

static void
a_flood_waits_until_it_is_passed_on(struct mesh *m)
{
    const struct terms *terms = &process_identity(m->nodes[LIMITED].process)->o.config->invite;
    struct keepers *k =
        &((struct budgets *)process_feature(m->nodes[0].process, "budgets"))->keepers;
    struct keepers_report other = { .response = { .max = CALL_BODY_MAX } };
    char name[8];

    begin_with(m, EACH_USER(5000));
    run_for(m, SECOND);
    expect(m, flood(m, terms) == 503);
    loop_touch(m->nodes[0].loop);
    for (unsigned i = 0; i < 256; i++) { /* no other invite shares that backlog */
        (void)snprintf(name, sizeof(name), "a%u", i);
        other.limited = &(struct roster_node){ .terms = { 1, gs_slice_str(name) } };
        expect(m, k->topic->take(k, &other));
    }
    gs_buf_fini(&other.response);
    run_for(m, SECOND);
    claim_tokens(m, spending_source(terms, 1));
    end(m);
}

static void
set_other_keepers(struct mesh *m, bool are_open)
{
    for (uint32_t i = 1; i < LIMITED; i++) {
        struct budgets *b = process_feature(m->nodes[i].process, "budgets");

        b->keepers.state = are_open ? KEEPERS_OPEN : KEEPERS_CLOSED;
    }
}

static void
no_report_waits_for_keepers_that_fail(struct mesh *m)
{
    begin_with(m, EACH_USER(5000));
    set_other_keepers(m, false);
    run_for(m, 11 * SECOND);
    expect(m, flood(m, &process_identity(m->nodes[LIMITED].process)->o.config->invite) == 200);
    set_other_keepers(m, true);
    end(m);
}

static void
limits_names_a_keeper_that_does_not_respond(struct mesh *m)
{
    begin_with(m, EACH_USER(5000));
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/limits"), "\"missing\":[]"));
    for (uint32_t i = 1; i < LIMITED; i++)
        node_kill(&m->nodes[i]);
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/limits"), "\"missing\":[{"));
    end(m);
}

/* The only full node at first refuses the last report, and reloads as soon as it has taken it. */
static void
a_last_report_reaches_the_only_keeper(struct mesh *m)
{
    struct ledger *l = process_feature(m->nodes[0].process, "cost");

    begin_with(m, EACH_USER(5000));
    l->keepers.state = KEEPERS_CLOSED;
    expect(m, is_admitted(m, 1));
    whole_replace(&m->nodes[1]);
    run_for(m, 1500 * MS);
    l->keepers.state = KEEPERS_OPEN;
    mesh_until(m, l->has_unwritten);
    (void)whole_take_over(&m->nodes[0]);
    run_for(m, 25 * SECOND);
    expect(m, spent(m, 0, "") == 1 && !strstr(operator_response(), GAP));
    end(m);
}

static void
a_ban_voids_the_users_of_an_invite(struct mesh *m)
{
    uint64_t source =
        spending_source(&process_identity(m->nodes[LIMITED].process)->o.config->invite, 7);

    begin_with(m,
               BUDGET("tokens: 9, reset: monthly, caller: hr/counsel, per: { baggage: user.id }"));
    claim_tokens(m, source);
    expect(m, used_on(m, 0, 1) == 0 && apply(&m->nodes[0], EACH_USER(5000)) == 200);
    claim_tokens(m, 7); /* as a full node */
    expect(m, is_admitted(m, 0));
    claim_tokens(m, source);
    for (uint32_t i = 0; i < LIMITED; i++)
        expect(m, !is_admitted(m, i));
    node_kill(&m->nodes[3]); /* it may have the valid share on its disk */
    post(m, 0, BAN "n4");
    node_kill(&m->nodes[LIMITED]);
    node_start(&m->nodes[3]);
    run_for(m, 30 * SECOND);
    for (uint32_t i = 0; i < LIMITED; i++)
        expect(m, is_admitted(m, i));
    for (uint32_t i = 0; i < LIMITED; i++)
        expect(m, used_on(m, i, 1) == 5000);
    end(m);
}

/* Claims `count` open blocks of a full node, each with so many calls of this caller. */
static unsigned
claim_calls(struct mesh *m, uint32_t as, const char *caller, uint64_t calls, unsigned count)
{
    struct gs_buf bytes = { .max = 1u << 20 }, rows = bytes;
    struct totals t;
    struct block b;

    totals_init(&t, COST_ROWS_MAX, 1);
    totals_add(&t, &(struct totals_row){ { gs_slice_str(caller) }, { calls } });
    b = block_of((struct block_id){ wall_ms(m) / DAY_MS }, &t, 1, &rows);
    b.open_on = GS_SLICE("forged");
    while (count-- > 0) {
        b.id.nonce = gs_rng_next(&m->rng);
        block_put(&b, &bytes);
    }
    gs_buf_fini(&rows);
    totals_clear(&t);
    return report(m, as, "/api/v1/cost-report", &bytes);
}

static void
a_limited_node_reports_only_its_own_cost(struct mesh *m)
{
    unsigned taken = 0;

    begin_with(m, EACH_USER(100000));
    expect(m, claim_calls(m, 1, "default/tools", 1, 1) == 403);
    expect(m, claim_calls(m, LIMITED, "hr/counsel", 1, 1) == 200);
    expect(m, claim_calls(m, LIMITED, "default/tools", 1, CALL_BODY_MAX / 40) == 503);
    expect(m, spent(m, 0, "") == 0);
    expect(m, claim_calls(m, LIMITED, "default/tools", (UINT64_C(1) << 63) + 1, 1) == 200);
    expect(m, spent(m, 0, "") == INT64_MAX && !strstr(operator_response(), "forged"));
    while (taken < 100 && claim_calls(m, LIMITED, "default/tools", 1, 50) == 200)
        taken++;
    expect(m, taken > 0 && taken < 100);
    replace_during_a_call(m, 3);
    run_for(m, 10 * SECOND);
    expect(m, spent(m, 1, "user=u1") == 1);
    end(m);
}

static void
expect_the_claim_apart(struct mesh *m, uint32_t node, uint64_t counted)
{
    expect(m, spent(m, node, "") == counted && !strstr(operator_response(), GAP));
    expect(m, strstr(operator_response(), "\"banned\":[{\"invite\":\"n4\",\"calls\":500,"));
    expect(m, spent(m, node, "with-banned=other") == counted);
    expect(m, spent(m, node, "with-banned=other,n4") == counted + 500);
    expect(m, spent(m, node, "with-banned=*") == counted + 500);
}

/* The name is invited again at once, so a node that has missed the ban never sees it as banned. */
static void
a_ban_sets_the_cost_of_an_invite_apart(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    m->setup.join = "10.0.0.1\n  - 10.0.0.2\n  - 10.0.0.3\n  - 10.0.0.4";
    expect(m, is_admitted(m, 0) && claim_calls(m, LIMITED, "default/tools", 500, 1) == 200);
    run_for(m, 21 * SECOND);
    expect(m, spent(m, 3, "") == 501);
    node_kill(&m->nodes[3]); /* it has the unmarked block on its disk */
    post(m, 0, BAN "n4");
    post(m, 0, "/api/v1/keys/invite?runs=default/tools&name=n4");
    node_kill(&m->nodes[LIMITED]);
    node_start(&m->nodes[3]);
    run_for(m, 30 * SECOND);
    for (uint32_t i = LIMITED; i-- > 0;)
        expect_the_claim_apart(m, i, 1);
    for (uint32_t i = 0; i < LIMITED; i++)
        whole_restart(&m->nodes[i]);
    run_for(m, 30 * SECOND);
    expect_the_claim_apart(m, 3, 1);
    end(m);
}

/* The ban comes after 40 days. With an even seed, the machine has left by then,
 * like a group that is scaled to zero. */
static void
an_ended_invite_counts_until_it_is_banned(struct mesh *m)
{
    begin_with(m, EACH_USER(100000));
    expect(m, claim_calls(m, LIMITED, "default/tools", 500, 1) == 200);
    if (m->setup.seed % 2 == 0) {
        whole_leave_for_good(&m->nodes[LIMITED]);
        run_for(m, 10 * SECOND);
        post(m, 0, ROTATE);
    }
    post(m, 0, ROTATE "?end_invites=true");
    for (uint32_t i = 0; i < m->node_count; i++)
        m->nodes[i].machine->clock_ns = 40 * DAY;
    run_for(m, 21 * SECOND);
    post(m, 0, ROTATE);
    expect(m, spent(m, 1, "") == 500);
    post(m, 0, BAN "n4");
    expect_the_claim_apart(m, 1, 0);
    end(m);
}

/* A limited node may report past days, so those can run out of room too. */
static void
check_warns_of_a_crowded_past_day(struct mesh *m)
{
    struct ledger *l = process_feature(m->nodes[0].process, "cost");

    converge_within(m, 30 * SECOND);
    l->cut_day = wall_ms(m) / DAY_MS - LIMITED_DAYS;
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/check"), "cost-room"));
    l->cut_day--;
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/check"), "cost-room"));
}

/* The saved block is from when this machine had another invite. */
static void
a_new_invite_repeats_no_cost(struct mesh *m)
{
    struct ledger *l = process_feature(m->nodes[LIMITED].process, "cost");
    struct gs_buf saved = { .max = 4096 };

    begin_with(m, EACH_USER(100000));
    expect(m, is_admitted(m, LIMITED) && l->own.count == 1);
    loop_touch(m->nodes[LIMITED].loop);
    l->own.items[0].id.invite ^= 2;
    ledger_save(l, true, &saved);
    l->own.items[0].id.invite ^= 2;
    ledger_load(l, gs_buf_slice(&saved), true);
    gs_buf_fini(&saved);
    expect(m, spent(m, 0, "") == 1);
    end(m);
}

#define EDGE(direction, cost)                                                                      \
    "{\"service\":\"llm\",\"direction\":\"" direction                                              \
    "\",\"caller\":\"hr/counsel\",\"requests\":1,\"cost\":" cost "}"
#define HUGE_EDGE EDGE("outbound", "9223372036854775806")

/* Its three amounts add up to 2^64. */
static void
a_limited_node_reports_only_its_own_edges(struct mesh *m)
{
    converge_within(m, 30 * SECOND);
    process_respond_with(m->nodes[LIMITED].process,
                         "{\"edges\":[" HUGE_EDGE "," HUGE_EDGE "," EDGE("outbound", "4") "]}");
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/edges"), "\"caller\":\"node/n4\""));
    expect(m, !strstr(operator_response(), "counsel") &&
                  strstr(operator_response(), "\"cost\":922337"));
    process_respond_with(m->nodes[LIMITED].process, "{\"edges\":[" EDGE("inbound", "4") "]}");
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/edges"), "counsel"));
    process_respond_with(m->nodes[LIMITED].process, "{\"period\":[" EDGE("outbound", "4") "]}");
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/history?caller=default/tools"), "llm"));
    expect(m, !strstr(operator_get(&m->nodes[0], "/api/v1/history?caller=hr/counsel"), "llm"));
    process_respond_with(
        m->nodes[LIMITED].process,
        "{\"stat\":[{\"service\":\"llm\",\"requests\":7,\"callers\":{\"hr/counsel\":6,\"x\":1}}]}");
    expect(m, strstr(operator_get(&m->nodes[0], "/api/v1/stat?mesh=true"), "{\"node/n4\":7}"));
}

/* Without TLS, only the address shows who has sent a report. Here the last node has the key of
 * another mesh, so it never joins, and it reports in the name of node 1. */
static void
a_stranger_cannot_report(struct mesh *m)
{
    struct node *stranger = &m->nodes[LIMITED];

    for (uint32_t i = 0; i < m->node_count; i++) {
        node_kill(&m->nodes[i]);
        disk_lose(m->nodes[i].machine);
    }
    disk_put(stranger->machine, WHOLE_KEY_FILE,
             GS_SLICE("YW5vdGhlciBtZXNoIGhhcyBhbm90aGVyIGtleS4uLi4=\n"));
    for (uint32_t i = 0; i < m->node_count; i++)
        node_start(&m->nodes[i]);
    mesh_run(m, 20 * SECOND);
    expect(m, is_member(m, 0, 1) && !is_member(m, 0, LIMITED));
    expect(m, process_ask(stranger->process, m->nodes[0].process, "/api/v1/digest", NULL) == 200);
    expect(m, claim_calls(m, 1, "default/tools", 1, 1) == 503);
    expect(m, node_counters(&m->nodes[0]).calls_refused == 1 && spent(m, 0, "") == 0);
}

#define WITH_INVITE .seeds = 2, ON(5, .limited = 1)

const struct scenario_of_path keeper_scenarios[] = {
    { "keepers.all_machines_are_replaced", all_machines_are_replaced, ON(5) },
    { "keepers.a_new_keeper_shows_the_usage_at_once", a_new_keeper_shows_the_usage_at_once, ON(3) },
    { "keepers.most_machines_stop_at_once", most_machines_stop_at_once, ON(6) },
    { "keepers.all_machines_restart", all_machines_restart, .seeds = 16, ON(5) },
    { "keepers.a_restored_disk_hides_no_calls", a_restored_disk_hides_no_calls, ON(5) },
    { "keepers.a_wrong_clock_books_today", a_wrong_clock_books_today, ON(5) },
    { "keepers.a_crash_names_a_gap", a_crash_names_a_gap, ON(5) },
    { "keepers.a_crash_of_the_only_node_names_a_gap", a_crash_of_the_only_node_names_a_gap, ON(1) },
    { "keepers.a_day_that_has_ended_is_no_gap", a_day_that_has_ended_is_no_gap, ON(5) },
    { "keepers.a_take_over_counts_once", a_take_over_counts_once, ON(5) },
    { "keepers.a_partition_adds_up", a_partition_adds_up, ON(6) },
    { "keepers.finished_users_are_refused_everywhere", finished_users_are_refused_everywhere,
      ON(5) },
    { "keepers.many_users_hide_none_of_another_caller", many_users_hide_none_of_another_caller,
      .seeds = 1, ON(3) },
    { "keepers.sites_share_cost_but_no_users", sites_share_cost_but_no_users,
      ON(5, .sites = (const char *const[]){ "a", "a", "a", "b", "b" }) },
    { "keepers.a_limited_node_hears_only_of_its_users", a_limited_node_hears_only_of_its_users,
      WITH_INVITE },
    { "keepers.a_ban_voids_the_users_of_an_invite", a_ban_voids_the_users_of_an_invite,
      WITH_INVITE },
    { "keepers.a_ban_sets_the_cost_of_an_invite_apart", a_ban_sets_the_cost_of_an_invite_apart,
      WITH_INVITE },
    { "keepers.an_ended_invite_counts_until_it_is_banned",
      an_ended_invite_counts_until_it_is_banned, WITH_INVITE },
    { "keepers.check_warns_of_a_crowded_past_day", check_warns_of_a_crowded_past_day, ON(1) },
    { "keepers.a_new_invite_repeats_no_cost", a_new_invite_repeats_no_cost, WITH_INVITE },
    { "keepers.a_limited_node_reports_only_its_own_edges",
      a_limited_node_reports_only_its_own_edges, WITH_INVITE },
    { "keepers.no_report_waits_for_keepers_that_fail", no_report_waits_for_keepers_that_fail,
      WITH_INVITE },
    { "keepers.limits_names_a_keeper_that_does_not_respond",
      limits_names_a_keeper_that_does_not_respond, WITH_INVITE },
    { "keepers.a_flood_waits_until_it_is_passed_on", a_flood_waits_until_it_is_passed_on,
      WITH_INVITE },
    { "keepers.a_last_report_reaches_the_only_keeper", a_last_report_reaches_the_only_keeper,
      ON(2, .limited = 1) },
    { "keepers.a_limited_node_reports_only_its_own_cost", a_limited_node_reports_only_its_own_cost,
      WITH_INVITE },
    { "keepers.a_stranger_cannot_report", a_stranger_cannot_report,
      ON(5, .identity = "mode: off") },
    { NULL },
};

const struct scenario_of_path long_keeper_scenarios[] = {
    { "keepers.ten_thousand_finished_users", finished_users_are_refused_everywhere, ON(10) },
    { NULL },
};
