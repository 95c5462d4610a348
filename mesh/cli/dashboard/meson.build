# The files of the dashboard, which embed.py puts into the binary.
page = files(
    'page/amounts.js',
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
    'page/run.js',
    'page/runs.js',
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

# The page works without these scripts, except for the part that each one draws. A script may lie
# directly in a folder of js_dirs, or where Debian puts it. `./run setup` unpacks dagre below the
# second folder, because its package depends on Node.js and 200 other packages.
libraries = []
foreach part, path : { 'charts': 'javascript/chart.js/chart.min.js',
                       'graph': 'nodejs/dagre/dist/dagre.min.js' }
    found = []
    foreach folder : get_option('js_dirs')
        foreach file : [folder / path, folder / fs.name(path)]
            if fs.is_file(file)
                found += file
            endif
        endforeach
    endforeach
    if found.length() > 0
        libraries += found[0]
    else
        left_out += 'the dashboard\'s ' + part
        warning('the dashboard will have no @0@, because @1@ is in no folder of the option js_dirs'
            .format(part, fs.name(path)))
    endif
endforeach

dashboard_files = custom_target('dashboard_files',
    input: [page, libraries],
    output: 'dashboard_files.c',
    command: [find_program('python3'), files('embed.py'), '@OUTPUT@', '@INPUT@'])
