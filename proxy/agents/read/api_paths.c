/* api_paths.c - recognizes the APIs of model providers by the end of a request's path. One table
 * shows whether a path is a call to a model, and a second one how a call is billed. */
#include "proxy/agents/read/api_paths.h"

/* ---- calls to models ---- */

#define ROW(end, kind)                                                                             \
    {                                                                                              \
        { end, sizeof(end) - 1 }, kind                                                             \
    }

static const struct {
    struct gs_slice end;
    enum llm_path kind;
} paths[] = {
    ROW("/completions", LLM_PATH_MODEL),
    ROW("/embeddings", LLM_PATH_MODEL),
    ROW("/v1/messages", LLM_PATH_MODEL),
    ROW("/v1/responses", LLM_PATH_MODEL),
    ROW("/openai/responses", LLM_PATH_MODEL),
    ROW("/responses/compact", LLM_PATH_PROVIDER),
    ROW("/images/generations", LLM_PATH_PROVIDER),
    ROW("/images/edits", LLM_PATH_PROVIDER),
    ROW("/audio/speech", LLM_PATH_NO_PROMPT),
    ROW("/audio/transcriptions", LLM_PATH_NO_PROMPT),
    ROW("/audio/translations", LLM_PATH_NO_PROMPT),
    ROW("/v1/moderations", LLM_PATH_NO_PROMPT),
    ROW("/rerank", LLM_PATH_NO_PROMPT),
    ROW(":generateContent", LLM_PATH_PROVIDER), /* Gemini */
    ROW(":streamGenerateContent", LLM_PATH_PROVIDER),
    ROW(":embedContent", LLM_PATH_NO_PROMPT),
    ROW(":batchEmbedContents", LLM_PATH_NO_PROMPT),
    ROW("/count-tokens:rawPredict", LLM_PATH_OTHER),
    ROW(":rawPredict", LLM_PATH_PROVIDER), /* Vertex AI */
    ROW(":streamRawPredict", LLM_PATH_PROVIDER),
    ROW("/converse", LLM_PATH_PROVIDER), /* Bedrock */
    ROW("/converse-stream", LLM_PATH_PROVIDER),
    ROW(AWS_WRAPPED, LLM_PATH_PROVIDER),
    ROW("/invoke", LLM_PATH_MAYBE),
    ROW("/api/chat", LLM_PATH_MAYBE), /* Ollama */
    ROW("/api/generate", LLM_PATH_MAYBE),
    ROW("/api/embed", LLM_PATH_MAYBE),
    ROW("/messages", LLM_PATH_MAYBE),
    ROW("/responses", LLM_PATH_MAYBE),
};

enum llm_path
llm_path_of(struct gs_slice path)
{
    path = gs_slice_before(path, '?');
    /* A bare "/responses" is a model call too, because a target may have the "/v1" in its own
     * path. */
    if (gs_slice_eq(path, GS_SLICE("/responses")))
        return LLM_PATH_PROVIDER;
#pragma GCC unroll 32 /* so each row becomes a comparison with a constant */
    for (size_t i = 0; i < GS_COUNT(paths); i++) {
        struct gs_slice end = paths[i].end;

        if (path.len >= end.len && memcmp(path.ptr + path.len - end.len, end.ptr, end.len) == 0)
            return paths[i].kind;
    }
    return LLM_PATH_OTHER;
}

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
    return GS_ANY(
        i, h->count,
        gs_slice_among_nocase(h->fields[i].name, "authorization signature-input signature") &&
            gs_slice_contains(h->fields[i].value, "accept-encoding"));
}

/* ---- how a call is billed ---- */

/* How a POST is billed, by the end of its path. A path that is neither here nor in paths[] is
 * UNCOUNTED_OTHER. */
