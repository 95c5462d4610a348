# The data plane. Knows base.

# llhttp: a library that is strict by itself (9.2.1 and later), else the generated C files that
# Debian 12 ships in node-llhttp, built in strict mode: their default mode accepts a smuggled
# request (CVE-2023-30589). No other version will do, so nothing older is looked for.
llhttp_dep = dependency('libllhttp', version: '>=9.2.1', required: false)
if llhttp_dep.found()
    llhttp_text = 'llhttp ' + llhttp_dep.version()
else
    llhttp_src = get_option('llhttp_src')
    llhttp_include = get_option('llhttp_include')
    llhttp_files = []
    foreach name : ['api.c', 'http.c', 'llhttp.c']
        if not fs.is_file(llhttp_src / name)
            error('llhttp is missing (no @0@): install libllhttp-dev 9.2.1 or later, or, where the '
                .format(llhttp_src / name)
                + 'distribution has no such package, node-llhttp; ./run setup picks the right one')
        endif
        llhttp_files += llhttp_src / name
    endforeach
    if not fs.is_file(llhttp_include / 'llhttp.h')
        error('llhttp.h is missing in @0@: install libllhttp-dev or node-llhttp, or set the option '
            .format(llhttp_include) + 'llhttp_include')
    endif

    llhttp_strict = '-DLLHTTP_STRICT_MODE=1'
    llhttp_inc = include_directories(llhttp_include, is_system: true)
    llhttp_lib = static_library('llhttp', llhttp_files,
        include_directories: llhttp_inc,
        c_args: [llhttp_strict, '-w'], # generated code, not ours to tidy
        override_options: ['optimization=3', 'warning_level=0', 'werror=false'])
    llhttp_dep = declare_dependency(
        link_with: llhttp_lib,
        include_directories: llhttp_inc,
        compile_args: llhttp_strict) # the header's types depend on it

    llhttp_version = []
    foreach part : ['MAJOR', 'MINOR', 'PATCH']
        llhttp_version += cc.get_define('LLHTTP_VERSION_' + part,
            prefix: '#include <llhttp.h>',
            include_directories: llhttp_inc)
    endforeach
    llhttp_text = 'llhttp @0@ strict, bundled by distribution'.format('.'.join(llhttp_version))
endif

