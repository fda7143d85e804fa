#!/usr/bin/env bash
# Cross-compiles proofline-guard and proofline-verify for Windows and macOS. It needs MinGW and rustup.
#
#   build.sh OUT [--release]
#
# The programs are then in OUT/windows and OUT/macos.
set -euo pipefail
out="$(realpath -m "$1")"
here="$(dirname "$(realpath "$0")")"
tools="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/cross"
cd "$here/../../.."

rustup target add x86_64-pc-windows-gnu aarch64-apple-darwin
if [ ! -x "$tools/venv/bin/cargo-zigbuild" ]; then
  echo "installing Zig, which links for macOS"
  python3 -m venv --clear "$tools/venv"
  "$tools/venv/bin/pip" install --quiet ziglang==0.17.1 cargo-zigbuild==0.24.1
fi
export PATH="$tools/venv/bin:$PATH" CARGO_TARGET_DIR="$out/target"

programs=(--locked --package proofline-connect --package proofline-verifier --bins)
if [ "${2:-}" = --release ]; then
  programs+=(--release)
  profile=release
else
  programs+=(--config 'profile.dev.opt-level=0' --config 'profile.dev.package."*".opt-level=0' --config 'profile.dev.debug=false')
  profile=debug
fi

cargo build --target x86_64-pc-windows-gnu "${programs[@]}"
install -D -t "$out/windows" "$CARGO_TARGET_DIR/x86_64-pc-windows-gnu/$profile"/proofline-{guard,verify}.exe

# Apple's SDK may not be copied. The stubs name the functions that the programs take from its frameworks.
CARGO_TARGET_AARCH64_APPLE_DARWIN_RUSTFLAGS="-Lframework=$here/frameworks" cargo zigbuild --target aarch64-apple-darwin "${programs[@]}"
install -D -t "$out/macos" "$CARGO_TARGET_DIR/aarch64-apple-darwin/$profile"/proofline-{guard,verify}
