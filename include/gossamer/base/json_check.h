/* json_check.h - validates one JSON value (RFC 8259) while it passes, in pieces of any size. */
#pragma once

#include <gossamer/base/json_lexer.h>
#include <gossamer/limits/agents.h>

enum json_verdict { JSON_INCOMPLETE, JSON_COMPLETE, JSON_MALFORMED, JSON_TOO_DEEP };

struct json_check {
    enum json_verdict verdict;
    uint32_t depth; /* the open objects and arrays */
    bool is_key;    /* the last token is a key, or a piece of one */
    /* Private to json_check.c. */
    uint32_t depth_max;
    struct json_lexer lexer;
    uint8_t allowed;     /* a bit for each enum json_kind that may come next */
    uint8_t number;      /* how far the number in progress has come */
    const char *literal; /* the rest of the true, false or null in progress; or NULL */
    char closers[MCP_DEPTH_MAX];
};

void json_check_init(struct json_check *c, uint32_t depth_max); /* at most MCP_DEPTH_MAX */
/* Like json_lexer_next(). It also returns false once there is a verdict, so no token is invalid as
 * far as it has come. A number that is the whole value is complete only when a byte follows it. */
bool json_check_next(struct json_check *c, struct gs_slice *bytes, struct json_token *out);
/* Consumes *bytes until they run out or there is a verdict. */
enum json_verdict json_check_feed(struct json_check *c, struct gs_slice *bytes);
