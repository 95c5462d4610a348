#!/bin/sh
# run.sh - goes from no policy to least privilege without denying a wanted call, and prints each
# step with its result. It needs `gossamer` and curl in PATH.
set -eu

cd -- "$(dirname -- "$0")"
dir=$(mktemp -d)
pids=
trap 'kill $pids 2>/dev/null || :; wait; rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
export GOSSAMER_SOCKET="$dir/admin.sock"

step() {
    echo "\$ $*"
    "$@" 2>&1
}

gossamer demo serve --name billing --listen 127.0.0.1:8080 >/dev/null &
pids=$!
gossamer run -c gossamer.yaml --set "state_dir=$dir/state" --set "admin.socket=$GOSSAMER_SOCKET" &
pids="$! $pids"
timeout 60 sh -c 'until gossamer endpoints billing 2>/dev/null | grep -q " healthy"; do sleep 0.1; done'
step gossamer exec --as agent -- curl -sS -d amount=5 http://billing/invoices
step gossamer exec --as reports -- curl -sS http://billing/invoices

# 1. Require mutual TLS, once a dry run shows that no client depends on plaintext.
step gossamer apply --dry-run -f ../authorization/strict.yaml
step gossamer apply -f ../authorization/strict.yaml

# 2. Let gossamer write the policies. `reports` may only read, because it has done nothing else.
gossamer authz suggest >"$dir/policy.yaml"
step cat "$dir/policy.yaml"

# 3. As a dry run, they name the caller that the records lacked.
step gossamer apply -f "$dir/policy.yaml"
step gossamer exec --as audit -- curl -sS http://billing/invoices
step gossamer authz

# 4. Enforce them. The preview warns of that caller again.
sed -i 's/dry-run: "true"/dry-run: "false"/' "$dir/policy.yaml"
step gossamer apply --dry-run -f "$dir/policy.yaml"
step gossamer apply -f "$dir/policy.yaml"
step gossamer exec --as audit -- curl -sS http://billing/invoices
