# commands.sh - the command `./run bench`. ./run reads this file, and provides its variables and
# functions. Package lists are unquoted on purpose, so that the shell splits them.
# shellcheck shell=sh disable=SC2034,SC2086,SC2154

bench_usage() {
    cat <<'END'
usage: ./run bench [NAME [ARGUMENT...]]

Without a name, it compares CPU and memory with HAProxy and nginx, which takes two minutes.
`./run bench NAME --help` explains one benchmark. tests/bench/README.md has the results.

  cpu            CPU per request for many shapes of request, against HAProxy and nginx
  instructions   instructions and system calls per request, against HAProxy; --jwt: with a token
  tokens         CPU or instructions for each streamed token, against HAProxy
  burst          2,000 large requests at once under a cgroup's memory limit, also while the node is paused
  bodies         CPU for large prompts, embeddings and results of tools, against HAProxy
  models         a small model call with many prices; --litellm: against LiteLLM; --holder; --journal
  idle           memory for each idle connection, against HAProxy and nginx
  handshake      CPU for a mutual TLS handshake, against HAProxy
  captured       instructions of a captured request, against one through the proxy port
  streams        thousands of event streams, WebSockets or large prompts
  neighbours     how long a small request waits while a client ends many large prompts at once
  fanout         what many service accounts cost that each call many nodes
  distance       transfers over a link with delay, against a direct connection
  changes        the cost of one change among thousands of services, and of long churn
  objects        the cost of joining and of one apply, with thousands of VirtualServices
  wide           the CPU of every command and route, with many services, callers, users or nodes
  crowd          one node among 1,000 scripted ones, whose 50,000 pods come and go
  nodes          a mesh of many processes
  gossip         failure detection and the spread of changes, against serf
  agents         failures and p99 with the traffic of agents, against round robin and HAProxy
  gray           what callers suffer when a node or an instance is only partly broken
  blackout       the longest call when a machine loses power under load
  usage          the network traffic of a budget for each user
  apply          the time until five nodes confirm a change
  dashboard      the dashboard in Chromium, with up to 2,000 services
  conversations  the prompts that three llama.cpp servers find in their caches, against sglang-router
  slots          the wait for instances that serve one request at a time, against one common queue
  elsewhere      calls that reach an instance which lacks their model or task
  replay         a public trace of conversations on eight nodes, with and without bids
  inference      a model of the rules that choose a model server; it starts no node
END
}

download_server() ( # download_server PACKAGE: unpacks it, and what it lacks, into $servers
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    cd "$folder" || exit
    packages=$(apt-get -s install --no-install-recommends "$1" | sed -n 's/^Inst \([^ ]*\).*/\1/p')
    apt-get -q -o Acquire::Retries=3 -o APT::Sandbox::User=root download $packages || exit
    mkdir -p "$servers" || exit
    for file in *.deb; do
        dpkg-deb --extract "$file" "$servers" || exit
    done
)

# Installing a server would also start it, so a missing one is only unpacked into the build directory.
ensure_servers() { # ensure_servers PROGRAM...: each has the name of its package
    servers=$BENCH_DIR/servers
    PATH=$PATH:/usr/sbin:$servers/usr/sbin:$servers/usr/bin
    for server in "$@"; do
        ! have "$server" || continue
        say "unpacking into $servers: $server"
        ! download_server "$server" >/dev/null 2>&1 || continue
        as_root=
        [ "$(id -u)" -eq 0 ] || as_root=sudo
        update_lists
        if ! quietly download_server "$server"; then
            say "$server could not be downloaded; install it by hand"
            exit 77
        fi
    done
    if [ -d "$servers" ]; then
        libraries=lib/$(cc -print-multiarch)
        export LD_LIBRARY_PATH="$servers/usr/$libraries:$servers/$libraries"
    fi
}

cmd_bench() {
    name=${1:-cpu}
    [ $# -eq 0 ] || shift
    packages='python3 iproute2 openssl'
    compared=
    case $name in
    cpu) packages="$packages nghttp2-client" compared='haproxy nginx' ;;
    idle) compared='haproxy nginx' ;;
    instructions | tokens) packages="$packages valgrind" compared=haproxy ;;
    changes) packages="$packages valgrind" ;;
    neighbours | fanout | burst) ;;
    bodies) packages="$packages valgrind" compared=haproxy ;;
    objects | wide) ;;
    models) packages="$packages valgrind python3-venv" ;;
    streams | distance) compared=haproxy ;;
    agents) packages="$packages python3-httpx python3-uvicorn" compared=haproxy python=$system_python ;;
    handshake) compared=haproxy ;;
    captured) packages="$packages valgrind" ;;
    gossip) packages="$packages nftables" compared=serf ;;
    gray | blackout | usage) packages="$packages nftables" ;;
    nodes | slots | elsewhere | replay) ;;
    conversations) packages="$packages python3-venv" ;;
    inference)
        ensure python3
        exec "$python" -B "$here/tests/bench/inference.py" "$@"
        ;;
    apply | crowd) ;;
    dashboard) packages="$packages $browser_packages" ;;
    help | --help | -h)
        bench_usage
        return
        ;;
    *)
        say "unknown benchmark '$name'"
        bench_usage >&2
        exit 2
        ;;
    esac
    case $name in
    instructions | tokens | changes | streams | distance | nodes | blackout | fanout) have go || packages="$packages golang-go" ;;
    esac
    case $name in
    instructions | tokens | handshake | captured | apply | crowd | dashboard) ensure_tests $packages ;;
    *)
        ensure $build_packages $packages
        test_python=$python # these import none of the tests' modules
        ;;
    esac
    build_dir build
    [ "${GOSSAMER_BIN:-}" ] || build_program
    export GOSSAMER_BIN="${GOSSAMER_BIN:-$build/gossamer}" BENCH_DIR="$build/bench"
    ensure_servers $compared
    set -- "$test_python" -B "$here/tests/bench/$name.py" "$@"
    [ "$name" != captured ] || set -- "$test_python" -B "$here/tests/net/private.py" "$@"
    exec "$@"
}
