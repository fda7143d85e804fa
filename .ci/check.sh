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

finish() { # NAME
  tail --lines +1 --follow --pid "${jobs[$1]}" "$logs/$1"
  wait "${jobs[$1]}"
  unset "jobs[$1]"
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
    begin compiler chrt --idle 0 "${make[@]}" build-tests build-docs alone clippy rustdoc
  fi
done
wait "$tests"
[ "${#jobs[@]}" -gt 0 ] || { echo "check: no test ran" >&2; exit 1; }
finish browser
finish compiler

"${make[@]}" "${built[@]}" test docs-check
