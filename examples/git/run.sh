#!/bin/sh
# run.sh - takes an agent through three releases from git. Its route gives the subset `stable` 90 %
# and `canary` 10 %, and each release changes only the labels of those subsets. The comment after
# each `count` has the expected responses to 100 requests. It needs `gossamer` and curl in PATH.
set -eu

cd -- "$(dirname -- "$0")"
dir=$(mktemp -d)
pids=
trap 'kill $pids 2>/dev/null || :; wait; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
export GOSSAMER_SOCKET="$dir/admin.sock"

port=9000
for version in v1.0.0 v1.1.0 v1.2.0 v1.2.1; do
    port=$((port + 1))
    gossamer demo serve --version $version --listen 127.0.0.1:$port >/dev/null &
    pids="$! $pids"
done
gossamer run -c gossamer.yaml --set "state_dir=$dir/state" --set "admin.socket=$GOSSAMER_SOCKET" --set log.level=error &
pids="$! $pids"
timeout 60 sh -c 'until gossamer endpoints 2>/dev/null | grep -c " healthy" | grep -qx 4; do sleep 0.1; done'
cp ../kubernetes/article.yaml "$dir/agents.yaml"

# The sync after a merge. It warns of two services that this example does not start.
job() { gossamer apply -f "$dir/agents.yaml" --applyset agents --prune; }
commit() { sed -i "$1" "$dir/agents.yaml"; }
count() {
    echo '==== responses to 100 requests'
    curl -sS -H 'Host: ai-agent-svc' 'http://127.0.0.1:4140/[1-100]' | grep -o '"version":"[^"]*"' | sort | uniq -c
}

# 1. Promote v1.1.0, as a rollout would. The next sync does not undo that.
job
count # v1.0.0: 90, v1.1.0: 10
gossamer split ai-agent-svc canary=100
job
count # v1.1.0: 100

# 2. Try v1.2.0, and roll it back. The rollback holds even if the route is renamed.
commit 's/v1.1.0/v1.2.0/; s/v1.0.0/v1.1.0/'
job
count # v1.1.0: 90, v1.2.0: 10
gossamer split ai-agent-svc stable=100
commit 's/name: ai-agent$/name: agent/'
job
count # v1.1.0: 100

# 3. Release the fix. The rollback was about v1.2.0, so v1.2.1 gets its chance.
commit 's/v1.2.0/v1.2.1/'
job
count # v1.1.0: 90, v1.2.1: 10
gossamer split ai-agent-svc canary=100
job
count # v1.2.1: 100
