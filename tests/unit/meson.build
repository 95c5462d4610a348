# A layer is linked whole (every object, used or not) with base and its own libraries alone: a call
# out of its layer is an undefined symbol here.
foreach name, layer : {
    'base': base_lib,
    'config': config_lib,
    'gossip': gossip_lib,
    'model_compile': model_compile_lib,
    'model_catalog': model_catalog_lib,
    'model_admin': model_admin_lib,
    'model_records': model_records_lib,
    'proxy': proxy_lib,
}
    test('link_' + name,
        executable('link_' + name, 'link.c', link_whole: layer, dependencies: base_dep),
        suite: 'unit')
endforeach

# What carries the gossip, without the core: its test brings one of its own.
gossip_uv_dep = declare_dependency(
    sources: [gossip_uv_sources, files('../../gossip/loop/event_copy.c')],
    dependencies: base_dep)

# The functions whose calls test_work.c counts.
work_wraps = ['-Wl,--wrap=gs_regex_compile,--wrap=gs_replace_compile,--wrap=gs_map_find',
              '-Wl,--wrap=objects_subset,--wrap=policy_labels_within,--wrap=service_blob_new']

# How much of the heap is in use, to the byte: live_memory.h.
live_wraps = []
foreach name : ['malloc', 'calloc', 'realloc', 'aligned_alloc', 'free']
    live_wraps += '-Wl,--wrap=' + name
endforeach
live_memory_dep = declare_dependency(sources: 'live_memory.c', link_args: live_wraps)

# These tests replace the calls that would reach the kernel or the DNS.
real_names_wraps = '-Wl,--wrap=gs_resolve_start,--wrap=gs_resolve_cancel,--wrap=gs_file_read'
setup_wraps = []
foreach name : ['nft_claim', 'nft_commit', 'routes_check_free', 'routes_set', 'hosts_file_update']
    setup_wraps += '-Wl,--wrap=' + name
endforeach
pod_table_wraps = []
foreach name : [
    'gs_channel_send',
    'refused_change',
    'refused_replace',
    'sandbox_apply',
    'sandbox_clean',
    'sandbox_find_addresses',
    'sandbox_is_in_use',
    'sandbox_open',
    'sandbox_repair',
    'scan_run',
]
    pod_table_wraps += '-Wl,--wrap=' + name
endforeach

# This test repeats the random numbers and signatures of a handshake, as a relay could.
handshake_wraps = '-Wl,--wrap=SSL_get_client_random,--wrap=SSL_get_server_random,--wrap=EVP_DigestSign,' \
    + '--wrap=SSL_set_msg_callback,--wrap=SSL_CTX_new'

