#!/usr/bin/env bash
# Runs the independent Python verifier over all vectors, in a Python environment of its own.
# With arguments, it runs one script: run.sh verify_evidence.py FILE --policy POLICY
# Needs python3 with venv, and access to PyPI the first time. The environment lies in $PROOFLINE_INTEROP_ENV.
set -euo pipefail

here="$(cd "$(dirname "$0")" && pwd)"
environment="${PROOFLINE_INTEROP_ENV:-${XDG_CACHE_HOME:-$HOME/.cache}/proofline/interop-python}"

mkdir -p "$environment"
exec 9>"$environment/lock"
! command -v flock >/dev/null || flock 9
if [ ! -x "$environment/bin/python" ]; then
  python3 -m venv "$environment"
fi
"$environment/bin/python" -m pip install --quiet --disable-pip-version-check blake3==1.0.11 cbor2==6.2.1 cryptography==50.0.2
exec 9>&-

export PYTHONDONTWRITEBYTECODE=1
if [ $# -gt 0 ]; then
  exec "$environment/bin/python" "$here/$1" "${@:2}"
fi
status=0
"$environment/bin/python" "$here/verify_evidence.py" --vectors "$here/../vectors" || status=1
echo "walk:"
"$environment/bin/python" "$here/verify_evidence.py" --vectors "$here/../vectors/walk" || status=1
for directory in "$here"/../vectors/audit/*/; do
  echo "audit/$(basename "$directory"):"
  "$environment/bin/python" "$here/verify_audit.py" --vectors "$directory" || status=1
done
exit "$status"
