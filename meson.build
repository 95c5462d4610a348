project('gossamer', 'c',
    version: '0.6.0',
    license: 'Apache-2.0',
    meson_version: '>=1.0.0',
    default_options: [
        'buildtype=debugoptimized',
        'c_std=gnu2x', # C23, by the name that the meson and gcc of Debian 12 accept too
        'warning_level=2',
        'b_pie=true',
        'b_staticpic=false', # all our libraries end in executables
    ])

cc = meson.get_compiler('c')
fs = import('fs')

# `werror` stays off here: a newer compiler's new warning must not stop a user's build. CI sets it.
add_project_arguments(
    '-D_GNU_SOURCE',
    # Errors by default from gcc 14 on, and never right: Debian 12 and 13 must agree.
    '-Werror=implicit-function-declaration',
    '-Werror=incompatible-pointer-types',
    '-Werror=int-conversion',
    '-Wcast-qual',
    '-Wformat=2',
    '-Wmissing-prototypes',
    '-Wno-missing-field-initializers',
    '-Wpointer-arith',
    '-Wshadow',
    '-Wstrict-prototypes',
    '-Wundef',
    '-Wvla',
    '-Wwrite-strings',
    '-fno-omit-frame-pointer',
    '-fstack-protector-strong',
    language: 'c')
add_project_arguments(cc.get_supported_arguments('-fstack-clash-protection'), language: 'c')
# From gcc 15 on, an initializer of a union clears only the member that it names, or the first one.
# Our code was written for compilers that clear all of it.
add_project_arguments(cc.get_supported_arguments('-fzero-init-padding-bits=unions'), language: 'c')
# `-z now` binds all symbols at startup, so calls can skip the PLT. On x86, `rep stos` is slow for
# small structs.
add_project_arguments(cc.get_supported_arguments('-fno-plt',
    '-mmemset-strategy=vector_loop:256:noalign,libcall:-1:noalign'), language: 'c')
add_project_link_arguments('-Wl,-z,relro', '-Wl,-z,now', language: 'c')

sanitizers = '@0@'.format(get_option('b_sanitize')) # a list in newer versions of meson
sanitized = sanitizers not in ['none', '[]']
optimization = get_option('optimization') # plain: a distribution passes its own flags

if get_option('fuzz')
    if cc.get_id() != 'clang'
        error('fuzz=true needs clang: ./run fuzz sets that up')
    endif
    add_project_arguments('-fsanitize=fuzzer-no-link',
        '-fsanitize-coverage-ignorelist=' + meson.project_source_root() / 'tests/fuzz/uncovered.txt',
        language: 'c')
endif
if sanitizers.contains('undefined')
    # Without this a test that hits undefined behaviour prints a line and passes.
    add_project_arguments('-fno-sanitize-recover=undefined', language: 'c')
endif
if sanitized
    add_project_arguments('-DGS_SANITIZED=1', language: 'c')
endif
if sanitized or get_option('fuzz') or optimization == '0'
    add_project_arguments('-DGS_DEBUG', language: 'c') # GS_DEBUG_ASSERT: checks that walk something
elif optimization != 'plain'
    # Needs an optimiser, and would hide calls from the sanitizers' interceptors.
    add_project_arguments('-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=3', language: 'c')
endif

# These checks turn an index beyond an array into a crash. They do not know the length of a slice.
# A build with sanitizers goes without them, because they would hide the errors that it is meant to
# report. The check `object-size` is left out, because it costs a model's call 5 % more CPU.
if not sanitized and not get_option('fuzz')
    add_project_arguments(
        '-fno-delete-null-pointer-checks',
        '-fno-strict-aliasing',
        '-fno-strict-overflow',
        cc.get_supported_arguments(
            host_machine.cpu_family() == 'aarch64' ? '-mbranch-protection=standard' : '-fcf-protection=full'),
        '-fsanitize=bounds',
        '-fsanitize-undefined-trap-on-error', # a trap needs no library, unlike meson's own b_sanitize
        language: 'c')
    # An older gcc clears the wrong bytes of an initialized struct that has a large array of structs
    # before its padding, and so corrupts memory (gcc's bug 115527). Debian 12 has such a version.
    if cc.get_id() != 'gcc' or cc.version().version_compare('>=14.2')
        add_project_arguments(cc.get_supported_arguments('-ftrivial-auto-var-init=zero'), language: 'c')
    endif
    # With link-time optimization, the linker generates the code.
    add_project_link_arguments('-fsanitize=bounds', '-fsanitize-undefined-trap-on-error', language: 'c')
endif

# A release is built with a profile (mesh/install/README.md). By default, gcc then optimizes for size
# whatever the training has not run, and whatever is outside 99 % of its work. Users have other
# traffic than the training, so the first two options prevent that.
has_profile = get_option('b_pgo') == 'use'
if has_profile
    profile_args = ['-fprofile-partial-training', '--param=hot-bb-count-ws-permille=1000']
    add_project_arguments(profile_args, '-Werror=missing-profile', language: 'c')
    add_project_link_arguments(profile_args, '-flto=auto', language: 'c')
