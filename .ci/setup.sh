#!/usr/bin/env bash
# Prepares a machine for building Proofline, and says what it does:
#   1. the Debian packages that are missing; if it cannot install them, it names them and the command;
#   2. for `wasm` and `package`, the target by which the verifier is compiled for browsers (wasm32-unknown-unknown);
#   3. librocksdb.a, compiled once per machine into a cache.
# Safe to run again: each step is skipped when its result is there.
#
#   .ci/setup.sh           what building and testing need
#   .ci/setup.sh build     only what building needs; `wasm` adds the target
#   .ci/setup.sh bench     also what the side-by-side benchmarks need (etcd, PostgreSQL)
#   .ci/setup.sh browser   also Chromium
#   .ci/setup.sh keycloak  also Chromium, Java and Maven
#   .ci/setup.sh company   also Java, Maven and HAProxy; `other-systems` adds MinGW and Wine
#   .ci/setup.sh package   also what packages are made with
#   .ci/setup.sh laptops   also MinGW, but no RocksDB
#   .ci/setup.sh kubernetes  also what a kubelet and kube-proxy call, but no RocksDB
#   .ci/setup.sh lintian   also what checks a package against Debian's policy
#   .ci/setup.sh go        also protoc and jq; Go itself must be installed
#   .ci/setup.sh outside   also Prometheus and rsyslog
#
# A second argument `optimised` asks for the RocksDB of packages, benchmarks and suites under load. `portable` asks for that of
# releases, under toolchain.sh.
set -euo pipefail

cache="${PROOFLINE_CACHE:-$HOME/.cache/proofline}"
here="$(cd "$(dirname "$0")/.." && pwd)"

packages=(clang libclang-dev g++ make pkg-config)
if [ "${1:-}" != build ] && [ "${1:-}" != wasm ]; then
  packages+=(curl faketime git openssl procps python3-venv util-linux zsh zstd)
  [ "$(id -u)" -ne 0 ] || packages+=(e2fsprogs iproute2 mount xfsprogs)
fi
case "${1:-}" in
  bench) packages+=(etcd-server etcd-client postgresql) ;;
  browser) packages+=(chromium fonts-dejavu-core openssl) ;;
  keycloak) packages+=(chromium fonts-dejavu-core openssl default-jre-headless maven) ;;
  company) packages+=(default-jre-headless haproxy maven) ;;
  other-systems) packages+=(gcc-mingw-w64-x86-64-win32 wine wine64) ;;
  laptops) packages+=(binutils gcc-mingw-w64-x86-64-win32) ;;
  package) packages+=(binutils buildah desktop-file-utils dpkg-dev mmdebstrap systemd) ;;
  go) packages+=(jq openssl protobuf-compiler) ;;
  kubernetes) packages+=(iptables libseccomp2) ;;
  lintian) packages+=(lintian) ;;
  outside) packages+=(ca-certificates curl openssl prometheus rsyslog strace) ;;
esac

if ! command -v cargo >/dev/null; then
  echo "setup: cargo is missing. Install Rust from https://rustup.rs" >&2
  exit 1
fi

install_packages() {
  local sudo=()
  [ "$(id -u)" -eq 0 ] || sudo=(sudo)
  "${sudo[@]}" apt-get update -qq &&
    # A package that brings a service must not start it here: tests and benches start what they need.
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -y -qq --no-install-recommends "$@" >/dev/null
}

missing=()
if command -v dpkg-query >/dev/null; then
  for package in "${packages[@]}"; do
    dpkg-query -W -f='${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing+=("$package")
  done
else
  echo "setup: this is no Debian system, so nothing is checked or installed. It needs the equivalents of: ${packages[*]}"
fi
if [ "${#missing[@]}" -gt 0 ]; then
  echo "setup: installing Debian packages: ${missing[*]}"
  if ! install_packages "${missing[@]}"; then
    printf 'setup: they could not be installed. As root, run:\n  apt-get update && apt-get install --no-install-recommends %s\n' "${missing[*]}" >&2
    exit 1
  fi
fi

if [[ "${1:-}" =~ ^(wasm|package)$ ]] && ! rustc --print target-libdir --target wasm32-unknown-unknown | xargs test -d; then
  echo "setup: installing the Rust target wasm32-unknown-unknown"
  rustup target add wasm32-unknown-unknown
fi

[[ ! "${1:-}" =~ ^(laptops|kubernetes)$ ]] || exit 0

# The version comes from the lockfile: another RocksDB gets another directory.
version="$(awk '/^name = "librocksdb-sys"$/ { getline; gsub(/[^0-9A-Za-z.+-]/, "", $3); print $3 }' "$here/Cargo.lock")"

# Development uses the optimised one if it is there, and otherwise one that compiles several times faster.
name="$version"
kind=optimised
if [ "${2:-}" = portable ]; then
  compiler="CXX_$(uname -m)_unknown_linux_gnu"
  export CXX="${!compiler:?run this under .ci/toolchain.sh}"
  name="$version-portable"
elif [ "${2:-}" != optimised ] && [ ! -f "$cache/rocksdb/$version/lib/librocksdb.a" ]; then
  name="$version-dev"
  kind=development
fi

rocksdb="$cache/rocksdb/$name"
if [ ! -f "$rocksdb/lib/librocksdb.a" ]; then
  echo "setup: compiling RocksDB ($name) once for this machine"
  mkdir -p "$cache/rocksdb"
  began=$SECONDS
  "$here/.ci/rocksdb.sh" "$rocksdb" "$kind"

  # Measured on two cores.
  took=$((SECONDS - began))
  estimate=""
  [ "$kind" = optimised ] || estimate="; a first build of the programs takes about $(((took * 6 + 30) / 60)) min"
  echo "setup: RocksDB took $(((took + 30) / 60)) min$estimate"
fi

if [ "${2:-}" = portable ]; then
  ln -sfn "$name" "$cache/rocksdb/portable"
else
  ln -sfn "$name" "$cache/rocksdb/current"
  [ "$kind" != optimised ] || ln -sfn "$name" "$cache/rocksdb/optimised"
fi
echo "setup: ready (RocksDB in $rocksdb)"
