/* message.c - encodes and decodes the messages of a take-over. For each structure, one code_*()
 * function does both, depending on its struct coder. So writing and reading cannot disagree. */
#include "mesh/node/takeover/message.h"

#include <gossamer/base/cursor.h>
#include <gossamer/limits/api.h>
#include <gossamer/limits/gossip.h>
#include <gossamer/limits/inference.h>
#include <gossamer/limits/policy.h>
#include <gossamer/limits/services.h>

struct coder {
    /* The buffer that a message is encoded into, or NULL if a message is being decoded from
     * `in`. */
    struct gs_buf *out;
    struct cursor in;
    struct gs_arena *arena;
};

#define CODE_NUMBER(c, field, max)                                                                 \
    do {                                                                                           \
        if ((c)->out)                                                                              \
            cursor_put_be((c)->out, (uint64_t)(field), 8);                                         \
        else                                                                                       \
            (field) = (typeof(field))cursor_number(&(c)->in, max);                                 \
    } while (0)

/* The count of a list. Reading also makes room for its items. */
#define CODE_COUNT(c, items, count, max)                                                           \
    do {                                                                                           \
        CODE_NUMBER(c, count, max);                                                                \
        if (!(c)->out)                                                                             \
            (items) = gs_arena_zalloc((c)->arena, ((count) + 1) * sizeof(*(items)));               \
    } while (0)

static void *
writable(const void *item)
{
    return (void *)(uintptr_t)item;
}

/* ---- values ---- */

static void
code_fixed(struct coder *c, void *p, size_t len)
{
    if (c->out)
        gs_buf_put(c->out, p, len);
    else
        cursor_copy(&c->in, p, len);
}

static void
code_slice(struct coder *c, struct gs_slice *s, size_t max)
{
    if (c->out)
        cursor_put_bytes(c->out, *s);
    else
        *s = gs_arena_copy(c->arena, cursor_bytes(&c->in, max));
}

static void
code_text(struct coder *c, const char **text, size_t max)
{
    if (c->out)
        cursor_put_bytes(c->out, gs_slice_str(*text));
    else
        *text = gs_arena_strdup(c->arena, cursor_bytes(&c->in, max));
}

static void
code_chars(struct coder *c, char *chars, size_t size)
{
    const char *text = chars;

    code_text(c, &text, size - 1);
    if (!c->out)
        memcpy(chars, text, strlen(text) + 1);
}

static void
code_addr(struct coder *c, struct gs_addr *a)
{
    CODE_NUMBER(c, a->family, 6);
    CODE_NUMBER(c, a->port, UINT16_MAX);
    code_fixed(c, a->ip, sizeof(a->ip));
}

static void
code_version(struct coder *c, struct gs_version *v)
{
    CODE_NUMBER(c, v->generation, UINT64_MAX);
    CODE_NUMBER(c, v->hlc, UINT64_MAX);
    code_fixed(c, &v->writer, sizeof(v->writer));
}

/* ---- gossip ---- */

static void
code_node(struct coder *c, struct gossip_node *n)
{
    code_fixed(c, &n->id, sizeof(n->id));
    CODE_NUMBER(c, n->state, GOSSIP_LEFT);
    CODE_NUMBER(c, n->boot, UINT64_MAX);
    CODE_NUMBER(c, n->incarnation, UINT32_MAX);
    CODE_NUMBER(c, n->since_ms, UINT64_MAX);
    CODE_NUMBER(c, n->rtt_us, UINT32_MAX);
    CODE_NUMBER(c, n->restarting, 1);
    code_slice(c, &n->name, GOSSIP_NAME_MAX);
    code_slice(c, &n->meta, GOSSIP_META_MAX);
}

static void
code_record(struct coder *c, struct gossip_record *r)
{
    CODE_NUMBER(c, r->class, GOSSIP_OWNER);
    CODE_NUMBER(c, r->kind, UINT16_MAX);
    CODE_NUMBER(c, r->tombstone, 1);
    code_slice(c, &r->key, RECORD_KEY_MAX);
    code_slice(c, &r->value, RECORD_VALUE_MAX);
    code_version(c, &r->version);
    CODE_NUMBER(c, r->born_hlc, UINT64_MAX);
    CODE_NUMBER(c, r->transaction, UINT64_MAX);
    CODE_NUMBER(c, r->transaction_count, UINT32_MAX);
    code_fixed(c, &r->hash, sizeof(r->hash));
}

static void
code_transaction(struct coder *c, struct gossip_transaction *t)
{
    CODE_NUMBER(c, t->id, UINT64_MAX);
    CODE_COUNT(c, t->members, t->count, TRANSACTION_OBJECTS_MAX);
    for (size_t i = 0; i < t->count; i++) {
        struct gossip_member *m = writable(&t->members[i]);

        code_slice(c, &m->key, RECORD_KEY_MAX);
        code_version(c, &m->version);
    }
}

