#!/usr/bin/env bash
# Installs what the lock file of the current directory names, once per machine, and prints where.
set -euo pipefail
command -v npm >/dev/null || { echo "Node.js 26 or later is needed, with npm" >&2; exit 1; }
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/typescript-tools/$(sha256sum package-lock.json | cut -c1-16)"
if [ ! -d "$tools" ]; then
  echo "installing the npm packages of $PWD" >&2
  mkdir -p "$(dirname "$tools")"
  new="$(mktemp -d "$tools.XXXX")"
  cp package.json package-lock.json "$new"
  npm ci --prefix "$new" --ignore-scripts --no-audit --no-fund --loglevel=error >&2
  mv -T "$new" "$tools"
fi
echo "$tools"
