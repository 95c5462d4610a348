/* endpoints.h - the record that lists the instances of one service on one node, for all its ports.
 * The same checks are made before it is published and after it is received. */
#pragma once

#include <gossamer/model.h>

struct endpoints_instance {
    struct gs_addr addr;     /* as its own node connects to it */
    enum endpoint_tier tier; /* healthy, unhealthy, draining or pending */
    struct policy_pair *labels;
    size_t label_count;
    const struct external_instance *external;    /* never in a record: see catalog/external.c */
    const struct model_cluster_endpoint *listed; /* the same: see catalog/slices.c */
    uint32_t account; /* endpoints_account() of its service account; 0: not known */
    enum exclusion when_unhealthy;
};

struct endpoints { /* of one port */
    struct gs_slice protocol;
    struct endpoints_instance *instances; /* sorted by address */
    size_t count;
    uint16_t port;
    struct endpoints *next; /* a higher port of the same record; NULL: none */
};

#define ENDPOINTS_KEY_TEXT 336 /* namespace (63), name (253), port, two signs, NUL */

struct endpoints_key {
    struct gs_slice ns, name;
    uint16_t port;
};

int endpoints_key_compare(const struct endpoints_key *a, const struct endpoints_key *b);
gs_err endpoints_key_check(const struct endpoints_key *k, struct gs_why *why) GS_MUST_CHECK;
/* "NS/NAME:PORT" of a valid key. Returns out. */
const char *endpoints_key_text(const struct endpoints_key *k, char out[ENDPOINTS_KEY_TEXT]);
/* The reverse. The texts in *out are parts of `key`. */
gs_err endpoints_key_parse(struct gs_slice key, struct endpoints_key *out, struct gs_why *why)
    GS_MUST_CHECK;
/* The key of the service's record: "NS/NAME". Returns out. */
const char *endpoints_record_key(const struct endpoints_key *k, char out[ENDPOINTS_KEY_TEXT]);
/* The reverse; the port of *out is 0. */
gs_err endpoints_record_parse(struct gs_slice key, struct endpoints_key *out, struct gs_why *why)
    GS_MUST_CHECK;

uint32_t endpoints_account(struct gs_slice name); /* a hash, never 0; only for diagnosis */
bool endpoints_same_labels(const struct endpoints *a, const struct endpoints *b); /* in order */
/* Sorts instances by address and labels by name. */
void endpoints_sort(struct endpoints *e);
/* Checks e and the ports after it. GS_E_INVALID: no node of this version would publish it. */
gs_err endpoints_check(const struct endpoints *e, struct gs_why *why) GS_MUST_CHECK;
