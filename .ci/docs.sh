#!/usr/bin/env bash
# Writes or checks the generated pages, checks the links, and builds the site. The programs and proofline-docs must be built.
#
#   .ci/docs.sh write|check
set -euo pipefail
cd "$(dirname "$0")/.."
version=0.5.2
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/mdbook/$version"
if [ ! -x "$tools/bin/mdbook" ]; then
  echo "docs: installing mdBook $version"
  # conda-forge has a built one, which saves some minutes of compiling.
  if ! { command -v micromamba >/dev/null && micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "mdbook=$version"; }; then
    CARGO_TARGET_DIR="$tools/build" cargo install --locked --debug --root "$tools" --version "$version" --no-default-features --features search mdbook
    rm -rf "$tools/build"
  fi
fi

"$CARGO_TARGET_DIR/debug/proofline-docs" "$1"
"$CARGO_TARGET_DIR/debug/proofline-docs" stage "$CARGO_TARGET_DIR/book"
"$tools/bin/mdbook" build "$CARGO_TARGET_DIR/book" --dest-dir "$CARGO_TARGET_DIR/site"
echo "docs: open $CARGO_TARGET_DIR/site/index.html"
