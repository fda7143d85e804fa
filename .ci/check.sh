#!/usr/bin/env bash
# Runs what `make check` names. Tests that mostly wait run side by side, after everything is compiled.
set -euo pipefail
cd "$(dirname "$0")/.."
log="$(mktemp)"
job=
trap '[ -z "$job" ] || { kill -- "-$job" 2>/dev/null || true; tail -n 100 "$log"; }; rm -f "$log"' EXIT
make=(make --no-print-directory --assume-old=setup)

stages() { # TARGET...
  local target
  for target; do .ci/stage.sh "$target" "${make[@]}" "$target"; done
}

begin() { # TARGET...
  echo "check: $* run in the background, and write to $log"
  set -m # a process group of its own, which the trap can end
  stages "$@" >"$log" 2>&1 </dev/null &
  job=$!
  set +m
}

# Only `wait` knows that the job has ended: by now, another process may have its id.
finish() {
  local status=0
  wait "$job" || status=$?
  job=

  cat "$log"
  return "$status"
}

begin fmt deny python typescript lint-outside
stages build-all wasm clippy rustdoc
make+=(--assume-old={build,wasm,build-e2e,build-tests,build-docs})
stages docs-check test
finish

begin python-relay python-collector go sign-in browser
stages e2e-clusters released
finish
