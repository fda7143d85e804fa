#!/usr/bin/env bash
# Writes proofline-verify.html beside the programs of a build.
#
#   verifier/page/build.sh debug|release
set -euo pipefail
cd "$(dirname "$0")/../.."
target="${CARGO_TARGET_DIR:-target}"
here=verifier/page

# Without the builder's own paths, others can build the same file and compare its digest.
export CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUSTFLAGS="--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=cargo --remap-path-prefix=$target=target"
cargo rustc --package proofline-verify-page --target wasm32-unknown-unknown --profile "${1/debug/dev}" -- -C strip=symbols

style="$(cat verifier/src/html/style.css verifier/src/{layout1,audit}/report/style.css "$here/page.css")"
script="$(cat "$here/page.js")"
allowed() { printf "'sha256-%s'" "$(printf %s "$1" | sha256sum | cut -c1-64 | tr a-f A-F | basenc --base16 --decode | base64)"; }

mkdir -p "$target/$1"
cat >"$target/$1/proofline-verify.html" <<PAGE
<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; script-src $(allowed "$script") 'wasm-unsafe-eval'; style-src $(allowed "$style"); base-uri 'none'; form-action 'none'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Verify Proofline evidence</title>
<style>$style</style></head><body>
$(cat "$here/body.html")
<script type="module">$script</script>
<script type="application/wasm" id="verifier">$(base64 --wrap=0 "$target/wasm32-unknown-unknown/$1/proofline_verify_page.wasm")</script>
</body></html>
PAGE
sha256sum "$target/$1/proofline-verify.html"
