#!/usr/bin/env bash
# Fails if a program needs a library, or a version of one, that RHEL 9 lacks.
#
#   cluster/deploy/package/symbols.sh PROGRAM...
set -euo pipefail
export LC_ALL=C

# Those of glibc 2.34 and GCC 11.
declare -A newest=([GLIBC]=2.34 [GLIBCXX]=3.4.29 [CXXABI]=1.3.13 [GCC]=7.0.0)
libraries='^(ld-linux-.*|lib(c|dl|gcc_s|m|pthread|rt|stdc\+\+|util))\.so\.[0-9]$'

status=0
refuse() {
  echo "symbols: $program $*" >&2
  status=1
}

[ "$#" -gt 0 ] || { echo "usage: symbols.sh PROGRAM..." >&2; exit 2; }
for program; do
  headers="$(readelf --wide --dynamic --version-info "$program")"
  versions="$(sed -En 's/.* Name: (\S+) +Flags: .* Version: .*/\1/p' <<<"$headers" | sort --unique --version-sort)"
  [ -n "$versions" ] || refuse "names no symbol version, so it cannot be checked"

  for version in $versions; do
    limit="${newest[${version%_*}]:-}"
    if [ -z "$limit" ] || ! printf '%s\n' "${version##*_}" "$limit" | sort --version-sort --check=quiet; then
      refuse "needs $version, which RHEL 9 lacks: build it under .ci/toolchain.sh"
    fi
  done
  for library in $(sed -En 's/.*\(NEEDED\).*\[(.*)\]/\1/p' <<<"$headers"); do
    [[ "$library" =~ $libraries ]] || refuse "needs $library, which a minimal system lacks"
  done
  ! grep --quiet -E '\((RPATH|RUNPATH)\)' <<<"$headers" || refuse "looks for libraries in a directory of the builder"
done

[ "$status" -ne 0 ] || echo "symbols: $# programs fit the libraries of RHEL 9"
exit "$status"
