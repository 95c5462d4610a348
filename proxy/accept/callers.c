/* callers.c - identifies the workload that sends a request, by credential, cgroup, user,
 * container or port. */
#include "proxy/accept/callers.h"

#include <stdio.h>

#include <gossamer/base/base64.h>
#include <gossamer/base/cgroup.h>
#include <gossamer/limits/services.h>

#include "proxy/exchange/begin.h"
#include "proxy/state/local.h"

/* Sets *in to the declared cgroup that contains the process, or to NULL. Returns false if that
 * cannot be determined. The result is cached, because a cgroup never moves and its id is never used
 * again. */
static bool
find_cgroup(struct worker *w, struct gs_owner process, const struct cgroup_caller **in)
{
    const struct workload_table *t = w->root->workloads;
    struct known_cgroup *known =
        &w->clients.cgroups[(process.cgroup + process.uid) % GS_COUNT(w->clients.cgroups)];

    if (known->process.cgroup != process.cgroup || known->process.uid != process.uid ||
        known->table != t->serial) {
        size_t index = 0;
        gs_err e = gs_cgroup_match(process, t->cgroup_names, t->cgroup_count, &index);

        if (e == GS_E_IO)
            return false;
        *known = (struct known_cgroup){ process, t->serial, e == GS_E_DENIED,
                                        e == GS_E_OK ? &t->cgroups[index] : NULL };
    }
    *in = known->in;
    return !known->hidden;
}

/* Sets *from by the user and cgroup of the client's socket. Returns false if they are needed but
 * the kernel does not report them. A client can cause that by closing its socket early. */
static bool
identify_process(struct worker *w, const struct listener_caller *listener, struct conn *conn,
                 const struct caller **from, struct exchange_source *source)
{
    const struct workload_table *t = w->root->workloads;
    bool by_owner = t->user_count + t->cgroup_count > 0 && !listener->ignores_users;
    const struct cgroup_caller *in = NULL;
    const struct caller *found;
    struct gs_owner owner;

    if (listener->only_uid == GS_UID_NONE && !listener->only_cgroup && !by_owner)
        return true;
    owner = conn_owner(conn);
    if (t->cgroup_count > 0 && owner.uid != GS_UID_NONE && !find_cgroup(w, owner, &in) &&
        !workload_table_instance(t, owner))
        owner = GS_OWNER_NONE;
    found = by_owner ? workload_table_caller(t, owner, in) : NULL;
    source->may_be_tool = found && owner.uid == 0 && !in && listener == t->listeners;
    if (found)
        *from = found;
    else if (listener->only_cgroup ||
             (listener->only_uid != GS_UID_NONE && owner.uid != listener->only_uid))
        *from = &t->listeners[0].caller;
    return owner.uid != GS_UID_NONE;
}

uint64_t
callers_read_lease(const struct head *h)
{
    const struct gs_slice scheme = GS_SLICE("Basic "), user = GS_SLICE(WORKLOAD_LEASE_USER ":");
    struct gs_slice value = GS_SLICE("");
    char login[96];
    ptrdiff_t len;

    for (size_t i = 0; i < h->count; i++) {
        if (h->fields[i].id == FIELD_PROXY_AUTHORIZATION)
            value = h->fields[i].value;
    }
    if (value.len < scheme.len || value.len > sizeof(login) ||
        !gs_slice_starts_nocase(value, scheme))
        return 0;
    len = base64_decode(gs_slice_trim(gs_slice_from(value, scheme.len)), BASE64_STANDARD, login);
    if (len < 0 || !gs_slice_starts(gs_slice(login, (size_t)len), user))
        return 0;
    return workload_lease_of(gs_slice(login + user.len, (size_t)len - user.len));
}

/* Sets *from by the credential of `gossamer exec`. Returns false if the credential is not valid for
 * the client's user, or if that user is unknown. */
static bool
identify_command(const struct workload_table *t, struct conn *conn, const struct caller **from)
{
    const struct lease_caller *command = workload_table_lease(t, conn->lease);

    if (!command || command->uid != conn_owner(conn).uid)
        return false;
    *from = &command->caller;
    return true;
}

