#!/usr/bin/env bash
# Prints the directory with Go. Where Go is missing, it installs that from conda-forge.
set -euo pipefail
prefix="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/go-1.27"
PATH="$PATH:/usr/local/go/bin:$prefix/bin"

if ! command -v go >/dev/null; then
  command -v micromamba >/dev/null || { echo "Go is missing: install Go 1.27 or later, or micromamba" >&2; exit 1; }
  micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge go-nocgo=1.27 >&2
fi
dirname "$(command -v go)"
