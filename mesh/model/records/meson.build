# Manifests, policy objects, and the values of records. Uses only mesh/base.
model_records_lib = static_library('model_records', files(
    'check_balancer.c',
    'check_dr.c',
    'check_http_route.c',
    'check_l4.c',
    'check_entry.c',
    'check_jwt.c',
    'check_maintenance.c',
    'check_rate.c',
    'check_rollout.c',
    'check_rule.c',
    'check_vs.c',
    'codec.c',
    'endpoints.c',
    'export.c',
    'fields.c',
    'parse.c',
    'host.c',
    'http_route.c',
    'kinds.c',
    'manifest.c',
    'reader.c',
    'retry_on.c',
    'security.c',
    'texts.c',
),
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [base_portable_dep, msgpack_dep])

model_records_dep = declare_dependency(
    link_with: model_records_lib,
    dependencies: base_portable_dep)
