/* label.c - validates names and labels by the rules of Kubernetes, and looks up a label in a
 * list. */
#include <gossamer/base/label.h>

#include <gossamer/snapshot.h>

#define LABEL_MAX 63
#define SUBDOMAIN_MAX 253

/* Does s consist of lower-case letters, digits and '-', with no '-' at either end? */
static bool
is_part(struct gs_slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        char c = s.ptr[i];
        bool inner = i > 0 && i + 1 < s.len;
        bool is_digit_or_lower = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z');

        if (!is_digit_or_lower && !(inner && c == '-'))
            return false;
    }
    return s.len > 0;
}

bool
name_is_label(struct gs_slice s)
{
    return s.len <= LABEL_MAX && is_part(s);
}

bool
name_is_subdomain(struct gs_slice s)
{
    struct gs_slice rest = s;
    struct gs_slice part;

    if (s.len == 0 || s.len > SUBDOMAIN_MAX)
        return false;
    while (gs_slice_cut(&rest, '.', &part)) {
        if (!is_part(part))
            return false;
    }
    return true;
}

static bool
is_label_text(struct gs_slice s)
{
    if (s.len == 0 || s.len > LABEL_MAX || !gs_is_alnum(s.ptr[0]) || !gs_is_alnum(s.ptr[s.len - 1]))
        return false;
    return GS_ALL(i, s.len,
                  gs_is_alnum(s.ptr[i]) || s.ptr[i] == '-' || s.ptr[i] == '_' || s.ptr[i] == '.');
}

gs_err
label_check_key(struct gs_slice key, struct gs_why *why)
{
    ptrdiff_t slash = gs_slice_find(key, '/');

    if (slash >= 0 && !name_is_subdomain(gs_slice_head(key, (size_t)slash)))
        return gs_refuse(
            why, GS_E_INVALID,
            "label \"%.*s\" is not valid: the part before the slash is not a domain name",
            GS_SLICE_FMT(key));
    if (!is_label_text(gs_slice_from(key, (size_t)(slash + 1))))
        return gs_refuse(why, GS_E_INVALID,
                         "label \"%.*s\" is not valid: a name has 1 to %d letters, digits, '-', "
                         "'_' and '.', and begins and ends with a letter or digit",
                         GS_SLICE_FMT(key), LABEL_MAX);
    return GS_E_OK;
}

gs_err
label_check_value(struct gs_slice value, struct gs_why *why)
{
    if (value.len > 0 && !is_label_text(value))
        return gs_refuse(why, GS_E_INVALID,
                         "label value \"%.*s\" is not valid: it has at most %d letters, digits, "
                         "'-', '_' and '.', and begins and ends with a letter or digit",
                         GS_SLICE_FMT(value), LABEL_MAX);
    return GS_E_OK;
}

const struct gs_slice *
label_find(const struct label *labels, uint32_t count, struct gs_slice name)
{
    for (uint32_t i = 0; i < count; i++) {
        if (gs_slice_eq(labels[i].name, name))
            return &labels[i].value;
    }
    return NULL;
}

bool
label_is_among(const struct label *labels, uint32_t count, struct label wanted)
{
    const struct gs_slice *value = label_find(labels, count, wanted.name);

    return value && gs_slice_eq(*value, wanted.value);
}

struct gs_slice
label_version(const struct label *labels, uint32_t count)
{
    static const char *const names[] = { "version", "service.istio.io/canonical-revision",
                                         "app.kubernetes.io/version" };

    for (size_t k = 0; k < GS_COUNT(names); k++) {
        const struct gs_slice *value = label_find(labels, count, gs_slice_str(names[k]));

        if (value)
            return *value;
    }
    return GS_SLICE("");
}

uint64_t
endpoint_revision(const struct endpoint *e)
{
    uint64_t hash = e->hash;

    GS_EACH(const struct label, l, e->labels, e->label_count) {
        if (gs_slice_among(l->name, "pod-template-hash rollouts-pod-template-hash "
                                    "controller-revision-hash"))
            return gs_hash(l->value.ptr, l->value.len, 0) | REVISION_OF_TEMPLATE;
        hash = gs_hash(l->value.ptr, l->value.len, hash);
    }
    return hash & ~REVISION_OF_TEMPLATE;
}
