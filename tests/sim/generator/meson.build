# Whole nodes with a configuration, a policy and traffic that are drawn from grammar/.
generator_dir = '-DGENERATOR_DIR="@0@"'.format(meson.current_source_dir())
generator_lib = static_library('generator',
    files(
        'changes.c',
        'clients.c',
        'grammar.c',
        'kills.c',
        'memory.c',
        'oracles.c',
        'party.c',
        'previews.c',
        'run.c',
        'servers.c',
        'views.c',
    ),
    c_args: generator_dir,
    dependencies: node_dep)
generator_dep = declare_dependency(
    link_whole: generator_lib,
    link_args: [
        '-Wl,--wrap=malloc,--wrap=calloc,--wrap=aligned_alloc,--wrap=realloc,--wrap=free', # memory.c
        '-Wl,--wrap=end_write', # memory.c
        '-Wl,--wrap=SSL_write_ex', # oracles.c
        '-Wl,--wrap=gs_log_queue_append', # run.c
    ],
    dependencies: node_dep)

# A month of a team's releases.
month_releases_lib = static_library('month_releases', 'month_files.c', 'month_releases.c',
    dependencies: node_dep)
month_releases = executable('sim_month_releases', 'sim_month_releases.c',
    link_with: month_releases_lib,
    dependencies: node_dep)
test('sim_month_releases', month_releases, suite: 'sim', timeout: 600)
test('sim_month_releases_seeds', month_releases, args: ['--seed', '2', '--seeds', '3'],
    suite: ['sim', 'seeds'], timeout: 600)
# In this month, a new selector starts a run just before the deciding node has all counts.
test('sim_month_selector', month_releases, args: ['--seed', '79'], suite: 'sim', timeout: 600)

if cmocka_dep.found()
    test('sim_month_releases_bites',
        executable('sim_month_releases_bites', 'sim_month_releases_bites.c',
            link_with: month_releases_lib,
            dependencies: [node_dep, cmocka_dep],
            link_args: [
                '-Wl,--wrap=objects_subset,--wrap=overrides_match',
                '-Wl,--wrap=overrides_mark_waiting,--wrap=rollout_why_needless',
                '-Wl,--wrap=rollouts_apply,--wrap=rollout_why_unsafe',
                '-Wl,--wrap=catalog_update_selectors,--wrap=reapply_plan',
            ]),
        suite: ['sim', 'oracles'],
        timeout: 600)
endif

# CI also runs these seeds with sanitizers, the later three only in full, and further ones without.
sim_generator = executable('sim_generator', 'sim_generator.c', dependencies: generator_dep)
test('sim_generator', sim_generator, args: ['--seeds', '3'], suite: 'sim', timeout: 600)
test('sim_generator_seeds', sim_generator, args: ['--seed', '4', '--seeds', '3'],
    suite: ['sim', 'seeds'], timeout: 600)

test('sim_generator_fields',
    executable('sim_generator_fields', 'sim_generator_fields.c',
        c_args: generator_dir,
        dependencies: generator_dep),
    suite: 'sim')

if cmocka_dep.found()
    wraps = []
    foreach name : [
        'authz_decide',
        'cost_count',
        'end_read',
        'ledger_load',
        'node_take_spent',
        'origin_mask_keys',
        'predict_change',
        'proxy_counters',
        'overview_gather',
        'secrets_remove',
        'trust_account_principal',
        'spending_settle',
        'survey_put_missing',
    ]
        wraps += '-Wl,--wrap=' + name
    endforeach
    test('sim_generator_bites',
        executable('sim_generator_bites', 'sim_generator_bites.c',
            dependencies: [generator_dep, cmocka_dep],
            link_args: wraps),
        suite: ['sim', 'oracles'],
        timeout: 600)
endif

# A month of a team's work on its security policy.
month_security_lib = static_library('month_security',
    files('month_security.c', 'month_security_world.c'),
    dependencies: node_dep)
month_security = executable('sim_month_security', 'sim_month_security.c',
    link_with: month_security_lib,
    dependencies: node_dep)
test('sim_month_security', month_security, suite: 'sim', timeout: 600)
test('sim_month_security_seeds', month_security, args: ['--seed', '2', '--seeds', '4'],
    suite: ['sim', 'seeds'], timeout: 600)

if cmocka_dep.found()
    test('sim_month_security_bites',
        executable('sim_month_security_bites', 'sim_month_security_bites.c',
            link_with: month_security_lib,
            dependencies: [node_dep, cmocka_dep],
            link_args: [
                '-Wl,--wrap=opening_check,--wrap=features_each_departure',
                '-Wl,--wrap=json_str,--wrap=predict_start_paths',
            ]),
        suite: ['sim', 'oracles'],
        timeout: 600)
endif
