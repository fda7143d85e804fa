#!/usr/bin/env bash
# Tests access tokens with Vault, PostgreSQL and a server on the official MCP SDK, all on loopback. It takes three minutes.
#
#   run.sh PROGRAMS [ARGUMENTS OF unittest]
#
# PROGRAMS is the directory with the programs. Needs micromamba, and python3 with venv.
set -euo pipefail

here="$(cd "$(dirname "$0")" && pwd)"
root="$here/../../../.."
cache="${PROOFLINE_CACHE:-$HOME/.cache/proofline}"
programs="$(realpath --canonicalize-existing "${1:?usage: run.sh PROGRAMS [ARGUMENTS OF unittest]}")"

servers="$cache/vault-2.0.1-postgresql-17"
if [ ! -x "$servers/bin/vault" ]; then
  micromamba create --quiet --yes --prefix "$servers" --channel conda-forge vault=2.0.1 postgresql=17
fi

python="$cache/python-suites/$(sha256sum <"$here/requirements.txt" | cut -c1-16)"
if [ ! -e "$python/installed" ]; then
  python3 -m venv --clear "$python"
  "$python/bin/pip" install --quiet mypy --requirement "$here/requirements.txt"
  touch "$python/installed"
fi

cd "$here"
export PYTHONDONTWRITEBYTECODE=1 PYTHONPATH="$root/client/python/src:$root/client/connect/tests/fleet"
MYPYPATH="$PYTHONPATH" "$python/bin/mypy" --cache-dir "$python/mypy" --strict --no-error-summary server.py targets.py

env --ignore-environment PATH="$programs:$python/bin:$servers/bin:$PATH" PYTHONDONTWRITEBYTECODE=1 PYTHONPATH="$PYTHONPATH" \
  python -m unittest --verbose "${@:2}"
