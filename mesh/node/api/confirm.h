/* confirm.h - wakes the requests by which other nodes wait until this node uses a change that they
 * have written, such as a new version of a policy object. */
#pragma once

struct node;

/* Re-examines the requests in which other nodes wait for this node to use their changes. Call it
 * after pending changes of the model were published (a flush), or when the node's phase has
 * changed, for example because it stops. */
void confirm_answer(struct node *n);
