#!/usr/bin/env bash
# Writes or checks the generated pages, checks the links, and builds the site. The programs and proofline-docs must be built.
#
#   .ci/docs.sh write|check
set -euo pipefail
cd "$(dirname "$0")/.."
mdbook="$(.ci/rust-tool.sh mdbook 0.5.2 --no-default-features --features search)"

"$CARGO_TARGET_DIR/debug/proofline-docs" "$1"
"$CARGO_TARGET_DIR/debug/proofline-docs" stage "$CARGO_TARGET_DIR/book"
"$mdbook" build "$CARGO_TARGET_DIR/book" --dest-dir "$CARGO_TARGET_DIR/site"
echo "docs: open $CARGO_TARGET_DIR/site/index.html"
