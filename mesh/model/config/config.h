/* config.h - holds the configuration of a node as structs, and declares how it is loaded, reloaded
 * and shown. schema.def describes all keys.
 *
 *     defaults ◀ file ◀ environment ◀ flags          each overrides those on its left
 *
 * Loading reports all errors at once, with their places. */
#pragma once

#include <stddef.h>

#include <gossamer/corporate.h>
#include <gossamer/base/addr.h>
#include <gossamer/base/arena.h>
#include <gossamer/base/log.h>
#include <gossamer/base/problem.h>
#include <gossamer/grant.h>
#include <gossamer/site.h>
#include <gossamer/snapshot.h>

#define CONFIG_KEY_BYTES 32
#define CONFIG_UINT_NONE UINT32_MAX /* an optional number that was not given */

/* ---- the data; times are in milliseconds, 0: none ---- */

enum config_source { CONFIG_DEFAULT, CONFIG_FILE, CONFIG_ENV, CONFIG_FLAG };

struct config_origin {
    enum config_source source;
    unsigned line, column; /* for CONFIG_FILE: the position in the file */
    const char *name;      /* of the variable or flag */
};

enum config_identity {
    CONFIG_IDENTITY_OFF,
    CONFIG_IDENTITY_MESH,
    CONFIG_IDENTITY_FILES,
    CONFIG_IDENTITY_SPIFFE
};
enum config_proxy { CONFIG_PROXY_ON, CONFIG_PROXY_OFF };
enum config_egress { CONFIG_EGRESS_ALLOW, CONFIG_EGRESS_DENY };
enum config_guard { CONFIG_GUARD_AUTO, CONFIG_GUARD_ALL, CONFIG_GUARD_STRICT };
enum config_unhealthy { CONFIG_AVOID, CONFIG_REFUSE, CONFIG_CLOSE };
enum config_protocol { CONFIG_HTTP, CONFIG_HTTP2, CONFIG_GRPC, CONFIG_TCP, CONFIG_AUTO };

struct config_addr {        /* an item of gossip.join, or the address of an instance */
    const char *name;       /* a host name, or NULL; with a name, `address` has only the port */
    struct gs_addr address; /* in gossip.join, port 0 means that of gossip.bind */
    bool is_localhost;      /* an instance at "localhost"; `address` is 127.0.0.1 */
};

struct config_addrs {
    const struct config_addr *items;
    size_t count;
};

struct config_names {
    const char *const *items;
    size_t count;
};

struct config_label {
    const char *name, *value;
};

struct config_labels {
    const struct config_label *items; /* sorted by name */
    size_t count;
};

struct config_target {
    bool tls;
    bool bytes;       /* the URL begins with tcp:// or tls:// */
    const char *host; /* a name or an address without brackets */
    uint16_t port;
    const char *headers_file; /* NULL: none */
    const char *path;         /* without a slash at the end; NULL: none */
    const char *query;        /* without the "?"; NULL: none */
    const char *name;         /* the name of the target in statistics, or NULL */
    /* The renaming of models, and the patterns of the models that this target serves. They are
     * encoded as in struct origin. */
    struct gs_slice models, serves;
    const struct header_value *headers; /* the content of headers_file; secret */
    uint32_t header_count;
    uint64_t written_ns; /* when that file was last written */
    bool has_wrong_key; /* it has no headers, because its key cannot work: see config_opts.starts */
};

struct config_targets {
    struct config_target *items;
    size_t count;
};

struct config_range {
    struct gs_addr base; /* port 0; host bits are 0 */
    uint8_t bits;        /* of the prefix */
};

/* This struct, and each other one that schema.def describes, begins with `origin`. That array has
 * an item for each row of the schema, which records where the value was set. */

struct config_instance {
    struct config_origin *origin;
    struct config_addr at;
    struct config_labels labels;
    const char *models; /* a list of serving.h; MODELS_UNREAD for `auto`; NULL: not given */
    uint32_t slots;     /* CONFIG_UINT_NONE: not given */
    struct {
        const char *http;     /* path; NULL: no HTTP check */
        const char *statuses; /* with which an HTTP check passes, as "200 204"; NULL: 200 to 399 */
        const char *grpc; /* a gRPC service; "" or "true": the whole server; NULL: no gRPC check */
        const char *host; /* the Host header of the check; NULL: the name of the service */
        bool enabled, tcp;
        uint32_t port; /* CONFIG_UINT_NONE: that of the instance */
        uint64_t interval_ms, timeout_ms;
        uint32_t rise, fall;
    } health;
};

struct config_instances {
    struct config_instance *items;
    size_t count;
};

