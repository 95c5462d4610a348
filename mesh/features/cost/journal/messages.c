/* messages.c - encodes and decodes the questions and rows of messages.h. */
#include "mesh/features/cost/journal/messages.h"

#include <gossamer/limits/spending.h>

#include "mesh/node/history/tally.h"

void
messages_put_numbers(const uint64_t *numbers, size_t count, struct gs_buf *out)
{
    while (count > 0 && numbers[count - 1] == 0)
        count--;
    for (size_t i = 0; i < count; i++)
        tally_put_number(out, numbers[i]);
}

void
messages_read_numbers(struct gs_slice bytes, uint64_t *numbers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!tally_take_number(&bytes, &numbers[i]))
            numbers[i] = 0;
        numbers[i] = GS_MIN(numbers[i], (uint64_t)INT64_MAX);
    }
}

static void
put_number_list(const uint64_t *numbers, size_t count, struct gs_buf *out)
{
    GS_BUF_LOCAL(list, BLOCKS_BYTES_MAX);

    messages_put_numbers(numbers, count, &list);
    tally_put_bytes(out, gs_buf_slice(&list));
}

static bool
take_number_list(struct gs_slice *rest, uint64_t *numbers, size_t count)
{
    struct gs_slice list;

    if (!tally_take_bytes(rest, &list))
        return false;
    messages_read_numbers(list, numbers, count);
    return true;
}

static void
put_text_list(const struct gs_slice *texts, size_t count, struct gs_buf *out)
{
    GS_BUF_LOCAL(list, BLOCKS_BYTES_MAX);

    for (size_t i = 0; i < count; i++)
        tally_put_bytes(&list, texts[i]);
    tally_put_bytes(out, gs_buf_slice(&list));
}

static bool
take_text_list(struct gs_slice *rest, struct gs_slice *texts, size_t count)
{
    struct gs_slice list;

    if (!tally_take_bytes(rest, &list))
        return false;
    for (size_t i = 0; i < count; i++) {
        texts[i] = GS_SLICE("");
        if (list.len > 0 && !tally_take_bytes(&list, &texts[i]))
            return false;
    }
    return true;
}

void
messages_put_question(const struct journal_question *q, struct gs_buf *out)
{
    const uint64_t numbers[] = { q->topic, q->filter.first, q->filter.last, q->filter.by };

    put_number_list(numbers, GS_COUNT(numbers), out);
    put_text_list(q->filter.only, GS_COUNT(q->filter.only), out);
    tally_put_bytes(out, q->runs);
}

bool
messages_read_question(struct gs_slice bytes, struct journal_question *out)
{
    uint64_t n[4];

    if (!take_number_list(&bytes, n, GS_COUNT(n)) || n[0] >= JOURNAL_TOPICS || n[1] > n[2] ||
        n[2] > UINT16_MAX)
        return false;
    *out = (struct journal_question){ (enum journal_topic)n[0], { n[1], n[2], (unsigned)n[3] } };
    return take_text_list(&bytes, out->filter.only, GS_COUNT(out->filter.only)) &&
           tally_take_bytes(&bytes, &out->runs) && out->runs.len % RUN_DIGITS == 0 &&
           out->runs.len / RUN_DIGITS <= JOURNAL_CANDIDATES;
}

void
messages_put_extent(struct journal_extent e, struct gs_buf *out)
{
    put_number_list((uint64_t[]){ e.begins_ms, e.has_deleted, e.is_behind }, 3, out);
}

bool
messages_take_extent(struct gs_slice *rest, struct journal_extent *out)
{
    uint64_t n[3];

    if (!take_number_list(rest, n, GS_COUNT(n)))
        return false;
    *out = (struct journal_extent){ n[0], n[1] != 0, n[2] != 0 };
    return true;
}

void
messages_put_row(const struct call_row *row, struct gs_buf *out)
{
    put_text_list(row->texts, CALL_TEXTS, out);
    put_number_list(row->numbers, CALL_NUMBERS, out);
    put_number_list(row->n, TOTALS, out);
}

bool
messages_take_row(struct gs_slice *rest, struct call_row *out)
{
    return take_text_list(rest, out->texts, CALL_TEXTS) &&
           take_number_list(rest, out->numbers, CALL_NUMBERS) &&
           take_number_list(rest, out->n, TOTALS) && out->numbers[CALL_KIND] < CALL_KINDS;
}

void
messages_put_awaited(const struct background_call *call, struct gs_buf *out)
{
    const uint64_t numbers[] = { call->key >> 32, call->key & UINT32_MAX, call->wall_ms,
                                 call->row != NULL };

    put_number_list(numbers, GS_COUNT(numbers), out);
    tally_put_bytes(out, call->receipt);
    if (call->row)
        messages_put_row(call->row, out);
}

bool
messages_take_awaited(struct gs_slice *rest, struct background_call *call)
{
    uint64_t n[4];

    if (!take_number_list(rest, n, GS_COUNT(n)) || !tally_take_bytes(rest, &call->receipt))
        return false;
    call->key = n[0] << 32 | n[1];
    call->wall_ms = GS_MIN(n[2], UINT16_MAX * DAY_MS);
    call->row = n[3] ? call->row : NULL;
    return !call->row || messages_take_row(rest, call->row);
}
