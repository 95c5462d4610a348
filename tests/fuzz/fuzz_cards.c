/* fuzz_cards.c - the agent card of an instance. What the node notes about it does not depend on the
 * pieces, and needs no escapes. For a caller of web.localhost, the node changes URLs in the card. A
 * card that jansson can read stays readable then, and one without such a URL stays as it is. */
#include <jansson.h>

#include "proxy/agents/calls/call.h"
#include "proxy/agents/calls/cards.h"
#include "proxy/agents/calls/mcp_filter.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/models.h"

#define CALLED "web.localhost:4140"
#define ENDPOINT 7

static struct world world; /* it has the service web, and never changes */
static struct proxy proxy = { .cards_lock = PTHREAD_MUTEX_INITIALIZER };
static struct worker worker = { .proxy = &proxy };
static mcp_edit_cb edit;

/* Replaces the system's generator, so that hash tables are the same in each run. */
void
gs_random_bytes(void *p, size_t len)
{
    memset(p, 1, len);
}

/* Takes the place of the filter, which would collect the body and then call cb. */
typeof(mcp_filter_edit) __wrap_mcp_filter_edit;

void
__wrap_mcp_filter_edit(struct exchange *x GS_UNUSED, mcp_edit_cb cb)
{
    edit = cb;
}

static void
read_card(struct exchange *x, struct gs_slice card, size_t step, char host[PROXY_CARD_HOST_BYTES])
{
    bool has_ended = false;

    memset(proxy.cards, 0, sizeof(proxy.cards));
    proxy.card_count = 0;
    cards_on_response(x);
    for (size_t at = 0; at < card.len && !has_ended; at += step)
        has_ended = cards_on_data(x, gs_slice(card.ptr + at, GS_MIN(step, card.len - at)));
    if (proxy_stray_card(&proxy, ENDPOINT, host))
        GS_ASSERT(has_ended && host[0] && !strpbrk(host, "\"\\\r\n\x1b"));
}

static bool
is_json(struct gs_slice text)
{
    json_t *j = json_loadb(text.ptr, text.len, 0, NULL);
    bool is_valid = j != NULL;

    json_decref(j);
    return is_valid;
}

static void
edit_card(struct exchange *x, struct gs_slice card)
{
    GS_BUF_LOCAL(out, 4 * card.len + 1);

    cards_on_request(x);
    if (card.len == 0 || !edit(x, card, &out) || gs_slice_eq(gs_buf_slice(&out), card))
        return;
    GS_ASSERT(gs_slice_contains(gs_buf_slice(&out), CALLED));
    GS_ASSERT(is_json(gs_buf_slice(&out)) || !is_json(card));
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char whole[PROXY_CARD_HOST_BYTES] = "", in_pieces[PROXY_CARD_HOST_BYTES] = "";
    struct agent_call call = { .endpoint = ENDPOINT };
    struct exchange x = { .worker = &worker, .call = &call };

    if (!world.model) {
        world_init(&world);
        set_web(&world);
        (void)model_flush(world.model, 1000);
        worker.root = (struct snapshot *)(uintptr_t)snapshot_current(world.hub);
    }
    x.service_id = find_service(&world, "web", 80)->id;
    x.head.authority = GS_SLICE("web");
    x.asked = &x.head;
    x.route.called = GS_SLICE(CALLED);
    read_card(&x, gs_slice(data, size), size, whole);
    read_card(&x, gs_slice(data, size), 1 + size % 7, in_pieces);
    GS_ASSERT(strcmp(whole, in_pieces) == 0);
    edit_card(&x, gs_slice(data, size));
    return 0;
}
