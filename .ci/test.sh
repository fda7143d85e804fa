#!/usr/bin/env bash
# Runs the chosen tests that this user and this machine can run, and lists the others.
#
#   .ci/test.sh [OPTION OF CARGO]... -- [FILTER]...
#
# A test that needs root has `#[ignore = "needs root"]`. One that reads other people's recordings has `with_recordings` in its name. One
# in a module `exhaustive` runs only if PROOFLINE_FULL_TESTS is set.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -z "${PROOFLINE_RECORDINGS:-}" ] || PROOFLINE_RECORDINGS="$(realpath --canonicalize-missing "$PROOFLINE_RECORDINGS")"
log="$(mktemp)"
trap 'rm -f "$log"' EXIT

runner="target.'cfg(all())'.runner = ['$PWD/.ci/test-runner.sh']"
run=(cargo test --config "$runner" --workspace --no-fail-fast "$@" --skip acceptance::)
[ -n "${PROOFLINE_FULL_TESTS:-}" ] || run+=(--skip exhaustive::)
options=()
[ "$(id -u)" -ne 0 ] || options+=(--include-ignored)
has_recordings() { [ -n "${PROOFLINE_RECORDINGS:-}" ]; }
has_recordings || options+=(--skip with_recordings)
status=0
"${run[@]}" "${options[@]}" | tee "$log" || status=$?
sed -n 's/^test \(.*\) \.\.\. .* <\([0-9.]*\)s>$/test \2 \1/p' "$log" >>"${PROOFLINE_TIMES:-/dev/null}"
if [ "$status" -eq 0 ] && ! grep -q '^running [1-9]' "$log"; then
  echo "test: no test matches: $*" >&2
  exit 1
fi

as_root="$(sed -n 's/^test \(.*\) \.\.\. ignored, needs root$/  \1/p' "$log")"
[ -z "$as_root" ] || printf 'test: SKIPPED these tests, which need root for mounts and network namespaces:\n%s\n' "$as_root"

with_recordings="$(has_recordings || "${run[@]}" --list 2>/dev/null | sed -n 's/^\(.*with_recordings.*\): test$/  \1/p')"
if [ -n "$with_recordings" ]; then
  echo "test: SKIPPED these tests, because PROOFLINE_RECORDINGS is not set (CONTRIBUTING.md, \"Recordings\"):"
  echo "$with_recordings"
fi

if [ "$status" -ne 0 ]; then
  # A shortened log keeps its end.
  echo "test: FAILED. What the failed tests said, once more:"
  sed -n '/^---- .* stdout ----$/,/^failures:$/p' "$log"
fi
exit "$status"
