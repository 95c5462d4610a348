/* versions.h - previous versions of an object. */
#pragma once

#include "mesh/api/server.h"

struct node;

/* Handles the request if it is about previous versions. False: it is not. */
bool history_asked(struct node *n, struct admin_call *c, const struct admin_request *r);
