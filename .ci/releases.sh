#!/usr/bin/env bash
# Builds the programs of each release from its commit, and puts them into DIRECTORY as `make released` reads it, with the release's
# packages, rules and OpenAPI document. A release that is there already is kept.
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
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

build() { # COMMIT FOLDER PROGRAM...
  local commit="$1" folder="$releases/$2" programs=("${@:3}") sources="$work/$1"
  [ ! -f "$folder/programs.tar.zst" ] || return 0
  if ! git -C "$checkout" cat-file -e "$commit^{commit}"; then
    echo "releases: this checkout lacks commit $commit. In a shallow clone, run: git fetch --unshallow" >&2
    exit 1
  fi

  echo "releases: building $commit"
  mkdir -p "$sources/programs" "$folder"
  git -C "$checkout" archive "$commit" | tar --extract --touch --directory "$sources"
  cd "$sources"
  sed --in-place '/^\[profile/,$d' Cargo.toml
  sed --quiet '/^\[profile/,$p' "$checkout/Cargo.toml" >>Cargo.toml
  cp "$checkout/.cargo/config.toml" .cargo/
  cargo build --locked --workspace "${programs[@]/#/--bin=}"

  # 0.1.0 has no relay, and so no packages.
  if [ -d client/relay ]; then
    cp client/rules/*.cedar client/relay/openapi.yaml "$folder"
    local packages=(client/python client/typescript)
    [ ! -d client/go ] || packages+=(client/go)
    tar --create --zstd --file "$folder/packages.tar.zst" "${packages[@]}"
  fi

  # Last, because it marks the release as complete.
  cp "${programs[@]/#/$CARGO_TARGET_DIR/debug/}" programs
  tar --create --zstd --file programs.tar.zst programs
  mv programs.tar.zst "$folder"
}

programs=(proofline proofline-node proofline-cluster proofline-verify proofline-witness)
build 14ba2b2 . "${programs[@]}"
build 7fd4103 7fd4103 "${programs[@]}" proofline-relay
build 4699202e 4699202e "${programs[@]}" proofline-relay
build d6e51258 d6e51258 "${programs[@]}" proofline-relay proofline-guard
build f4bacbc3 f4bacbc3 "${programs[@]}" proofline-relay proofline-guard
