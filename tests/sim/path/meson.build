# Machines, loops and TCP in simulated time, in place of base's library for the operating system; and
# on them the data path: base and proxy as the product has them.
machines_lib = static_library('machines',
    files(
        'channel_sim.c',
        'database_sim.c',
        'file_sim.c',
        'interfaces_sim.c',
        'listener_sim.c',
        'netns_sim.c',
        'log_sim.c',
        'loop_sim.c',
        'machine.c',
        'resolve_sim.c',
        'stream_sim.c',
        'end.c',
        'udp.c',
        '../queue.c',
        '../trace.c',
    ),
    dependencies: [base_portable_dep, sqlite_dep])

path_lib = static_library('path',
    files(
        'chaos.c',
        'client.c',
        'connections.c',
        'deeds.c',
        'egress.c',
        'eject.c',
        'flow.c',
        'frames.c',
        'http2.c',
        'instance.c',
        'limits.c',
        'burst.c',
        'line.c',
        'mesh.c',
        'message.c',
        'node.c',
        'nodes.c',
        'oracle.c',
        'peer.c',
        'pods.c',
        'refusals.c',
        'retry.c',
        'access.c',
        'agents.c',
        'tools.c',
        'rules.c',
        'scenarios.c',
        'shared.c',
        'translator.c',
        'trouble.c',
        'tunnels.c',
        'upgrades.c',
        'wire.c',
    ),
    dependencies: [proxy_portable_dep, nghttp2_dep])
path_dep = declare_dependency(link_with: [path_lib, machines_lib], dependencies: proxy_portable_dep)

# sim_path_bites.c stands between these and their callers in other files of the product.
wraps = []
foreach name : [
    'attempt_failed',
    'body_writer_data',
    'upstream_open',
    'exchange_begin',
    'outlier_fault',
    'proxy_counters',
    'service_subset',
    'snapshot_adopt',
    'stream_end_on_exit',
    'stream_write_slice',
]
    wraps += '-Wl,--wrap=' + name
endforeach

if cmocka_dep.found()
    cases_dep = declare_dependency(sources: files('cases.c'), dependencies: cmocka_dep)
    test('sim_path',
        executable('sim_path', 'sim_path.c', dependencies: [path_dep, cases_dep]),
        suite: 'sim',
        priority: 1,
        timeout: 600)
    test('sim_path_bites',
        executable('sim_path_bites', 'sim_path_bites.c',
            dependencies: [path_dep, cmocka_dep],
            link_args: wraps),
        suite: ['sim', 'oracles'],
        timeout: 600)
    sim_wire = executable('sim_wire', 'sim_wire.c', dependencies: [path_dep, cmocka_dep])
    test('sim_wire', sim_wire,
        args: files('wire/heads.txt', 'wire/messages.txt', 'wire/upgrades.txt'),
        suite: 'sim',
        timeout: 600)
    test('sim_wire_there', sim_wire,
        args: ['--there', files('wire/upgrades.txt')],
        suite: 'sim',
        timeout: 600)
endif
