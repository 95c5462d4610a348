# The configuration file, YAML and JSON. Uses only mesh/base.
config_sources = files(
    'config.c',
    'config_apply.c',
    'config_headers.c',
    'config_keys.c',
    'config_paths.c',
    'config_reload.c',
    'config_rules.c',
    'config_services.c',
    'config_show.c',
    'config_tracing.c',
    'config_corporate.c',
    'config_walk.c',
    'diff.c',
    'json.c',
    'schema.c',
    'text.c',
    'value.c',
    'value_print.c',
    'yaml.c',
    'yaml_text.c',
)

config_lib = static_library('config', config_sources,
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: [base_portable_dep, jansson_dep, yaml_dep])

# Without the operating system: for the simulator.
config_portable_dep = declare_dependency(
    link_with: config_lib,
    dependencies: base_portable_dep)

config_dep = declare_dependency(dependencies: [config_portable_dep, base_dep])
