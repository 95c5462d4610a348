/* main.c - the commands. A new one is a row here and a file in cli/. */
#include <sys/prctl.h>

#include <gossamer/tls.h>

#include "mesh/cli/cli.h"

static const struct cli_entry commands[] = {
    { .help = "Get started" },
    { "demo", cmd_demo, "run a mesh of five nodes on this machine, and break parts of it" },
    { "install", cmd_install, "install this binary as a systemd service" },
    { "run", cmd_run, "run a node" },
    { "capture", cmd_capture, "let programs on this machine call services by name" },
    { "pods", cmd_pods, "run on a Kubernetes node, and capture its pods" },
    { "config", cmd_config, "show the configuration; its help lists every key" },
    { "version", cmd_version, "print the version" },
    { .help = "See what the mesh does" },
    { "dashboard", cmd_dashboard, "show the mesh in a browser" },
    { "services", cmd_services, "list the services of the mesh" },
    { "endpoints", cmd_endpoints, "list the instances of services, and their states" },
    { "stat", cmd_stat, "show requests, failures and latency" },
    { "edges", cmd_edges, "show who calls which service" },
    { "top", cmd_top, "watch the busiest callers and services" },
    { "tap", cmd_tap, "watch requests as they happen" },
    { "events", cmd_events, "show what happened in the mesh" },
    { .help = "Find a problem" },
    { "check", cmd_check, "find problems of the configuration, the node and the mesh" },
    { "why", cmd_why, "show what happened to a request" },
    { "explain", cmd_explain, "show where a request would go, and why" },
    { "analyze", cmd_analyze, "find problems of the routing policy, or of files" },
    { "debug", cmd_debug, "change the log level; test network failures" },
    { .help = "Change routing policy" },
    { "apply", cmd_apply, "apply routing policy from files" },
    { "get", cmd_get, "list the routing policy" },
    { "delete", cmd_delete, "delete routing policy" },
    { "split", cmd_split, "split requests between the versions of a service" },
    { "compare", cmd_compare, "show whether a version is better or worse" },
    { "rollout", cmd_rollout, "release a new version, with an automatic rollback" },
    { "rollback", cmd_rollback, "restore the previous version of an object" },
    { .help = "Manage instances" },
    { "register", cmd_register, "add an instance of a service on this node" },
    { "deregister", cmd_deregister, "remove it, after its requests have ended" },
    { "drain", cmd_drain, "stop sending requests to a node or an instance" },
    { "undrain", cmd_undrain, "send requests there again" },
    { "weight", cmd_weight, "give an instance a larger or smaller share" },
    { .help = "Manage nodes" },
    { "members", cmd_members, "list the nodes of the mesh" },
    { "leave", cmd_leave, "remove this node from the mesh, and stop it" },
    { "forget", cmd_forget, "remove a dead node from the mesh" },
    { "open", cmd_open, "make this node ready without waiting for others" },
    { "state", cmd_state, "turn a copied state directory into a new mesh" },
    { .help = "Manage keys and access" },
    { "keys", cmd_keys, "generate, export or rotate the mesh key" },
    { "ban", cmd_ban, "cut off a compromised node" },
    { "identity", cmd_identity, "show the certificates of this node, and what it trusts" },
    { "authz", cmd_authz, "show what each authorization rule allowed and denied" },
};

int
main(int argc, char **argv)
{
    /* No core dump: keys and credentials are all over the heap, and even in registers. */
    (void)prctl(PR_SET_DUMPABLE, 0);
    tls_count_memory();
#ifdef GS_PORTABLE
    tls_ignore_host_config();
#endif
    cli_hint_typed(argc, argv);
    return cli_finish(cli_dispatch("gossamer", commands, GS_COUNT(commands), argc, argv, NULL));
}
