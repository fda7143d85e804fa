#!/usr/bin/env bash
# Type-checks and runs one of the Python suites that try Proofline against other people's programs.
#
#   .ci/outside.sh PROGRAMS SUITE [ARGUMENTS OF PYTEST]
#
# PROGRAMS is the directory with the programs. SUITE is a directory in cluster/deploy/ with a requirements.txt.
# If it has a conda.txt too, micromamba installs those programs.
set -euo pipefail
PROOFLINE_PROGRAMS="$(realpath "$1")"
export PROOFLINE_PROGRAMS PYTHONDONTWRITEBYTECODE=1
cd "$(dirname "$0")/../cluster/deploy/$2"
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/python-suites/$(sha256sum requirements.txt | cut -c1-16)"
if [ ! -e "$tools/installed" ]; then
  echo "installing the Python packages of $PWD"
  python3 -m venv --clear "$tools"
  "$tools/bin/pip" install --quiet mypy pytest --requirement requirements.txt
  touch "$tools/installed"
fi
if [ -e conda.txt ]; then
  prefix="$(dirname "$tools")/conda-$(sha256sum conda.txt | cut -c1-16)"
  if [ ! -e "$prefix/installed" ]; then
    micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge --file conda.txt
    touch "$prefix/installed"
  fi
  export PROOFLINE_TOOLS="$prefix/bin"
fi
export PATH="$tools/bin:$PATH"
mypy --cache-dir "$tools/mypy" --strict --exclude '(^|/)(test_.*|conftest)\.py$' .
pytest -q -p no:cacheprovider "${@:3}"
