/* mcp_list.h - removes the tools, prompts and resources that a caller may not use from a message of
 * an MCP server. Pure functions. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/mcp_call.h>

struct mcp_list { /* to start, set only `allows`, `out` and `of_models` */
    /* Decides about one item of the list: c is the call that would use it. It may set `flaw`, which
     * stops the filtering. */
    bool (*allows)(struct mcp_list *l, const struct mcp_call *c);
    struct gs_buf *out; /* gets the new message, if it has a list and no flaw */
    bool of_models; /* The message is a list of models (model_list.h), and not a message of MCP. */
    bool is_found;  /* the message has a list, or may have one where it is cut off */
    const char *flaw;   /* why it cannot be filtered; NULL: it can */
    struct gs_slice id; /* of the message, as JSON; empty: none was found */
    size_t items, hidden;
    const char *copied; /* private: `out` has the message up to here */
};

bool mcp_list_is_method(struct gs_slice method); /* such as tools/list */
/* Filters one message into l->out. A message that is cut off gets a `flaw`, but `is_found` and `id`
 * are still set from the part that is there. */
void mcp_list_filter(struct mcp_list *l, struct gs_slice message);
