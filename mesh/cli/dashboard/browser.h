/* browser.h - opens a secret URL in the user's browser. */
#pragma once

#include <stdbool.h>

/* Opens the URL, which contains the token. Any user can read the arguments of a process, so the
 * browser gets only the path of a private file, which redirects to the URL. Returns false if there
 * is no browser, or it could not be started. */
bool browser_open(const char *url);
/* Removes the private file that browser_open() has written. It may be called at any time, and more
 * than once. */
void browser_remove_file(void);
