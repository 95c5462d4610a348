/* label.h - names and labels, as Kubernetes defines them. */
#pragma once

#include <gossamer/base/check.h>
#include <gossamer/base/err.h>
#include <gossamer/base/slice.h>

/* RFC 1123 label: 1 to 63 lower-case letters, digits and '-'; begins and ends with one of the first
 * two. */
bool name_is_label(struct gs_slice s);
/* Such parts, joined by dots: at most 253 bytes, with no limit for a single part. */
bool name_is_subdomain(struct gs_slice s);

/* [PREFIX/]NAME. PREFIX is a subdomain. NAME has 1 to 63 letters, digits, '-', '_' and '.', and
 * begins and ends with a letter or digit. */
gs_err label_check_key(struct gs_slice key, struct gs_why *why) GS_MUST_CHECK;
/* Empty, or like NAME. */
gs_err label_check_value(struct gs_slice value, struct gs_why *why) GS_MUST_CHECK;
