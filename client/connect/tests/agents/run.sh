#!/usr/bin/env bash
# Installs the pinned coding agents, and runs the tests against them in a sandbox. Needs root, Node.js and Python.
#
#   run.sh PROGRAMS [ARGUMENTS OF UNITTEST]
set -euo pipefail
here="$(dirname "$(realpath "$0")")"
agents="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/coding-agents/$(sha256sum "$here/package.json" | cut -c1-16)"
if [ ! -e "$agents/installed" ]; then
  echo "installing the coding agents into $agents"
  mkdir -p "$agents"
  cp "$here/package.json" "$agents"
  npm install --prefix "$agents" --no-audit --no-fund --loglevel error
  touch "$agents/installed"
fi
"$here/sandbox.sh" "$(realpath "$1")" "$agents/node_modules" python3 -m unittest --verbose "${@:2}"
