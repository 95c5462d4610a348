/* cni.h - reads and edits the JSON of the CNI specification, versions 0.3.0 to 1.1.0. A *list* is
 * the file that names the plugins which the runtime runs for each pod. It belongs to another
 * program, so an edit keeps all bytes outside our entry. Pure. */
#pragma once

#include <gossamer/base/buf.h>

#define CNI_PLUGIN "gossamer-cni" /* the name of the program, and the type of its entry */
#define CNI_BYTES_MAX (1u << 20)

/* The JSON text of a member of an object. Empty: it has none, or is malformed. */
struct gs_slice cni_member(struct gs_slice object, const char *key);
/* The value of a member that is a string, without its quotes, or empty. Escapes are not decoded. */
struct gs_slice cni_string(struct gs_slice object, const char *key);
/* The value of a key in CNI_ARGS, such as "K8S_POD_UID=...;K8S_POD_NAME=...". Empty: none. */
struct gs_slice cni_argument(struct gs_slice arguments, const char *key);

/* Appends a copy of the list to *out, in which our former entries are removed and `entry` is the
 * last plugin. `entry` is a JSON object, or empty to add nothing. Returns GS_E_MALFORMED if `list`
 * is not a plugin list, and GS_E_UNSUPPORTED if its CNI version cannot chain plugins. */
gs_err cni_edit_list(struct gs_slice list, struct gs_slice entry, struct gs_buf *out,
                     struct gs_why *why) GS_MUST_CHECK;
/* Appends a list whose only plugin is the configuration of a .conf file. */
void cni_wrap(struct gs_slice configuration, struct gs_buf *out);
/* The JSON text of the list's plugin at this index. False: it has no more. */
bool cni_plugin_at(struct gs_slice list, size_t index, struct gs_slice *out);
