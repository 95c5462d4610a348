/* browser.h - opens a secret URL in the user's browser. */
#pragma once

#include <stdbool.h>

/* Any user can read the arguments of a process. So the browser gets the path of a private file,
 * which redirects to the URL. False: there is no browser, or it could not be started. */
bool browser_open(const char *url);
void browser_remove_file(void); /* may be called at any time, and twice */
