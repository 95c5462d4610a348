/* api_paths.c - looks up paths and words in apis.def, and decides how a request is billed. */
#include "proxy/agents/read/api_paths.h"

#include <gossamer/base/check.h>

/* ---- the table ---- */

static const struct api apis[] = {
#define API(name, ...) { API_##name, __VA_ARGS__ },
#include "proxy/agents/read/apis.def"
};

static const struct api_path paths[] = {
#define PATH(api, end, kind, billing, operation, traits)                                           \
    { { end, sizeof(end) - 1 }, operation, API_##api, LLM_PATH_##kind, billing, traits },
#include "proxy/agents/read/apis.def"
};

static struct api_words words[API_ROLES]; /* never changes once main() runs */

static void
add_words(struct api_words *to, struct gs_slice rest)
{
    while (gs_slice_cut(&rest, ' ', &to->items[to->count])) {
        to->count++;
        GS_ASSERT(to->count < GS_COUNT(to->items));
    }
}

__attribute__((constructor)) static void
collect_words(void)
{
#define WORDS(role, text) add_words(&words[API_##role], GS_SLICE(text));
#include "proxy/agents/read/apis.def"
}

const struct api_words *
api_words(enum api_role role)
{
    return &words[role];
}

bool
api_has_word(enum api_role role, struct gs_slice text)
{
    GS_VEC_EACH(const struct gs_slice, w, &words[role]) {
        if (text.len == w->len &&
            (role < API_PROMPT_KEY ? gs_slice_eq_nocase : gs_slice_eq)(text, *w))
            return true;
    }
    return false;
}

bool
api_has_path(enum api_role role, struct gs_slice path)
{
    GS_VEC_EACH(const struct gs_slice, w, &words[role]) {
        if (gs_slice_matches(gs_slice_before(path, '?'), *w))
            return true;
    }
    return false;
}

const struct api_path *
api_path_of(struct gs_slice path)
{
    static const struct api_path unknown = { .api = API_ANY, .billing = UNCOUNTED_OTHER };

    path = gs_slice_before(path, '?');
#pragma GCC unroll 256 /* so each row becomes a comparison with a constant */
    for (size_t i = 0; i < GS_COUNT(paths); i++) {
        struct gs_slice end = paths[i].end;
        bool fits = paths[i].traits & API_WHOLE ? path.len == end.len : path.len >= end.len;
        size_t at = paths[i].traits & API_START ? 0 : path.len - end.len;

        if (fits && memcmp(path.ptr + at, end.ptr, end.len) == 0)
            return &paths[i];
    }
    return &unknown;
}

const struct api *
api_find(const struct head *h)
{
    enum api_id id = api_path_of(h->path)->api;

    GS_EACH(const struct api, a, apis, GS_COUNT(apis)) {
        struct gs_slice rest = gs_slice_str(a->marks), mark;

        if (id == a->id)
            return a;
        while (id == API_ANY && gs_slice_cut(&rest, ' ', &mark) && mark.len > 0) {
            if (mark.ptr[0] == '/' ? gs_slice_matches(h->path, mark) : head_find(h, mark) != NULL)
                return a;
        }
    }
    return NULL;
}

const struct api *
api_of(const struct head *h)
{
    return api_find(h) ?: &apis[API_OPENAI];
}

uint32_t
api_find_signs(struct gs_slice text, enum api_sign of)
{
    uint32_t found = 0;

    _Static_assert(API_ANY <= 32, "each API needs a bit");
    GS_EACH(const struct api, a, apis, GS_COUNT(apis)) {
        for (struct gs_slice rest = gs_slice_str(a->signs), sign; gs_slice_cut(&rest, ' ', &sign);)
            found |= (uint32_t)(gs_slice_ends(sign, GS_SLICE("*")) == (of == API_SIGN_MODEL) &&
                                serving_matches(text, sign))
                     << a->id;
    }
    return found;
}

enum api_storage
api_storage_of(const struct head *h, bool is_provider)
{
    struct gs_slice rest = gs_slice_before(h->path, '?'), segment;
    enum api_storage found = STORAGE_NONE;

    if (api_has_path(API_STORED_PATH, h->path))
        return STORAGE_OBJECT;
    if (!is_provider && !api_has_path(API_SDK_AGENT, head_value(h, GS_SLICE("user-agent"))))
        return STORAGE_NONE;
    if (api_path_of(h->path)->kind >= LLM_PATH_NO_PROMPT) /* such as Azure's /deployments/NAME/ */
        return STORAGE_NONE;
    while (found != STORAGE_OBJECT && gs_slice_cut(&rest, '/', &segment)) {
        if (api_has_word(API_COLLECTION, segment))
            found = STORAGE_COLLECTION;
        else if (found == STORAGE_COLLECTION && segment.len > 0)
            found = STORAGE_OBJECT;
    }
    return found;
}

#define PROMPT_BYTES 256

/* "model" is not required, because SDKs may put it last. */
bool
llm_is_prompt(struct gs_slice body)
{
    struct gs_slice rest = gs_slice_head(body, body.len < PROMPT_BYTES ? body.len : PROMPT_BYTES);
    struct gs_slice text, first = GS_SLICE_NONE;

    while (gs_slice_cut(&rest, '"', &text)) {
        if (rest.len == 0 || rest.ptr[0] != ':' || !api_has_word(API_PROMPT_KEY, text))
            continue;
        if (first.ptr && !gs_slice_eq(first, text))
            return true;
        first = text;
    }
    return false;
}

/* ---- signatures ---- */

bool
llm_is_signed(const struct head *h)
{
    return gs_slice_starts_nocase(head_value(h, GS_SLICE("authorization")), GS_SLICE("AWS4-")) ||
           head_find(h, GS_SLICE("signature"));
}

/* Amazon lists the signed headers in Authorization, RFC 9421 in Signature-Input, and the drafts of
 * that RFC in Signature. All write their names in lower case. */
bool
llm_signs_encoding(const struct head *h)
{
    GS_EACH(const struct field, f, h->fields, h->count) {
        if (gs_slice_among_nocase(f->name, "authorization signature-input signature") &&
            gs_slice_contains(f->value, "accept-encoding"))
            return true;
    }
    return false;
}

/* ---- how a call is billed ---- */

/* The path "/v1/batches;/files" ends like a free call, but a server may cut it at the semicolon. So
 * a path with such characters is not plain. The escapes of ':' and '/' are accepted, because SDKs
 * write them in the ids of Bedrock's models. */
bool
billing_path_is_plain(struct gs_slice path)
{
    for (size_t i = 0; i < path.len; i++) {
        struct gs_slice rest = gs_slice_from(path, i);

        if (path.ptr[i] == ';' || path.ptr[i] == '#' || path.ptr[i] == '\\')
            return false;
        if (path.ptr[i] == '.' && gs_slice_starts(rest, GS_SLICE("..")))
            return false;
        if (path.ptr[i] == '%' && !gs_slice_starts_nocase(rest, GS_SLICE("%3a")) &&
            !gs_slice_starts_nocase(rest, GS_SLICE("%2f")))
            return false;
    }
    return true;
}

static bool
overrides_method(const struct head *h)
{
    return head_find(h, GS_SLICE("x-http-method-override")) ||
           head_find(h, GS_SLICE("x-http-method")) || head_find(h, GS_SLICE("x-method-override"));
}

unsigned
billing_of(const struct head *h)
{
    struct gs_slice path = gs_slice_before(h->path, '?');
    bool only_reads = gs_slice_among(h->method, "GET HEAD OPTIONS DELETE") && !head_has_body(h);

    if (h->is_grpc || h->is_connect || overrides_method(h))
        return UNCOUNTED_OTHER;
    if (h->upgrade.len > 0)
        return only_reads && gs_slice_eq_nocase(h->upgrade, GS_SLICE("websocket")) &&
                       (api_has_path(API_SOCKET_PATH, path) ||
                        api_has_path(API_REALTIME_PATH, path))
                   ? BILLING_SOCKET
                   : UNCOUNTED_OTHER;
    if (only_reads)
        return BILLING_FREE;
    if (!gs_slice_eq(h->method, GS_SLICE("POST")) || !billing_path_is_plain(path))
        return UNCOUNTED_OTHER;
    return api_path_of(path)->billing;
}

/* A lenient server may take "/v1/batches/" for a path that the table has, so only a path in the
 * usual form counts as unknown. */
bool
billing_is_unknown(const struct head *h)
{
    struct gs_slice path = gs_slice_before(h->path, '?');
    bool is_post = gs_slice_eq(h->method, GS_SLICE("POST")) && !overrides_method(h) &&
                   !h->is_grpc && h->upgrade.len == 0;
    bool is_usual = billing_path_is_plain(path) && !gs_slice_ends(path, GS_SLICE("/")) &&
                    !gs_slice_contains(path, "//") && gs_slice_find(path, '%') < 0;

    return is_post && is_usual && api_path_of(path)->end.len == 0 &&
           !api_has_path(API_UNCOUNTED_PATH, path) && api_storage_of(h, true) == STORAGE_NONE;
}

/* The paths of a provider or a model server show which calls are free. But another service might be
 * an agent or a gateway, whose paths can mean anything. So for such a service, only the handshake
 * of a model's WebSocket is exempt. Its path needs a prefix such as /v1, because ordinary
 * applications have sockets at /realtime. */
bool
billing_is_exempt(const struct head *h, const struct service *to)
{
    struct gs_slice path = gs_slice_before(h->path, '?');

    if (to->kind != SERVICE_MESH || billing_is_free(h, to))
        return !head_has_body(h) && billing_of(h) > BILLING_COUNTED;
    return h->upgrade.len > 0 && billing_of(h) == BILLING_SOCKET && gs_slice_rfind(path, '/') > 0;
}

bool
billing_is_free(const struct head *h, const struct service *to)
{
    return api_holds_for(to) && billing_of(h) == BILLING_FREE;
}

/* A multipart request is normally an upload. But a caller could declare a prompt as multipart, and
 * the server might read it as JSON anyway. So on the paths that take prompts, we ignore the content
 * type. The exception is /images/edits, where uploads are usual. */
bool
billing_is_upload(const struct head *h)
{
    return gs_slice_starts_nocase(head_value(h, GS_SLICE("content-type")),
                                  GS_SLICE("multipart/")) &&
           (billing_of(h) != BILLING_COUNTED || (api_path_of(h->path)->traits & API_UPLOAD));
}
