# Sourced by test.sh and bench.sh. It starts three nodes with the programs in $1, and enters the directory of a collector's profile.
here="$(cd "$(dirname "$0")" && pwd)"
PATH="$(realpath "$1"):$("$here/../../.ci/go-tools.sh"):$PATH"
work="$(mktemp -d)"
trap 'proofline-cluster down --dir "$work/ledger" >/dev/null 2>&1; rm -rf "$work"' EXIT
cd "$work"

HOME="$work" proofline-cluster up --dir ledger --nodes 3 >/dev/null
proofline access join collector gateway --tenant acme --dir gateway >/dev/null
fingerprint="$(proofline --profile ledger/clients/admin.toml access admit gateway.request --roots ledger/tls --yes \
  --signer=alice=ledger/keys/alice.key.pem --output json | sed -n 's/.*"fingerprint": *"\([^"]*\)".*/\1/p')"
proofline access join answer --dir gateway --fingerprint "$fingerprint" >/dev/null
cd gateway