endif

# <gossamer/base/slice.h> is vocabulary or a module's interface; "mesh/base/os/loop_uv.h" is private. No
# folder is on its own path (implicit_include_directories): our yaml.h must not hide libyaml's.
inc = include_directories('include', '.')

portable = get_option('portable')
threads_dep = dependency('threads')
libm_dep = cc.find_library('m', required: false)
libuv_dep = dependency(portable ? 'libuv-static' : 'libuv', version: '>=1.44', static: portable)
ssl_dep = dependency('libssl', version: '>=3.0', static: portable)
crypto_dep = dependency('libcrypto', version: '>=3.0', static: portable)
# Debian 12 calls it msgpack, Debian 13 msgpack-c.
msgpack_dep = dependency('msgpack-c', 'msgpack', version: '>=4.0', static: portable)
nghttp2_dep = dependency('libnghttp2', version: '>=1.52', static: portable)
yaml_dep = dependency('yaml-0.1', version: '>=0.2', static: portable)
cares_dep = dependency('libcares', version: '>=1.18', static: portable)
protobuf_dep = dependency('libprotobuf-c', version: '>=1.3', static: portable)
jansson_dep = dependency('jansson', version: '>=2.13', static: portable)
sqlite_dep = dependency('sqlite3', version: '>=3.34')
if portable # pkg-config would add zlib, which only SQLite's shell uses
    sqlite_dep = [cc.find_library('sqlite3', static: true, dirs: sqlite_dep.get_variable('libdir')), libm_dep]
endif
cjose_dep = dependency('cjose', version: '>=0.6.2', static: portable)

left_out = [] # the parts whose optional dependency is missing, for the summary

# The order is the architecture: each folder makes one library of the files it lists, linked with
# nothing but what stands above it here and its own dependencies (tests/unit proves that each
# links alone, tests/tidy.py checks the includes).
subdir('mesh/base')
subdir('gossip')
subdir('mesh/model')
subdir('proxy')
subdir('mesh')

if is_variable('mesh_dep')
    gossamer = executable('gossamer', 'mesh/main.c',
        implicit_include_directories: false,
        # The portable binary shares the package's profile, although its main() has one more call.
        c_args: [portable ? '-DGS_PORTABLE' : [], has_profile ? '-Wno-coverage-mismatch' : []],
        dependencies: mesh_dep,
        install: true)

    # The CNI plugin runs on the hosts of a cluster, whatever C library they have. It has its own
    # objects, because sanitizers do not work in a static program.
    gossamer_cni = []
    if cc.links('int main(void) { return 0; }', args: ['-fPIE', '-static-pie'], name: 'a static C library')
        gossamer_cni = executable('gossamer-cni', 'mesh/features/kubernetes/parent/plugin.c', 'mesh/features/kubernetes/parent/cni.c',
            'mesh/features/kubernetes/parent/entry.c', cni_base_sources,
            implicit_include_directories: false,
            include_directories: inc,
            c_args: ['-ffunction-sections', '-fdata-sections',
                sanitized or get_option('fuzz') ? '-fno-sanitize=all' : [],
                get_option('fuzz') ? '-Wno-unused-command-line-argument' : []], # the list of uncovered files
            link_args: ['-static-pie', '-Wl,--gc-sections'],
            override_options: ['b_sanitize=none', 'b_coverage=false', 'b_lto=false', 'b_pgo=off'],
            install: true) # beside gossamer, which copies it from there to the host
    else
        left_out += 'gossamer-cni'
        warning('gossamer-cni is left out, because the static C library is missing. Only pods on '
            + 'Kubernetes need it.')
    endif

    if meson.can_run_host_binaries()
        emulator = []
        if meson.is_cross_build() and find_program('exe_wrapper', required: false).found()
            emulator = find_program('exe_wrapper') # from the cross file
        endif
        datadir = get_option('datadir')
        mandir = get_option('mandir')
        manual_pages = custom_target('reference',
            output: ['gossamer.1', 'gossamer.yaml.5', 'gossamer.bash', '_gossamer', 'gossamer.fish'],
            command: [find_program('python3'), files('mesh/cli/reference.py'),
                      gossamer, meson.project_version(), meson.current_build_dir(), emulator],
            depends: gossamer_cni, # so `./run build` leaves it too
            install: true,
            install_dir: [
                mandir / 'man1',
                mandir / 'man5',
                datadir / 'bash-completion' / 'completions',
                datadir / 'zsh' / 'site-functions',
                datadir / 'fish' / 'vendor_completions.d',
            ])
    endif
endif

if not get_option('tests').disabled()
    subdir('tests')
endif

summary({
    'llhttp': llhttp_text,
    'left out': left_out.length() > 0 ? ', '.join(left_out) : 'nothing',
    'sanitizers': sanitizers,
    'fuzz': get_option('fuzz'),
})
