#!/usr/bin/env bash
# Records what a release writes, for `tests/kit/releases.rs`: a node's directory, a collector's journal, evidence, and a relay's
# directory if the release has a relay. All data is invented, and the keys are made for the archive alone.
#
#   record.sh DIRECTORY_WITH_ITS_PROGRAMS VERSION.tar.gz
set -euo pipefail
programs="$(realpath "$1")"
archive="$(realpath "$2")"
root="$(mktemp -d)"
trap '"$programs/proofline-cluster" down --dir "$root" >/dev/null 2>&1; rm -rf "$root"' EXIT

export PATH="$programs:$PATH" PROOFLINE_PROFILE="$root/clients/admin.toml" PROOFLINE_TENANT=acme
proofline-cluster up --dir "$root" --nodes 1
cd "$root"

proofline access keys generate gateway.key.pem
proofline access collector register gateway --key gateway.key.pem --agent '*' --vantage self-reported \
  --spiffe-id spiffe://proofline.local/admin --signer alice=keys/alice.key.pem

proofline payload retention set 36500 --reason "a test" --signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem
echo -n "Pay the invoice" >prompt.txt
commitment="$(proofline payload commit prompt.txt --name prompt --keep kept.jsonl --output json | jq -c '.commitment // .')"
jq -nc --argjson prompt "$commitment" '
  { attribution: { initiator: { kind: "human", subject: "u-1" }, agent: { agent_id: "agent-1" } } }
  + ({ session: { session_id: "open" }, intent_declared: {}, payloads: [$prompt] },
     { session: { session_id: "open" }, model_call: { request_model: "collected" } },
     { session: { session_id: "suspended" }, action_intent: { verb: "tool_call", tool: { name: "refund" } } })' >events.jsonl
first="$(proofline event append events.jsonl --collector gateway --key gateway.key.pem --vantage self-reported --output json | jq -rs '.[-1].summary.first_index')"
proofline payload put kept.jsonl --index "$first" --collector gateway
proofline contain suspend suspended --reason "a test" --signer rita=keys/rita.key.pem

sleep 3 # for a checkpoint over the last state commitment
proofline evidence export --session open --out open.evidence.zip
kept=(node-1 keys genesis.bin policy.txt gateway.key.pem clients/journals open.evidence.zip)

# The relay keeps an event that the stopped node cannot take.
if [ -d relay ]; then
  node="$(pgrep --full "$root/node-1.toml")"
  kill "$node"
  tail --pid "$node" --follow /dev/null
  curl --silent --fail --noproxy '*' --header "Authorization: Bearer $(cat relay/token)" "http://$(cat relay/address)/v1/events" \
    --data '{"events": [{"session": "relayed", "model_call": {"request_model": "queued"}}]}'
  kept+=(relay/data clients/relay.signing-key.pem)
  [ ! -d clients/tenant-keys ] || kept+=(clients/tenant-keys)
fi

proofline-cluster down --dir "$root"
tar --create --gzip --owner 0 --group 0 --numeric-owner --exclude 'LOG*' --file "$archive" "${kept[@]}"
