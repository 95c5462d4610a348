# commands.sh - the command `./run outside`. ./run reads this file, and provides its variables and
# functions. Package lists are unquoted on purpose, so that the shell splits them.
# shellcheck shell=sh disable=SC2086,SC2154

outside_usage() {
    cat <<'END'
usage: ./run outside NAME [ARGUMENT...]

These tests use the real programs of other projects. tests/outside/README.md explains each one.

  agents [PART...]       real SDKs, frameworks, llama.cpp and Ollama; --newest tries new versions
  tables                 the paths and error codes of the newest SDKs that the node does not know
  grpc [PART...]         gRPC's interoperability cases in Go and Java, grpcio and grpcurl
  h2spec                 the HTTP/2 conformance cases
  manifests CHECKOUT...  compare with Istio on the manifests of public repositories
  browser [ARG...]       test the dashboard in headless Chromium; the arguments go to pytest
  screenshot             make the README's picture of the dashboard
  jaeger                 one trace of three services with a retry, from a real Jaeger
  prometheus             Flagger's queries, answered by a real Prometheus
  nginx                  requests from outside follow a split, through a real nginx
  databases              PostgreSQL, Redis and MariaDB through two nodes, and 1 GB each way
  patroni                clients follow the primary of a real Patroni cluster
  rollouts               bad and good releases on five nodes, while the deciding node is killed
  faults [ARG...]        seven nodes under partitions, crashes, full disks and wrong clocks
  rotation MODE          3 minutes of load while certificates change: mesh, files, spiffe, upgrade
  upgrade-bill --previous BINARY
                         a rolling upgrade under load counts each call to a model exactly once
  systemd ARG...         reload or restart the nodes on your test machines, under load
  arm64 [ARG...]         the unit tests and the simulators, cross-compiled, under qemu-user

These need root:

  kubernetes [PART...]   the DaemonSet on a real cluster on this machine; see --help
  transparent [PART...]  calls by name on three small virtual machines with systemd
  tutorial               follow docs/install/linux.md as printed, on two such machines
  parity [PATTERN]       real clients and servers, with and without the mesh, also in pods
  stacks                 etcd, MongoDB, Temporal and S3 on their way to least privilege
  hangs [PART...]        threads that hang under systemd, a throttled node, a frozen disk
  container              build the Containerfile with Docker and podman, and run the demo
  compose                run examples/compose with docker compose, on Docker and podman
  release [PART...]      build a release, and follow the page Install with its files
  stock [12|13]...       install, capture, reload and reboot on Debian's own kernels
  memory                 unread downloads under a memory limit, on Debian's own kernel
  modules                capture pods on Debian's own kernel, without two of its modules
END
}

# Builds the program, and installs what all these tests need.
prepare() { # prepare PACKAGE...
    ensure_tests "$@"
    build_program
}

# Some tests start their Python in a pod or as another user, where a Python in a home folder is out of reach.
prepare_with_system_python() { # prepare_with_system_python PACKAGE...
    python=$system_python
    prepare "$@"
}

start() { # start SCRIPT [ARGUMENT...]: does not return
    script=$1
    shift
    GOSSAMER_BIN=$build/gossamer exec "$test_python" -B "$here/tests/outside/$script" "$@"
}

