#!/usr/bin/env bash
# Runs what `make check` names. The end-to-end tests mostly wait for their one cluster, so the other tests and the lints are compiled
# in the processor time that they leave. Only one suite runs at a time.
set -euo pipefail
cd "$(dirname "$0")/.."
log="$(mktemp)"
spare=""
trap 'rm -f "$log"; [ -z "$spare" ] || kill -- "-$spare" 2>/dev/null' EXIT

# Cargo locks the target directory, so what is built already must not be asked for again.
make=(make --no-print-directory --assume-old=setup)
built=(--assume-old={build,wasm,build-e2e,build-tests,build-docs})

begin_in_spare_time() { # TARGET...
  set -m # a process group of its own, which the trap can end
  chrt --idle 0 "${make[@]}" "$@" >"$log" 2>&1 </dev/null &
  spare=$!
  set +m
}

finish() {
  tail --lines +1 --follow --pid "$spare" "$log"
  wait "$spare"
  spare=""
}

begin_in_spare_time build wasm build-e2e
"${make[@]}" fmt deny python typescript lint-outside
finish

# Cargo keeps its lock until the first test runs.
exec 3< <("${make[@]}" "${built[@]}" e2e)
tests=$!
while IFS= read -r line <&3; do
  printf '%s\n' "$line"
  if [ -z "$spare" ] && [[ "$line" == "running "* ]]; then begin_in_spare_time build-tests build-docs alone clippy rustdoc; fi
done
wait "$tests"
[ -n "$spare" ] || { echo "check: no test ran" >&2; exit 1; }
finish

"${make[@]}" "${built[@]}" test docs-check
