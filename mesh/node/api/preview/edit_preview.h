/* edit_preview.h - tests a change of security policy against the calls that all nodes have seen in
 * the last day, and those that are open. It only warns, and never refuses a change. */
#pragma once

#include <stdbool.h>

struct edit;
struct edit_preview;
struct json_out;

/* Does the edit write or delete an object of security policy? */
bool edit_preview_is_wanted(const struct edit *e);
/* Starts the preview of an edit that has passed its checks. It sets e->preview, adds its warnings
 * to e->problems, and calls done(e, arg) from the loop within PREVIEW_MS, or PREVIEW_DRY_RUN_MS for
 * a dry run. If the edit leaves security policy as it is, done() is called before this returns. */
void edit_preview_start(struct edit *e, void (*done)(struct edit *e, void *arg), void *arg);
void edit_preview_free(struct edit_preview *p); /* accepts NULL */
/* Writes the member "preview" into the open object, unless p is NULL. */
void edit_preview_json(const struct edit_preview *p, struct json_out *j);
