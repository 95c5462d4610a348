/* attribution.c - see attribution.h. */
#include "mesh/node/attribution.h"

#include <gossamer/base/alloc.h>
#include <gossamer/base/listener.h>
#include <gossamer/base/log.h>
#include <gossamer/proxy.h>

#include "mesh/config/config.h"

struct known_caller {
    struct known_caller *next;
    struct caller who;
};

struct user {
    uint32_t uid;
    const struct config_service *service; /* NULL: it has several */
};

struct node_callers {
    struct node *node;
    struct proxy_caller *ports; /* in the arena */
    uint32_t port_count;
    struct known_caller *known; /* in the arena: all that were ever used, each once */
    struct instance_owners owners;
    GS_VEC(struct user) users; /* during update() */
    struct gs_arena arena;
};

/* ---- the owners of listening sockets ---- */

static size_t
owner_index(const struct node_callers *p, const struct gs_addr *a)
{
    return GS_VEC_LOWER_BOUND(&p->owners, o,
                              o->instance.port != a->port
                                  ? o->instance.port < a->port
                                  : memcmp(o->instance.ip, a->ip, sizeof(a->ip)) < 0);
}

static uint32_t
owner_of(const struct node_callers *p, const struct gs_addr *a)
{
    size_t at = owner_index(p, a);

    return at < p->owners.count && gs_addr_eq(&p->owners.items[at].instance, a)
               ? p->owners.items[at].uid
               : GS_UID_NONE;
}

/* False: nothing has changed. */
static bool
put_owner(struct node_callers *p, const struct gs_addr *a, uint32_t uid)
{
    size_t at = owner_index(p, a);

    if (uid == GS_UID_NONE || uid == owner_of(p, a))
        return false;
    if (owner_of(p, a) == GS_UID_NONE)
        (void)GS_VEC_INSERT(&p->owners, at);
    p->owners.items[at] = (struct instance_owner){ *a, uid };
    return true;
}

static uint32_t
uid_of(const struct node_callers *p, const struct config_service *s, size_t instance)
{
    return s->identity.uid != CONFIG_UINT_NONE ? s->identity.uid
                                               : owner_of(p, &s->instances.items[instance].address);
}

/* ---- callers ---- */

static bool
same_caller(const struct caller *a, const struct caller *b)
{
    if (strcmp(a->name, b->name) != 0 || !gs_slice_eq(a->ns, b->ns) ||
        a->label_count != b->label_count)
        return false;
    for (uint32_t i = 0; i < a->label_count; i++) {
        if (!gs_slice_eq(a->labels[i].name, b->labels[i].name) ||
            !gs_slice_eq(a->labels[i].value, b->labels[i].value))
            return false;
    }
    return true;
}

/* A caller lives as long as the proxy, because a worker may still read an old one. */
static const struct caller *
intern_caller(struct node_callers *p, const struct caller *c)
{
    struct known_caller *k = p->known;
    struct label *labels;

    while (k && !same_caller(&k->who, c))
        k = k->next;
    if (k)
        return &k->who;
    k = gs_arena_alloc(&p->arena, sizeof(*k));
    labels = gs_arena_alloc(&p->arena, (c->label_count + 1) * sizeof(*labels));
    for (uint32_t i = 0; i < c->label_count; i++)
        labels[i] = (struct label){ gs_arena_copy(&p->arena, c->labels[i].name),
                                    gs_arena_copy(&p->arena, c->labels[i].value) };
    *k = (struct known_caller){ p->known,
                                { gs_arena_strdup(&p->arena, gs_slice_str(c->name)),
                                  gs_arena_copy(&p->arena, c->ns), labels, c->label_count } };
    p->known = k;
    return &k->who;
}

static bool
has_label(const struct config_labels *all, const struct label *l)
{
    for (size_t i = 0; i < all->count; i++) {
        if (gs_slice_eq(gs_slice_str(all->items[i].name), l->name))
            return gs_slice_eq(gs_slice_str(all->items[i].value), l->value);
    }
    return false;
}

/* With the labels that all instances of that user have; GS_UID_NONE: of any user. */
static const struct caller *
service_caller(struct node_callers *p, const struct config_service *s, uint32_t uid)
{
    struct label labels[POLICY_LABELS_MAX];
    char name[CALLER_NAME_MAX + 1];
    struct caller c = { .name = name, .ns = gs_slice_str(s->ns), .labels = labels };
    bool first = true;

    for (size_t i = 0; i < s->instances.count; i++) {
        const struct config_labels *of = &s->instances.items[i].labels;
        uint32_t kept = 0;

        if (uid != GS_UID_NONE && uid_of(p, s, i) != uid)
            continue;
        for (size_t k = 0; first && k < of->count && k < GS_COUNT(labels); k++)
            labels[c.label_count++] =
                (struct label){ gs_slice_str(of->items[k].name), gs_slice_str(of->items[k].value) };
        for (uint32_t k = 0; k < c.label_count; k++) {
            if (has_label(of, &labels[k]))
                labels[kept++] = labels[k];
        }
        c.label_count = kept;
        first = false;
    }
    (void)snprintf(name, sizeof(name), "%s/%s", s->ns, s->name);
    return intern_caller(p, &c);
}

