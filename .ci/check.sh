#!/usr/bin/env bash
# Runs what `make check` names. The Rust tests with processes mostly wait for their one cluster, so the browser's tests run beside
# them, and the other tests and the lints are compiled in the processor time that both leave.
set -euo pipefail
cd "$(dirname "$0")/.."
logs="$(mktemp -d)"
declare -A jobs=()
trap 'rm -rf "$logs"; for job in "${jobs[@]}"; do kill -- "-$job" 2>/dev/null || true; done' EXIT

# Cargo locks the target directory, so what is built already must not be asked for again.
make=(make --no-print-directory --assume-old=setup)
built=(--assume-old={build,wasm,build-e2e,build-tests,build-docs})

begin() { # NAME COMMAND...
  set -m # a process group of its own, which the trap can end
  "${@:2}" >"$logs/$1" 2>&1 </dev/null &
  jobs[$1]=$!
  set +m
}

# Only `wait` knows that a job has ended: by now, another process may have its id.
finish() { # NAME
  echo "check: waiting for the $1, which writes to $logs/$1"
  local status=0
  wait "${jobs[$1]}" || status=$?
  unset "jobs[$1]"

  cat "$logs/$1"
  return "$status"
}

begin compiler chrt --idle 0 "${make[@]}" build wasm build-e2e
"${make[@]}" fmt deny python typescript lint-outside
finish compiler

# Cargo keeps its lock until the first test runs.
exec 3< <("${make[@]}" "${built[@]}" e2e-clusters)
tests=$!
while IFS= read -r line <&3; do
  printf '%s\n' "$line"
  if [ "${#jobs[@]}" -eq 0 ] && [[ "$line" == "running "* ]]; then
    begin browser "${make[@]}" "${built[@]}" python-relay python-collector browser
    begin compiler chrt --idle 0 "${make[@]}" build-tests build-docs clippy rustdoc
  fi
done
wait "$tests"
[ "${#jobs[@]}" -gt 0 ] || { echo "check: no test ran" >&2; exit 1; }
finish browser
finish compiler

"${make[@]}" "${built[@]}" test docs-check
