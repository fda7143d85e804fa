#!/usr/bin/env bash
# Runs a test of this directory with the programs in PROGRAMS.
#
#   run.sh PROGRAMS MODULE
set -euo pipefail
PATH="$(realpath "$1"):$PATH"
cd "$(dirname "$0")"
PYTHONDONTWRITEBYTECODE=1 python3 -m unittest --verbose "${@:2}"
