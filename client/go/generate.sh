#!/usr/bin/env bash
# Writes the gRPC stubs to proofline/v1. They are checked in, so only a change to a .proto file needs this.
# PROTOC replaces the command `protoc`, and STUBS the directory that gets proofline/v1.
#
#   generate.sh [DIRECTORY]    the directory with proofline/v1/*.proto; a package has it in /usr/share/proofline/proto
set -euo pipefail
proto="$(realpath "${1:-$(dirname "$0")/../../proto}")"
cd "$(dirname "$0")"

${PROTOC:-protoc} -I "$proto" "$proto"/proofline/v1/*.proto \
  --plugin="protoc-gen-go=$(go tool -n protoc-gen-go)" --go_out="${STUBS:-.}" \
  --plugin="protoc-gen-go-grpc=$(go tool -n protoc-gen-go-grpc)" --go-grpc_out="${STUBS:-.}"