proxy_sources = files(
    'learned.c',
    'proxy.c',
    'worker.c',
    'accept/admit.c',
    'accept/callers.c',
    'accept/commands.c',
    'accept/conn.c',
    'accept/containers.c',
    'accept/gate.c',
    'accept/holder_stream.c',
    'accept/api_relay.c',
    'accept/inbound.c',
    'accept/inbound_limits.c',
    'accept/key_use.c',
    'accept/outbound.c',
    'accept/peer.c',
    'accept/shed.c',
    'agents/budgets/accounts.c',
    'agents/budgets/aliases.c',
    'agents/budgets/background.c',
    'agents/budgets/billing.c',
    'agents/budgets/call_row.c',
    'agents/budgets/cost.c',
    'agents/budgets/recording.c',
    'agents/budgets/reservation.c',
    'agents/budgets/spending.c',
    'agents/budgets/value_names.c',
    'agents/budgets/waiting.c',
    'agents/budgets/spending_corrections.c',
    'agents/budgets/spending_records.c',
    'agents/budgets/totals.c',
    'agents/budgets/unknown_paths.c',
    'agents/calls/call.c',
    'agents/calls/cards.c',
    'agents/calls/follow_up.c',
    'agents/calls/handles.c',
    'agents/calls/mcp_filter.c',
    'agents/calls/mcp_hold.c',
    'agents/calls/mcp_list.c',
    'agents/calls/mcp_values.c',
    'agents/calls/siblings.c',
    'agents/calls/work.c',
    'agents/models/habits.c',
    'agents/models/hide.c',
    'agents/models/llm.c',
    'agents/models/outcome.c',
    'agents/models/prompt.c',
    'agents/models/relayed.c',
    'agents/models/socket.c',
    'agents/providers/failover.c',
    'agents/providers/model_list.c',
    'agents/providers/model_names.c',
    'agents/providers/preview.c',
    'agents/providers/targets.c',
    'agents/providers/unknown_error.c',
    'agents/read/api_paths.c',
    'agents/read/blame.c',
    'agents/read/estimate.c',
    'agents/read/form_read.c',
    'agents/read/lexer.c',
    'agents/read/mcp_read.c',
    'agents/read/model_read.c',
    'agents/read/prompt_read.c',
    'agents/read/prompt_stream.c',
    'agents/read/protocols.c',
    'agents/read/tokens.c',
    'agents/read/unframe.c',
    'authz/authn.c',
    'authz/authn_edit.c',
    'authz/counts.c',
    'authz/decide.c',
    'authz/end_user.c',
    'authz/enforce.c',
    'authz/login.c',
    'authz/record.c',
    'authz/seen_key.c',
    'balance/groups.c',
    'balance/latency.c',
    'balance/outlier.c',
    'balance/overflow.c',
    'balance/peers.c',
    'balance/pick.c',
    'balance/rank.c',
    'balance/record.c',
    'balance/retry.c',
    'balance/score.c',
    'balance/silence.c',
    'exchange/attempt.c',
    'exchange/attempt_send.c',
    'exchange/begin.c',
    'exchange/body.c',
    'exchange/canary.c',
    'exchange/child.c',
    'exchange/choice.c',
    'exchange/connection.c',
    'exchange/egress.c',
    'exchange/exchange.c',
    'exchange/grpc_call.c',
    'exchange/hang.c',
    'exchange/holder.c',
    'exchange/hold.c',
    'exchange/inner.c',
    'exchange/key_mask.c',
    'exchange/limits.c',
    'exchange/memory.c',
    'exchange/mirror.c',
    'exchange/origin.c',
    'exchange/pace.c',
    'exchange/request.c',
    'exchange/response.c',
    'exchange/result.c',
    'exchange/result_canary.c',
    'exchange/result_count.c',
    'exchange/result_eject.c',
    'exchange/result_score.c',
    'exchange/result_work.c',
    'exchange/retries.c',
    'exchange/steps.c',
    'exchange/unhealthy.c',
    'exchange/sample.c',
    'exchange/tunnel.c',
    'exchange/upgrade.c',
    'http/body_writer.c',
    'http/grpc.c',
    'http/h1.c',
    'http/h1_validator.c',
    'http/h1_store.c',
    'http/h1_write.c',
    'http/head.c',
    'http/local_reply.c',
    'http/server.c',
    'http/server_time.c',
    'http/side_filter.c',
    'http2/h2.c',
    'http2/h2_request.c',
    'http2/h2_block.c',
    'http2/h2_head.c',
    'http2/h2_library.c',
    'http2/h2_life.c',
    'http2/h2_send.c',
    'http2/h2_server.c',
    'http2/h2_stream.c',
    'agents/inference/auction.c',
    'agents/inference/bid.c',
    'agents/inference/load.c',
    'agents/inference/models.c',
    'agents/inference/placement.c',
    'agents/inference/prefix.c',
    'agents/inference/queue.c',
    'agents/inference/request.c',
    'agents/inference/wait.c',
    'mux/mux.c',
    'pods/pod_path.c',
    'pods/pod_ports.c',
    'pods/pod_route.c',
    'route/affinity.c',
    'route/per_value.c',
    'route/rate.c',
    'route/route.c',
    'route/route_decide.c',
    'route/rule.c',
    'route/run.c',
    'route/secrets.c',
    'state/overload.c',
    'state/directory.c',
    'state/consumers.c',
    'state/inbox.c',
    'state/intake.c',
    'state/invited.c',
    'state/local.c',
    'state/observe.c',
    'state/secure.c',
    'state/shared.c',
    'tcp/detect.c',
    'tcp/tcp_server.c',
    'telemetry/access.c',
    'telemetry/access_format.c',
    'telemetry/breakdown.c',
    'telemetry/details.c',
    'telemetry/open.c',
    'telemetry/overdue.c',
    'telemetry/tap.c',
    'telemetry/trace.c',
    'telemetry/trace_context.c',
    'upstream/client.c',
    'upstream/client_h2.c',
    'upstream/cooling.c',
    'upstream/corporate.c',
    'upstream/dial.c',
    'upstream/dial_cache.c',
    'upstream/fair.c',
    'upstream/knock.c',
    'upstream/mesh_out.c',
    'upstream/pool.c',
    'upstream/reach.c',
    'upstream/upstream.c',
)

# Limits against floods that not every version of nghttp2 has.
nghttp2_limits = (cc.has_function('nghttp2_option_set_stream_reset_rate_limit',
                                  dependencies: nghttp2_dep)
                  and cc.has_function('nghttp2_option_set_max_continuations',
                                      dependencies: nghttp2_dep))

proxy_lib = static_library('proxy', proxy_sources,
    implicit_include_directories: false,
    include_directories: inc,
    c_args: nghttp2_limits ? ['-DGS_NGHTTP2_LIMITS'] : [],
    dependencies: [base_portable_dep, llhttp_dep, nghttp2_dep])

# Without the operating system: for the simulator.
proxy_portable_dep = declare_dependency(
    link_with: proxy_lib,
    compile_args: nghttp2_limits ? ['-DGS_NGHTTP2_LIMITS'] : [],
    dependencies: base_portable_dep)

proxy_dep = declare_dependency(dependencies: [proxy_portable_dep, base_dep])
