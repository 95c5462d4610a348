/* tokens.h - finds the model, the token usage and errors in the response of a language model while
 * it passes. It keeps only a few hundred bytes, and accepts any bytes in any pieces.
 *
 * It reads the keys that apis.def lists. The input is one JSON document, server-sent events
 * (WHATWG HTML 9.2), or a sequence of JSON documents (see tokens.is_list). */
#pragma once

#include <gossamer/base/json_lexer.h>
#include <gossamer/prices.h>
#include <gossamer/stats.h>

enum tokens_field {
    USAGE_PROMPT,
    USAGE_TOOL_PROMPT,
    USAGE_TOTAL,
    USAGE_INPUT,
    USAGE_OUTPUT,
    USAGE_CACHED,
    USAGE_CACHE_READ,
    USAGE_CACHE_WRITE,
    USAGE_FIELDS
};

/* What can make a call dearer, although a Pricing object has no rate for it. */
enum surcharge {
    SURCHARGE_REGION,   /* inference that is kept in one region */
    SURCHARGE_TOOLS,    /* a tool with a fee that is no enum price_extra */
    SURCHARGE_ADVISOR,  /* tokens of a second model */
    SURCHARGE_FALLBACK, /* tokens of a first model, which has declined */
    SURCHARGES
};

/* What the "type" of a message means on a WebSocket, where several responses follow each other. */
enum tokens_stage {
    STAGE_NONE,
    STAGE_CREATED,
    STAGE_ENDED,
    STAGE_ERROR,
    STAGE_AUDIO,  /* a caller of the Realtime API sends audio */
    STAGE_UPLOAD, /* a caller of the Responses API sends a piece of a later request's input */
    /* A caller of the Realtime API sends a message that is not audio and asks for no response, such
     * as a setting or an item of the history. */
    STAGE_OTHER_INPUT,
};

struct tokens {  /* initially all zero, except `events` or `is_list` */
    bool events; /* the input is an event stream */
    /* The input has one document for each event, either one after the other, as in Ollama's lines,
     * or as the items of an array, as Gemini sends them. */
    bool is_list;
    /* The enum tokens_stage of the last document that had a stage. It is set only with is_list. */
    uint8_t stage;
    uint8_t surcharges; /* a bit for each enum surcharge that the response has shown */
    bool has_model, has_usage;
    bool is_answered;             /* the last event had the final usage */
    bool has_end;                 /* an end marker or a finish reason has passed */
    bool is_first_count;          /* a later event must complete the usage, as with Anthropic */
    bool is_running_count;        /* the usage came with generated text, so more may follow */
    bool has_error;               /* the response, or one of its events, reports an error */
    char model[STAT_MODEL_BYTES]; /* STAT_OTHER if it is too long or not printable */
    uint64_t id;                  /* a hash of the response's id; 0: it has none */
    bool is_running;              /* the last "status" says that the response is not finished */
    bool is_foreground;           /* the response states that it does not run in the background */
    /* How many events or items of a list have ended, apart from pings and blank ones. */
    uint32_t messages;
    struct tokens_cache *cache; /* zeroed at first; may be NULL */
    /* Private to tokens.c. */
    uint32_t usage[USAGE_FIELDS];
    uint32_t hour_written;        /* the part of USAGE_CACHE_WRITE that stays cached for an hour */
    uint32_t extra[PRICE_KINDS];  /* the tokens that Anthropic bills beyond `usage` */
    uint32_t rated[PRICE_EXTRAS]; /* the cached tokens are still a part of the input here */
    struct tier_name tier;
    bool is_fast;
    /* While the start of a line is compared with "data:", this is the number of bytes that have
     * matched so far. Otherwise it is one of the LINE_ values in tokens.c. */
    uint8_t column;
    bool after_cr;
    bool has_details; /* input_tokens includes the cached ones, as in OpenAI's Responses */
    /* The number of documents with generated text that have ended during this call of
     * tokens_feed_step(). It is used only if is_list is set. */
    uint32_t texts;
    /* The lexer is in a JSON document that stands between events, without "data:". Gemini sends
     * errors that way. */
    bool is_bare;
    struct tokens_document {
        /* The token counts read so far. They take effect only when their JSON object is
         * complete. */
        uint32_t usage[USAGE_FIELDS];
        uint64_t depth, number;
        /* The tokens from Anthropic's "iterations": those of the current step, and the sum of the
         * steps that are billed extra. See leave_iteration(). */
        uint32_t step[PRICE_KINDS], extra[PRICE_KINDS];
        bool is_extra, is_for_hour;
        /* The current item of a list by modality: its count, and its enum price_extra for input,
         * plus 1, or else MODALITY_OTHER. */
        uint32_t amount;
        uint8_t modality;
        bool has_tools;
        uint16_t uses[PRICE_EXTRAS - EXTRA_FIRST_TOOL]; /* of the tools that the document lists */
        uint8_t scopes[6];                              /* the scope at each depth */
        struct json_lexer lexer;
        /* The key of the current value, and the one that the last string is if a colon follows. */
        uint8_t key, name;
        uint8_t len;     /* of `text`; after a string, only whether it was empty */
        uint8_t numbers; /* a bit for each field of `usage` that the document has */
        bool has_data, has_text, has_details;
        bool is_ping;
        bool has_choice; /* "choices" is not empty */
        /* The document has token counts in its root, outside any "usage", as Ollama sends them. */
        bool has_root_count;
        /* The usage is inside a "message", as in the first event of an Anthropic stream. */
        bool is_start;
        /* is_rpc means that the document is JSON-RPC, as in MCP. An error in such a document is the
         * result of a call, and does not count as an error of a model. */
        bool has_error, is_rpc;
    } doc;
    char text[STAT_MODEL_BYTES]; /* the beginning of a string that comes in pieces */
};

