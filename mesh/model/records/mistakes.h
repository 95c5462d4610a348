/* mistakes.h - finds values in a security policy that are valid, but can never match. A DENY with
 * such a value denies nothing. The functions return the reason and the remedy, or NULL. */
#pragma once

#include "mesh/model/records/security.h"

/* For any text that is compared with a part of a request. It finds what copying and pasting adds:
 * curly quotes, blanks around the text, and invisible characters. */
const char *mistakes_in_text(struct gs_slice text);
/* For one of the field's values, which security_value() has read into *v. `blocks` is true if a
 * match counts against the request, as in the `methods` of a DENY. */
const char *mistakes_in_value(const struct security_field *f, struct gs_slice text,
                              const struct authz_value *v, bool blocks);
/* For the name of a header, or the names of claims, in the key of a condition. */
const char *mistakes_in_key(const struct security_field *f);
