/* mcp_read.h - reads the method and the name, such as that of a tool, from the body of an MCP
 * request. If any known server might read other values from the same bytes, the request is reported
 * as *unreadable*. The functions have no side effects. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/head.h>
#include <gossamer/mcp_call.h>
#include <gossamer/limits/agents.h>

/* Validating a large body can take a second, which is too long for one turn of the loop. So it is
 * validated in steps beforehand, and its *outline* records where its large values end. A reader
 * that gets the outline skips those, and finds the same as without it. An outline may always be
 * NULL. */
#define OUTLINE_LEVELS 2 /* the readers look at the members of the body, and at their members */
struct mcp_outline {     /* to start, set `text` and `spans`, and leave the rest 0 */
    struct gs_slice text;
    struct gs_buf *spans[OUTLINE_LEVELS]; /* the large values of each level, in their order */
    uint32_t starts[OUTLINE_LEVELS];      /* the offsets of the values that are open, or 0 */
    uint32_t at, depth;
    enum outline_state {
        OUTLINE_VALUE,
        OUTLINE_ITEM,
        OUTLINE_KEY,
        OUTLINE_STRING,
        OUTLINE_AFTER,
        OUTLINE_DONE
    } state;
    char closers[MCP_DEPTH_MAX];
};
/* Validates about so many further bytes. Returns true once the outline is complete. */
bool mcp_read_outline(struct mcp_outline *o, size_t bytes);

/* Returns why this head makes the body unreadable as JSON, for example because it is compressed; or
 * NULL. */
const char *mcp_read_flaw(const struct head *h);
/* Returns how much of the body to wait for before mcp_read(): until the body has ended, or has more
 * than this many bytes. 0 means that the head is enough. */
size_t mcp_read_bytes(const struct head *h);
/* Reads the method and the name, such as that of a tool, from an MCP request. The result points
 * into the arena. `arena` may be NULL if mcp_read_bytes() returns 0 for this head. */
struct mcp_call mcp_read(const struct head *h, struct gs_slice body,
                         const struct mcp_outline *outline, struct gs_arena *arena);

/* One member of a JSON object, or one item of an array. To start, set only `rest`. */
struct mcp_part {
    struct gs_slice rest;       /* the text that is not read yet; at first the object or array */
    struct gs_slice key, value; /* as JSON. An item has no key */
    char closer;                /* '}' or ']' */
    bool is_broken; /* the text is invalid or cut off; the last value then has all that is left */
    /* Looking at a part costs much more than skipping its bytes. So if count_max is set, a text
     * with more parts, or with a key above PROMPT_KEY_BYTES_MAX, counts as broken. */
    uint32_t count, count_max;
    const struct mcp_outline *outline; /* of the document that `rest` is a part of, or NULL */
};
bool mcp_read_next(struct mcp_part *p); /* false: there are no more */
/* Decodes a valid JSON value as a method or a name. Returns NULL, or why it is unreadable. */
const char *mcp_read_name(struct gs_slice json, char out[static MCP_NAME_BYTES_MAX],
                          struct gs_slice *name);

/* Appends a description of the call to `text`, such as "; MCP tools/call search" or "; model NAME",
 * or the reason why the request is unreadable. c may be NULL. The query of a URI is left out,
 * because it may hold secrets. */
void mcp_read_describe(const struct mcp_call *c, char *text, size_t size);
