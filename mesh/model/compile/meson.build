# Builds snapshots. Uses catalog and records.
model_compile_lib = static_library('model_compile', files(
    'actions.c',
    'balancing.c',
    'build.c',
    'build_names.c',
    'compare.c',
    'rulesets.c',
    'hash_table.c',
    'hosts.c',
    'http_filters.c',
    'http_routes.c',
    'jwt_rules.c',
    'port_quota.c',
    'pricing.c',
    'rates.c',
    'rollouts.c',
    'left_out.c',
    'model.c',
    'outside.c',
    'resolve.c',
    'trial.c',
    'rules.c',
    'served.c',
    'unlisted.c',
),
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: model_catalog_dep)

model_compile_dep = declare_dependency(
    link_with: model_compile_lib,
    dependencies: model_catalog_dep)
