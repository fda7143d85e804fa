#!/usr/bin/env bash
# Installs python-requirements.txt, once for each version of it, and prints the directory with the programs.
set -euo pipefail
requirements="$(dirname "$0")/python-requirements.txt"
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/python-tools-$({ python3 --version; cat "$requirements"; } | sha256sum | cut -c1-16)"
mkdir -p "$tools"

# Checks run side by side, and none may see half an environment.
exec 9>"$tools/lock"
flock 9
if [ ! -e "$tools/installed" ]; then
  echo "installing the Python tools" >&2
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet --requirement "$requirements" >&2
  touch "$tools/installed"
fi
echo "$tools/bin"
