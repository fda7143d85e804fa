#!/usr/bin/env bash
# Lints, type-checks and tests the Python package. `make frameworks` tests its adapters in real agents.
set -euo pipefail
cd "$(dirname "$0")/../client/python"
tools="$(../../.ci/python-tools.sh)"
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=src
../../.ci/python-stubs.sh --check
"$tools/ruff" check --no-cache .
"$tools/ruff" format --no-cache --check .
"$tools/mypy" --cache-dir /dev/null
"$tools/pytest" -q -p no:cacheprovider
