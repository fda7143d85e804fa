#!/usr/bin/env bash
# Cargo starts each test program through this, which has it print the duration of each test. That option is unstable, so it is unlocked
# for the running program, and never for the compiler.
set -euo pipefail
[[ "$1" == */build/*/out/* ]] || exec "$@" # an example in a doc comment

program="$(basename "${1%-*}")"

status=0
RUSTC_BOOTSTRAP=1 "$@" -Z unstable-options --report-time || status=$?

[ "$SECONDS" -lt 10 ] || echo "stage $SECONDS ${PROOFLINE_STAGE:-} > $program" >>"${PROOFLINE_TIMES:-/dev/null}"
exit "$status"