static void
code_terms(struct coder *c, struct terms *t)
{
    struct gs_slice text = t->text;

    code_slice(c, &text, INVITE_BYTES_MAX);
    if (!c->out && !c->in.failed)
        /* The result is ignored, because reading fails for a full node, which has joined without an
         * invite and so has no terms. */
        (void)!terms_read(text, t, NULL);
}

_Static_assert(GOSSIP_EVENT_TRANSACTION == 1 && GOSSIP_EVENT_NODE == 6 &&
                   GOSSIP_EVENT_FORGOTTEN == 7,
               "other versions read these numbers");

static void
code_event(struct coder *c, struct gossip_event *e)
{
    CODE_NUMBER(c, e->type, UINT16_MAX);
    if (e->type == GOSSIP_EVENT_RECORD)
        code_record(c, &e->record);
    else if (e->type == GOSSIP_EVENT_TRANSACTION)
        code_transaction(c, &e->transaction);
    else if (e->type == GOSSIP_EVENT_NODE || e->type == GOSSIP_EVENT_FORGOTTEN)
        code_node(c, &e->node);
    if (e->type == GOSSIP_EVENT_NODE)
        code_terms(c, &e->node.terms);
}

/* ---- GO ---- */

static void
code_instance(struct coder *c, struct local_instance *in)
{
    code_addr(c, &in->address);
    CODE_COUNT(c, in->labels, in->label_count, POLICY_LABELS_MAX);
    for (size_t i = 0; i < in->label_count; i++) {
        struct label *l = writable(&in->labels[i]);

        code_slice(c, &l->name, SIZE_MAX);
        code_slice(c, &l->value, SIZE_MAX);
    }
}

static void
code_service(struct coder *c, struct local_service *s)
{
    code_text(c, &s->ns, HOST_BYTES_MAX);
    code_text(c, &s->name, HOST_BYTES_MAX);
    CODE_NUMBER(c, s->port, UINT16_MAX);
    CODE_NUMBER(c, s->protocol, WORKLOAD_AUTO);
    CODE_COUNT(c, s->instances, s->instance_count, SERVICE_ENDPOINTS_MAX);
    for (size_t i = 0; i < s->instance_count; i++)
        code_instance(c, writable(&s->instances[i]));
}

static void
code_name(struct coder *c, struct handed_name *n)
{
    code_text(c, &n->host, HOST_BYTES_MAX);
    CODE_COUNT(c, n->addrs, n->count, RESOLVED_MAX);
    for (uint32_t i = 0; i < n->count; i++)
        code_addr(c, writable(&n->addrs[i]));
}

static void
code_exclusions(struct coder *c, const struct local_services *all)
{
    for (size_t i = 0; i < all->count; i++) {
        struct local_instance *instances = writable(all->items[i].instances);

        for (size_t k = 0; k < all->items[i].instance_count; k++)
            CODE_NUMBER(c, instances[k].when_unhealthy, EXCLUDE_ALL);
    }
}

static bool
any_is_serving(const struct local_services *all)
{
    for (const struct local_service *s = all->items; s < all->items + all->count; s++) {
        for (size_t k = 0; k < s->instance_count; k++) {
            if (serving_is_declared(&s->instances[k].serving))
                return true;
        }
    }
    return false;
}

/* These flags are missing if no service is exported and nothing follows them. */
static void
code_exports(struct coder *c, const struct local_services *all)
{
    struct local_service *services = writable(all->items);
    bool is_present = c->out ? any_is_serving(all) : c->in.rest.len >= 8 * all->count;

    for (size_t i = 0; c->out && i < all->count; i++)
        is_present |= services[i].is_exported;
    for (size_t i = 0; is_present && i < all->count; i++)
        CODE_NUMBER(c, services[i].is_exported, 1);
}

/* The models and slots end the message. They are missing if no instance has any. */
static void
code_serving(struct coder *c, const struct local_services *all)
{
    bool is_present = c->out ? any_is_serving(all) : c->in.rest.len >= 8;

    for (size_t i = 0; is_present && i < all->count; i++) {
        struct local_instance *in = writable(all->items[i].instances);

        for (size_t k = 0; k < all->items[i].instance_count; k++) {
            const char *models = in[k].serving.models ?: "";

            CODE_NUMBER(c, in[k].serving.slots, UINT32_MAX);
            code_text(c, &models, SERVED_MODELS_BYTES_MAX);
            if (!c->out && models[0])
                in[k].serving.models = models;
        }
    }
}

