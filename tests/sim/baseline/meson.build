# The traffic of agents, through whole nodes and without them.
baseline_lib = static_library('baseline',
    files(
        'agents.c',
        'clients.c',
        'judge.c',
        'run.c',
        'search.c',
        'servers.c',
        'shape.c',
        'workload.c',
    ),
    dependencies: node_dep)
baseline_dep = declare_dependency(link_whole: baseline_lib, dependencies: node_dep)

# CI also runs this sample with sanitizers, and all kinds without.
sim_baseline = executable('sim_baseline', 'sim_baseline.c', dependencies: baseline_dep)
test('sim_baseline', sim_baseline,
    args: ['--kind', '@(bursts.*.breaker|*s.limited.retries|sessions.s*.none)'],
    suite: 'sim',
    timeout: 600)

test('sim_baseline_finds', sim_baseline,
    args: '--finds',
    suite: ['sim', 'finds'],
    priority: 3, # it takes over a minute, so it starts first
    timeout: 600)

test('sim_baseline_search_bites',
    executable('sim_baseline_search_bites', 'sim_baseline_search_bites.c', dependencies: baseline_dep),
    suite: ['sim', 'oracles'],
    timeout: 600)

test('sim_baseline_bites',
    executable('sim_baseline_bites', 'sim_baseline_bites.c',
        dependencies: baseline_dep,
        link_args: '-Wl,--wrap=latency_ratio,--wrap=cooling_delay_ms,--wrap=hang_on_timeout'),
    suite: ['sim', 'oracles'],
    timeout: 600)
