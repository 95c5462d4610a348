#!/bin/sh
# run.sh [GOSSAMER] - shifts traffic by weight and by header. After each step it sends 200 requests
# and counts the responses of each version. It cleans up at the end. GOSSAMER is the path of the
# program, if it is not in PATH.
set -eu

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
gossamer=${1:-gossamer}
outbound=127.0.0.1:4140
dir=$(mktemp -d)
pids=

finish() {
    trap - EXIT
    for pid in $pids; do
        kill "$pid" 2>/dev/null || :
    done
    wait
    rm -rf "$dir"
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 141' PIPE
trap 'exit 143' TERM

await() { # await WHAT COMMAND...: repeat COMMAND until it succeeds, for at most 10 s
    what=$1
    shift
    tries=0
    until "$@" >/dev/null 2>&1; do
        tries=$((tries + 1))
        if [ "$tries" -gt 100 ]; then
            echo "run.sh: $what: timed out after 10 s" >&2
            cat "$dir"/*.log >&2
            exit 1
        fi
        sleep 0.1
    done
}

both_healthy() {
    [ "$("$gossamer" endpoints tools -o json | grep -o '"state":"healthy"' | wc -l)" -eq 2 ]
}

count() { # count [CURL OPTION...]: send 200 requests to tools, count responses by version
    curl -sS -H 'Host: tools' "$@" "http://$outbound/[1-200]" |
        grep -o '"version":"[^"]*"' | sort | uniq -c
}

"$gossamer" demo serve --version v1 --listen 127.0.0.1:9001 >"$dir/v1.log" 2>&1 &
pids="$!"
"$gossamer" demo serve --version v2 --listen 127.0.0.1:9002 >"$dir/v2.log" 2>&1 &
pids="$! $pids"
"$gossamer" run -c "$here/gossamer.yaml" --set "state_dir=$dir/state" \
    --set "admin.socket=$dir/admin.sock" >"$dir/node.log" 2>&1 &
pids="$! $pids" # stopped first
GOSSAMER_SOCKET=$dir/admin.sock # the commands below use this node
export GOSSAMER_SOCKET
await 'wait for both versions' both_healthy

echo '# canary.yaml: 10 % to v2'
"$gossamer" apply -f "$here/canary.yaml"
count
echo '# 50 % to v2'
"$gossamer" split tools v1=50 v2=50
count
echo '# ab.yaml, without the header: all to v1'
"$gossamer" apply -f "$here/ab.yaml"
count
echo '# with the header x-experiment: promptv2: all to v2'
count -H 'x-experiment: promptv2'
echo '# without any rule again'
"$gossamer" delete vs tools
"$gossamer" stat tools
