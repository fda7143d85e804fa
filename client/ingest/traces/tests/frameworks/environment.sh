#!/usr/bin/env bash
# Prints the path of a Python that has the frameworks. They need much that others do not, so it is an environment of its own.
# Needs python3 with venv, and access to PyPI the first time. The environment lies in $PROOFLINE_FRAMEWORKS_ENV.
set -euo pipefail

here="$(cd "$(dirname "$0")" && pwd)"
environment="${PROOFLINE_FRAMEWORKS_ENV:-${XDG_CACHE_HOME:-$HOME/.cache}/proofline/frameworks-python}"

# One at a time: tests run side by side.
mkdir -p "$(dirname "$environment")"
exec 9>"$environment.lock"
flock 9
if ! cmp --silent "$here/requirements.txt" "$environment/requirements.txt"; then
  python3 -m venv --clear "$environment"
  "$environment/bin/python" -m pip install --quiet --disable-pip-version-check --requirement "$here/requirements.txt" >&2
  cp "$here/requirements.txt" "$environment/requirements.txt"
fi
echo "$environment/bin/python"
