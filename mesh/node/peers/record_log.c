/* record_log.c - turns gossip events about records into lines of the journal: policy and records
 * that have arrived, conflicts and refusals. It replaces node ids with their names. roster.c logs
 * the events about members. */
#include "mesh/node/peers/record_log.h"

#include <gossamer/base/log.h>
#include <gossamer/model.h>
#include <gossamer/policy.h>

#include "mesh/node/peers/roster.h"
#include "mesh/node/history/journal.h"

struct line { /* an event, with storage for the strings of its fields */
    struct journal *j;
    const struct roster *roster;
    uint64_t wall_ms;
    struct journal_field fields[8];
    size_t count;
    char version[GS_VERSION_TEXT];
    char origin[GS_ID_TEXT], sender[GS_ID_TEXT];
};

static void
add(struct line *t, struct journal_field f)
{
    GS_ASSERT(t->count < GS_COUNT(t->fields));
    t->fields[t->count++] = f;
}

static void
add_version(struct line *t, const struct gs_version *v)
{
    add(t, journal_text("version", gs_slice_str(gs_version_text(v, t->version))));
}

static void
add_sender(struct line *t, const struct gs_id *sender)
{
    add(t, journal_text("from", roster_label(t->roster, sender, t->sender)));
}

/* Returns NULL unless the node is a limited one. */
static const struct terms *
terms_of_limited(const struct line *t, const struct gs_id *node)
{
    const struct roster_node *r = t->roster ? roster_find(t->roster, node) : NULL;

    return r && terms_are_limited(&r->terms) ? &r->terms : NULL;
}

/* If a limited node has caused the event, this adds the name of the invite with which that node
 * joined. The journal then stores the line in the room that it keeps for that invite, where the
 * line cannot displace other events. */
static void
add_invite(struct line *t, const struct gs_id *cause)
{
    const struct terms *terms = terms_of_limited(t, cause);

    if (terms)
        add(t, journal_text("invite", terms->name));
}

static void
log_event(struct line *t, enum gs_log_level level, const char *event)
{
    journal_add(t->j, t->wall_ms, level, event, t->fields, t->count);
}

/* The text of a Note, in the arena; empty if it cannot be decoded. */
static struct gs_slice
note_text(const struct gossip_record *r, struct gs_arena *arena)
{
    struct policy_object *o;

    if (r->tombstone || policy_decode(r->key, r->value, arena, &o, NULL) != GS_E_OK)
        return GS_SLICE("");
    return o->note.text.text;
}

static void
log_policy(struct line *t, const struct gossip_record *r)
{
    struct gs_slice ns = GS_SLICE(""), name = r->key;
    enum policy_kind kind = POLICY_NONE;
    GS_ARENA_LOCAL(arena, 512);

    if (policy_key_parse(r->key, &kind, &ns, &name) != GS_E_OK)
        kind = POLICY_NONE; /* unknown kind from a newer version; only its key is known */
    /* mesh/features/rollout/decider.c logs these. The arena is still empty, so nothing leaks. */
    if (kind == POLICY_ROLLOUT_DECISION)
        return;
    add(t, journal_text("kind", gs_slice_str(policy_kind_name(kind))));
    add(t, journal_text("ns", ns));
    add(t, journal_text("name", name));
    add_version(t, &r->version);
    add(t, journal_text("origin", roster_label(t->roster, &r->version.writer, t->origin)));
    if (r->tombstone)
        add(t, journal_number("deleted", 1));
    if (kind == POLICY_NOTE)
        add(t, journal_text("text", note_text(r, &arena)));
    log_event(t, GS_LOG_INFO, kind == POLICY_NOTE ? "note.arrived" : "policy.arrived");
}

static void
log_record(struct line *t, const struct gossip_record *r)
{
    if (r->class == GOSSIP_OPERATOR) {
        log_policy(t, r);
        return;
    }
    /* Each change of a pod causes such a line, and a node that joins a mesh gets one for every
     * record there. So the line exists only at debug level, in the journal as well as in the log.
     * But what a limited node has published is always kept, for tracing a misuse of its invite. */
    if (!gs_log_on(GS_LOG_DEBUG) && !terms_of_limited(t, &r->version.writer))
        return;
    add(t, journal_text("owner", roster_label(t->roster, &r->version.writer, t->origin)));
    add(t, r->kind == MODEL_KIND_ENDPOINTS ? journal_text("kind", GS_SLICE("endpoints"))
                                           : journal_number("kind", r->kind));
    add(t, journal_text("key", r->key));
    if (r->tombstone)
        add(t, journal_number("deleted", 1));
    add_invite(t, &r->version.writer);
    log_event(t, GS_LOG_DEBUG, "record.arrived");
}

static void
log_doubt(struct line *t, const struct gossip_record *r)
{
    add(t, journal_text("key", r->key));
    add_version(t, &r->version);
    log_event(t, GS_LOG_WARN, "policy.doubtful");
}

static void
log_notice(struct line *t, const struct gossip_event *e, const char *event)
{
    if (e->key.len > 0)
        add(t, journal_text("key", e->key));
    if (e->version.generation > 0) {
        add_version(t, &e->version);
        add(t, journal_text("origin", roster_label(t->roster, &e->version.writer, t->origin)));
    }
    if (e->ahead_ms > 0)
        add(t, journal_number("ahead_ms", e->ahead_ms));
    if (e->type != GOSSIP_EVENT_CONFLICT && e->type != GOSSIP_EVENT_CLOCK_AHEAD)
        add_sender(t, &e->sender);
    add_invite(t, &e->sender);
    log_event(t, GS_LOG_WARN, event);
}

void
record_log_event(struct journal *j, const struct gossip_event *e, const struct roster *roster,
                 uint64_t wall_ms)
{
    struct line t = { .j = j, .roster = roster, .wall_ms = wall_ms };

    switch (e->type) {
    case GOSSIP_EVENT_RECORD:
        if (e->is_doubtful)
            log_doubt(&t, &e->record);
        else
            log_record(&t, &e->record);
        break;
    case GOSSIP_EVENT_CONFLICT:
        log_notice(&t, e, "policy.conflict");
        break;
    case GOSSIP_EVENT_REFUSED:
        log_notice(&t, e, "record.refused");
        break;
    case GOSSIP_EVENT_BELOW_FLOOR:
        log_notice(&t, e, "record.too_old");
        break;
    case GOSSIP_EVENT_CLOCK_AHEAD:
        log_notice(&t, e, "clock.ahead");
        break;
    case GOSSIP_EVENT_READY:
        log_event(&t, GS_LOG_INFO, "mesh.ready");
        break;
    case GOSSIP_EVENT_UNKNOWN_KEY:
    case GOSSIP_EVENT_MESH:
    case GOSSIP_EVENT_OTHER_MESH:
    case GOSSIP_EVENT_DENIED:
    case GOSSIP_EVENT_INVITE_FULL:
    case GOSSIP_EVENT_SEEN_AS:
    case GOSSIP_EVENT_CLONE:
    case GOSSIP_EVENT_ID_LOST:
    case GOSSIP_EVENT_TRANSACTION: /* each object has its own event */
    case GOSSIP_EVENT_NODE:        /* see roster_on_event() */
    case GOSSIP_EVENT_FORGOTTEN:   /* see roster_on_event() */
        break;
    }
}
