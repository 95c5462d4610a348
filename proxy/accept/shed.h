/* shed.h - closes connections when a worker holds more memory than the limit allows. */
#pragma once

struct worker;

/* Starts the overload manager, and with it the shedding. overload_stop() ends both. */
void shed_start(struct worker *w);
/* Frees the memory that is only kept for reuse. Call it between two events. */
void shed_spare(struct worker *w);
