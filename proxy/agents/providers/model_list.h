/* model_list.h - joins the lists of models of several targets. Pure functions.
 *
 * OpenAI and Anthropic have the items under "data", and their names under "id". Gemini, Ollama and
 * Codex have them under "models", with a "name" or a "slug". llama.cpp has both. */
#pragma once

#include <gossamer/base/buf.h>
#include <gossamer/mcp_call.h>
#include <gossamer/snapshot.h>
#include <gossamer/limits/agents.h>

struct model_list {
    struct gs_slice json;
    const struct endpoint *target;
    bool adds_declared; /* the target is an instance, and the names in its `models` are added */
    bool is_continued;  /* the next list is the next page of this one */
};

/* Writes one document with the models that each target lists and serves, and with the names that
 * the targets map. The other members of the document are copied from the first list that has
 * further pages, or else from the first list. Returns how many lists were readable, without the
 * continued ones. If that is 0, `out` must not be used. */
size_t model_list_merge(const struct model_list *lists, size_t count, uint64_t seed,
                        struct gs_buf *out);

struct next_page {
    const char *parameter; /* of the query; NULL: this page is the last one */
    struct gs_slice value;
};
struct next_page model_list_next_page(struct gs_slice json);
/* Writes the path and the query that ask for that page, given those of an earlier one. */
void model_list_page_path(struct gs_slice path, struct next_page next, struct gs_buf *out);

enum list_content { LIST_OF_OTHERS, LIST_EMPTY, LIST_OF_MODELS };
/* An ordinary API may have lists under the same paths and keys. This tells them apart by members
 * that only servers of models write. It reads only the start of the document. */
enum list_content model_list_content(struct gs_slice json);

/* Would it take too long to compare this list with the models that are declared for its instance?
 * The work is the product of both lengths, and the instance's node chooses both. */
bool model_list_is_too_long(struct gs_slice json, const struct endpoint *target);

/* If this key of a document holds a list of models, returns the keys under which its items may have
 * their name, separated by spaces. Otherwise NULL. `key` includes its quotes. */
const char *model_list_name_keys(struct gs_slice key);
/* Returns the name of the model in one item of a list of models, in the form that a request would
 * use. `keys` is the result of model_list_name_keys(). The name points into `text`. */
struct named_model model_list_name(struct gs_slice item, const char *keys,
                                   char text[static MCP_NAME_BYTES_MAX]);
