#!/usr/bin/env bash
# Generates the Go package `proofline/v1` from the .proto files. With --check, fails if it is stale.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH="$(.ci/python-tools.sh):$(.ci/go-tools.sh):$PATH"
stubs=client/go/proofline
fresh="$(mktemp -d)"
trap 'rm -rf "$fresh"' EXIT

# The stubs name the version of protoc, so it is the pinned one of the Python tools.
PROTOC="python -m grpc_tools.protoc" STUBS="$fresh" client/go/generate.sh

if [ "${1:-}" != --check ]; then
  rm -rf "$stubs"
  cp -r "$fresh/proofline" "$stubs"
elif ! diff --recursive --brief "$fresh/proofline" "$stubs"; then
  echo "$stubs is stale: run .ci/go-stubs.sh" >&2
  exit 1
fi
