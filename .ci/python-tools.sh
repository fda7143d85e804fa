#!/usr/bin/env bash
# Installs ruff, mypy and pytest, once per machine, and prints the directory with the programs.
set -euo pipefail
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/python-tools"
if [ ! -x "$tools/bin/mypy" ]; then
  echo "installing ruff, mypy and pytest" >&2
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet 'ruff==0.17.*' mypy pytest >&2
fi
echo "$tools/bin"
