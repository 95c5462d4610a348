# A target is one line: fuzz_NAME.c, and what it links. With -Dfuzz=true (clang; ./run fuzz) it is a
# libFuzzer program, and otherwise one that only replays inputs. Either way, a test feeds it its
# seeds and its saved inputs.
fuzz_targets = {
    'h1': proxy_dep,
    'http2': proxy_dep,
    'http2_client': proxy_dep,
    'mux': proxy_dep,
    'yaml': config_dep,
    'affinity': proxy_dep,
    'backup': mesh_dep,
    'bid': proxy_dep,
    'blame': proxy_dep,
    'cgroup': mesh_dep,
    'cni': mesh_dep,
    'codec': model_dep,
    'confirm': mesh_dep,
    'corporate': proxy_dep,
    'cost': mesh_dep,
    'report': proxy_dep,
    'delegated': [mesh_dep, crypto_dep],
    'detect': [proxy_dep, llhttp_dep],
    'endpoints': model_dep,
    'evidence': mesh_dep,
    'health': mesh_dep,
    'hosts': mesh_dep,
    'journal': mesh_dep,
    'key_mask': proxy_dep,
    'invites': mesh_dep,
    'jwt': [model_dep, proxy_dep],
    'keys': mesh_dep,
    'kube': mesh_dep,
    'lexer': [proxy_dep, jansson_dep],
    'json_lexer': [proxy_dep, jansson_dep],
    'manifest': [config_dep, model_dep],
    'mcp_filter': proxy_dep,
    'mcp_list': [proxy_dep, jansson_dep],
    'mcp_read': [proxy_dep, jansson_dep],
    'model_list': proxy_dep,
    'model_names': proxy_dep,
    'netlink': mesh_dep,
    'packet': gossip_dep,
    'grant': gossip_dep,
    'path': base_dep,
    'plan': mesh_dep,
    'pod_plan': mesh_dep,
    'prompt': [proxy_dep, jansson_dep],
    'protocols': proxy_dep,
    'record': gossip_dep,
    'regex': base_dep,
    'rollout_counts': mesh_dep,
    'seen': mesh_dep,
    'served': mesh_dep,
    'state': mesh_dep,
    'svid': [base_dep, ssl_dep, crypto_dep],
    'takeover': mesh_dep,
    'tokens': proxy_dep,
    'unframe': proxy_dep,
    'history': mesh_dep,
    'trace_context': proxy_dep,
    'traffic': mesh_dep,
    'usage': proxy_dep,
    'workload': mesh_dep,
    'dashboard': [
        declare_dependency(
            link_with: [path_lib, machines_lib],
            link_args: '-Wl,--wrap=gs_loop_run,--wrap=gs_listener_new,--wrap=h1_pool_new'),
        mesh_portable_dep,
    ],
    'handshake': [mesh_dep, ssl_dep, crypto_dep,
        declare_dependency(link_args: '-Wl,--wrap=credentials_present,--wrap=SSL_CTX_add_custom_ext')],
    'peers': node_dep,
    'socket': node_dep,
}
if cmocka_dep.found() # these use headers of the unit tests
    fuzz_targets += {
        'cards': [config_dep, model_dep, proxy_dep, jansson_dep, cmocka_dep,
            declare_dependency(link_args: '-Wl,--wrap=mcp_filter_edit')],
        'gossip': [gossip_dep, cmocka_dep, declare_dependency(link_args: '-Wl,--wrap=transmit_encrypt')],
    }
endif

replay_lib = static_library('replay', 'replay.c', include_directories: inc, build_by_default: false)

foreach name, dependencies : fuzz_targets
    program = executable('fuzz_' + name, 'fuzz_@0@.c'.format(name),
        dependencies: dependencies,
        link_whole: get_option('fuzz') ? [] : replay_lib,
        link_args: get_option('fuzz') ? '-fsanitize=fuzzer' : [])
    test('fuzz_' + name, python,
        args: ['-B', files('fuzz.py'), 'replay', name, program, get_option('fuzz') ? '-runs=0' : []],
        suite: 'fuzz',
        timeout: 120)
endforeach

test('fuzz-files', python, args: ['-B', files('fuzz.py'), 'check'], suite: 'lint')
test('fuzz-self-test', python, args: ['-B', files('fuzz.py'), 'self-test'], suite: 'lint')
