# Listings, analysis and commands for operators. Uses the other parts of mesh/model.
model_operator_lib = static_library('model_operator', files(
    'analyze.c',
    'analyze_maint.c',
    'analyze_match.c',
    'analyze_routes.c',
    'analyze_security.c',
    'analyze_services.c',
    'analyze_settings.c',
    'analyze_subsets.c',
    'change.c',
    'confined.c',
    'effect.c',
        'explain.c',
    'explain_rule.c',
    'listing.c',
    'maintain.c',
    'maintain_target.c',
    'moves.c',
    'rollout.c',
    'sets.c',
    'shares.c',
    'split.c',
    'split_rules.c',
    'versions.c',
),
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: model_compile_dep)

model_operator_dep = declare_dependency(
    link_with: model_operator_lib,
    dependencies: model_compile_dep)
