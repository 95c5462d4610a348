# The files of the dashboard, which embed.py puts into the binary.
page = files(
    'page/api.js',
    'page/attempts.js',
    'page/charts.js',
    'page/cost.js',
    'page/dom.js',
    'page/events.js',
    'page/format.js',
    'page/graph.js',
    'page/icon.svg',
    'page/index.html',
    'page/layout.js',
    'page/main.js',
    'page/nodes.js',
    'page/policy.js',
    'page/requests.js',
    'page/rollout.js',
    'page/route.js',
    'page/service.js',
    'page/services.js',
    'page/shapes.js',
    'page/split.js',
    'page/style.css',
    'page/timeline.js',
    'page/topology.js',
    'page/traffic.js',
    'page/viewport.js',
    'page/widgets.js',
)

# Debian's libraries. `./run setup` unpacks dagre below the second folder, because its package
# depends on Node.js and 200 other packages.
libraries = []
foreach package, path : { 'libjs-chart.js': 'javascript/chart.js/chart.min.js',
                          'node-dagre-layout': 'nodejs/dagre/dist/dagre.min.js' }
    found = ''
    foreach folder : get_option('js_dirs')
        if found == '' and fs.is_file(folder / path)
            found = folder / path
        endif
    endforeach
    if found == ''
        error('@0@ is missing: run ./run setup, install @1@, or set the option js_dirs'
            .format(path, package))
    endif
    libraries += found
endforeach

dashboard_files = custom_target('dashboard_files',
    input: [page, libraries],
    output: 'dashboard_files.c',
    command: [find_program('python3'), files('embed.py'), '@OUTPUT@', '@INPUT@'])