# A test is one line: test_NAME.c, and what it links.
unit_tests = {
    'actions': [config_dep, model_dep, proxy_dep],
    'base': base_dep,
    'session': gossip_dep,
    'session_decrypt': gossip_dep,
    'shares': gossip_dep,
    'blame': proxy_dep,
    'key_mask': proxy_dep,
    'build': [config_dep, model_dep],
    'capacity': [config_dep, model_dep, proxy_dep, live_memory_dep],
    'capture': mesh_dep,
    'pods': mesh_dep,
    'pod_table': [mesh_dep, declare_dependency(link_args: pod_table_wraps)],
    'real_names': [mesh_dep, declare_dependency(link_args: real_names_wraps)],
    'setup': [mesh_dep, declare_dependency(link_args: setup_wraps)],
    'refusals': mesh_dep,
    'catalog': [config_dep, model_dep],
    'change': [config_dep, model_dep],
    'cli': mesh_dep,
    'cli_ask': [mesh_dep, declare_dependency(link_args: '-Wl,--wrap=cli_http')],
    'diff': mesh_dep,
    'cli_http': mesh_dep,
    'codec': [config_dep, model_dep],
    'config': config_dep,
    'check': mesh_dep,
    'problems': mesh_dep,
    'confirm': mesh_dep,
    'connection_routes': [config_dep, model_dep, proxy_dep],
    'config_load': config_dep,
    'config_reload': mesh_dep,
    'detect': proxy_dep,
    'consumers': proxy_dep,
    'h2_block': proxy_dep,
    'trace_context': [config_dep, proxy_dep],
    'edit': mesh_dep,
    'fetch': mesh_dep,
    'fields': [config_dep, model_dep, proxy_dep],
    'entries': [config_dep, model_dep],
    'forget': [gossip_dep, live_memory_dep],
    'forgotten': gossip_dep,
    'key_list': gossip_dep,
    'floor': gossip_dep,
    'frames': base_dep,
    'frozen': gossip_dep,
    'endpoints': [config_dep, model_dep],
    'gossip': gossip_dep,
    'gossip_uv': [
        gossip_uv_dep,
        declare_dependency(link_args: '-Wl,--wrap=gs_wake_send,--wrap=gs_wake_close'),
    ],
    'h1': proxy_dep,
    'h2': proxy_dep,
    'habits': proxy_dep,
    'hang': mesh_dep,
    'health': mesh_dep,
    'kube': mesh_dep,
    'hlc': gossip_dep,
    'hosts': [config_dep, model_dep],
    'hostile': gossip_dep,
    'lag': gossip_dep,
    'liars': gossip_dep,
    'http_route': [config_dep, model_dep, proxy_dep],
    'departure_table': mesh_dep,
    'history': mesh_dep,
    'invite_table': mesh_dep,
    'journal': mesh_dep,
    'judge': mesh_dep,
    'rollout_costs': mesh_dep,
    'json': config_dep,
    'json_out': base_dep,
    'keys': mesh_dep,
    'local_reply': proxy_dep,
    'log': base_dep,
    'loop_uv': base_dep,
    'member': gossip_dep,
    'maint': [config_dep, model_dep],
    'maintain': [config_dep, model_dep],
    'match': [config_dep, model_dep, proxy_dep],
    'memory': [base_dep, declare_dependency(link_args: '-Wl,--wrap=gs_free,--wrap=gs_realloc')],
    'peer_query': mesh_dep,
    'turns': mesh_dep,
    'api_size': [mesh_dep, declare_dependency(link_args: '-Wl,--wrap=gs_trim_heap')],
    'note': [config_dep, model_dep],
    'holders': [config_dep, model_dep, proxy_dep],
    'invited_offers': [config_dep, model_dep],
    'sites': [config_dep, model_dep],
    'offers': [config_dep, model_dep, live_memory_dep],
    'outlier': [proxy_dep, threads_dep],
    'overrides': [config_dep, model_dep],
    'own': [config_dep, model_dep],
    'mux': proxy_dep,
    'mux_get': proxy_dep,
    'mux_hostile': proxy_dep,
    'mux_random': proxy_dep,
    'pack': base_dep,
    'parts': mesh_dep,
    'permission': mesh_dep,
    'persist': mesh_dep,
    'policy_dr': [config_dep, model_dep],
    'policy_rule': [config_dep, model_dep],
    'policy_vs': [config_dep, model_dep],
    'prices': [config_dep, model_dep, proxy_dep],
    'predict': mesh_dep,
    'probe': gossip_dep,
    'problem': base_dep,
    'authn': [cjose_dep, jansson_dep, config_dep, model_dep, proxy_dep],
    'authz': [config_dep, model_dep, proxy_dep],
    'mcp_filter': proxy_dep,
    'mcp_read': [config_dep, model_dep, proxy_dep],
    'rate': [config_dep, model_dep, proxy_dep, threads_dep],
    'record': gossip_dep,
    'regex': base_dep,
    'restart': gossip_dep,
    'retry': [proxy_dep, threads_dep],
    'resolv_conf': base_dep,
    'ring': base_dep,
    'roster': [mesh_dep, live_memory_dep],
    'roles': gossip_dep,
    'roles_abuse': gossip_dep,
    'grant': mesh_dep,
    'handshake': [mesh_dep, declare_dependency(link_args: handshake_wraps)],
    'rotation': mesh_dep,
    'route': proxy_dep,
    'rules': [config_dep, model_dep, proxy_dep],
    'rumor': gossip_dep,
    'confine_files': mesh_dep,
    'crashes': mesh_dep,
    'quarantine': [config_dep, model_dep, proxy_dep,
                   declare_dependency(link_args: '-Wl,--wrap=gs_arena_copy')],
    'credentials': [base_dep, crypto_dep],
    'crypto': gossip_dep,
    'selectors': [config_dep, model_dep, proxy_dep],
    'slice': base_dep,
    'snapshot': base_dep,
    'sockets': base_dep,
    'findings': [config_dep, model_dep],
    'split': [config_dep, model_dep],
    'readiness': gossip_dep,
    'sampler': mesh_dep,
    'state': mesh_dep,
    'sync': gossip_dep,
    'takeover': mesh_dep,
    'takeover_keys': [mesh_dep, declare_dependency(link_args: '-Wl,--wrap=identity_follow')],
    'tenants': [config_dep, model_dep, proxy_dep],
    'timers': base_dep,
    'handles': proxy_dep,
    'lexer': proxy_dep,
    'json_lexer': [proxy_dep, jansson_dep],
    'tokens': proxy_dep,
    'unframe': proxy_dep,
    'prompt': proxy_dep,
    'prefix': proxy_dep,
    'balance': proxy_dep,
    'bid': proxy_dep,
    'queue': proxy_dep,
    'serving': mesh_dep,
    'protocols': proxy_dep,
    'corporate': proxy_dep,
    'spending': proxy_dep,
    'reservations': proxy_dep,
    'cost': mesh_dep,
    'call_journal': mesh_dep,
    'traffic': [config_dep, model_dep],
    'vectors': mesh_dep,
    'wire': gossip_dep,
    'work': [config_dep, model_dep, declare_dependency(link_args: work_wraps)],
    'workload': base_dep,
    'yaml': config_dep,
}

