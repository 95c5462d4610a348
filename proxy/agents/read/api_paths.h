/* api_paths.h - what the head of a request shows about a call to a provider of models: whether it
 * is for a model, and how it is billed. These pure functions look that up in apis.def. */
#pragma once

#include <gossamer/head.h>
#include <gossamer/snapshot.h>

enum api_id {
#define API(name, ...) API_##name,
#include "proxy/agents/read/apis.def"
    API_ANY, /* for a path that several APIs have */
};

struct api { /* an API line */
    enum api_id id;
    const char *provider, *marks, *signs, *error;
};

/* The kind of a PATH line. */
enum llm_path {
    LLM_PATH_OTHER, /* the node expects no tokens */
    LLM_PATH_MAYBE, /* models have this path, but so do other applications */
    /* A model call that is not always billed by tokens, so the node does not estimate
                 * its tokens. */
    LLM_PATH_NO_PROMPT,
    /* A model call, whose response may have a usage. But an ordinary service of the
                 * mesh may use the path for something else. */
    LLM_PATH_PROVIDER,
    /* A model call at any service, whose response should have a usage. */
    LLM_PATH_MODEL,
};

enum api_trait {
    API_WHOLE = 1 << 0,        /* the line matches only the whole path */
    API_ASKS_USAGE = 1 << 1,   /* a stream has a usage only with stream_options.include_usage */
    API_BACKGROUND = 1 << 2,   /* with "background": true, the response has no usage */
    API_NO_OUTPUT = 1 << 3,    /* the response is long, but has no output tokens */
    API_UPLOAD = 1 << 4,       /* the body is usually a file */
    API_ARRAY = 1 << 5,        /* a JSON response is a stream, with an item for each event */
    API_BASE64 = 1 << 6,       /* each event is wrapped in base64: see struct unframe_aws */
    API_MANAGES = 1 << 7,      /* it runs no model, so it needs none of an instance's slots */
    API_NAME = 1 << 8,         /* if "model" is empty or missing, "name" has the model */
    API_ONE_INSTANCE = 1 << 9, /* it depends on the files of one server, so it cannot be balanced */
    API_START = 1 << 10,       /* the line matches the start of the path instead of its end */
    API_COMMON = 1 << 11,      /* other vendors offer this path too, so any target may get it */
    API_ADDS_MODEL = 1 << 12,  /* after a success, the server has the model that it names */
    API_RENAMES = 1 << 13,     /* it makes a model from another one, which no policy can judge */
    API_PICTURES = 1 << 14,    /* the output is pictures, unless the usage says otherwise */
    API_UNNAMED = 1 << 15,     /* the response names no model */
};

struct api_path { /* a PATH line */
    struct gs_slice end;
    const char *operation; /* NULL if the request runs no model */
    enum api_id api;
    enum llm_path kind;
    unsigned billing, traits; /* an enum billing, and bits of enum api_trait */
};

/* The role of a WORDS line. */
enum api_role {
    /* Headers, in lower case. */
    API_KEY_HEADER,     /* has the API key */
    API_ACCOUNT_HEADER, /* selects the account with which a key is used */
    /* Of a response: the number of input tokens, if the body lacks it. */
    API_INPUT_HEADER,
    API_OUTPUT_HEADER,
    API_TIER_HEADER, /* of a request or a response: the service tier */

    /* Texts in JSON. */
    API_PROMPT_KEY, /* a request that begins with two such keys looks like a prompt */
    /* "key" or "object.key" of a request: its end user. The first one wins. */
    API_USER_KEY,
    /* A pattern for values of that key which change with each conversation. */
    API_NO_USER,
    /* A key of a request, in any spelling: the service tier that it asks for. */
    API_TIER_KEY,
    API_MODALITIES_KEY, /* likewise "key" or "object.key": the kinds of output that it asks for */
    API_OUTPUT_KEY,     /* a key of a request: its limit of output tokens */
    API_ANSWERS_KEY,    /* likewise: how many answers it asks for, each with that limit */
    API_SETTINGS_KEY,   /* an object in a request that may have those two keys */
    API_END_TYPE,       /* the "type" of the last event of a response */

