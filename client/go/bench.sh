#!/usr/bin/env bash
# Measures the Go collector and the Rust client's on the same three nodes, each with its journal and mutual TLS.
#
#   bench.sh PROGRAMS    the directory with the programs and proofline-bench
set -euo pipefail
. "$(dirname "$0")/test-cluster.sh"

PROOFLINE_BENCH_PROFILE="$PWD/profile.toml" go -C "$here" test ./collector -run '^$' -bench . -benchtime 5s
for batch in 1 100; do
  printf 'Rust/batch=%s/callers=1/verify=false\t' "$batch"
  proofline-bench collector --profile profile.toml --collector gateway --key gateway.signing-key.pem --journal rust --batch "$batch"
done
