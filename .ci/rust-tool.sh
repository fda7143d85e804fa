#!/usr/bin/env bash
# Installs a program that is a crate, once per machine, and prints its path.
#
#   .ci/rust-tool.sh NAME VERSION [OPTIONS OF CARGO INSTALL]
set -euo pipefail
name="$1"
version="$2"
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/$name/$version"
if [ ! -x "$tools/bin/$name" ]; then
  echo "installing $name $version" >&2
  # conda-forge has a built one, which saves some minutes of compiling.
  if ! { command -v micromamba >/dev/null && micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "$name=$version" >&2; }; then
    CARGO_TARGET_DIR="$tools/build" cargo install --locked --debug --root "$tools" --version "$version" "${@:3}" "$name" >&2
    rm -rf "$tools/build"
  fi
fi
echo "$tools/bin/$name"
