#!/usr/bin/env bash
# Records a relay's directory with three calls that wait for an approval, a running session, and content that no node has seen, for
# `e2e/tests/released/approvals.rs`. An approval request lapses after a day, so the programs run in the year 2100, where the test goes.
#
#   record-approvals.sh DIRECTORY_WITH_ITS_PROGRAMS VERSION-approvals.tar.gz [OPTION OF `proofline-cluster up`]...
set -euo pipefail
programs="$(realpath "$1")"
archive="$(realpath "$2")"
root="$(mktemp -d)"
trap '"$programs/proofline-cluster" down --dir "$root" >/dev/null 2>&1; rm -rf "$root"' EXIT

export PATH="$programs:$PATH" PROOFLINE_PROFILE="$root/clients/admin.toml" PROOFLINE_TENANT=acme
FAKETIME="+$(($(date --utc --date 2100-01-01 +%s) - $(date +%s)))"
LD_PRELOAD="$(echo /usr/lib/*/faketime/libfaketimeMT.so.1)"
export FAKETIME LD_PRELOAD FAKETIME_DONT_FAKE_MONOTONIC=1
proofline-cluster up --dir "$root" --nodes 1 "${@:3}"
cd "$root"

echo '@id("ask") @containment("require_approval") @severity("low")
forbid(principal, action in Action::"intent", resource) when { context.tool == "Bash" };' >ask.cedar
proofline rules activate ask.cedar --reason "a test" --signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem

post() { # PATH BODY
  curl --silent --fail --noproxy '*' --header "Authorization: Bearer $(cat relay/token)" "http://$(cat relay/address)$1" --data "$2"
}
publish='{"command": "npm publish --tag quince"}'
post /v1/ask '{"id": "same", "session": "upgraded", "tool": "Bash", "arguments": '"$publish"'}'
post /v1/ask '{"id": "first", "session": "renamed", "tool": "Bash", "arguments": '"$publish"'}'
post /v1/hooks/claude-code '{"hook_event_name": "PreToolUse", "session_id": "hooked", "tool_use_id": "1", "tool_name": "Bash", "tool_input": '"$publish"'}'
post /v1/ask '{"session": "kim@acme.example", "tool": "Read", "arguments": {"file_path": "/srv/a"}}'

node="$(pgrep --full "$root/node-1.toml")"
kill "$node"
tail --pid "$node" --follow /dev/null
post /v1/events '{"events": [{"session": "late", "intent_declared": {}, "payloads": [{"name": "prompt", "text": "Peel a quince"}]}]}'

proofline-cluster down --dir "$root"
kept=(node-1 keys genesis.bin policy.txt relay/data clients/relay.signing-key.pem)
[ ! -d clients/tenant-keys ] || kept+=(clients/tenant-keys)
tar --create --gzip --owner 0 --group 0 --numeric-owner --exclude 'LOG*' --file "$archive" "${kept[@]}"
