# From records and configuration to snapshots: each folder uses only those before it.
subdir('records')
subdir('catalog')
subdir('compile')
subdir('admin')

subdir('config') # uses none of them

# Without the operating system: for the simulator.
model_portable_dep = model_admin_dep
model_dep = declare_dependency(dependencies: [model_portable_dep, base_dep])
