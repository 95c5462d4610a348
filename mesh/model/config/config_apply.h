/* config_apply.h - declares what the files of this folder share to store values in the structs of
 * config.h, and to visit and check them. An "object" is one of these structs, and a "row" is one
 * key of schema.def. */
#pragma once

#include "mesh/model/config/schema.h"

/* The size of a field's name, such as "services[1023].instances[255].labels.NAME". A long NAME may
 * be cut off. */
#define CONFIG_FIELD_MAX 192

struct config_apply {
    struct gs_arena *arena; /* of the config */
    struct gs_problems *problems;
    bool reload;      /* a running node is reloading; copied from config_opts.reload */
    bool starts;      /* likewise */
    const char *file; /* the one that is being read */
    /* The defaults that schema.def calls @hostname, @state and @socket. NULL: unknown. */
    const char *hostname;
    const char *state;
    const char *socket;
};

struct config_origin *config_origin_of(const void *object, const struct schema_row *row);
/* Was the value set explicitly, instead of coming from the default? */
bool config_is_given(const void *object, const struct schema_row *row);
void *config_member(void *object, const struct schema_row *row);
const void *config_member_const(const void *object, const struct schema_row *row);

/* Sets the defaults of a new object. */
void config_apply_defaults(const struct config_apply *a, enum schema_object kind, void *object);
/* Stores the valid values of a document, and reports the others. */
void config_apply_tree(const struct config_apply *a, struct config *c, const struct tree *root);
/* Stores a value from the environment or a flag. The row is not in a list. */
void config_apply_text(const struct config_apply *a, struct config *c, const struct schema_row *row,
                       const struct config_origin *origin, struct gs_slice text);

/* config.c: sets the defaults that depend on other values. */
void config_derive_defaults(struct config *c);

/* config_headers.c: reads t->headers_file. `path` is the YAML node of that setting. Errors are
 * reported at its line and column. */
void config_read_headers(const struct config_apply *a, const char *field, const struct tree *path,
                         struct config_target *t);

/* config_rules.c: checks that involve several values. Skips objects whose values were refused
 * before. */
void config_rules_check(const struct config *c, struct gs_problems *problems);
void config_rules_check_services(const struct config *c, struct gs_problems *problems);

/* config_walk.c: visits every value, in the order of the schema. A LIST row is visited before its
 * items. `field` is the value's full name, such as "services[0].instances[1].address". */
typedef void (*config_walk_fn)(const struct schema_row *row, const void *object, const char *field,
                               void *arg);
void config_walk(const struct config *c, config_walk_fn visit, void *arg);

/* config_tracing.c: uses the OTEL_* variables for the settings that `tracing` does not give. */
void config_tracing_derive(struct config *c, char *const *env, struct gs_problems *problems);
/* Returns a percent-decoded copy that ends with a NUL, or nothing if it has a control character. */
struct gs_slice config_url_decode(struct gs_slice s, struct gs_arena *arena);
/* config_corporate.c: reads https_proxy, http_proxy and no_proxy. */
void config_corporate_derive(struct config *c, char *const *env, struct gs_problems *problems);
