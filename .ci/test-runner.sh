#!/usr/bin/env bash
# Cargo starts each test program through this, which has it print the duration of each test. That option is unstable, so it is unlocked
# for the running program, and never for the compiler.
#
# PROOFLINE_TIER=quick skips what `slow-tests` lists, and `slow` runs only that.
set -euo pipefail
[[ "$1" == */deps/* ]] || exec "$@" # an example in a doc comment

program="$(basename "${1%-*}")"
mapfile -t slow < <(sed -n "s/^$program //p" "$(dirname "$0")/slow-tests")
case "${PROOFLINE_TIER:-}" in
  quick) set -- "$@" "${slow[@]/#/--skip=}" ;;
  slow)
    [ "${#slow[@]}" -gt 0 ] || exit 0
    set -- "$@" "${slow[@]}"
    ;;
esac

status=0
RUSTC_BOOTSTRAP=1 "$@" -Z unstable-options --report-time || status=$?

[ "$SECONDS" -lt 10 ] || echo "stage $SECONDS ${PROOFLINE_STAGE:-} > $program" >>"${PROOFLINE_TIMES:-/dev/null}"
exit "$status"
