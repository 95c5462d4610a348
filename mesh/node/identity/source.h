/* source.h - is the interface of the sources from which a node gets certificates that are issued
 * outside the mesh: files, or the SPIFFE Workload API. Control thread. */
#pragma once

#include <gossamer/credentials.h>
#include <gossamer/base/loop.h>

struct config;

struct source_options {
    struct gs_loop *loop;
    const struct config *config;
    /* Called with new certificates, which are borrowed. Returns false if they cannot be used now;
     * why then has the reason. */
    bool (*received)(void *arg, struct credentials *c, struct gs_why *why);
    void (*failed)(void *arg, const char *why); /* the source tries again by itself */
    void *arg;
    /* Called with certificates that differ from the last ones only in the SVIDs of pods. They are
     * borrowed. */
    void (*pods_changed)(void *arg, struct credentials *c);
};

struct source {
    struct source_options o;
    /* Stops the source; no callbacks follow. Free it with gs_free() after the loop has ended. */
    void (*close)(struct source *s);
    struct delegated *pods; /* NULL: identity.admin_socket is not set, or the source is closed */
};

/* Reads the files before it returns, and then watches them. GS_E_INVALID: they cannot be used. */
gs_err files_start(const struct source_options *o, struct source **out, struct gs_why *why)
    GS_MUST_CHECK;
/* Reads and validates the files once, without starting a source. */
gs_err files_validate(const struct config *c, struct gs_why *why) GS_MUST_CHECK;
/* Follows the SPIFFE Workload API. GS_E_INVALID: its address is missing or malformed. */
gs_err spiffe_start(const struct source_options *o, struct source **out, struct gs_why *why)
    GS_MUST_CHECK;
/* Decodes the certificates in an X509SVIDResponse. `domain` is the trust domain, or NULL for that
 * of the first SVID. `node` is this node's name, which selects the SVID that the node uses for
 * itself. The result is as for credentials_parse(). */
gs_err spiffe_decode(struct gs_slice message, const char *domain, const char *node,
                     struct credentials **out, struct gs_why *why) GS_MUST_CHECK;