    /* Paths. */
    /* A caller's list shows a model if a policy allows it on such a path. */
    API_USUAL_PATH,
    API_MODEL_PATH,    /* one segment with its slashes; the next one names the model */
    API_SOCKET_PATH,   /* a WebSocket on which each message names its model */
    API_REALTIME_PATH, /* a WebSocket whose query names the model */
    /* One segment without slashes, such as "files": a kind of object that a provider stores. */
    API_COLLECTION,

    /* Patterns, in which "*" stands for any text. */
    API_LIST_PATH,   /* a GET returns the list of models */
    API_STORED_PATH, /* names an object that only one target has */
    API_HOME_PATH,   /* a POST that goes to the first target, even if that is ejected */
    API_FILE_PATH,   /* the same, unless the path also names an object */
    /* A POST without a PATH line that is billed without a usage, or that hands out credentials. */
    API_UNCOUNTED_PATH,
    API_SDK_AGENT, /* the User-Agent of a vendor's SDK */
    API_ROLES,
};

struct api_words {
    size_t count;
    struct gs_slice items[32];
};

/* Returns the line of a path, which may include a query. For a path that is in no block, the line
 * has an empty `end`. */
const struct api_path *api_path_of(struct gs_slice path);
/* Returns the API for which the request is written. If nothing shows that, api_find() returns NULL,
 * and api_of() assumes OpenAI's. */
const struct api *api_find(const struct head *h);
const struct api *api_of(const struct head *h);
/* Returns a bit for each API that has this host, name or model among its signs. For an empty text,
 * those are the APIs without signs. */
enum api_sign { API_SIGN_TARGET, API_SIGN_MODEL };
uint32_t api_find_signs(struct gs_slice text, enum api_sign of);
const struct api_words *api_words(enum api_role role); /* those of all blocks, in their order */
bool api_has_word(enum api_role role, struct gs_slice text);
bool api_has_path(enum api_role role, struct gs_slice path); /* `path` may include a query */

enum api_storage {
    STORAGE_NONE,
    STORAGE_COLLECTION, /* the path is like /v1/files, so the request lists objects, or adds one */
    STORAGE_OBJECT,     /* it is like /v1/files/ID, or /v1/vector_stores/ID/files */
};
/* Is the request about something that a provider stores? Many ordinary APIs have paths such as
 * /files too. So those count only if is_provider is set, or if a vendor's SDK has sent the
 * request. */
enum api_storage api_storage_of(const struct head *h, bool is_provider);

/* Do the paths of this service mean what the table states? An ordinary service of the mesh may be
 * an agent or a gateway, whose paths can mean anything. */
static inline bool
api_holds_for(const struct service *s)
{
    return s->kind != SERVICE_MESH || s->has_models;
}

/* Is the request signed? Then the node must not change it, because the signature may cover any
 * header. */
bool llm_is_signed(const struct head *h);
bool llm_signs_encoding(const struct head *h); /* Does a signature cover Accept-Encoding? */

enum billing {
    /* The values below BILLING_COUNTED are those of enum uncounted: calls whose cost the node
     * cannot count, such as UNCOUNTED_BATCHES. A budget refuses those unless it allows them. */
    BILLING_COUNTED = UNCOUNTED_KINDS,
    BILLING_FREE,
    BILLING_SOCKET, /* opening it is free, and socket.h charges each response */
};
/* Returns an enum billing or an enum uncounted. It has no side effects. */
unsigned billing_of(const struct head *request);
/* Is the request a POST about whose path the table says nothing? Its response may have a usage. */
bool billing_is_unknown(const struct head *request);
/* Is this request exempt from the token budgets of the service `to`? An exempt request is charged
 * nothing, and passes even if the budgets are used up. */
bool billing_is_exempt(const struct head *request, const struct service *to);
/* Does the request cost nothing at the service `to`, like one that counts tokens? Then it reserves
 * nothing in a budget. */
bool billing_is_free(const struct head *request, const struct service *to);
/* Do all servers read this path alike? The path must have no query. */
bool billing_path_is_plain(struct gs_slice path);
/* Is the body an uploaded file? Then its size shows little about its cost. */
bool billing_is_upload(const struct head *request);
/* Does the body look like a prompt? It does if its first bytes have two different keys of one. */
bool llm_is_prompt(struct gs_slice body);
