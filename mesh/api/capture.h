/* capture.h - what `gossamer analyze` reports about capture. */
#pragma once

struct gs_problems;
struct node;

/* Adds a note for each host that cannot be in the hosts file. */
void capture_analyze(const struct node *n, struct gs_problems *problems);
