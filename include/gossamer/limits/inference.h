/* inference.h - the limits of instances that declare `models` or `slots` (proxy/inference). */
#pragma once

/* ---- models ---- */
/* Bytes of all names of one instance's models. All instances of a service on a node share one
 * record of OBJECT_BYTES_MAX, so this leaves room for 15 instances with the longest list. */
#define SERVED_MODELS_BYTES_MAX 4096
