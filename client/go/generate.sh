#!/usr/bin/env bash
# Writes the gRPC stubs to proofline/v1. Needs protoc and Go.
#
#   generate.sh [DIRECTORY]    the directory with proofline/v1/*.proto; a package has it in /usr/share/proofline/proto
set -euo pipefail
proto="$(realpath "${1:-$(dirname "$0")/../../proto}")"
cd "$(dirname "$0")"

protoc -I "$proto" "$proto"/proofline/v1/*.proto \
  --plugin="protoc-gen-go=$(go tool -n protoc-gen-go)" --go_out=. \
  --plugin="protoc-gen-go-grpc=$(go tool -n protoc-gen-go-grpc)" --go-grpc_out=.
