/* source.h - where a node gets certificates that something else issues. Control thread. */
#pragma once

#include <gossamer/credentials.h>
#include <gossamer/base/loop.h>

struct config;

struct source_options {
    struct gs_loop *loop;
    const struct config *config;
    /* Borrows c. False: it cannot be used now; why has the reason. */
    bool (*received)(void *arg, struct credentials *c, struct gs_why *why);
    void (*failed)(void *arg, const char *why); /* the source tries again by itself */
    void *arg;
    /* Borrows c, which differs from the last one only in the SVIDs of pods. */
    void (*pods_changed)(void *arg, struct credentials *c);
};

struct source {
    struct source_options o;
    void (*close)(
        struct source *s);  /* no callbacks follow; gs_free() it after the loop has ended */
    struct delegated *pods; /* NULL: identity.admin_socket is not set, or the source is closed */
};

/* Reads the files before it returns, and then watches them. GS_E_INVALID: they cannot be used. */
gs_err files_start(const struct source_options *o, struct source **out, struct gs_why *why)
    GS_MUST_CHECK;
gs_err files_validate(const struct config *c, struct gs_why *why) GS_MUST_CHECK; /* only reads */
/* Follows the SPIFFE Workload API. GS_E_INVALID: its address is missing or malformed. */
gs_err spiffe_start(const struct source_options *o, struct source **out, struct gs_why *why)
    GS_MUST_CHECK;
/* Decodes an X509SVIDResponse. The other arguments and the result are those of
 * credentials_parse(). */
gs_err spiffe_decode(struct gs_slice message, const char *domain, const char *node,
                     struct credentials **out, struct gs_why *why) GS_MUST_CHECK;
