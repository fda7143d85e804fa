#!/usr/bin/env bash
# Runs the chosen tests that this user and this machine can run, and lists the others.
#
#   .ci/test.sh [OPTION OF CARGO]... -- [FILTER]...
#
# A test that needs root has `#[ignore = "needs root"]`. One that reads other people's recordings has `with_recordings` in its name.
set -euo pipefail
cd "$(dirname "$0")/.."
[ -z "${PROOFLINE_RECORDINGS:-}" ] || PROOFLINE_RECORDINGS="$(realpath --canonicalize-missing "$PROOFLINE_RECORDINGS")"
log="$(mktemp)"
trap 'rm -f "$log"' EXIT

run=(cargo test --workspace --no-fail-fast "$@" --skip acceptance::)
options=()
[ "$(id -u)" -ne 0 ] || options+=(--include-ignored)
has_recordings() { [ -n "${PROOFLINE_RECORDINGS:-}" ] && [ -f "$PROOFLINE_RECORDINGS/airline-otlp.jsonl.gz" ]; }
has_recordings || options+=(--skip with_recordings)
status=0
"${run[@]}" "${options[@]}" | tee "$log" || status=$?

as_root="$(sed -n 's/^test \(.*\) \.\.\. ignored, needs root$/  \1/p' "$log")"
[ -z "$as_root" ] || printf 'test: SKIPPED these tests, which need root for mounts and network namespaces:\n%s\n' "$as_root"

with_recordings="$(has_recordings || "${run[@]}" --list 2>/dev/null | sed -n 's/^\(.*with_recordings.*\): test$/  \1/p')"
if [ -n "$with_recordings" ]; then
  echo "test: SKIPPED these tests, because PROOFLINE_RECORDINGS names no directory with airline-otlp.jsonl.gz (CONTRIBUTING.md, \"Recordings\"):"
  echo "$with_recordings"
fi

if [ "$status" -ne 0 ]; then
  # A shortened log keeps its end.
  echo "test: FAILED. What the failed tests said, once more:"
  sed -n '/^---- .* stdout ----$/,/^failures:$/p' "$log"
fi
exit "$status"
