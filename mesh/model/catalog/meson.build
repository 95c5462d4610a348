# Services, nodes and policy objects in memory. Uses records.
model_catalog_lib = static_library('model_catalog', files(
    'capacity.c',
    'catalog.c',
    'selection.c',
    'sites.c',
    'slices.c',
    'subsets.c',
    'tenants.c',
    'cluster_services.c',
    'external.c',
    'maint.c',
    'holders.c',
    'index.c',
    'invites.c',
    'objects.c',
    'offers.c',
    'local.c',
    'override_rules.c',
    'override_splits.c',
    'overrides.c',
    'owners.c',
    'progress.c',
    'versions.c',
),
    implicit_include_directories: false,
    include_directories: inc,
    dependencies: model_records_dep)

model_catalog_dep = declare_dependency(
    link_with: model_catalog_lib,
    dependencies: model_records_dep)
