/* agents.h - the limits of calls to models, tools and agents. */
#pragma once

/* ---- reading bodies that a node holds ---- */
/* Bytes of held bodies, such as prompts, that a worker reads before it serves its other connections
 * again. Further bodies wait for their turn, and a larger one takes several turns. */
#define TURN_HELD_BYTES (256 * 1024)
/* Members at the top level of a prompt's JSON, or of an MCP request and its params. A request with
 * more counts as unreadable. */
#define PROMPT_MEMBERS_MAX 1024
#define PROMPT_KEY_BYTES_MAX 256 /* the key of such a member; a longer one is unreadable too */

/* ---- lists of models ---- */
/* To answer a request for the list of models, a node asks every target of the service for its list,
 * and waits this long. Lists that come later are left out. */
#define MODEL_LIST_WAIT_MS 5000
#define MODEL_LISTS_MAX 64 /* targets, or instances with different models, that are asked */
#define MODEL_LIST_BYTES_MAX (4u << 20) /* bytes of one target's list; a longer list is left out */

/* ---- asking a model for its usage ---- */
/* A node asks a model to report the tokens of a stream by adding include_usage to the request. Up
 * to this size, it sets memory aside for a prompt that it may have to send again: to another
 * target, or without that field. If a budget counts the call's tokens, the limit is 32 MiB. */
#define PROMPT_BYTES_MAX (4u << 20)
/* Of a prompt that streams through, the node keeps so much in case its connection is stale. */
#define PROMPT_RESEND_BYTES (1u << 20)
/* In such a prompt, the node reads only the members up to this size, such as the model and the
 * user. */
#define PROMPT_MEMBER_BYTES 4096
#define PROMPT_SMALL_BYTES_MAX (64 * 1024) /* all those members together */
/* If a model rejects a request because of include_usage, the node leaves that field out for this
 * long. */
#define PROMPT_REJECTED_MS 600000
/* If the node has added include_usage itself, it removes the event with the usage from the stream
 * that the caller gets. This is the longest event that it can remove. */
#define USAGE_EVENT_BYTES_MAX 4096

/* ---- rules and limits by MCP tool ---- */
/* Bytes of a request body that the node reads to find the MCP method and name. A larger body counts
 * as unreadable (mcp_call.h). */
#define MCP_BODY_BYTES_MAX (4u << 20)
#define MCP_NAME_BYTES_MAX 2048 /* a method, a name or a URI; a longer one is unreadable */
#define MCP_DEPTH_MAX 200       /* levels of nesting in a request; a deeper one is unreadable */
/* Bytes of a request's JSON-RPC id. A node normally refuses an MCP request with a JSON-RPC error
 * that repeats the id and has the status 200. If the id is longer, the refusal is a plain HTTP
 * error. */
#define MCP_ID_BYTES_MAX 128
/* How long the node waits for the whole body of a request that it must read. After that, the
 * request gets 408. */
#define MCP_HOLD_MS 300000
/* A node removes the items that the caller may not use from a list in a response, such as a list of
 * tools. This is the largest list that it can filter; it replaces a larger one with an error. */
#define MCP_LIST_BYTES_MAX (4u << 20)
#define MCP_LIST_ITEMS_MAX 10000 /* items of a filtered list; each needs a policy decision */
/* Limits the work of filtering a list. The policy decision for each item reads the request's head,
 * so the work is about the number of items times the size of that head. */
#define MCP_LIST_WORK_BYTES (32u << 20)
/* Bytes of the OAuth scopes that a WWW-Authenticate challenge asks for. Scopes that do not fit are
 * left out, so the client has to obtain them in several steps. */
#define LOGIN_SCOPES_BYTES_MAX 2048

/* ---- tasks and conversations of agents ---- */
#define HANDLES_MAX 65536 /* tasks and conversations whose instance a node remembers */
/* If a node does not know which instance has a task, it asks the instances in turn. It may ask this
 * many for free; each further one is charged to the retry budget. */
#define SEARCH_FREE 8
#define SEARCH_MAX 32 /* the most instances that are asked for one task */
/* A task that no request has named for this long counts as abandoned, so `deregister` does not wait
 * for it. */
#define TASK_IDLE_MS 45000
/* A task counts as load of its instance for one to two times this long after it was last seen to
 * run. With a longer time, tasks that have ended unseen would send all new ones to a new
 * instance. */
#define TASK_LOAD_MS 10000
