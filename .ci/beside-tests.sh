#!/usr/bin/env bash
# Runs `make test`, and other targets in the processor time that the tests leave: most of them wait for clusters.
#
#   .ci/beside-tests.sh TARGET...
set -euo pipefail
cd "$(dirname "$0")/.."
log="$(mktemp)"
trap 'rm -f "$log"' EXIT

# Cargo locks the target directory until the first test runs. If the others took the lock before that, the tests would wait for them.
make --no-print-directory test | {
  others=""
  while IFS= read -r line; do
    printf '%s\n' "$line"
    if [ -z "$others" ] && [[ "$line" == "running "* ]]; then
      chrt --idle 0 make --no-print-directory "$@" >"$log" 2>&1 </dev/null &
      others=$!
    fi
  done
  [ -n "$others" ] || { echo "check: no test ran" >&2; exit 1; }
  tail --lines +1 --follow --pid "$others" "$log"
  wait "$others"
}
