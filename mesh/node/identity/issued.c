/* issued.c - handles certificates that are issued outside the mesh (identity.mode files or spiffe).
 * It starts their source, and passes each new certificate on, unless that would replace a valid one
 * with an invalid one. It also warns before they expire. */
#include <gossamer/base/clock.h>

#include "mesh/model/config/config.h"
#include "mesh/node/identity/identity.h"
#include "mesh/node/identity/source.h"
#include "mesh/node/peers/peers.h"
#include "mesh/node/history/journal.h"

#define WARN_MAX_MS (UINT64_C(30) * 24 * 3600 * 1000)

/* A certificate is near its expiry if less than a sixth of its life is left, and less than
 * WARN_MAX_MS. SPIRE renews with half of the life left, and cert-manager with a third, so a sixth
 * means that renewal has failed. */
static enum expiry
expiry_of(const struct credentials_info *c, uint64_t wall_ms)
{
    uint64_t left_ms = c->not_after_ms - wall_ms;

    if (wall_ms >= c->not_after_ms)
        return EXPIRY_PAST;
    return left_ms < WARN_MAX_MS && left_ms < (c->not_after_ms - c->not_before_ms) / 6 ? EXPIRY_NEAR
                                                                                       : EXPIRY_FAR;
}

enum expiry
issued_expiry(const struct credentials *c, uint64_t wall_ms, struct credentials_info *which)
{
    struct credentials_info one;

    GS_ASSERT(credentials_leaf(c, 0, which));
    for (size_t k = 1; credentials_leaf(c, k, &one); k++) {
        if (expiry_of(&one, wall_ms) > expiry_of(which, wall_ms))
            *which = one;
    }
    return expiry_of(which, wall_ms);
}

static void
log_certificate(const struct identity *i, enum gs_log_level level, const char *event,
                const struct credentials_info *c)
{
    uint64_t wall_ms = gs_clock_wall_ms();
    const struct journal_field fields[] = {
        journal_text("id", gs_slice_str(c->name)),
        journal_number("expires_in_s",
                       c->not_after_ms > wall_ms ? (c->not_after_ms - wall_ms) / 1000 : 0),
    };

    journal_add(i->o.journal, wall_ms, level, event, fields, GS_COUNT(fields));
}

void
issued_tick(struct identity *i)
{
    struct credentials_info which;
    enum expiry now = i->issued ? issued_expiry(i->issued, gs_clock_wall_ms(), &which) : EXPIRY_FAR;

    if (now > i->logged_expiry && now == EXPIRY_NEAR)
        log_certificate(i, GS_LOG_WARN, "identity.expiring", &which);
    else if (now > i->logged_expiry)
        log_certificate(i, GS_LOG_ERROR, "identity.expired", &which);
    i->logged_expiry = now;
}

static bool
is_valid_now(const struct credentials *c, struct credentials_info *leaf)
{
    uint64_t wall_ms = gs_clock_wall_ms();

    return c && credentials_leaf(c, 0, leaf) && leaf->not_before_ms <= wall_ms &&
           wall_ms < leaf->not_after_ms;
}

static bool
on_received(void *arg, struct credentials *c, struct gs_why *why)
{
    struct identity *i = arg;
    struct credentials_info leaf, former;

    GS_ASSERT(c);
    if (!is_valid_now(c, &leaf) && is_valid_now(i->issued, &former)) {
        (void)gs_refuse(why, GS_E_INVALID, "the new certificate has expired or is not valid yet");
        return false;
    }
    credentials_unref(i->issued);
    i->issued = credentials_ref(c);
    i->source_error.text[0] = '\0';
    log_certificate(i, GS_LOG_INFO, "identity.loaded", &leaf);
    identity_update(i);
    return true;
}

static void
on_pods_changed(void *arg, struct credentials *c)
{
    struct identity *i = arg;

    credentials_unref(i->issued);
    i->issued = credentials_ref(c);
    identity_update(i);
}

static void
on_failed(void *arg, const char *why)
{
    struct identity *i = arg;
    const struct journal_field field = journal_text("why", gs_slice_str(why));
    struct gs_why former = i->source_error;

    (void)gs_refuse(&i->source_error, GS_E_IO, "%s", why);
    if (strcmp(former.text, i->source_error.text) != 0)
        journal_add(i->o.journal, gs_clock_wall_ms(), GS_LOG_WARN, "identity.not_loaded", &field,
                    1);
}

gs_err
issued_start(struct identity *i, struct gs_why *why)
{
    const struct source_options o = { .loop = i->o.peers->loop,
                                      .config = i->o.config,
                                      .received = on_received,
                                      .failed = on_failed,
                                      .arg = i,
                                      .pods_changed = on_pods_changed };

    if (i->o.config->identity.mode == CONFIG_IDENTITY_FILES)
        return files_start(&o, &i->source, why);
    return spiffe_start(&o, &i->source, why);
}
