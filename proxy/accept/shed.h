/* shed.h - closes connections when a worker holds more memory than its budget allows. */
#pragma once

struct worker;

void shed_start(struct worker *w); /* starts the budget; budget_stop() ends both */
void shed_spare(struct worker *w); /* frees what is only kept for reuse; between two events */