struct config_service {
    struct config_origin *origin;
    const char *name, *ns;
    uint32_t port;
    enum config_protocol protocol;
    enum config_unhealthy when_unhealthy;
    bool is_exported;
    /* The address that only this service uses to call others. Its family is 0 if there is none. */
    struct gs_addr outbound;
    /* If this is not NULL, only sockets of this systemd unit or cgroup get the service's
     * requests. */
    const char *listener_cgroup;
    /* The user whose sockets, beside those of root, get the service's requests. It is
     * CONFIG_UINT_NONE if not given. */
    uint32_t listener_uid;
    struct {
        /* The systemd unit or cgroup that identifies the service as a caller, or NULL. */
        const char *cgroup;
        /* The user id that identifies the service as a caller, or CONFIG_UINT_NONE if not given. */
        uint32_t uid;
        const char *service_account; /* NULL: the name of the service */
        const char *host; /* the host name of the containers that call as the service, or NULL */
    } identity;
    struct config_instances instances;
};

struct config_services {
    struct config_service *items;
    size_t count;
};

struct config_external {
    struct config_origin *origin;
    const char *name, *ns;
    uint32_t port;
    enum config_protocol protocol;
    struct config_targets targets;
    const char *ca_file; /* NULL: the certificates of the system */
    bool preserve_host, is_shared;
    /* A model call that has no token after this time goes to the next target. 0 means no limit. */
    uint64_t first_token_ms;
};

struct config_externals {
    struct config_external *items;
    size_t count;
};

struct config_forward {
    struct config_origin *origin;
    struct gs_addr listen;
    const char *to; /* "HOST:PORT" */
    bool remote;
};

struct config_forwards {
    struct config_forward *items;
    size_t count;
};

struct config_pairs {
    struct label *items; /* their texts end with a NUL */
    size_t count;
};

struct config {
    struct config_origin *origin;
    struct gs_arena arena; /* for everything below */
    const char *file;      /* the file that was read; NULL: none */
    uint64_t file_hash;    /* of its content */
    const char *node;
    struct terms invite; /* zeroed unless the key file is an invite: see config_set_invite() */
    const char *zone;    /* NULL: none */
    const char *site;    /* SITE_DEFAULT if the mesh has no sites (site.h) */
    const char *ns, *root_namespace;
    const char *state_dir;
    bool sandbox;
    struct {
        struct gs_addr bind;
        struct gs_addr advertise; /* family 0: determined at start */
        struct config_addrs join;
        const char *key_file; /* NULL: not given */
        bool leave_on_stop;
    } gossip;
    struct {
        enum config_proxy mode;
        struct gs_addr outbound, inbound;
        struct gs_addr advertise;    /* family 0: that of `inbound` */
        uint32_t workers, buffer_mb; /* 0: auto */
        bool overload_protection;
        struct config_forwards forward;
    } proxy;
    struct {
        struct gs_addr listen;
        const char *socket;
    } admin;
    struct {
        enum gs_log_level level;
        enum gs_log_format format;
    } log;
    struct {
        enum access_format format;
        const char *file; /* NULL: standard error */
        uint32_t percent, max_mb, keep;
    } access_log;
    struct {
        uint32_t memory_mb;
    } history;
    struct {
        bool llm;
    } metrics;
    struct {
        const char *endpoint; /* NULL: tracing is off */
        const char *sample;
        struct config_pairs headers, resource; /* from the environment; the headers are secret */
    } tracing;
    struct {
        uint64_t connect_ms, head_ms, body_idle_ms, response_ms, idle_ms, drain_ms, takeover_ms;
    } timeouts;
    struct {
        enum config_identity mode;
        uint64_t rotate_every_ms; /* the age at which the mesh key is rotated; 0: never */
        const char *certificate, *key, *bundle; /* only for mode `files` */
        const char *socket;                     /* only for mode `spiffe`; may be NULL */
        const char *admin_socket; /* only for mode `spiffe` on Kubernetes; else NULL */
        const char *trust_domain; /* NULL: none */
    } identity;
    struct {
        struct config_range range;
        enum config_guard guard;
        struct config_names guard_users; /* "*": all */
    } capture;
    struct {
        bool enabled;
        const char *api; /* a URL; only NULL if not enabled */
        const char *account_dir;
        /* The name of the Secret that holds the mesh key. If it is NULL, the key comes from a file,
         * as on a VM. */
        const char *key_secret;
        const char *domain;
        bool network_policy, api_policy_only;
        struct config_names trusted_namespaces; /* "*": all */
    } kubernetes;
    enum config_egress egress;
    struct corporate_proxies corporate; /* from the environment */
    struct config_services services;
    struct config_externals external;
    /* The configuration that the last reload loaded, or NULL. It owns the values that were adopted
     * from it. */
    struct config *adopted;
};