static void
code_state(struct coder *c, struct handed_state *s)
{
    struct local_services *services = &s->former.services;

    CODE_NUMBER(c, s->boot, INT64_MAX);
    CODE_NUMBER(c, s->has_policy, 1);
    CODE_COUNT(c, s->members.items, s->members.count, MEMBERS_MAX);
    for (size_t i = 0; i < s->members.count && !c->in.failed; i++)
        code_node(c, &s->members.items[i]);
    CODE_COUNT(c, services->items, services->count, SERVICES_MAX);
    for (size_t i = 0; i < services->count && !c->in.failed; i++)
        code_service(c, writable(&services->items[i]));
    code_slice(c, &s->former.verdicts, SIZE_MAX);
    CODE_COUNT(c, s->ejections.items, s->ejections.count, TRACKERS_MAX);
    for (size_t i = 0; i < s->ejections.count && !c->in.failed; i++) {
        CODE_NUMBER(c, s->ejections.items[i].endpoint, UINT64_MAX);
        CODE_NUMBER(c, s->ejections.items[i].until_ms, UINT64_MAX);
        CODE_NUMBER(c, s->ejections.items[i].times, UINT32_MAX);
    }
    code_fixed(c, &s->identity.sending, sizeof(s->identity.sending));
    CODE_NUMBER(c, s->identity.level, TRUST_ISSUED);
    CODE_COUNT(c, s->owners.items, s->owners.count, c->in.rest.len);
    for (size_t i = 0; i < s->owners.count; i++) {
        code_addr(c, &s->owners.items[i].instance);
        CODE_NUMBER(c, s->owners.items[i].uid, UINT32_MAX);
    }
    code_slice(c, &s->learned, SIZE_MAX);
    CODE_COUNT(c, s->names.items, s->names.count, TRACKERS_MAX);
    for (size_t i = 0; i < s->names.count && !c->in.failed; i++)
        code_name(c, &s->names.items[i]);
    if (!c->in.failed)
        code_exclusions(c, services);
    if (!c->in.failed)
        code_exports(c, services);
    if (!c->in.failed)
        code_serving(c, services);
}

/* ---- messages ---- */

static void
code_listener(struct coder *c, struct listener *l)
{
    /* Unknown roles are accepted. The new process closes such a socket as unused. */
    CODE_NUMBER(c, l->role, UINT16_MAX);
    CODE_NUMBER(c, l->caller, UINT32_MAX);
    code_addr(c, &l->addr);
    code_chars(c, l->path, sizeof(l->path));
    CODE_NUMBER(c, l->stored, 1);
}

static void
code_hello(struct coder *c, struct message *m)
{
    struct notify *n = &m->hello.notify;

    CODE_NUMBER(c, m->hello.version, UINT64_MAX);
    code_text(c, &m->hello.state_dir, SIZE_MAX);
    code_chars(c, n->socket, sizeof(n->socket));
    code_chars(c, n->invocation, sizeof(n->invocation));
    CODE_NUMBER(c, n->watchdog_ms, UINT64_MAX);
    CODE_NUMBER(c, n->has_store, 1);
}

static void
code_message(struct coder *c, struct message *m)
{
    switch (m->type) {
    case MESSAGE_FAILED:
    case MESSAGE_CONNECTION:
    case MESSAGE_IN_USE:
    case MESSAGE_PREPARED:
        code_text(c, &m->text, SIZE_MAX);
        break;
    case MESSAGE_LISTENER:
        code_listener(c, &m->listener);
        break;
    case MESSAGE_HELLO:
        code_hello(c, m);
        break;
    case MESSAGE_GO:
        code_state(c, &m->go);
        break;
    case MESSAGE_READY:
    case MESSAGE_FOLLOW:
        CODE_NUMBER(c, m->limit_ms, INT64_MAX);
        break;
    case MESSAGE_RELOAD:
        CODE_NUMBER(c, m->reload_ms, INT64_MAX);
        break;
    case MESSAGE_REPORT:
        CODE_NUMBER(c, m->report.pid, INT32_MAX);
        CODE_NUMBER(c, m->report.retired_ms, INT64_MAX);
        CODE_NUMBER(c, m->report.in_flight, INT64_MAX);
        break;
    case MESSAGE_CLOSE:
        code_text(c, &m->instance.ns, HOST_BYTES_MAX);
        code_text(c, &m->instance.service, HOST_BYTES_MAX);
        code_addr(c, &m->instance.address);
        CODE_NUMBER(c, m->instance.port, UINT16_MAX);
        break;
    case MESSAGE_OPEN:
        code_slice(c, &m->open, SIZE_MAX);
        break;
    case MESSAGE_LEARNED:
        code_slice(c, &m->learned, SIZE_MAX);
        break;
    case MESSAGE_EVENT:
        code_event(c, &m->event);
        break;
    case MESSAGE_KEYS:
        if (c->out)
            gs_buf_put_slice(c->out, m->keys);
        else
            m->keys = c->in.rest;
        break;
    default:
        break;
    }
}

void
message_write(const struct message *m, struct gs_buf *out)
{
    code_message(&(struct coder){ .out = out }, writable(m));
}

gs_err
message_read(unsigned type, struct gs_slice bytes, struct gs_arena *arena, struct message *out)
{
    struct coder c = { .in.rest = bytes, .arena = arena };

    memset(out, 0, sizeof(*out));
    out->type = type;
    code_message(&c, out);
    return c.in.failed ? GS_E_MALFORMED : GS_E_OK;
}
