#!/bin/sh
# run.sh - starts a node, the model, the MCP server and the three agents on this machine. Ctrl-C stops them.
# It needs `gossamer` in PATH, and a `python3` with the packages of requirements.txt. It does not need root.
set -eu

cd -- "$(dirname -- "$0")"
dir=$(mktemp -d)
pids=

start() { # start COMMAND...: run COMMAND in the background until this script ends
    "$@" &
    pids="$! $pids"
}

finish() { # stops the newest process first, so that each instance can still leave its node
    trap - EXIT
    for pid in $pids; do
        kill "$pid" 2>/dev/null || :
        wait "$pid" 2>/dev/null || :
    done
    rm -rf "$dir"
}
trap finish EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

await() { # await WHAT COMMAND...: repeat COMMAND until it succeeds, but give up if a process has ended
    what=$1
    shift
    for _ in $(seq 600); do
        for pid in $pids; do
            kill -0 "$pid" 2>/dev/null || break 2
        done
        "$@" >/dev/null 2>&1 && return
        sleep 0.2
    done
    echo "run.sh: $what did not start" >&2
    exit 1
}

is_healthy() {
    gossamer endpoints "$1" -o json | grep -q '"state":"healthy"'
}

if [ -z "${LLM_URL:-}" ]; then
    LLM_URL=http://127.0.0.1:9000
    start python3 model.py 9000
fi
sed "s|http://127.0.0.1:9000|\"$LLM_URL\"|" gossamer.yaml >"$dir/gossamer.yaml"
start gossamer run -c "$dir/gossamer.yaml" --set "state_dir=$dir/state" --set log.level=error
await 'the node' gossamer members

start gossamer exec --as tools --port 9010 --label version=v1 -- python3 tools.py 9010
start gossamer exec --as billing --port 9020 --label version=v1 -- python3 billing.py 9020
start gossamer exec --as shipping --port 9030 --label version=v1 -- python3 shipping.py 9030
start gossamer exec --as triage --port 9040 --label version=v1 -- python3 triage.py 9040
for name in tools billing shipping triage; do
    await "$name" is_healthy "$name"
done

echo 'The agents are ready. Ask a question in another terminal:'
echo '    gossamer exec --as customer -- python3 ask.py "Where is the parcel of order 7?"'
wait
