/* version.c - compares the versions of gossip records, node ids and digests, and converts them to
 * text. Versions and ids can also be parsed from that text. */
#include <gossamer/base/version.h>

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

int
gs_version_cmp(const struct gs_version *a, const struct gs_version *b)
{
    int order = GS_CMP(a->generation, b->generation) ?: GS_CMP(a->hlc, b->hlc);

    return order ?: memcmp(a->writer.bytes, b->writer.bytes, GS_ID_BYTES);
}

bool
gs_id_eq(const struct gs_id *a, const struct gs_id *b)
{
    return memcmp(a->bytes, b->bytes, GS_ID_BYTES) == 0;
}

const char *
gs_digest_text(const struct gs_digest *d, char out[GS_DIGEST_TEXT])
{
    struct gs_id same;

    memcpy(same.bytes, d->bytes, sizeof(same.bytes));
    return gs_id_text(&same, out);
}

bool
gs_digest_eq(const struct gs_digest *a, const struct gs_digest *b)
{
    return memcmp(a->bytes, b->bytes, sizeof(a->bytes)) == 0;
}

bool
gs_digest_is_zero(const struct gs_digest *d)
{
    static const struct gs_digest zero;

    return gs_digest_eq(d, &zero);
}

const char *
gs_id_text(const struct gs_id *id, char out[GS_ID_TEXT])
{
    static const char hex[] = "0123456789abcdef";

    for (size_t i = 0; i < GS_ID_BYTES; i++) {
        out[2 * i] = hex[id->bytes[i] >> 4];
        out[2 * i + 1] = hex[id->bytes[i] & 15];
    }
    out[2 * GS_ID_BYTES] = '\0';
    return out;
}

const char *
gs_version_text(const struct gs_version *v, char out[GS_VERSION_TEXT])
{
    int len = snprintf(out, GS_VERSION_TEXT, "%" PRIu64 ".%016" PRIx64 ".%s", v->generation, v->hlc,
                       GS_ID_TEXT_OF(&v->writer));

    GS_ASSERT(len > 0 && len < GS_VERSION_TEXT);
    return out;
}

const char *
gs_version_short(const struct gs_version *v, char out[GS_VERSION_TEXT])
{
    size_t len = strlen(gs_version_text(v, out));

    (void)snprintf(out, GS_VERSION_TEXT, "%08" PRIx32, gs_crc32c(0, out, len));
    return out;
}

static int
hex_value(char c) /* only lower case, so that an id has one spelling */
{
    return c >= 'A' && c <= 'F' ? -1 : gs_hex_value(c);
}

gs_err
gs_id_parse(struct gs_id *id, struct gs_slice text)
{
    struct gs_id read;

    if (text.len != 2 * GS_ID_BYTES)
        return GS_E_MALFORMED;
    for (size_t i = 0; i < GS_ID_BYTES; i++) {
        int high = hex_value(text.ptr[2 * i]);
        int low = hex_value(text.ptr[2 * i + 1]);

        if (high < 0 || low < 0)
            return GS_E_MALFORMED;
        read.bytes[i] = (uint8_t)(high << 4 | low);
    }
    *id = read;
    return GS_E_OK;
}

static bool
parse_hlc(struct gs_slice text, uint64_t *out)
{
    uint64_t v = 0;

    if (text.len != 16)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        int digit = hex_value(text.ptr[i]);

        if (digit < 0)
            return false;
        v = v << 4 | (uint64_t)digit;
    }
    *out = v;
    return true;
}

gs_err
gs_version_parse(struct gs_version *v, struct gs_slice text)
{
    struct gs_slice rest = text;
    struct gs_slice generation, hlc;
    struct gs_version read;

    if (!gs_slice_cut(&rest, '.', &generation) || !gs_slice_cut(&rest, '.', &hlc) || !rest.ptr)
        return GS_E_MALFORMED;
    if (!gs_slice_to_u64(generation, &read.generation) || !parse_hlc(hlc, &read.hlc))
        return GS_E_MALFORMED;
    if (generation.len > 1 && generation.ptr[0] == '0')
        return GS_E_MALFORMED;
    if (gs_id_parse(&read.writer, rest) != GS_E_OK)
        return GS_E_MALFORMED;
    *v = read;
    return GS_E_OK;
}
