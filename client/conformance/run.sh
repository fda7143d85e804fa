#!/usr/bin/env bash
# Runs the conformance suite for one collector.
#
#   run.sh PROGRAMS DRIVER [ARGUMENTS OF PYTEST]
#
# PROGRAMS is the directory with the programs. DRIVER is `go`, `python`, or the command line of your own.
set -euo pipefail
[ $# -ge 2 ] || { echo "usage: $0 PROGRAMS go|python|COMMAND [ARGUMENTS OF PYTEST]" >&2; exit 2; }
client="$(realpath "$(dirname "$0")/..")"
tools="$("$client/../.ci/python-tools.sh")"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

case "$2" in
  go)
    driver="'$work/driver'"
    PATH="$("$client/../.ci/go-tools.sh"):$PATH" go -C "$client/go" build -race -o "$work/driver" ./internal/driver
    export GORACE=halt_on_error=1
    ;;
  python) driver="'$tools/python' '$client/python/tests/cluster/conformance_driver.py'" ;;
  *) driver="$2" ;;
esac

PROOFLINE_PROGRAMS="$(realpath "$1")" PROOFLINE_DRIVER="$driver" GRPC_ENABLE_FORK_SUPPORT=0 \
  PYTHONDONTWRITEBYTECODE=1 PYTHONPATH="$client/python/src:$client/python/tests/cluster" \
  "$tools/pytest" -q -p no:cacheprovider "$client/conformance" "${@:3}"
