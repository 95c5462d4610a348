/* object_key.h - finds the policy object that a request names. Unless noted otherwise, a function
 * that returns false has sent an error response. */
#pragma once

#include "mesh/node/api/server.h"
#include "mesh/node/node.h"

/* Returns ns, or the node's own namespace if ns is "-". */
struct gs_slice object_in_namespace(const struct node *n, struct gs_slice ns);
bool object_kind(struct admin_call *c, struct gs_slice name, enum policy_kind *out);
/* Reads ?namespace=, which is the node's own if it is absent or "-". Returns false if the name is
 * not valid, but sends no response. */
bool object_namespace(const struct node *n, const struct admin_request *r, struct gs_slice *ns);
/* Parses KIND/NAMESPACE/NAME in r->rest. The object need not exist. */
bool object_key(const struct node *n, struct admin_call *c, const struct admin_request *r,
                struct model_key *key);
/* Responds with 404, and suggests a similar name. */
void object_missing(const struct node *n, struct admin_call *c, const struct model_key *key,
                    struct gs_arena *arena);
/* Calls object_key() and looks the object up. Sends 404 if it does not exist. The texts of the key
 * live as long as the request. */
bool object_find_or_refuse(struct node *n, struct admin_call *c, const struct admin_request *r,
                           struct model_key *key, struct model_object *out);
