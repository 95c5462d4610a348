/* query.c - queries the nodes of the demo through their admin sockets. The steps use that to test
 * their conditions, and the JSON output to describe each node. */
#include "mesh/cli/demo/query.h"

#include <stdarg.h>
#include <unistd.h>

#include <gossamer/base/json_out.h>

#define GET_MS 20000
#define POST_MS 60000

bool
query(struct ask *a, const struct cluster *c, unsigned node, const char *method, const char *path,
      struct gs_slice body, struct gs_why *why)
{
    const struct tree *errors;

    *a = (struct ask){ .socket = "" };
    ask_open(a);
    a->socket = gs_arena_strdup(&a->arena, gs_slice_str(cluster_socket(c, node).text));
    if (ask_try(a, method, path, body, strcmp(method, "GET") == 0 ? GET_MS : POST_MS, why) !=
        GS_E_OK)
        return false;
    if (a->status == 200 && a->root)
        return true;
    errors = tree_list(a->root, "errors");
    (void)gs_refuse(why, GS_E_IO, "n%u responded %u: %s", node, a->status,
                    errors->count > 0 ? tree_text_or(errors->items[0], "message", "") : "");
    return false;
}

static bool
has_fields(const struct tree *item, va_list fields)
{
    const char *key;

    while ((key = va_arg(fields, const char *)) != NULL) {
        if (!gs_slice_among(gs_slice_str(tree_text(item, key)), va_arg(fields, const char *)))
            return false;
    }
    return true;
}

unsigned
query_count(const struct cluster *c, unsigned node, const char *path, const char *list, ...)
{
    char full[64];
    const struct tree *items;
    struct gs_why why;
    struct ask a;
    unsigned count = 0;

    (void)snprintf(full, sizeof(full), "/api/v1/%s", path);
    (void)query(&a, c, node, "GET", full, GS_SLICE_NONE, &why);
    items = tree_list(a.root, list);
    for (size_t i = 0; i < items->count; i++) {
        va_list fields;

        va_start(fields, list);
        count += has_fields(items->items[i], fields);
        va_end(fields);
    }
    (void)ask_close(&a, CLI_GOOD);
    return count;
}

void
query_version(const struct cluster *c, unsigned node, char out[QUERY_VERSION_BYTES])
{
    struct gs_why why;
    struct ask a;

    out[0] = '\0';
    if (query(&a, c, node, "GET", "/api/v1/objects/VirtualService/default/specialist",
              GS_SLICE_NONE, &why) &&
        tree_is(tree_find(a.root, "status"), "state", "active"))
        (void)snprintf(out, QUERY_VERSION_BYTES, "%s",
                       tree_text_or(tree_find(a.root, "metadata"), "resourceVersion", ""));
    (void)ask_close(&a, CLI_GOOD);
}

/* ---- a node in the JSON ---- */

/* Returns the node's state as another node sees it. Node 2 is asked about node 1, and node 1 about
 * all other nodes. */
static const char *
state_of(const struct cluster *c, unsigned node)
{
    static const char *const states[] = { "alive", "suspect", "dead", "left" };
    char name[8];

    (void)snprintf(name, sizeof(name), "n%u", node);
    for (size_t i = 0; i < GS_COUNT(states); i++) {
        if (query_count(c, node == 1 ? 2 : 1, "members", "members", "name", name, "state",
                        states[i], NULL))
            return states[i];
    }
    return "silent";
}

/* Writes the rate, success and latency of the requests to this node's instances in the last
 * minute. */
static void
stat_json(const struct cluster *c, unsigned node, struct json_out *j)
{
    double rps = 0, succeeded = 0, p99_ms = 0;
    const struct tree *rows;
    struct gs_why why;
    struct ask a;

    (void)query(&a, c, node, "GET", "/api/v1/stat", GS_SLICE_NONE, &why);
    rows = tree_list(a.root, "stat");
    GS_VEC_EACH_POINTER(const struct tree, row, rows) {
        double p99 = tree_number(row, "p99_ms");

        if (!tree_is(row, "direction", "inbound"))
            continue;
        rps += tree_number(row, "rps");
        succeeded += tree_number(row, "rps") * tree_number(row, "success_rate");
        p99_ms = p99 > p99_ms ? p99 : p99_ms;
    }
    (void)ask_close(&a, CLI_GOOD);
    json_kdouble(j, "rps", rps);
    json_kdouble(j, "success_rate", rps > 0 ? succeeded / rps : 1);
    json_kdouble(j, "p99_ms", p99_ms);
}

/* CPU use since the process was started, and memory. */
static void
usage_json(const struct cluster_process *p, struct json_out *j)
{
    double seconds = (double)(cluster_now_us() - p->started_us) / 1e6;
    unsigned long user = 0, kernel = 0, pages = 0;
    char path[64];
    FILE *f;

    (void)snprintf(path, sizeof(path), "/proc/%ld/stat", (long)p->pid);
    f = fopen(path, "re");
    if (f && fscanf(f,
                    "%*d (%*[^)]) %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu %*d %*d"
                    " %*d %*d %*d %*d %*u %*u %lu",
                    &user, &kernel, &pages) != 3)
        user = kernel = pages = 0;
    if (f)
        (void)fclose(f);
    json_kdouble(j, "cpu_percent",
                 100.0 * (double)(user + kernel) / (double)sysconf(_SC_CLK_TCK) / seconds);
    json_ku64(j, "rss_bytes", pages * (unsigned long)sysconf(_SC_PAGESIZE));
}

void
query_node_json(struct cluster *c, unsigned node, struct json_out *j)
{
    struct gs_addr outbound = addresses_get(&c->addresses, node, PORT_OUTBOUND);
    struct gs_addr admin = addresses_get(&c->addresses, node, PORT_ADMIN);
    unsigned alive = query_count(c, node, "members", "members", "state", "alive", NULL);
    char name[8], text[GS_ADDR_TEXT], version[QUERY_VERSION_BYTES];

    (void)snprintf(name, sizeof(name), "n%u", node);
    query_version(c, node, version);
    json_obj(j);
    json_kstr(j, "node", name);
    json_ku64(j, "pid", (uint64_t)cluster_node(c, node)->pid);
    json_kstr(j, "outbound", gs_addr_text(&outbound, text));
    json_kstr(j, "admin", gs_addr_text(&admin, text));
    json_kstr(j, "socket", cluster_socket(c, node).text);
    json_kstr(j, "state", state_of(c, node));
    json_ku64(j, "peers", alive > 0 ? alive - 1 : 0);
    json_kstr(j, "config", version[0] ? version : NULL);
    stat_json(c, node, j);
    usage_json(cluster_node(c, node), j);
    json_obj_end(j);
}
