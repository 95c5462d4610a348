/* cost_run.h - the part of `gossamer why` that shows a run. */
#pragma once

#include "mesh/cli/ask.h"

/* Returns the run with this id, or NULL if no journal has it. It prints nothing. */
struct tree *command_run_fetch(struct ask *a, const char *id);
void command_run_print(struct ask *a, const struct tree *run);
/* Adds the run to the last response as its member "run", for ask_print_json(). */
void command_run_attach(struct ask *a, struct tree *run);
/* Prints to standard error where the journal of a response begins. */
void command_run_print_extent(struct ask *a, const struct tree *root);
