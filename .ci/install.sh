#!/usr/bin/env bash
# Runs the `cargo install` commands of docs/start/install.md into a temporary directory. This checkout stands for the repository that the
# page names, and `--debug` saves the time of an optimised build.
set -euo pipefail
cd "$(dirname "$0")/.."
CARGO_INSTALL_ROOT="$(mktemp -d)"
export CARGO_INSTALL_ROOT
trap 'rm -rf "$CARGO_INSTALL_ROOT"' EXIT

commands="$(grep '^cargo install' docs/start/install.md)"
while read -r command; do
  rm -rf "${CARGO_INSTALL_ROOT:?}"/{bin,.crates*}
  bash -c "${command//\/srv\/proofline.git/$PWD} --debug" </dev/null
  "$CARGO_INSTALL_ROOT/bin/proofline" --version
done <<<"$commands"
