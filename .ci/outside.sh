#!/usr/bin/env bash
# Type-checks and runs one of the Python suites that try Proofline against other people's programs.
#
#   .ci/outside.sh PROGRAMS SUITE [ARGUMENTS OF PYTEST]
#
# SUITE is a directory in cluster/deploy/ with a requirements.txt. PROGRAMS is the directory with the programs, or for
# `kubernetes` with the packages.
# If it has a conda.txt too, micromamba installs those programs. The packages in a debian.txt are only unpacked, so that their
# services stay off this machine.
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
if [ -e debian.txt ]; then
  export PROOFLINE_UNPACKED
  PROOFLINE_UNPACKED="$(dirname "$tools")/debian-$(sha256sum debian.txt | cut -c1-16)"
  if [ ! -e "$PROOFLINE_UNPACKED/installed" ]; then
    mkdir -p "$PROOFLINE_UNPACKED"
    apt-get update -qq
    (cd "$PROOFLINE_UNPACKED" && xargs apt-get download -qq) <debian.txt
    for package in "$PROOFLINE_UNPACKED"/*.deb; do dpkg-deb --extract "$package" "$PROOFLINE_UNPACKED" && rm "$package"; done
    touch "$PROOFLINE_UNPACKED/installed"
  fi
fi
export PATH="$tools/bin:$PATH"
mypy --cache-dir "$tools/mypy" --strict --exclude '(^|/)(test_.*|conftest)\.py$' .
pytest -q -p no:cacheprovider "${@:3}"
