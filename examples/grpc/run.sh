#!/bin/sh
# run.sh - calls two versions of a gRPC service through a node, and prints each step with its result.
# It needs `gossamer` in PATH, and a `python3` with grpcio and grpcio-health-checking.
set -eu

cd -- "$(dirname -- "$0")"
dir=$(mktemp -d)
pids=
trap 'kill $pids 2>/dev/null || :; wait; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
export GOSSAMER_SOCKET="$dir/admin.sock" grpc_proxy=http://127.0.0.1:4140

step() {
    echo "\$ $*"
    "$@"
}

python3 greeter.py serve v1 127.0.0.1:9001 &
pids=$!
python3 greeter.py serve v2 127.0.0.1:9002 &
pids="$! $pids"
gossamer run -c gossamer.yaml --set "state_dir=$dir/state" --set "admin.socket=$GOSSAMER_SOCKET" --set log.level=error &
pids="$! $pids"
timeout 60 sh -c 'until gossamer endpoints 2>/dev/null | grep -c " healthy" | grep -qx 4; do sleep 0.1; done'

# One connection reaches both versions. The method Flaky ends every tenth call with UNAVAILABLE.
step python3 greeter.py call Hello 200
step python3 greeter.py call Flaky 200
step gossamer stat
step gossamer stat greeter --by route
step gossamer stat greeter -o wide
step gossamer why

# A tenth of the calls go to v2, and retries hide the failures.
step gossamer apply -f canary.yaml
step python3 greeter.py call Flaky 200
step gossamer split greeter v1=50 v2=50
step python3 greeter.py call Hello 200

# All calls of Hello go to v2.
step gossamer apply -f grpcroute.yaml
step gossamer explain POST http://greeter:50051/demo.Greeter/Hello
step python3 greeter.py call Hello 200
