#!/usr/bin/env bash
# Runs what `make check` names, in three rounds. Tests often wait for clusters, so each round compiles for the next one in the
# processor time that its tests leave. Only one suite runs at a time: their time limits must hold on a slow machine too.
set -euo pipefail
cd "$(dirname "$0")/.."
log="$(mktemp)"
spare=""
trap 'rm -f "$log"; [ -z "$spare" ] || kill -- "-$spare" 2>/dev/null' EXIT

# Cargo locks the target directory, so what is built already must not be asked for again.
make=(make --no-print-directory --assume-old=setup)
built=(--assume-old=build --assume-old=wasm)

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

begin_in_spare_time build wasm
"${make[@]}" fmt deny python typescript lint-outside
finish

begin_in_spare_time build-tests build-e2e build-docs
"${make[@]}" "${built[@]}" browser package-test python-relay
finish

"${make[@]}" --assume-old=build-tests --assume-old=build-docs test docs-check

# Cargo keeps its lock until the first test runs. What is left over at the end should be the lints, which use every processor.
exec 3< <("${make[@]}" --assume-old=build-e2e e2e)
tests=$!
while IFS= read -r line <&3; do
  printf '%s\n' "$line"
  if [ -z "$spare" ] && [[ "$line" == "running "* ]]; then begin_in_spare_time alone clippy rustdoc; fi
done
wait "$tests"
[ -n "$spare" ] || { echo "check: no test ran" >&2; exit 1; }
finish
