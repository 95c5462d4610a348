#!/bin/sh
# run.sh [GOSSAMER] - calls a service by name, without any proxy setting. It runs in private
# namespaces with a private /etc, so it changes nothing on this machine. It needs root, or a kernel
# that lets users create namespaces; otherwise it exits with 77. GOSSAMER is the path of the program,
# if it is not in PATH.
set -eu

gossamer=$(command -v "${1:-gossamer}") || {
    echo "run.sh: ${1:-gossamer} not found; try: $0 build/gossamer" >&2
    exit 1
}

if [ "${2:-}" != --inside ]; then
    unshare="unshare --net --mount --propagation private"
    [ "$(id -u)" = 0 ] || unshare="$unshare --map-root-user"
    $unshare true || {
        echo 'run.sh: cannot create namespaces here; try it with sudo' >&2
        exit 77
    }
    dir=$(mktemp -d)
    trap 'rmdir "$dir"' EXIT
    $unshare sh "$0" "$gossamer" --inside "$dir"
    exit
fi

# A new /etc has links to the real files, and a copy of the hosts file.
dir=$3
mount -t tmpfs private "$dir"
mkdir "$dir/real" "$dir/etc"
mount --rbind /etc "$dir/real"
ln -s "$dir"/real/* "$dir/etc"
rm -f "$dir/etc/hosts"
grep -v ' # gossamer$' /etc/hosts >"$dir/etc/hosts"
mount --bind "$dir/etc" /etc
ip link set lo up
unset http_proxy HTTP_PROXY all_proxy ALL_PROXY

pids=
finish() {
    trap - EXIT
    for pid in $pids; do
        kill "$pid" 2>/dev/null || :
    done
    wait
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 141' PIPE
trap 'exit 143' TERM

show() {
    echo
    echo "\$ $*" | sed "s|$gossamer|gossamer|"
    "$@"
}

cat >"$dir/gossamer.yaml" <<END
node: example
state_dir: $dir/state
gossip: { bind: 127.0.0.1:4190 }
admin: { socket: $dir/admin.sock }
services:
- { name: web, port: 80, instances: [{ address: 127.0.0.1:8080, health: { interval: 100ms } }] }
END
export GOSSAMER_SOCKET="$dir/admin.sock"
"$gossamer" demo serve --name web --listen 127.0.0.1:8080 >"$dir/web.log" 2>&1 &
pids=$!
"$gossamer" run -c "$dir/gossamer.yaml" >"$dir/node.log" 2>&1 &
pids="$! $pids"
"$gossamer" capture run >"$dir/capture.log" 2>&1 &
capture=$!
pids="$! $pids"

tries=0
until grep -q ' web # gossamer$' /etc/hosts && "$gossamer" endpoints web | grep -q ' healthy'; do
    tries=$((tries + 1))
    if [ "$tries" -gt 300 ] || grep -q 'capture.failed\|^gossamer: ' "$dir/capture.log"; then
        echo 'run.sh: capture did not start' >&2
        cat "$dir"/*.log >&2
        exit 1
    fi
    sleep 0.1
done

show curl -sS http://web/hello
show "$gossamer" capture show
show "$gossamer" stat web
echo
echo '# Stopping the capture process removes the names again.'
kill "$capture"
wait "$capture"
show cat /etc/hosts
