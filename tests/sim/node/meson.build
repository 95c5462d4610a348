# Whole nodes: the program, linked with simulated machines instead of the operating system.
node_lib = static_library('node',
    files(
        'apiserver.c',
        'api_only.c',
        'authorization.c',
        'balancing.c',
        'basic.c',
        'bids.c',
        'broken.c',
        'budgets.c',
        'chaos.c',
        'churn.c',
        'cluster.c',
        'contained.c',
        'containers.c',
        'converge.c',
        'crowd.c',
        'diagnosis.c',
        'evidence.c',
        'external.c',
        'faults.c',
        'frames_sim.c',
        'gossip_sim.c',
        'gray.c',
        'sessions.c',
        'work.c',
        'instances.c',
        'invites.c',
        'size.c',
        'intruder.c',
        'keepers.c',
        'lasting.c',
        'kubernetes.c',
        'ledger.c',
        'liar.c',
        'meetings.c',
        'membership.c',
        'models.c',
        'operator.c',
        'overload.c',
        'pace.c',
        'partitions.c',
        'pauses.c',
        'previews.c',
        'process.c',
        'providers.c',
        'holders.c',
        'holders_abuse.c',
        'holders_bill.c',
        'holders_takeover.c',
        'holders_world.c',
        'regressions.c',
        'rollout_changes.c',
        'rollouts.c',
        'sites.c',
        'slots.c',
        'server.c',
        'statuses.c',
        'steering.c',
        'takeover.c',
        'thieves.c',
        'tokens.c',
        'tool_rules.c',
        'traces.c',
        'trust.c',
        'limited.c',
        'tunnels.c',
        'waits.c',
        'whole.c',
        'wiretap.c',
    ),
    override_options: ['optimization=0'], # scenarios take longer to optimize than to run
    c_args: '-U_FORTIFY_SOURCE', # it needs an optimizer
    dependencies: [mesh_portable_dep, path_dep])
node_dep = declare_dependency(
    link_with: [node_lib, path_lib, machines_lib],
    link_args: [
        '-Wl,--wrap=gossip_put,--wrap=gossip_check_room', # see gossip_sim_refused_kind
        '-Wl,--wrap=api_confirm,--wrap=api_rollout_counts', # see process_respond_with()
        '-Wl,--wrap=api_decisions,--wrap=api_requests,--wrap=api_seen,--wrap=api_traffic',
        '-Wl,--wrap=direct_each,--wrap=gs_clock_ns,--wrap=predict_is_admitted', # previews.c
        '-Wl,--wrap=model_next_endpoints_record', # see process_offer_walks
        '-Wl,--wrap=proxy_new,--wrap=proxy_start,--wrap=pthread_join', # process.c
        '-Wl,--wrap=mux_bid,--wrap=hold_report', # bids.c
        '-Wl,--wrap=mesh_out_call', # crowd.c
        '-Wl,--wrap=gs_buf_consume', # meetings.c
        '-Wl,--wrap=SSL_read_ex,--wrap=envelope_decrypt', # wiretap.c
    ],
    dependencies: [mesh_portable_dep, path_dep])

# sim_node_bites.c stands between these and their callers in other files of the product.
wraps = []
foreach name : [
    'attempt_failed',
    'authz_decide',
    'record_result_of',
    'credentials_present',
    'enforce_on_snapshot',
    'identity_close',
    'kube_delete_policy',
    'kube_request_start',
    'mesh_out_watch',
    'model_next_own',
    'model_on_endpoints',
    'node_records_follow',
    'proxy_adopt',
    'cell_add',
    'reach_set_unreachable',
    'record_merge',
    'snapshot_drain_active',
    'snapshot_reap',
    'state_save_list',
    'trust_judge',
    'trust_account_principal',
    'view_sweep',
]
    wraps += '-Wl,--wrap=' + name
endforeach

if cmocka_dep.found()
    test('sim_node_bites',
        executable('sim_node_bites', 'sim_node_bites.c',
            dependencies: [node_dep, cmocka_dep],
            link_args: wraps),
        suite: ['sim', 'oracles'],
        timeout: 600)
    # In one process, it would run alone for minutes after all other tests have ended.
    sim_node = executable('sim_node', 'sim_node.c', dependencies: [node_dep, cases_dep])
    foreach part : ['1', '2', '3', '4', '5', '6']
        test('sim_node_' + part, sim_node, args: [part, '6'], suite: 'sim', priority: 1, timeout: 900)
    endforeach
endif
