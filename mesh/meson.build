# What joins the layers; knows everyone. A library, so that tests can link its files; main.c alone
# makes the program (in ../meson.build, so that it is build/gossamer).
mesh_sources = files(
    'node/node.c',
    'node/node_stop.c',
    'takeover/links.c',
    'takeover/message.c',
    'takeover/new.c',
    'takeover/old.c',
    'fetch/fetch.c',
    'host/advertise.c',
    'host/build_text.c',
    'host/dir.c',
    'host/keys.c',
    'host/listeners.c',
    'host/log_level.c',
    'host/notify.c',
    'host/port_owner.c',
    'host/state.c',
    'telemetry/ejections.c',
    'telemetry/evidence.c',
    'telemetry/evidence_wire.c',
    'telemetry/journal.c',
    'telemetry/stat_window.c',
    'telemetry/traffic.c',
    'peers/confirm.c',
    'peers/confirm_list.c',
    'peers/core_view.c',
    'peers/peer_query.c',
    'peers/ports.c',
    'peers/record_log.c',
    'peers/roster.c',
    'peers/survey.c',
    'identity/doors.c',
    'identity/files.c',
    'identity/holders.c',
    'identity/identity.c',
    'identity/issued.c',
    'identity/key_files.c',
    'identity/key_record.c',
    'identity/keychain.c',
    'identity/keychain_state.c',
    'identity/rotation.c',
    'identity/spiffe.c',
    'node/announce.c',
    'node/dataplane.c',
    'node/suspect_hints.c',
    'node/workloads.c',
    'node/external.c',
    'node/faults.c',
    'node/health.c',
    'node/health_grpc.c',
    'node/collisions.c',
    'node/location.c',
    'node/persist.c',
    'node/records.c',
    'node/reload.c',
    'node/services.c',
    'node/supervisor.c',
    'api/apply.c',
    'api/decisions.c',
    'api/certificates.c',
    'api/check/check.c',
    'api/check/check_lines.c',
    'api/check/check_mesh.c',
    'api/check/check_network.c',
    'api/check/check_node.c',
    'api/check/check_routes.c',
    'api/check/check_traffic.c',
    'api/confirm.c',
    'api/debug.c',
    'api/edit.c',
    'api/edit_answer.c',
    'api/events.c',
    'api/explain.c',
    'api/gather.c',
    'api/history.c',
    'api/keys.c',
    'api/lost.c',
    'api/maintenance.c',
    'api/members.c',
    'api/membership.c',
    'api/metrics.c',
    'api/metrics_gossip.c',
    'api/object_key.c',
    'api/objects.c',
    'api/params.c',
    'api/parts.c',
    'api/server.c',
    'api/server_peers.c',
    'api/stat.c',
    'api/status.c',
    'api/why.c',
    'cli/analyze.c',
    'cli/apply.c',
    'cli/ask.c',
    'cli/change.c',
    'cli/check.c',
    'cli/check_machine.c',
    'cli/cli.c',
    'cli/cli_config.c',
    'cli/cli_hint.c',
    'cli/cli_http.c',
    'cli/cli_options.c',
    'cli/cli_output.c',
    'cli/config.c',
    'cli/debug.c',
    'cli/demo.c',
    'cli/events.c',
    'cli/explain.c',
    'cli/files.c',
    'cli/get.c',
    'cli/identity.c',
    'cli/keys.c',
    'cli/leave.c',
    'cli/list.c',
    'cli/lists.c',
    'cli/maintain.c',
    'cli/rollback.c',
    'cli/run.c',
    'cli/split.c',
    'cli/state.c',
    'cli/tap.c',
    'cli/version.c',
    'cli/why.c',
    'install/install.c',
    'demo/addresses.c',
    'demo/cluster.c',
    'demo/load.c',
    'demo/query.c',
    'demo/report.c',
    'demo/serve.c',
    'demo/steps.c',
    'demo/tour.c',
)

# GS_VERSION, GS_COMMIT and GS_LLHTTP_TEXT, for build_text.c only. The commit is read at every build, not
# only when configuring. A copy without .git uses the option `commit`.
build_info = configuration_data({
    'GS_VERSION': meson.project_version(),
    'GS_LLHTTP_TEXT': llhttp_text,
})
if fs.exists(meson.project_source_root() / '.git')
    build_info.set('GS_COMMIT', '@GS_COMMIT@') # left for vcs_tag
    build_info_h = vcs_tag(
        command: ['git', 'rev-parse', '--short=12', 'HEAD'],
        fallback: 'unknown',
        input: configure_file(
            input: 'host/build_info.h.in',
            output: 'build_info.h.stage',
            configuration: build_info),
        output: 'build_info.h',
        replace_string: '@GS_COMMIT@')
else
    build_info.set('GS_COMMIT', get_option('commit'))
    build_info_h = configure_file(
        input: 'host/build_info.h.in',
        output: 'build_info.h',
        configuration: build_info)
endif

protobuf_sources = []
protobuf_headers = []
foreach name, folder : { 'health': 'node', 'workload': 'identity' }
    generated = custom_target(name,
        input: folder / name + '.proto',
        output: [name + '.pb-c.c', name + '.pb-c.h'],
        command: [find_program('protoc-c'), '--proto_path=@CURRENT_SOURCE_DIR@' / folder,
                  '--c_out=@OUTDIR@', '@PLAINNAME@'])
    protobuf_sources += generated
    protobuf_headers += generated[1]
endforeach
protobuf_lib = static_library('protobuf', protobuf_sources,
    c_args: '-w', # generated code
    dependencies: protobuf_dep)

install_texts = custom_target('install_texts',
    input: ['install/gossamer.service', 'install/gossamer.socket', 'install/gossamer.sysusers',
            'install/gossamer.yaml', '../LICENSE'],
    output: 'install_texts.c',
    command: [find_program('python3'), files('install/embed.py'), '@OUTPUT@', '@INPUT@'])

mesh_lib = static_library('mesh', mesh_sources, install_texts, build_info_h, protobuf_headers,
    link_with: protobuf_lib,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [
        config_portable_dep,
        gossip_portable_dep,
        model_portable_dep,
        protobuf_dep,
        proxy_portable_dep,
    ])

# Without the operating system: for the simulator.
mesh_portable_dep = declare_dependency(
    link_with: mesh_lib,
    dependencies: [
        config_portable_dep,
        gossip_portable_dep,
        model_portable_dep,
        proxy_portable_dep,
    ])

mesh_dep = declare_dependency(dependencies: [
    mesh_portable_dep,
    config_dep,
    gossip_dep,
    model_dep,
    proxy_dep,
])