/* ---- loading ---- */

struct config_flag {  /* sets one key, which is not in a list */
    const char *name; /* as typed: "--set", "--node" */
    const char *path, *value;
};

struct config_opts {
    const char *file; /* -c; NULL: the default file, which may be missing */
    uint32_t uid;     /* from geteuid(); root gets the system's paths, others XDG's */
    char *const *env; /* environ; may be NULL */
    const struct config_flag *flags;
    size_t flag_count;
    /* A running node is reloading. The file must then be a regular one, because reading a pipe
     * could block. */
    bool reload;
    /* A node starts, and replaces no process. A key that cannot work is then only a warning: see
     * key_hosts_check_start(). */
    bool starts;
};

/* "KEY=VALUE" -> flag; the texts are copied into the arena. */
gs_err config_flag_parse(const char *text, struct gs_arena *arena, struct config_flag *out,
                         struct gs_why *why) GS_MUST_CHECK;
/* Loads the configuration into *out. Returns GS_E_INVALID if there was an error. Free *out with
 * config_free(). */
gs_err config_load(const struct config_opts *opts, struct config **out,
                   struct gs_problems *problems) GS_MUST_CHECK;
void config_free(struct config *c);
/* Does the file have another content now? False if it cannot be read. Blocks on disk I/O. */
bool config_file_changed(const struct config *c);

/* Returns true if the node listens on proxy.outbound. On Kubernetes, it listens only if the
 * operator has set that key. The reason is that any client of the port would get the node's
 * identity, although the client is outside the mesh. */
bool config_has_proxy_port(const struct config *c);
/* Parses kubernetes.api into the arena. False: it is not an HTTP or HTTPS URL. */
bool config_api_server(const struct config *c, struct gs_arena *arena, struct config_target *out);
/* Reads t->headers_file again, into the arena. It blocks, and any thread may call it. Returns false
 * if the file is missing, empty or invalid. `why` then has the reason, but no text from the
 * file. */
bool config_reread_headers(struct config_target *t, struct gs_arena *arena, struct gs_why *why);
/* If the target t of e is a service of the mesh, returns the name of that service and sets *ns to
 * its namespace. Otherwise the result is empty. */
struct gs_slice config_target_service(const struct config_external *e,
                                      const struct config_target *t, struct gs_slice *ns);
/* Iterates over the targets that have a headers_file. Zero `at` to start. */
const struct config_target *config_next_headers_file(const struct config *c, size_t at[static 2]);
bool config_has_key(const struct config_target *t); /* has a header the usual name of one? */
bool config_same_headers(const struct config_target *a, const struct config_target *b);

struct config_collector {
    struct config_target server;
    const char *authority, *path;
};
/* Parses tracing.endpoint into the arena. False: it is not an HTTP or HTTPS URL. */
bool config_collector(const char *url, struct gs_arena *arena, struct config_collector *out);
/* Parses tracing.sample, such as "0.25" or "25%". The result is scaled so that TRACE_SHARE_ALL
 * means 100 %. Returns UINT32_MAX if the text is not valid. */
uint32_t config_trace_share(const char *text);

/* Reads a document that only declares services: `services: [...]`, or the keys of one service.
 * node      supplies the default namespace, and the listeners that no instance may use
 * file      for findings; NULL: the text is a registration, whose instance needs an IP address
 * returns   GS_E_INVALID if there was an error. Only the services of *out are valid. */
gs_err config_load_services(const struct config *node, const char *file, struct gs_slice text,
                            struct config **out, struct gs_problems *problems) GS_MUST_CHECK;
/* The folder services.d beside the configuration file, in the arena; NULL: there is no file. */
const char *config_services_dir(const struct config *c, struct gs_arena *arena);
/* config_check_services_dir() reports the errors in the files of services.d.
 * config_check_services_names() warns about files there that are ignored because of their name. */
void config_check_services_dir(const struct config *c, struct gs_problems *problems);
void config_check_services_names(const struct config *c, struct gs_problems *problems);
/* Returns true if a file with this name in services.d is read. Backups and temporary files are
 * not. */
bool config_is_services_file(const char *name);

/* ---- reloading while a node runs (config_reload.c) ---- */

/* Checks whether a node that runs with c can switch to `fresh` without a restart. It reports an
 * error for each changed key that needs a restart, and for a file that has disappeared or become
 * empty. Returns GS_E_OK, or GS_E_INVALID with the errors in `problems`. */
gs_err config_check_reload(const struct config *c, const struct config *fresh,
                           struct gs_problems *problems) GS_MUST_CHECK;
