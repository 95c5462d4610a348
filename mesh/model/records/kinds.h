/* kinds.h - describes each kind of policy object, by the rows of kinds.def. */
#pragma once

#include "mesh/model/records/fields.h"

enum {
    KINDS = 0
#define KIND(...) +1
#include <gossamer/kinds.def>
};

enum kind_stage {
    /* These objects are activated first, because routes wait for the subsets that they name. */
    STAGE_SUBSETS,
    STAGE_MAIN,
    STAGE_OVERRIDES, /* the object changes a part of another object */
    STAGE_STORED,    /* the object cannot affect requests, so no snapshot is built for it */
};

struct kind {
    enum policy_kind kind;
    const char *name;
    /* The apiVersion (group and version) that is written in exported manifests, and suggested in
     * hints. */
    const char *api;
    const char *older[2];  /* other versions of the group that are accepted */
    const char *others[3]; /* plural, singular, short; lower case */
    enum field_type spec;  /* the message in fields.def that describes its spec */
    /* Validates what fields.def cannot express. */
    void (*check)(struct reader *r, const struct policy_object *o);
    /* The offset of the kind's host in struct policy_object, or 0 if the kind does not have exactly
     * one host. */
    size_t host_offset;
    enum kind_stage stage;
};

const struct kind *kind_get(enum policy_kind k);
const struct kind *kind_at(size_t i); /* i < KINDS, in the order of kinds.def */
const struct kind *kind_find(struct gs_slice group, struct gs_slice name); /* NULL: unknown */
bool kind_has_version(const struct kind *k, struct gs_slice version);
/* Returns the host of an object whose kind has exactly one, and otherwise NULL. */
const struct policy_text *kind_only_host(const struct policy_object *o);

#define KIND(id, number, name, api, older, oldest, plural, singular, short, spec, check, ...)      \
    void check(struct reader *r, const struct policy_object *o);
#include <gossamer/kinds.def>

/* Like policy_validate(), for one of several objects. See reader.regex_states. */
gs_err kind_validate(const struct policy_object *o, size_t *regex_states,
                     struct gs_problems *problems) GS_MUST_CHECK;
