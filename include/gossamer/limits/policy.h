/* policy.h - the limits of policy, configuration and state files. */
#pragma once

/* ---- regular expressions ---- */
#define REGEX_BYTES_MAX 1024  /* one expression; as in Istio */
#define REGEX_STATES_MAX 1024 /* states of one expression; limits the steps per input byte */

/* ---- documents (YAML, JSON) ---- */
#define TREE_DEPTH_MAX 64     /* levels of nesting */
#define TREE_NODES_MAX 100000 /* values; aliases count as their content, which stops alias bombs */
#define TREE_ALIASES_MAX 1000 /* uses of YAML aliases */
#define TREE_TEXT_MAX (1u << 20)      /* bytes of one file */
#define TREE_RESPONSE_MAX (64u << 20) /* bytes of an admin API response, which may list the mesh */
#define TREE_DOCS_MAX 65536           /* YAML documents in one file */

/* ---- policy objects and other record values (mesh/model/records/fields.def) ---- */
#define PACK_DEPTH_MAX 14      /* nesting of a record's value */
#define PACK_OBJECTS_MAX 65536 /* items in a record's value; msgpack-c needs 24 bytes for each */
#define POLICY_HOSTS_MAX 64    /* hosts per VirtualService */
#define POLICY_ENTRY_MAX 256   /* hosts, addresses or endpoints of a ServiceEntry */
#define POLICY_PORTS_MAX 64    /* portLevelSettings per policy; Istio allows 4096 */
#define POLICY_LABELS_MAX 64   /* labels per subset or object */
/* Limits each list of conditions on headers or query parameters in a match, and each list of
 * headers that a rule sets or adds. */
#define POLICY_HEADERS_MAX 32
#define POLICY_CORS_HEADERS_MAX 128 /* names in allowHeaders or exposeHeaders */
#define POLICY_URL_MAX 2048         /* bytes of a host or path that a rule sets */
/* States of all regular expressions of one object, or of one service, together. The sum is limited
 * because one request may be matched against all of them. */
#define POLICY_REGEX_STATES_MAX 4096
/* The memory of all compiled regular expressions in the mesh's policy. A typical one takes 2.4
 * KiB. */
#define POLICY_REGEX_MB 32
/* The memory of all compiled routes and rate limits in the mesh's policy. A typical rule takes 3
 * KiB. */
#define POLICY_RULES_MB 192
#define NOTE_BYTES_MAX 4096   /* the text of a note */
#define MAINT_TEXT_MAX 256    /* bytes of a maintenance's reason or author, one line each */
#define MAINT_WEIGHT_MAX 1000 /* percent of the normal weight */
/* A transaction is a set of objects that were written together. This limits the transactions that
 * the model tracks while some of their objects have not arrived yet. */
#define TRANSACTIONS_MAX 1024
/* The longest time for which an object waits for the rest of its transaction, or on
 * Kubernetes for the route or DestinationRule that changes with it. */
#define POLICY_HOLD_MS 60000
/* Destinations with a subset, in the routes of one tenant's namespace, that can cause such a wait.
 * Each is compared with many rules, so further routes take effect without waiting. */
#define POLICY_HOLD_USES_MAX 1024
/* A change from Kubernetes that may end a WeightOverride waits this long for the other objects of
 * its commit. */
#define OVERRIDE_COMMIT_MS 3000
/* A WeightOverride is kept for this long while no rule has its destinations, so that it outlasts
 * the renaming of a route. */
#define OVERRIDE_UNUSED_MS 600000
#define OVERRIDE_ENDS_MAX 256 /* ends of WeightOverrides that a node keeps, to report them */

/* ---- state files ---- */
/* Bytes of a state file. There is room for all records, and for the overhead of the frames that
 * hold them. */
#define STATE_BYTES_MAX (160u << 20)
/* Frames in a state file: one for each current or former version of a record, and a few others. */
#define STATE_FRAMES_MAX (1u << 19)
#define STATE_BAD_KEPT_MAX 4 /* damaged files kept per name, the newest ones */
/* Once one version of a record has crashed or hung the node this many times, the node no longer
 * uses that version. */
#define QUARANTINE_CRASHES 2
/* Records for which a node remembers that they have crashed it. Beyond this number, it forgets the
 * oldest, and so tries to use those records again. */
#define QUARANTINE_MAX 1024

/* ---- node configuration (counts of its lists are rows of mesh/model/config/schema.def) ---- */
#define CONFIG_KEY_FILE_BYTES_MAX 8192 /* a key file, with its comments */
