# commands.sh - the command `./run outside`. ./run reads this file, and provides its variables and
# functions. Package lists are unquoted on purpose, so that the shell splits them.
# shellcheck shell=sh disable=SC2086,SC2154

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
    exec /usr/bin/python3 -B "$here/tests/summary.py" "$build" "$status"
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
    ensure $test_packages debootstrap curl
    build_dir build
    GOSSAMER_BIN=$build/gossamer exec /usr/bin/python3 -B "$here/tests/outside/release.py" "$@"
}

cmd_outside() {
    case ${1:-} in
    arm64 | container | release | stock) # these need no build/gossamer
        name=$1
        shift
        "outside_$name" "$@"
        ;;
    esac
    ensure $build_packages
    build_dir build
    configure && compile gossamer
    script=
    case ${1:-} in
    grpc)
        script=interop.py # grpc.py would hide the Python package
        ensure python3-venv iproute2
        ;;
    agents)
        script=agents/main.py
        ensure python3-venv
        ;;
    rollouts)
        script=rollouts.py
        ensure python3-venv
        ;;
    hangs)
        script=hangs.py
        ensure debootstrap iproute2 e2fsprogs nghttp2-client
        ;;
    browser)
        script=browser.py
        ensure $test_packages $browser_packages
        configure_tests && compile tests/libclock_shift.so
        ;;
    faults)
        script=faults.py
        ensure $test_packages
        configure_tests && compile tests/libclock_shift.so
        ;;
    screenshot)
        script=screenshot.py
        ensure $browser_packages fonts-inter pngquant
        ;;
    parity)
        script=parity.py
        ensure python3-venv iproute2 nftables curl ca-certificates
        compile gossamer-cni
        ;;
    stacks)
        script=stacks.py
        ensure python3-venv python3-yaml iproute2
        ;;
    patroni)
        script=patroni_cluster.py # patroni.py would hide the Python package
        ensure python3-yaml
        ;;
    compose)
        script=compose.py
        ensure debootstrap podman runc netavark aardvark-dns iptables iproute2 python3-venv curl
        ;;
    upgrade-bill) script=upgrade_bill.py ;;
    h2spec | jaeger | nginx | prometheus | rotation | systemd) script=$1.py ;;
    esac
    if [ "$script" ]; then
        shift
        ensure $test_packages
        GOSSAMER_BIN=$build/gossamer exec /usr/bin/python3 -B "$here/tests/outside/$script" "$@"
    fi
    if [ "${1:-}" = transparent ]; then
        shift
        ensure debootstrap iproute2 musl-tools python3-venv
        BUILD_DIR=$build/package "$here/run" deb
        GOSSAMER_BIN=$build/gossamer exec /usr/bin/python3 -B "$here/tests/outside/transparent.py" \
            --package "$build"/package/gossamer_*.deb "$@"
    fi
    if [ "${1:-}" = memory ]; then
        ensure debootstrap qemu-system-x86 e2fsprogs
        have go || ensure golang-go
        CGO_ENABLED=0 go build -o "$build/outside/traffic" "$here/tests/bench/traffic.go"
        MEMORY=4096 exec "$here/tests/outside/stock" "$here/tests/outside/guest/memory.sh" \
            "$build/gossamer" "$build/outside/traffic"
    fi
    if [ "${1:-}" = modules ]; then
        ensure debootstrap qemu-system-x86 e2fsprogs
        compile gossamer-cni
        BUILD_DIR=$build exec "$here/tests/outside/modules"
    fi
    if [ "${1:-}" = kubernetes ]; then
        shift
        ensure ca-certificates python3-venv python3-cryptography python3-jwt
        compile gossamer-cni
        GOSSAMER_BIN=$build/gossamer exec /usr/bin/python3 -B "$here/tests/outside/kubernetes.py" "$@"
    fi
    if [ "${1:-}" = databases ]; then # it names the servers to install, because apt would start them
        shift
        GOSSAMER_BIN=$build/gossamer exec python3 -B "$here/tests/outside/databases.py" "$@"
    fi
    exec python3 -B "$here/tests/outside/manifests.py" --gossamer "$build/gossamer" "$@"
}
