/* permits.h - what `authz suggest` is to allow at one service, such as "agent may call the tool
 * search", and how that is written as the rules of an AuthorizationPolicy. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/base/slice.h>

#define YAML_BYTES_MAX (16u << 20) /* of a whole suggestion */

enum shape {                /* of a rule */
             SHAPE_ALL,     /* connections and all requests */
             SHAPE_METHODS, /* the value is an HTTP method */
             SHAPE_SESSION, /* the same, but only for messages of MCP that name nothing */
             SHAPE_NAMED,   /* the value is an MCP method whose names are not recorded */
             SHAPE_TOOLS,   /* the value is a tool */
             SHAPE_START,   /* GET of the documents that a client reads when it starts */
};

struct permit {
    uint16_t port;
    struct gs_slice caller; /* a principal */
    enum shape shape;
    struct gs_slice value;
};

struct permits { /* an array of vec.h */
    struct permit *items;
    size_t count, cap;
};

/* Sorts the permits, and appends the field `rules` for them, unless there are none. */
void permits_put_rules(struct permits *permits, struct gs_buf *yaml);
