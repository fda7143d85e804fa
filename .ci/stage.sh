#!/usr/bin/env bash
# Runs a command, and records how long it took. The outermost stage ends with a report of all stages, and of the slowest tests.
#
#   .ci/stage.sh NAME COMMAND...
set -euo pipefail

report() {
  printf '\nSlowest tests:\n'
  sed -n 's/^test //p' "$PROOFLINE_TIMES" | sort -rn | awk 'NR <= 20 { seconds = $1; $1 = ""; printf "%7.1f s %s\n", seconds, $0 }'

  printf '\nStages, in the order in which they ended:\n'
  sed -n 's/^stage //p' "$PROOFLINE_TIMES" | awk '{ seconds = $1; $1 = ""; printf "%6d:%02d %s\n", seconds / 60, seconds % 60, $0 }'
}

if [ -z "${PROOFLINE_TIMES:-}" ]; then
  PROOFLINE_TIMES="$(mktemp)"
  export PROOFLINE_TIMES
  trap 'report; rm -f "$PROOFLINE_TIMES"' EXIT
fi

export PROOFLINE_STAGE="${PROOFLINE_STAGE:+$PROOFLINE_STAGE > }$1"
status=0
"${@:2}" || status=$?

echo "stage $SECONDS $PROOFLINE_STAGE$([ "$status" -eq 0 ] || echo ': FAILED')" >>"$PROOFLINE_TIMES"
exit "$status"
