# What joins the layers; knows everyone. A library, so that tests can link its files; main.c alone
# makes the program (in ../meson.build, so that it is build/gossamer).
mesh_sources = files(
    'node.c',
    'node_stop.c',
    'host/advertise.c',
    'host/build_text.c',
    'host/dir.c',
    'host/keys.c',
    'host/log_level.c',
    'host/notify.c',
    'host/port_owner.c',
    'host/state.c',
    'telemetry/ejections.c',
    'telemetry/evidence.c',
    'telemetry/evidence_wire.c',
    'telemetry/journal.c',
    'telemetry/stat_window.c',
    'peers/confirm.c',
    'peers/confirm_list.c',
    'peers/core_view.c',
    'peers/meshcall.c',
    'peers/record_log.c',
    'peers/roster.c',
    'peers/survey.c',
    'node/announce.c',
    'node/dataplane.c',
    'node/suspect_hints.c',
    'node/faults.c',
    'node/health.c',
    'node/persist.c',
    'node/records.c',
    'node/reload.c',
    'node/services.c',
    'api/apply.c',
    'api/check.c',
    'api/check_lines.c',
    'api/check_mesh.c',
    'api/check_node.c',
    'api/check_routes.c',
    'api/confirm.c',
    'api/debug.c',
    'api/edit.c',
    'api/edit_answer.c',
    'api/events.c',
    'api/explain.c',
    'api/gather.c',
    'api/history.c',
    'api/maintenance.c',
    'api/members.c',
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
    'cli/keys.c',
    'cli/leave.c',
    'cli/list.c',
    'cli/lists.c',
    'cli/maintain.c',
    'cli/rollback.c',
    'cli/run.c',
    'cli/split.c',
    'cli/version.c',
    'cli/why.c',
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
# only when configuring. It is "unknown" in a tarball, even inside another repository.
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
    build_info.set('GS_COMMIT', 'unknown')
    build_info_h = configure_file(
        input: 'host/build_info.h.in',
        output: 'build_info.h',
        configuration: build_info)
endif

mesh_lib = static_library('mesh', mesh_sources, build_info_h,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [
        config_portable_dep,
        gossip_portable_dep,
        model_portable_dep,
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
