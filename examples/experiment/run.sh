#!/bin/sh
# run.sh - gives two prompts half of the questions each, and compares them. The mock provider favors
# the second. It needs `gossamer` and curl in PATH, and a `python3` with the package openai.
set -eu

cd -- "$(dirname -- "$0")"
dir=/tmp/gossamer-experiment # as in a1.yaml and a2.yaml
mkdir -m 700 "$dir"
pids=
trap 'kill $pids 2>/dev/null || :; wait; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
export GOSSAMER_SOCKET="$dir/a1.sock"
(
    umask 077
    gossamer keys generate >"$dir/key"
)

python3 provider.py 127.0.0.1:9000 &
pids=$!
http_proxy=http://127.0.0.1:9011 python3 agent.py v1 127.0.0.1:9001 &
pids="$! $pids"
http_proxy=http://127.0.0.1:9012 python3 agent.py v2 127.0.0.1:9002 &
pids="$! $pids"
for node in a1 a2; do
    gossamer run -c $node.yaml --set log.level=error &
    pids="$! $pids"
done
timeout 60 sh -c 'until gossamer endpoints agent 2>/dev/null | grep -c " healthy" | grep -qx 2; do sleep 0.2; done'

gossamer split agent v1=50 v2=50
curl -sS -H 'Host: agent' 'http://127.0.0.1:4140/[1-20]/[1-15]' >/dev/null
gossamer compare agent

# The winner gets all requests.
gossamer split agent v2=100