/* False: the user is not known. */
static bool
add_user(struct node_callers *p, const struct config_service *s, uint32_t uid)
{
    size_t at = GS_VEC_LOWER_BOUND(&p->users, u, u->uid < uid);
    const struct config_service *other;

    if (uid == GS_UID_NONE)
        return false;
    if (at == p->users.count || p->users.items[at].uid != uid)
        *GS_VEC_INSERT(&p->users, at) = (struct user){ uid, s };
    other = p->users.items[at].service;
    if (other && (strcmp(other->name, s->name) != 0 || strcmp(other->ns, s->ns) != 0))
        p->users.items[at].service = NULL;
    return true;
}

static void
add_service(struct node_callers *p, const struct config_service *s)
{
    bool known = s->identity.uid != CONFIG_UINT_NONE && add_user(p, s, s->identity.uid);

    for (size_t i = 0; i < s->instances.count; i++)
        known = add_user(p, s, uid_of(p, s, i)) || known;
    for (uint32_t i = 1; s->outbound.family != 0 && i < p->port_count; i++) {
        if (!gs_addr_eq(&p->ports[i].outbound, &s->outbound))
            continue;
        atomic_store(&p->ports[i].who, service_caller(p, s, GS_UID_NONE));
        atomic_store(&p->ports[i].user_unknown, !known);
        atomic_store(&p->ports[i].only_user,
                     s->identity.uid != CONFIG_UINT_NONE ? (uint64_t)s->identity.uid + 1 : 0);
    }
}

static void
update(struct node_callers *p)
{
    const struct config_services *all = &p->node->config->services;
    GS_VEC(struct proxy_user) users = { 0 };

    p->users.count = 0;
    for (size_t i = 0; i < all->count; i++)
        add_service(p, &all->items[i]);
    for (size_t i = 0; i < p->users.count; i++) {
        const struct user *u = &p->users.items[i];

        if (u->service)
            *GS_VEC_PUSH(&users) =
                (struct proxy_user){ u->uid, service_caller(p, u->service, u->uid) };
    }
    if (proxy_set_users(p->node->proxy, users.items, users.count) != GS_E_OK)
        LOG_WARN("callers.left_out",
                 "max=%d why=\"further users count as the node until a restart\"",
                 CALLER_USERS_MAX);
    gs_free(users.items);
}

void
node_callers_learn(struct node_callers *p, const struct gs_addr *instance)
{
    if (p && put_owner(p, instance, gs_listen_uid(instance)))
        update(p);
}

void
node_callers_reload(struct node_callers *p)
{
    struct node_callers former;

    if (!p)
        return;
    former.owners = p->owners;
    memset(&p->owners, 0, sizeof(p->owners));
    for (size_t i = 0; i < p->node->config->services.count; i++) {
        const struct config_service *s = &p->node->config->services.items[i];

        for (size_t k = 0; k < s->instances.count; k++) {
            const struct gs_addr *a = &s->instances.items[k].address;
            uint32_t uid = gs_listen_uid(a);

            (void)put_owner(p, a, uid != GS_UID_NONE ? uid : owner_of(&former, a));
        }
    }
    gs_free(former.owners.items);
    update(p);
}

struct node_callers *
node_callers_new(struct node *n, const struct instance_owners *known, struct proxy_options *o)
{
    struct node_callers *p = gs_zalloc(sizeof(*p));
    const struct config *c = n->config;
    struct caller node = { .ns = gs_slice_str(c->ns) };

    p->node = n;
    for (size_t i = 0; known && i < known->count; i++)
        (void)put_owner(p, &known->items[i].instance, known->items[i].uid);
    gs_arena_init(&p->arena, NULL, 0, 1024);
    node.name = gs_arena_printf(&p->arena, "node/%s", c->node);
    p->ports = gs_arena_zalloc(&p->arena, (c->services.count + 1) * sizeof(*p->ports));
    p->ports[p->port_count++] =
        (struct proxy_caller){ intern_caller(p, &node), c->proxy.outbound, false };
    for (size_t i = 0; i < c->services.count; i++) {
        const struct config_service *s = &c->services.items[i];

        if (s->outbound.family != 0)
            p->ports[p->port_count++] =
                (struct proxy_caller){ service_caller(p, s, GS_UID_NONE), s->outbound, true };
    }
    o->callers = p->ports;
    o->caller_count = p->port_count;
    return p;
}

struct instance_owners
node_callers_owners(const struct node_callers *p)
{
    return p ? p->owners : (struct instance_owners){ NULL };
}

void
node_callers_free(struct node_callers *p)
{
    if (!p)
        return;
    gs_free(p->owners.items);
    gs_free(p->users.items);
    gs_arena_fini(&p->arena);
    gs_free(p);
}
