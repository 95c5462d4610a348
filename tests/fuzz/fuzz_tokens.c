/* fuzz_tokens.c - responses of language models. The model is always a valid label, and the result
 * does not depend on the pieces, nor on the cache, which single bytes never use. */
#include <gossamer/base/check.h>

#include "proxy/agents/read/form_read.h"
#include "proxy/agents/read/tokens.h"
#include "tests/fuzz/fuzz.h"

static size_t
feed(struct tokens *t, const uint8_t *data, size_t size, size_t step)
{
    struct tokens_cache cache = { .has_effect = false };
    size_t events = 0;

    t->cache = &cache;
    for (size_t i = 0; i < size; i += step)
        events += tokens_feed(t, gs_slice(data + i, size - i < step ? size - i : step));
    t->cache = NULL;
    /* These depend on where the pieces end. */
    memset(t->text, 0, sizeof(t->text));
    t->doc.lexer.in_word = false;
    return events;
}

/* The request of such a call may be a form, which names the model. */
static void
feed_form(const uint8_t *data, size_t size)
{
    struct form whole, bytewise;

    GS_ASSERT(form_read_init(&whole, GS_SLICE("multipart/form-data; boundary=b")));
    bytewise = whole;
    form_read_feed(&whole, gs_slice(data, size));
    for (size_t i = 0; i < size; i++)
        form_read_feed(&bytewise, gs_slice(data + i, 1));
    GS_ASSERT(strcmp(form_read_model(&whole), form_read_model(&bytewise)) == 0);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    feed_form(data, size);
    for (int way = 0; way < 6; way++) {
        struct tokens slow, fast;

        memset(&slow, 0, sizeof(slow));
        memset(&fast, 0, sizeof(fast));
        slow.events = fast.events = way % 3 == 1;
        slow.is_list = fast.is_list = way % 3 == 2;
        GS_ASSERT(feed(&slow, data, size, 1) ==
                  feed(&fast, data, size, way < 3 ? size : 2 + size % 40));
        GS_ASSERT(memcmp(&slow, &fast, sizeof(slow)) == 0);
        GS_ASSERT(memchr(fast.model, 0, sizeof(fast.model)));
        GS_ASSERT(stat_is_label(gs_slice_str(fast.model)));
    }
    return 0;
}