/* Copies the values that do not need a restart from `fresh` to c, which then owns `fresh`. The
 * other values of c do not move, so pointers to them stay valid. Returns the configuration that c
 * adopted in the previous reload, or NULL. Free that configuration once nothing refers to its
 * values. */
struct config *config_adopt(struct config *c, struct config *fresh);
/* Lists the keys that a reload from a to b would change, as "proxy.buffer_mb,external". It leaves
 * out `services`, which the node compares after it has merged them with their other sources. */
void config_changed_keys(const struct config *a, const struct config *b, struct gs_buf *out);
/* The service with the namespace, name and port of `like`; NULL: none. */
const struct config_service *config_find_service(const struct config_services *all,
                                                 const struct config_service *like);
/* Where a service is written, for findings about it. */
struct config_place {
    const char *file;
    unsigned line, column;
    char field[64];
};
struct config_place config_place_of(const struct config *c, const struct config_service *s);

/* The paths of the system's node. */
#define CONFIG_SYSTEM_FILE "/etc/gossamer/gossamer.yaml"
#define CONFIG_SYSTEM_SERVICES "/etc/gossamer/services.d"
#define CONFIG_SYSTEM_KEY "/etc/gossamer/gossip.key"
#define CONFIG_SYSTEM_STATE "/var/lib/gossamer"
#define CONFIG_SYSTEM_RUNTIME "/run/gossamer"
#define CONFIG_SYSTEM_SOCKET CONFIG_SYSTEM_RUNTIME "/admin.sock"

/* The default paths. The texts are in the arena, and are NULL if no home directory is known.
 * $STATE_DIRECTORY and $RUNTIME_DIRECTORY, if set, override the defaults for state_dir and the
 * socket. */
struct config_paths {
    const char *file, *state_dir, *socket;
};

void config_paths_get(uint32_t uid, char *const *env, struct gs_arena *arena,
                      struct config_paths *out);
/* Returns the path of the viewers' socket that belongs to an admin socket. For
 * /run/gossamer/admin.sock, that is /run/gossamer/viewer/admin.sock. It has a folder of its own,
 * whose permissions decide who may use it, and which a container can mount alone. */
const char *config_viewer_socket(const char *admin_socket, struct gs_arena *arena);
bool config_is_viewer_socket(const char *path); /* it looks only at the name of the folder */
#define CONFIG_VIEWER_FOLDER "viewer"
const char *config_env(char *const *env, const char *name); /* NULL: unset or empty */

/* The gossip keys of a file, in order. The file has one key on each line, as base64 of 32 bytes,
 * and at most GOSSIP_KEYS_MAX. Empty lines and lines that start with # are skipped, and any other
 * line is an error. It is also an error if all users can read the file, and a warning if a group
 * can. Instead of keys, a file may have one invite. */
struct config_keys {
    uint8_t (*items)[CONFIG_KEY_BYTES];
    size_t count;
    struct invite *invite; /* NULL: there are keys */
};

gs_err config_load_keys(const char *path, struct config_keys *out, struct gs_problems *problems)
    GS_MUST_CHECK;
/* Is the text a key or an invite? No error message may repeat such a text. */
bool config_is_secret(struct gs_slice text);
/* For errors: the path, or a placeholder if a user gave a key or an invite instead of its file. */
const char *config_shown_path(const char *path);
void config_keys_fini(struct config_keys *k); /* wipes the keys */
/* Like config_load_keys(), but parses the content of the file. `path` is used only in findings. */
gs_err config_parse_keys(struct gs_slice text, const char *path, struct config_keys *out,
                         struct gs_problems *problems) GS_MUST_CHECK;
/* Makes c the configuration of a limited node: copies the terms to c->invite, and sets c->node.
 * Pass NULL for `id` to only check the settings. Returns GS_E_INVALID if a setting violates the
 * terms. */
gs_err config_set_invite(struct config *c, const struct terms *t, const struct gs_id *id,
                         struct gs_problems *problems) GS_MUST_CHECK;
#define CONFIG_KEY_TEXT 45 /* a key as text, with NUL */
void config_key_text(const uint8_t key[CONFIG_KEY_BYTES], char out[CONFIG_KEY_TEXT]);

/* ---- showing ---- */

const char *config_identity_name(enum config_identity mode);

enum config_show {
    CONFIG_SHOW_YAML,   /* as a configuration file */
    CONFIG_SHOW_ORIGIN, /* KEY VALUE ORIGIN */
    CONFIG_SHOW_JSON,   /* {"config": [{key, value, origin}]} */
};

void config_show(const struct config *c, enum config_show how, struct gs_buf *out);
/* Adds the member "config" to the JSON object that is open in j. */
void config_show_json(const struct config *c, struct json_out *j);
/* Appends the help text for every configuration key in the schema. */
void config_help(struct gs_buf *out);
