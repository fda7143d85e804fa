#!/usr/bin/env bash
# Checks that each package compiles by itself, as `cargo install` builds it and as others depend on it: in the workspace, a
# feature that one package forgot to ask for may be switched on by another.
set -euo pipefail
cd "$(dirname "$0")/.."

for manifest in proto ledger verifier/proofs verifier verifier/witness client/lib client/connect client/relay node client/views client/index client/console client/cli cluster; do
  name="$(sed -n 's/^name = "\(.*\)"/\1/p' "$manifest/Cargo.toml" | head -n 1)"
  echo "alone: $name"
  cargo check --package "$name" --lib --bins
done