cmocka_dep = dependency('cmocka', version: '>=1.1.5', required: get_option('tests'))
if not cmocka_dep.found()
    warning('cmocka is missing: no unit tests are built')
    left_out += 'the unit tests'
    unit_tests = {}
elif cmocka_dep.version().version_compare('>=2.0')
    # It deprecates macros such as assert_in_range(), but cmocka 1 lacks their successors.
    cmocka_dep = declare_dependency(dependencies: cmocka_dep,
        compile_args: '-DCMOCKA_DISABLE_DEPRECATION_WARNINGS')
endif

# These start threads, so CI runs them under TSan. no_threads.c fails any other test that does.
threaded = [
    'frozen', 'gossip_uv', 'memory', 'outlier', 'persist', 'pod_table', 'rate', 'retry', 'ring',
    'snapshot',
]
no_threads_lib = static_library('no_threads', 'no_threads.c')

# The tests' own code is not optimized, because that takes far longer than running it. The product is.
foreach name, dependencies : unit_tests
    test(name,
        executable('test_' + name, 'test_@0@.c'.format(name),
            override_options: ['optimization=0'],
            c_args: '-U_FORTIFY_SOURCE', # it needs an optimizer
            link_whole: name in threaded or sanitized ? [] : no_threads_lib,
            dependencies: [dependencies, cmocka_dep]),
        env: { 'GOSSAMER_SOURCE_ROOT': meson.project_source_root() },
        suite: name in threaded ? ['unit', 'threads'] : 'unit',
        timeout: 120)
endforeach

# This one tests the compiler's flags, so it gets those of the product.
test('hardening', executable('test_hardening', 'test_hardening.c', dependencies: [base_dep, cmocka_dep]),
    suite: 'unit')