static const struct {
    const char *end;
    unsigned billing;
} billed_paths[] = {
    { "/count_tokens", BILLING_FREE },
    { "/count-tokens", BILLING_FREE },
    { "/count-tokens:rawPredict", BILLING_FREE },
    { "/input_tokens", BILLING_FREE },
    { ":countTokens", BILLING_FREE },
    { "/tokenize", BILLING_FREE },
    { "/detokenize", BILLING_FREE },
    { "/moderations", BILLING_FREE },
    { "/files", BILLING_FREE },
    { "/cancel", BILLING_FREE },
    { ":cancel", BILLING_FREE },
    { "/conversations", BILLING_FREE },
    { "/items", BILLING_FREE }, /* of a conversation */
    { "/traces/ingest", BILLING_FREE },
    { "/api/show", BILLING_FREE },
    { "/batches", UNCOUNTED_BATCHES },
    { ":batchGenerateContent", UNCOUNTED_BATCHES },
    { ":asyncBatchEmbedContent", UNCOUNTED_BATCHES },
    { "/audio/speech", UNCOUNTED_AUDIO },
    { "/audio/transcriptions", UNCOUNTED_AUDIO },
    { "/audio/translations", UNCOUNTED_AUDIO },
    /* OpenAI's /embeddings is not listed here, because its response has a token count. */
    { ":embedContent", UNCOUNTED_EMBEDDINGS },
    { ":batchEmbedContents", UNCOUNTED_EMBEDDINGS },
    { "/rerank", UNCOUNTED_EMBEDDINGS },
};

/* The paths of models' WebSockets. They are compared as a whole, because ordinary applications have
 * sockets whose paths end in the same way. */
#define SOCKET_PATHS                                                                               \
    "/v1/responses /v1/realtime /openai/v1/responses /openai/v1/realtime /openai/realtime "        \
    "/backend-api/codex/responses"

/* The path "/v1/batches;/files" ends like a free call, but a server may cut it at the semicolon. So
 * a path with such characters is not plain. The escapes of ':' and '/' are accepted, because SDKs
 * write them in the ids of Bedrock's models. */
bool
billing_path_is_plain(struct gs_slice path)
{
    for (size_t i = 0; i < path.len; i++) {
        struct gs_slice rest = gs_slice_from(path, i);

        if (path.ptr[i] == ';' || path.ptr[i] == '#' || path.ptr[i] == '\\' ||
            gs_slice_starts(rest, GS_SLICE("..")))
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
                       gs_slice_among(path, SOCKET_PATHS " /responses /realtime")
                   ? BILLING_SOCKET
                   : UNCOUNTED_OTHER;
    if (only_reads)
        return BILLING_FREE;
    if (!gs_slice_eq(h->method, GS_SLICE("POST")) || !billing_path_is_plain(path))
        return UNCOUNTED_OTHER;
    for (size_t i = 0; i < GS_COUNT(billed_paths); i++) {
        if (gs_slice_ends(path, gs_slice_str(billed_paths[i].end)))
            return billed_paths[i].billing;
    }
    return llm_path_of(path) == LLM_PATH_OTHER ? UNCOUNTED_OTHER : BILLING_COUNTED;
}

/* The paths of a provider show which calls are free. But a service in the mesh might be an agent or
 * a gateway, whose paths can mean anything. So for such a service, only the handshake of a
 * WebSocket on one of SOCKET_PATHS is exempt. */
bool
billing_is_exempt(const struct head *h, const struct service *to)
{
    struct gs_slice path = gs_slice_before(h->path, '?');

    if (to->kind != SERVICE_MESH)
        return !head_has_body(h) && billing_of(h) > BILLING_COUNTED;
    return h->upgrade.len > 0 && billing_of(h) == BILLING_SOCKET &&
           gs_slice_among(path, SOCKET_PATHS);
}

/* A multipart request is normally an upload. But a caller could declare a prompt as multipart, and
 * the server might read it as JSON anyway. So on the paths that take prompts, we ignore the content
 * type. The exception is /images/edits, where uploads are usual. */
bool
billing_is_upload(const struct head *h)
{
    return gs_slice_starts_nocase(head_value(h, GS_SLICE("content-type")),
                                  GS_SLICE("multipart/")) &&
           (billing_of(h) != BILLING_COUNTED ||
            gs_slice_ends(gs_slice_before(h->path, '?'), GS_SLICE("/images/edits")));
}
