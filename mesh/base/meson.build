# Depends on no other folder.
json_sources = files(
    'json/json_blocks.c',
    'json/json_blocks_avx2.c',
    'json/json_blocks_avx512.c',
    'json/json_check.c',
    'json/json_lexer.c',
    'json/json_part.c',
)

base_sources = json_sources + files(
    'addr.c',
    'alloc.c',
    'arena.c',
    'base64.c',
    'blocks.c',
    'buf.c',
    'cache.c',
    'check.c',
    'snapshot/cluster.c',
    'snapshot/jwt_sources.c',
    'snapshot/pod_target.c',
    'contain.c',
    'err.c',
    'fsm.c',
    'grant.c',
    'hist.c',
    'json_out.c',
    'label.c',
    'log_file.c',
    'loop.c',
    'map.c',
    'snapshot/names.c',
    'pack.c',
    'path.c',
    'problem.c',
    'reason.c',
    'regex/parse.c',
    'regex/regex.c',
    'regex/replace.c',
    'resolv_conf.c',
    'ring.c',
    'rng.c',
    'scalar.c',
    'site.c',
    'slice.c',
    'snapshot/trackers.c',
    'snapshot/snapshot.c',
    'snapshot/prices.c',
    'snapshot/serving.c',
    'snapshot/stats.c',
    'stream.c',
    'quarantine.c',
    'thread.c',
    'timers.c',
    'tls/ca.c',
    'tls/credentials.c',
    'tls/crypto.c',
    'tls/keydist_session.c',
    'tls/external.c',
    'tls/jwt.c',
    'tls/mutual.c',
    'tls/node_proof.c',
    'tls/svid.c',
    'tls/tls.c',
    'tls/trust.c',
    'tree.c',
    'trim.c',
    'version.c',
    'snapshot/workload.c',
)

cni_base_sources = files('alloc.c', 'buf.c', 'check.c', 'err.c', 'fsm.c', 'json_out.c', 'slice.c',
    'os/file_posix.c') + json_sources

# Uses the operating system. The simulator replaces these files (tests/sim/path).
base_os_sources = files(
    'os/blocked.c',
    'os/cgroup.c',
    'os/channel_uv.c',
    'os/clock.c',
    'os/file_posix.c',
    'os/file_users.c',
    'os/interfaces_uv.c',
    'os/listener_uv.c',
    'os/log.c',
    'os/log_queue.c',
    'os/loop_uv.c',
    'os/netns.c',
    'os/peer.c',
    'os/permission.c',
    'os/random.c',
    'os/resolve_uv.c',
    'os/silence.c',
    'os/socket_memory.c',
    'os/stream_uv.c',
    'os/work_uv.c',
)

base_lib = static_library('base', base_sources,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [cjose_dep, crypto_dep, jansson_dep, libm_dep, ssl_dep, threads_dep])

# Without base_os: for libraries that the simulator links, too.
base_portable_dep = declare_dependency(
    link_with: base_lib,
    include_directories: inc,
    dependencies: [libm_dep, threads_dep])

base_os_lib = static_library('base_os', base_os_sources,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [base_portable_dep, cares_dep, libuv_dep])

# Includes libuv because the *_uv.c files of all folders use base's loop.
base_dep = declare_dependency(
    link_with: base_os_lib,
    dependencies: [base_portable_dep, libuv_dep])