/* Describes a client on another host, and sets *from if that client is a container of a
 * workload. */
static void
identify_remote(const struct workload_table *t, struct conn *conn, const struct caller **from,
                struct exchange_source *source)
{
    const struct host_caller *host = workload_table_host(t, conn->container);

    source->remote = true;
    source->anonymous = !host || host->is_ambiguous;
    source->client = conn_peer(conn);
    source->is_container = host || conn->container == CONTAINER_UNKNOWN;
    /* A connection that was reset has no peer address any more. */
    source->unidentified =
        source->anonymous && (source->is_container || source->client.family == 0);
    if (!source->anonymous)
        *from = &host->caller;
}

const struct caller *
callers_identify(const struct outbound_port *port, struct conn *conn, struct exchange_route *route)
{
    const struct workload_table *t = port->worker->root->workloads;
    const struct listener_caller *listener = &t->listeners[port->caller];
    const struct caller *from = &listener->caller;

    GS_ASSERT(port->caller < t->listener_count);
    if (port->exposed && !conn_is_local(conn)) {
        identify_remote(t, conn, &from, &route->source);
    } else if (!port->is_own && !(conn->lease != 0 ? identify_command(t, conn, &from)
                                                   : identify_process(port->worker, listener, conn,
                                                                      &from, &route->source))) {
        route->source.anonymous = route->source.unidentified = true;
        /* A port on loopback does not prove this, because NAT can lead other hosts there. */
        route->source.is_local = conn_is_local(conn);
        route->source.client = port->worker->root->settings.address;
    }
    route->caller = from->id;
    return from;
}

const char *
callers_label(struct worker *w, struct gs_slice name)
{
    const char *label;

    if (name.len == 0 || name.len > CALLER_NAME_MAX || !stat_is_label(name))
        return STAT_OTHER;
    label = gs_map_find(&w->peers.caller_names, name);
    if (label)
        return label;
    if (w->peers.caller_names.count == CALLER_NAMES_MAX)
        return STAT_OTHER;
    label = gs_arena_strdup(&w->peers.caller_arena, name);
    (void)gs_map_put(&w->peers.caller_names, gs_slice(label, name.len), (void *)(uintptr_t)label);
    return label;
}

const char *
callers_label_version(struct worker *w, const char *label, struct gs_slice version,
                      const char **kept)
{
    char text[2 * (CALLER_NAME_MAX + 1)];
    size_t name_bytes = strlen(label) + 1;
    struct gs_slice key = { text, name_bytes + version.len };
    const char *both;

    *kept = NULL;
    if (version.len == 0 || version.len > CALLER_NAME_MAX || !stat_is_label(version))
        return label;
    memcpy(mempcpy(text, label, name_bytes), version.ptr, version.len);
    both = gs_map_find(&w->peers.caller_versions, key);
    if (!both && w->peers.caller_versions.count == CALLER_NAMES_MAX)
        return label;
    if (!both) {
        key.ptr = both = gs_arena_copy(&w->peers.caller_arena, key).ptr;
        (void)gs_map_put(&w->peers.caller_versions, key, (void *)(uintptr_t)both);
    }
    *kept = both + name_bytes;
    return both;
}

struct gs_slice
callers_write_client(const struct exchange_source *s, char out[static CALLERS_CLIENT_TEXT])
{
    const char *suffix = "";

    if (s->is_local)
        suffix = ";local";
    else if (s->unidentified)
        suffix = ";unidentified";
    (void)snprintf(out, CALLERS_CLIENT_TEXT, "%s%s", GS_ADDR_IP_TEXT_OF(&s->client), suffix);
    return gs_slice_str(out);
}

void
callers_read_client(struct gs_slice value, struct exchange_source *s)
{
    ptrdiff_t mark = gs_slice_find(value, ';');

    s->anonymous = true;
    s->unidentified = mark >= 0;
    s->is_local = gs_slice_ends(value, GS_SLICE(";local"));
    if (!gs_addr_parse_ip(&s->client, mark < 0 ? value : gs_slice_head(value, (size_t)mark)))
        s->client = (struct gs_addr){ 0 };
}