/* The events of a stream usually differ only in their text. So the reader keeps what is around the
 * text of an earlier event, each with the state after them, and skips them if they come again. */
struct tokens_cache {
    struct tokens_part {
        struct tokens_document doc;
        size_t len;
        char bytes[304];
    } before, after;
    bool has_effect; /* the part that is being read has a count, or has changed the tier */
};

/* Returns how many events with generated text have ended in these bytes. In a stream that names no
 * model, every event with data counts. */
size_t tokens_feed(struct tokens *t, struct gs_slice bytes);

struct tokens_step {
    size_t events; /* as from tokens_feed() */
    size_t used;   /* how many bytes were read */
    /* Where the last event begins, if that is incomplete or has only a usage; else `used`. */
    size_t event_at;
    bool is_only_usage; /* that event has a usage, but neither choices nor an error */
};
/* The same as tokens_feed(), but it stops after an event that has only a usage. */
struct tokens_step tokens_feed_step(struct tokens *t, struct gs_slice bytes);
/* Sets the counts, for example from headers. Counts in the body replace them. */
void tokens_assume(struct tokens *t, uint32_t input, uint32_t output);
/* Has the stream shown that it is complete, by an end marker, a finish reason or a final usage? */
bool tokens_has_ended(const struct tokens *t);
/* Does the usage have both input and output, or an input that equals its total? */
bool tokens_is_whole(const struct tokens *t);
/* Do the bytes so far end in the middle of an error? */
bool tokens_is_in_error(const struct tokens *t);
bool tokens_has_text(const struct tokens *t); /* generated text has begun in this document */
/* The tokens so far. kind is TOKENS_INPUT, TOKENS_OUTPUT or TOKENS_CACHED. The input includes
 * cached tokens, although Anthropic reports them separately. The output includes reasoning,
 * although some providers report that only in the total. */
uint64_t tokens_count(const struct tokens *t, enum stat_tokens kind);
struct billed_tokens tokens_billed(const struct tokens *t); /* split by the kind of price */
/* The tier at which the response is billed. Anthropic's fast mode counts as the tier "fast". */
struct tier_name tokens_tier(const struct tokens *t);
/* Sets that tier, for example from a header. One in the body replaces it. */
void tokens_assume_tier(struct tokens *t, struct gs_slice word);
