/* value.h - declares the types that configuration values can have, and how each is parsed and
 * printed. */
#pragma once

#include <gossamer/base/arena.h>
#include <gossamer/base/err.h>
#include <gossamer/base/tree.h>

/* type         C type                   in YAML */
enum value_kind {
    VALUE_STRING,    /* const char *     printable ASCII without blanks */
    VALUE_LABEL,     /* const char *     RFC 1123 label */
    VALUE_HOST,      /* const char *     RFC 1123 labels with dots */
    VALUE_DNS_NAME,  /* const char *     the same, but also with '_', as containers have it */
    VALUE_PATH,      /* const char *     absolute */
    VALUE_URLPATH,   /* const char *     /like/this */
    VALUE_BOOL,      /* bool             true, false */
    VALUE_UINT,      /* uint32_t         decimal; or its word, which means 0 */
    VALUE_DURATION,  /* uint64_t ms      500ms, 1s, 1m30s, 0.5s, 0 */
    VALUE_WORD,      /* uint32_t / enum  one of the words; its index is the value */
    VALUE_ADDRESS,   /* struct gs_addr   192.0.2.1:80, [2001:db8::1]:80, *:80 */
    VALUE_INSTANCE,  /* struct config_addr      an address, or a name such as billing:8080 */
    VALUE_RANGE,     /* struct config_range     10.0.0.0/8 */
    VALUE_ADDRESSES, /* struct config_addrs     list; from environment and flags: a,b */
    VALUE_NAMES,     /* struct config_names     list of labels or "*"; likewise */
    VALUE_USERS,     /* struct config_names     list of user names, uids or "*"; likewise */
    VALUE_TARGETS,   /* struct config_targets   list of SCHEME://HOST[:PORT] */
    VALUE_LABELS,    /* struct config_labels    map of strings */
    VALUE_MODELS,    /* const char *     auto, or a list; see serving.h */
    VALUE_STATUSES,  /* const char *     list of HTTP statuses; kept as "200 204" */
    VALUE_LIST,      /* items and count         a list of objects; see config_apply.c */
};

struct value_type {
    enum value_kind kind;
    const char *words; /* The words that the type accepts, as "a|b", or NULL if it has none. */
    uint64_t min, max;
};

/* Why a value was refused, and what to write instead. */
struct value_error {
    const char *code;
    struct gs_why why;
    struct gs_why hint; /* may be "" */
    size_t item;        /* of a list: index of the wrong item */
};

/* Parses one scalar. *out is written only on success. Not for lists and labels.
 * returns GS_E_OK, or GS_E_INVALID with *error */
gs_err value_parse(const struct value_type *type, struct gs_slice text, struct gs_arena *arena,
                   void *out, struct value_error *error) GS_MUST_CHECK;
/* Like value_parse(), for a list of addresses, names, targets, models or statuses. */
gs_err value_parse_list(const struct value_type *type, const struct gs_slice *texts, size_t count,
                        struct gs_arena *arena, void *out, struct value_error *error) GS_MUST_CHECK;
/* Checks a label as Kubernetes does. Plain scalars that YAML 1.1 reads as number, boolean or null
 * are refused, because kubectl would not read them as text. */
gs_err value_check_label(struct gs_slice name, const struct tree *value, struct value_error *error)
    GS_MUST_CHECK;
/* Is there a value? (Not a NULL text, an address without family, or an empty list.) */
bool value_present(const struct value_type *type, const void *value);
/* Prints the value as YAML, on one line. Not for lists of objects. */
void value_print(const struct value_type *type, const void *value, struct gs_buf *out);
/* Describes the allowed values for help texts: "error|warn|info|debug", "1 to 64 or auto". */
void value_describe(const struct value_type *type, struct gs_buf *out);
