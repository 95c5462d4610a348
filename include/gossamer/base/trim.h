/* trim.h - releases memory that was only needed during startup. */
#pragma once

/* Drop the resident pages of read-only segments, which are read again from the page cache when
 * used, and free memory at the top of the heap. OpenSSL alone leaves 2 MiB after creating one key.
 * Call once after startup. */
void gs_trim(void);
/* Return only the free pages of the heap to the system, after a burst. Any thread. */
void gs_trim_heap(void);
