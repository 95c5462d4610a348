/* check_gone.c - finds out whether the service or the caller of past calls still exists.
 *
 * Suppose that a test namespace has had calls denied, and is then deleted. Nobody can act on that
 * any more, and no later call can end the finding. So `check` leaves those calls out, while `stat`
 * and `why` still show them. */
#include "mesh/node/api/check/check_parts.h"

#include <gossamer/snapshot.h>

#include "mesh/node/history/history.h"
#include "mesh/node/feature.h"
#include "mesh/node/node.h"

bool
check_service_is_gone(const struct node *n, const struct history_key *key)
{
    const struct gs_slice *texts = key->texts;

    SNAPSHOT_EACH_SERVICE(s, snapshot_current(n->hub)) {
        if (gs_slice_eq(s->name, texts[HISTORY_SERVICE]) &&
            gs_slice_eq(s->ns, texts[HISTORY_NAMESPACE]))
            return false;
    }
    return gs_slice_find(texts[HISTORY_SERVICE], '.') < 0; /* a host needs no service */
}

/* The callers on a Node are its pods, and the host's own processes, which call as "node/NAME". */
static bool
caller_is_deleted(const struct node *n, struct gs_slice caller)
{
    struct gs_slice ns;

    return gs_slice_cut(&caller, '/', &ns) && !gs_slice_eq(ns, GS_SLICE("node")) &&
           features_lack_namespace(n, ns);
}

bool
check_is_deleted(const struct node *n, const struct history_key *key)
{
    if (key->direction == STAT_OUTBOUND && caller_is_deleted(n, key->texts[HISTORY_CALLER]))
        return true;
    return features_lack_namespace(n, key->texts[HISTORY_NAMESPACE]) &&
           check_service_is_gone(n, key);
}
