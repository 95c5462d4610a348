# Many gossip cores on a virtual network. The simulator is a library; `sim` runs it for people, and
# a test is one line: sim_NAME.c, and the arguments of each run of it.
subdir('path')
subdir('node')
subdir('generator')
subdir('baseline')

simulator_lib = static_library('simulator',
    files(
        'chaos.c',
        'disk.c',
        'fault.c',
        'host.c',
        'keys.c',
        'ledger.c',
        'limited.c',
        'net.c',
        'operator.c',
        'oracle.c',
        'races.c',
        'rest.c',
        'scenario.c',
        'start.c',
        'tcp.c',
        'watch.c',
        'world.c',
    ),
    dependencies: gossip_portable_dep)
simulator_dep = declare_dependency(
    link_with: [simulator_lib, machines_lib],
    link_args: '-Wl,--wrap=crypto_key_id,--wrap=crypto_sign,--wrap=crypto_verify,--wrap=crypto_pair_secret', # keys.c
    dependencies: gossip_portable_dep)

executable('sim', 'sim.c', dependencies: [simulator_dep, path_dep, node_dep])

sim_tests = {
    'bites': [[]],
    'chaos': [['1', '2'], ['3', '6']], # first seed, how many; CI runs more of them
    'replay': [[]],
    'scenarios': [[]],
}
if not cmocka_dep.found()
    sim_tests = {}
endif

# sim_bites.c stands between these and their callers in other files of the core.
wrapped = [
    'digest_entries',
    'digest_queue_records',
    'gossip_deadline_ms',
    'gossip_next_event',
    'gossip_self',
    'member_merge',
    'member_suspect',
    'probe_stream_done',
    'probe_recv',
    'probes_deadline_ms',
    'probes_tick',
    'record_merge',
    'readiness_exchanged',
    'readiness_heard',
    'wire_next_claim',
]
wraps = []
foreach name : wrapped
    wraps += '-Wl,--wrap=' + name
endforeach

foreach name, runs : sim_tests
    program = executable('sim_' + name, 'sim_@0@.c'.format(name),
        dependencies: [simulator_dep, cmocka_dep],
        link_args: name == 'bites' ? wraps : [])
    suites = name in ['bites', 'replay'] ? ['sim', 'oracles'] : ['sim']
    foreach arguments : runs
        test('_'.join(['sim', name] + arguments), program,
            args: arguments,
            suite: arguments == runs[0] ? suites : suites + 'seeds',
            priority: 1, # long tests start first, so that no processor is idle at the end
            timeout: 600)
    endforeach
endforeach
