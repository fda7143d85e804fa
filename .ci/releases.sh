#!/usr/bin/env bash
# Builds the programs of the newest release from its commit, and puts them into DIRECTORY as `make released` reads it, with the
# release's packages, rules and OpenAPI document. If they are there already, they are kept.
#
#   .ci/releases.sh DIRECTORY
#
# They are built with today's profile in today's target directory, so that dependencies are compiled once. That replaces the
# programs there: run `make build` afterwards.
set -euo pipefail
mkdir -p "$1"
releases="$(realpath "$1")"
checkout="$(cd "$(dirname "$0")/.." && pwd)"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$checkout/target}"
unset PROOFLINE_COMMIT PROOFLINE_VERSION
commit=b5f06132
folder="$releases/$commit"
programs=(proofline proofline-{node,cluster,verify,witness,relay,guard})

[ ! -f "$folder/programs.tar.zst" ] || exit 0
if ! git -C "$checkout" cat-file -e "$commit^{commit}"; then
  echo "releases: this checkout lacks commit $commit. In a shallow clone, run: git fetch --unshallow" >&2
  exit 1
fi

echo "releases: building $commit"
sources="$(mktemp -d)"
trap 'rm -rf "$sources"' EXIT
mkdir -p "$sources/programs" "$folder"
git -C "$checkout" archive "$commit" | tar --extract --touch --directory "$sources"
cd "$sources"
sed --in-place '/^\[profile/,$d' Cargo.toml
sed --quiet '/^\[profile/,$p' "$checkout/Cargo.toml" >>Cargo.toml
cp "$checkout/.cargo/config.toml" .cargo/
cargo build --locked --workspace "${programs[@]/#/--bin=}"

cp client/rules/*.cedar client/relay/openapi.yaml "$folder"
tar --create --zstd --file "$folder/packages.tar.zst" client/{python,typescript,go} cluster/deploy/kubernetes/chart

# Last, because it marks the release as complete.
cp "${programs[@]/#/$CARGO_TARGET_DIR/debug/}" programs
tar --create --zstd --file programs.tar.zst programs
mv programs.tar.zst "$folder"