outside_arm64() { # outside_arm64 [ARGUMENT...]: the arguments select tests, as for meson test
    need_apt './run outside arm64'
    if [ "$native" = arm64 ]; then
        say 'outside arm64: this machine is arm64, so use ./run test'
        exit 77
    fi
    ensure_arm64 libcmocka-dev:arm64
    build_dir build-arm64
    # Warnings are errors here, because they reveal code that expects a signed char.
    configure --cross-file "$here/mesh/install/arm64.ini" -Dtests=enabled -Dwerror=true \
        -Ddebug=false -Doptimization=2
    [ $# -gt 0 ] || set -- --suite unit --suite sim
    rm -f "$build/meson-logs/testlog.json"
    status=0
    export QEMU_CPU="${QEMU_CPU:-cortex-a72}" # a plain ARMv8.0, without extensions that are slow to emulate
    meson test -C "$build" --timeout-multiplier 10 "$@" || status=$? # builds only these tests
    exec "$python" -B "$here/tests/summary.py" "$build" "$status"
}

outside_stock() {
    need_apt './run outside stock'
    ensure debootstrap qemu-system-x86 e2fsprogs git
    build_dir build
    BUILD_DIR=$build exec "$here/tests/outside/kernels" "$@"
}

outside_container() {
    need_apt './run outside container'
    ensure debootstrap podman runc slirp4netns curl
    exec "$here/tests/outside/container" "$@"
}

outside_release() {
    need_apt './run outside release'
    ensure_tests debootstrap curl
    build_dir build
    start release.py "$@"
}

outside_manifests() {
    build_program
    exec python3 -B "$here/tests/outside/manifests.py" --gossamer "$build/gossamer" "$@"
}

cmd_outside() {
    name=${1:-help}
    [ $# -eq 0 ] || shift
    case $name in
    arm64 | container | manifests | release | stock) "outside_$name" "$@" ;;
    h2spec | jaeger | nginx | prometheus | rotation | systemd)
        prepare
        start "$name.py" "$@"
        ;;
    agents)
        prepare python3-venv
        start agents/main.py "$@"
        ;;
    browser)
        prepare $browser_packages
        configure_tests && compile tests/libclock_shift.so
        start browser/main.py "$@"
        ;;
    compose)
        prepare debootstrap podman runc netavark aardvark-dns iptables python3-venv curl
        start compose.py "$@"
        ;;
    databases) # it names the servers to install, because apt would start them
        build_program
        GOSSAMER_BIN=$build/gossamer exec python3 -B "$here/tests/outside/databases.py" "$@"
        ;;
    faults)
        prepare
        configure_tests && compile tests/libclock_shift.so
        start faults.py "$@"
        ;;
    grpc)
        prepare python3-venv
        start interop.py "$@" # grpc.py would hide the Python package
        ;;
    hangs)
        prepare debootstrap e2fsprogs nghttp2-client
        start hangs.py "$@"
        ;;
    kubernetes)
        prepare_with_system_python ca-certificates python3-venv python3-yaml lua5.1
        compile gossamer-cni
        start kubernetes.py "$@"
        ;;
    memory)
        prepare debootstrap qemu-system-x86 e2fsprogs
        have go || ensure golang-go
        CGO_ENABLED=0 go build -o "$build/outside/traffic" "$here/tests/bench/traffic.go"
        MEMORY=4096 exec "$here/tests/outside/stock" "$here/tests/outside/guest/memory.sh" \
            "$build/gossamer" "$build/outside/traffic"
        ;;
    modules)
        prepare debootstrap qemu-system-x86 e2fsprogs
        compile gossamer-cni
        BUILD_DIR=$build exec "$here/tests/outside/modules"
        ;;
    parity)
        prepare_with_system_python python3-venv curl ca-certificates
        compile gossamer-cni
        start parity.py "$@"
        ;;
    patroni)
        prepare python3-yaml
        start patroni_cluster.py "$@" # patroni.py would hide the Python package
        ;;
    rollouts)
        prepare python3-venv
        start rollouts.py "$@"
        ;;
    screenshot)
        prepare $browser_packages fonts-inter pngquant
        start screenshot.py "$@"
        ;;
    stacks)
        prepare_with_system_python python3-venv python3-yaml
        start stacks.py "$@"
        ;;
    transparent | tutorial)
        prepare debootstrap musl-tools python3-venv
        BUILD_DIR=$build/package "$here/run" deb
        start "$name.py" --package "$build"/package/gossamer_*.deb "$@"
        ;;
    tables)
        [ "$python" != "$system_python" ] || ensure python3-pip
        exec "$python" -B "$here/tests/outside/tables.py" "$@"
        ;;
    upgrade-bill)
        prepare
        start upgrade_bill.py "$@"
        ;;
    help | --help | -h) outside_usage ;;
    *)
        # The name `manifests` may be left out before its options and checkouts.
        if [ -d "$name" ] || [ "${name#--}" != "$name" ]; then
            outside_manifests "$name" "$@"
        fi
        say "unknown test '$name'; ./run outside help lists them"
        exit 2
        ;;
    esac
}
