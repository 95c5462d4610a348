/* decisions.h - reports on authorization: it writes the metrics and the findings of `gossamer
 * check` about allowed and denied requests, and warns an operator who changes a security policy. */
#pragma once

struct check_lines;
struct edit;
struct gs_buf;
struct node;

void decisions_put_metrics(const struct node *n, struct gs_buf *out);
void decisions_put_checks(struct check_lines *l, const struct node *n);
/* Adds warnings to an edit whose security policy would not act as written in this mesh. */
void decisions_warn(struct edit *e);
