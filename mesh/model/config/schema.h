/* schema.h - provides the keys of schema.def as a table, with one row for each key. */
#pragma once

#include "mesh/model/config/config.h"
#include "mesh/model/config/value.h"

enum schema_object {
    SCHEMA_CONFIG,
    SCHEMA_SERVICE,
    SCHEMA_INSTANCE,
    SCHEMA_EXTERNAL,
    SCHEMA_FORWARD,
};
#define SCHEMA_OBJECTS 5

struct schema_row {
    const char *path;
    enum schema_object object;
    size_t offset, bytes; /* of the value in the struct */
    struct value_type value;
    const char *fallback; /* the default; NULL: none; "@...": depends on the machine */
    bool restart;
    const char *help;
};

#define SCHEMA_PATH_MAX 64 /* bytes of a path, with NUL */
#define SCHEMA_KEYS_MAX 32 /* of one section */

extern const struct schema_row schema_rows[];
extern const size_t schema_count;

/* The row of a path such as "services[].port"; NULL: none. */
const struct schema_row *schema_find(const char *path);
/* Like schema_find(), but the row must exist. */
const struct schema_row *schema_get(const char *path);
size_t schema_index(const struct schema_row *row);
bool schema_is_required(const struct schema_row *row);
const char *schema_default_text(const struct schema_row *row); /* for people: "none", "1s" */
/* Is it a section, such as "gossip" or "services[]"? */
bool schema_is_section(const char *path);
/* Lists the keys directly below a section, or at the top level for "", and returns their number.
 * The pointers in `keys` point into `texts`. */
size_t schema_keys(const char *section, char texts[SCHEMA_KEYS_MAX][SCHEMA_PATH_MAX],
                   const char *keys[SCHEMA_KEYS_MAX]);
size_t schema_object_bytes(enum schema_object object);
/* Returns the kind of object that the items of a LIST row are. */
enum schema_object schema_items(const struct schema_row *row);
/* Is the row a list of objects, or inside one? Environment variables and flags cannot set those. */
bool schema_in_list(const struct schema_row *row);
/* "GOSSAMER_GOSSIP_BIND" for "gossip.bind". */
const char *schema_env_name(const struct schema_row *row, char out[SCHEMA_PATH_MAX + 16]);
