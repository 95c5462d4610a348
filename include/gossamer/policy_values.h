/* policy_values.h - the value types from which the structs of policy.h are built.
 * mesh/model/records/fields.def gives each field one of them. Besides its value, each has a
 * position in the manifest, so that an error message can point to it. */
#pragma once

#include <gossamer/base/slice.h>

#define POLICY_COLUMN_MASK 0x3fffffffu

/* The position of a value in its file, and what is known about the value. Line 0 means that it came
 * from a record. The struct is packed into 8 bytes, because one rule has more than 100 of them. */
struct policy_place {
    unsigned line, column : 30; /* for a missing field: the position of the map that lacks it */
    bool given : 1;             /* the value exists and has the right type */
    bool reported : 1;          /* an error was reported; do not report another one */
} __attribute__((aligned(8)));  /* so that the items of a dict need no padding */

struct policy_text {
    struct gs_slice text; /* NUL-terminated; empty if not given */
    struct policy_place place;
};

struct policy_int {
    struct policy_place place;
    uint32_t n;
};

struct policy_count { /* a whole number up to POLICY_COUNT_MAX */
    struct policy_place place;
    uint64_t n;
};

struct policy_port {
    struct policy_place place;
    uint16_t n; /* 0: not given */
};

struct policy_number {
    struct policy_place place;
    uint64_t millionths;
};

struct policy_bool {
    struct policy_place place;
    bool yes;
};

struct policy_time {
    struct policy_place place;
    uint64_t ms; /* 0: not given */
};

#define POLICY_LIST(type)                                                                          \
    struct {                                                                                       \
        struct policy_place place;                                                                 \
        type *items;                                                                               \
        size_t count;                                                                              \
    }

struct policy_pair { /* a label or annotation */
    struct gs_slice name;
    struct policy_place name_place;
    struct gs_slice value;
    struct policy_place place; /* the position of the value */
};

struct policy_labels { /* a POLICY_LIST that can be assigned as a whole */
    struct policy_place place;
    struct policy_pair *items;
    size_t count;
};

struct policy_named_int {
    struct gs_slice name;
    struct policy_place name_place;
    /* Generic code for maps expects the value right after a struct field_key (the name and its
     * place), so the value must be aligned like that struct. */
    _Alignas(8) struct policy_int value;
};

/* These make values that do not come from a file. An empty text and port 0 count as not given. */
static inline struct policy_text
policy_text(struct gs_slice text)
{
    return (struct policy_text){ text, { .given = text.len > 0 } };
}
static inline struct policy_int
policy_int(uint32_t n)
{
    return (struct policy_int){ { .given = true }, n };
}
static inline struct policy_port
policy_port(uint16_t n)
{
    return (struct policy_port){ { .given = n > 0 }, n };
}
