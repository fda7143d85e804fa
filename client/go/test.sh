#!/usr/bin/env bash
# Builds the example as the manual says, and runs it against three nodes. It is killed in mid-run, the leader
# is killed and the log ends; each call must then be in the log once.
#
#   test.sh PROGRAMS    the directory with the programs
set -euo pipefail
CALLS=3000

PATH="$(realpath "$1"):$PATH"
here="$(cd "$(dirname "$0")" && pwd)"
work="$(mktemp -d)"
trap 'proofline-cluster down --dir "$work/ledger" >/dev/null 2>&1; rm -rf "$work"' EXIT
fail() { echo "go: $*" >&2; exit 1; }

# In a copy: the checkout stays as it is.
cp -r "$here" "$work/go"
cd "$work/go"
./generate.sh "$here/../../proto"
[ -z "$(gofmt -l ./*.go)" ] || fail "run gofmt"
go vet .
go build -o ../collector .

cd "$work"
proofline-cluster up --dir ledger --nodes 3 >/dev/null
admin() { proofline --profile ledger/clients/admin.toml "$@"; }
alice=--signer=alice=ledger/keys/alice.key.pem bob=--signer=bob=ledger/keys/bob.key.pem

proofline access join collector gateway --tenant acme --vantage gateway-observed --dir gateway >/dev/null
fingerprint="$(admin access admit gateway.request --roots ledger/tls --yes "$alice" --output json | jq -r '.requests[0].fingerprint')"
proofline access join answer --dir gateway --fingerprint "$fingerprint" >/dev/null
openssl pkey -noout -in gateway/gateway.signing-key.pem

seq "$CALLS" | jq -c '{id: "call-\(.)", session: "run-\(. % 7)", agent: "billing-01", subject: "00u1", tool: "refund"}' >calls.jsonl

# Kills the collector once it has appended something, while its next batch is under way.
crash() {
  coproc COLLECTOR { exec ./collector gateway/profile.toml calls.jsonl; }
  local pid=$COLLECTOR_PID line=0
  while [[ "$line" == 0* ]]; do read -r line <&"${COLLECTOR[0]}" || fail "the collector ended by itself"; done
  kill -KILL "$pid"
  wait "$pid" 2>/dev/null || true
}

crash
crash
admin cluster logs end --reason test "$alice" "$bob" >/dev/null
crash
leader="$(admin cluster status --output json | jq -r .status.leader_id)"
kill -KILL "$(sed -n "${leader}p" ledger/processes)"
crash
./collector gateway/profile.toml calls.jsonl >/dev/null
./collector gateway/profile.toml calls.jsonl >again.txt
! grep -v '^0 appended' again.txt || fail "a repeated run appended events"

admin log tail --once --from 0 --output json | jq -r '.core.event.event.action_intent.tool.call_id // empty' | sort >logged.txt
jq -r .id calls.jsonl | sort | diff - logged.txt >&2 || fail "the log does not have each call once"
echo "go: each of $CALLS calls is in the log once"
