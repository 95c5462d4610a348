/* lexer.h - finds a few values in JSON while it passes, in pieces of any size and with fixed
 * memory. The user lists the paths that it wants, and the lexer skips everything else:
 *
 *     { ".result.status.state", STATE }      {"result": {"status": {"state": "failed"}}}
 *     { ".errors[].code", CODE }             {"errors": [{"code": 1}, {"code": 2}]}
 *
 * So text that only looks like a field, such as JSON inside an answer of a model, is never taken
 * for one. The input is one document after the other, or server-sent events (WHATWG HTML 9.2).
 *
 * It accepts any bytes and does not validate them. So it must not decide what a caller may do: a
 * server might read other values from invalid JSON. mcp_read.h is the strict reader for that. */
#pragma once

#include <gossamer/base/json_lexer.h>

/* Only this many bytes of a value are kept. So a text of exactly this length may have been cut. */
#define LEXER_TEXT_BYTES 96
#define LEXER_PATH_BYTES 48 /* the longest path that a table may have */
#define LEXER_DEPTH_MAX 6   /* the deepest path that a table may have */

struct lexer_field {
    struct gs_slice path; /* empty: the end of the table */
    uint8_t id;           /* from 1 to 254 */
};
#define LEXER_FIELD(path, id)                                                                      \
    {                                                                                              \
        { path, sizeof(path) - 1 }, id                                                             \
    }

enum lexer_kind {
    LEXER_BEGIN,  /* a document begins; the previous one may be incomplete */
    LEXER_OPEN,   /* the field is an object or an array */
    LEXER_STRING, /* the field is a string */
    LEXER_WORD,   /* the field is a number, true, false or null */
    LEXER_END,    /* the document has ended */
};

struct lexer_token { /* valid until the next call */
    enum lexer_kind kind;
    unsigned id;          /* of the field; 0 for LEXER_BEGIN and LEXER_END */
    struct gs_slice text; /* the beginning of a string or a word, with its escapes decoded */
    uint64_t hash;        /* of the whole text, never 0; not safe against chosen collisions */
    struct gs_slice raw;  /* the whole string as it was sent, if it came in one piece; else empty */
};

struct lexer {
    bool has_event_id; /* an event had an id, so the client can resume the stream */
    bool is_stream;    /* the input is LEXER_EVENTS */
    /* Private to lexer.c. */
    bool after_cr, expects_key;
    bool is_skipping; /* a container that leads to no field */
    uint8_t column, state, field;
    /* `depth` counts the open objects and arrays that lead to a field. `lists` has a bit for each
     * depth, which is set for an array. */
    uint8_t depth, lists;
    /* The length of the path at each depth; [0] is that of the root. */
    uint8_t ends[LEXER_DEPTH_MAX + 1];
    uint8_t path_len, len;
    uint16_t code; /* of a \u escape */
    struct json_lexer json;
    size_t data_bytes; /* so many of the next bytes are known to be in the same "data:" line */
    uint64_t hash;
    const struct lexer_field *fields;
    char path[LEXER_PATH_BYTES], text[LEXER_TEXT_BYTES];
};

enum lexer_input { LEXER_DOCUMENTS, LEXER_EVENTS };
/* root is the path of the whole document, usually "". For example, with the root ".result", a table
 * for {"result": {"id": 1}} also fits a protocol that sends only {"id": 1}. The table must outlive
 * the lexer. */
void lexer_init(struct lexer *l, const struct lexer_field *fields, const char *root,
                enum lexer_input input);
/* Returns the hash that the token of a string with this text would have. */
uint64_t lexer_hash(struct gs_slice text);
/* Consumes *bytes up to the end of the next token. Returns false if the bytes run out before a
 * token is complete. */
bool lexer_next(struct lexer *l, struct gs_slice *bytes, struct lexer_token *out);
