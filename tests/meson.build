# Suites: unit (cmocka), sim, net (pytest against the real binary), fuzz (corpus replay), lint.
# Parts of them: threads (unit tests that start some), oracles (tests of the simulators and of lint
# themselves, which `./run test` runs only if it is asked to, and CI always), seeds (further seeds
# of a simulator, which `./run test` runs only with GOSSAMER_THOROUGH).
# A test that cannot run here exits 77, which is a skip. tests/summary.py counts the cases inside.
python = find_program(get_option('python'), 'python3')

subdir('unit')
subdir('sim')
subdir('fuzz')
subdir('bench')

# Preloaded by tests of wrong clocks. No sanitizer: the program it is loaded into has its own.
clock_shift = shared_module('clock_shift', 'clock/shift.c',
    override_options: ['b_sanitize=none', 'b_lundef=true'])

# Preloaded by the tests of the sandbox.
escape = shared_module('escape', 'escape/escape.c', override_options: ['b_sanitize=none', 'b_lundef=true'])

# Files of tests/net in groups that run beside each other. They all start at once, and none should take
# longer than net_pods. With another group, raise the number of tests in cmd_test() of ./run.
net_groups = {
    'net_verbs': ['admin', 'authorization', 'commands', 'external', 'guests', 'holders',
                  'identity', 'keys', 'providers', 'output', 'routing', 'tcp', 'servers', 'dashboard', 'viewers'],
    'net_nodes': ['between_nodes', 'failures', 'http', 'lifecycle', 'logging', 'instances',
                  'agents', 'usage', 'cost', 'rates', 'targets', 'inference'],
    'net_members': ['members', 'monitoring', 'observing', 'takeover', 'tracing', 'tokens',
                    'wire_attacks', 'messages', 'protocol', 'reference', 'quarantine', 'sites'],
    'net_guides': ['documentation', 'git', 'rollouts'],
    'net_capture': ['budgets', 'capture', 'invites', 'networks'],
    'net_apis': ['apis', 'backup', 'install', 'journal', 'mistakes', 'overview', 'reservations', 'vendors'],
    'net_pods': ['pods'],
    'net_kubernetes': ['kubernetes', 'sandbox', 'wiping'],
}

if is_variable('gossamer')
    with_a_bug = executable('gossamer_with_a_bug', 'net/record_bugs.c', 'net/small_kernel.c', 'net/wrong_belief.c',
        'net/over_read.c', 'net/other_library.c',
        objects: gossamer.extract_all_objects(recursive: false),
        dependencies: [mesh_dep, nghttp2_dep, ssl_dep],
        link_args: [
            '-Wl,--wrap=body_writer_data,--wrap=build_routes,--wrap=endpoints_check,--wrap=getifaddrs,--wrap=netlink_put_text,--wrap=policy_validate',
            '-Wl,--wrap=h1_feed,--wrap=SSL_read_ex,--wrap=nghttp2_session_mem_recv,--wrap=session_decrypt,--wrap=wire_read_packet',
            '-Wl,--wrap=nghttp2_version',
        ])
    foreach name, files_of : net_groups
        paths = []
        foreach f : files_of
            paths += meson.current_source_dir() / 'net' / 'test_' + f + '.py'
        endforeach
        # `-m pytest` of a Python without it fails, and says so. The figures come from junit files.
        options = { 'net_capture': [], 'net_pods': ['--pids'] }
        private = name in options ? ['-B', files('net/private.py'), options[name], python.full_path()] : []
        test(name, python,
            args: private + [
                '-m', 'pytest', '-q', '-rs', '-p', 'no:cacheprovider',
                '--junitxml=' + meson.project_build_root() / 'meson-logs' / name + '.junit.xml',
                '--rootdir=' + meson.current_source_dir() / 'net',
            ] + paths,
            env: {
                'GOSSAMER_BIN': gossamer.full_path(),
                'CLOCK_SHIFT_LIB': clock_shift.full_path(),
                'PYTHONDONTWRITEBYTECODE': '1',
            },
            depends: [gossamer, gossamer_cni, clock_shift, escape, with_a_bug, get_variable('manual_pages', [])],
            suite: ['net', name],
            priority: 2,
            timeout: 900)
    endforeach
endif

foreach name, arguments : {
    'tidy': [files('tidy.py'), meson.project_source_root()],
    'tidy-self-test': [files('tidy.py'), '--self-test'],
    'linters-self-test': [files('linters.py'), '--self-test'],
    'cycles-self-test': [files('cycles.py'), '--self-test'],
    'requirements': [files('install/requirements.py')],
    'summary-self-test': [files('summary.py'), '--self-test'],
}
    test(name, python, args: ['-B', arguments], timeout: 120, priority: name == 'tidy' ? 1 : 0,
        suite: name in ['tidy-self-test', 'linters-self-test'] ? ['lint', 'oracles'] : 'lint')
endforeach
test('cycles', python, args: ['-B', files('cycles.py'), meson.project_build_root()],
    depends: gossamer, suite: 'lint', timeout: 120)
test('reference', python, args: ['-B', files('reference.py'), gossamer], suite: 'lint', timeout: 120)
test('run-syntax', find_program('sh'), args: ['-n', files('../run')], suite: 'lint')
test('net-groups', find_program('sh'), suite: 'lint', workdir: meson.current_source_dir(), args: ['-c', '''
    for f in net/test_*.py; do
        name=${f#net/test_}
        grep -q "'${name%.py}'" meson.build || { echo "$f is in no group of tests/meson.build"; exit 1; }
    done'''])
