#!/usr/bin/env bash
# Runs a command with the C and C++ toolchain of releases: conda-forge's GCC 11, with glibc 2.28. What it links also starts on
# RHEL 9, however new this machine's libraries are. It is installed once, by micromamba.
#
#   .ci/toolchain.sh COMMAND...
set -euo pipefail
machine="$(uname -m)"
prefix="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/toolchain-gcc11-glibc2.28"
triple="$machine-conda-linux-gnu"

if [ ! -e "$prefix/installed" ]; then
  echo "installing GCC 11 with glibc 2.28" >&2
  platform="linux-${machine/x86_64/64}"
  micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "gxx_impl_$platform=11.4" "sysroot_$platform=2.28" >&2

  # As installed, it links the environment's newest runtime libraries, and writes their directory into each program.
  compiler=("$prefix/lib/gcc/$triple"/11.*)
  sed --in-place "s|-rpath $prefix/lib||" "${compiler[0]}/specs"
  ln --symbolic --force --target-directory "${compiler[0]}" "$prefix/$triple/lib"/{libstdc++.so,libstdc++.so.6,libgcc_s.so,libgcc_s.so.1}
  touch "$prefix/installed"
fi

# Only for this machine's target: the programs for Windows and macOS have compilers of their own.
target="${machine}_unknown_linux_gnu"
exec env "CC_$target=$prefix/bin/$triple-gcc" "CXX_$target=$prefix/bin/$triple-g++" "CARGO_TARGET_${target^^}_LINKER=$prefix/bin/$triple-gcc" "$@"
