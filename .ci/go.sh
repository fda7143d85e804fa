#!/usr/bin/env bash
# Lints the Go module, and runs its quick tests with the race detector. `make conformance` tests it against real nodes.
set -euo pipefail
cd "$(dirname "$0")/../client/go"
PATH="$(../../.ci/go-tools.sh):$PATH"

version=0.8.2
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/staticcheck-$version"
[ -x "$tools/staticcheck" ] || GOBIN="$tools" go install "honnef.co/go/tools/cmd/staticcheck@v$version"
../../.ci/go-stubs.sh --check

# With the same flags for all, the dependencies are compiled once.
export CGO_ENABLED=1 CC="${CC:-cc}" GOFLAGS="-race -buildvcs=false"
unformatted="$(gofmt -l .)"
[ -z "$unformatted" ] || { echo "run gofmt on $unformatted" >&2; exit 1; }
go vet ./...
"$tools/staticcheck" ./...

# The cache of results does not notice changed vectors, which are outside the module.
go test -count=1 -vet=off -parallel 8 -ldflags=-w ./...
