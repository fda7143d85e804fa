#!/usr/bin/env bash
# Compiles the RocksDB that the crate `librocksdb-sys` holds into DIRECTORY/lib and DIRECTORY/include.
#
#   .ci/rocksdb.sh DIRECTORY development|optimised
#
# The flags and the sources are those of the crate's own build script. One compiler run takes 24 sources, so that the headers,
# which cost more than the sources themselves, are read 15 times instead of 344 times.
set -euo pipefail

target="$1"
kind="$2"
here="$(cd "$(dirname "$0")/.." && pwd)"
work="$target.partial"
sources_in_unit=24

crate_directory() { # NAME: where cargo keeps the sources of a dependency
  tr ',' '\n' <"$work/metadata.json" | sed -n 's/.*"manifest_path":"\(.*\/'"$1"'-[0-9][^/"]*\)\/Cargo.toml".*/\1/p' | head -n 1
}

rm -rf "$work"
mkdir -p "$work/units" "$work/lib"
cargo metadata --locked --format-version 1 --filter-platform "$(rustc --print host-tuple)" --manifest-path "$here/Cargo.toml" >"$work/metadata.json"
crate="$(crate_directory librocksdb-sys)"
lz4="$(crate_directory lz4-sys)/liblz4/lib"

# The crate has a build_version.cc of its own beside the list.
sources="$(grep -v '^util/build_version.cc$' "$crate/rocksdb_lib_sources.txt" | sed 's|^|rocksdb/|'; echo build_version.cc)"
echo "$sources" | sed 's/.*/#include "&"/' | split --lines "$sources_in_unit" --numeric-suffixes --additional-suffix .cc - "$work/units/"

flags=(-std=c++20 -fPIC -ffunction-sections -fdata-sections -w
  -I . -I rocksdb -I rocksdb/include -I "$lz4"
  -DNDEBUG=1 -DLZ4=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX
  -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)
[ "$(uname -m)" != x86_64 ] || flags+=(-msse2)

cd "$crate"
if [ "$kind" = optimised ]; then
  # As in RocksDB's own releases.
  export CXX="${CXX:-g++}"
  flags+=(-O2 -include cstdint)
else
  # Clang can instantiate the templates of the most common headers once, for all units.
  export CXX=clang++
  flags+=(-O0 -DXXH_NO_INLINE_HINTS=1)
  printf '#include "%s"\n' cstdint db/db_impl/db_impl.h table/block_based/block_based_table_reader.h \
    rocksdb/utilities/options_type.h >"$work/units/common.h"
  "$CXX" "${flags[@]}" -x c++-header -fpch-instantiate-templates "$work/units/common.h" -o "$work/units/common.pch"
  flags+=(-include-pch "$work/units/common.pch")
fi

units=("$work"/units/*.cc)
# shellcheck disable=SC2016 # the inner shell expands it
printf '%s\0' "${units[@]}" \
  | xargs -0 -P "$(nproc)" -I UNIT sh -c 'unit="$1"; shift; "$CXX" "$@" -c "$unit" -o "$unit.partial" && mv "$unit.partial" "$unit.o"' - UNIT "${flags[@]}" &
compiling=$!
trap 'kill "$compiling" 2>/dev/null || true' EXIT

# Half of what is under way counts as done. The first parts say too little to estimate from.
started=$SECONDS
said=-1
whole=0
while kill -0 "$compiling" 2>/dev/null; do
  done="$(find "$work/units" -name '*.o' | wc -l)"
  passed=$((SECONDS - started))
  [ "$done" -eq "$said" ] || [ "$done" -lt 2 ] || whole=$((passed * ${#units[@]} * 2 / (done * 2 + $(nproc))))
  if [ "$done" -ne "$said" ] || [ $((passed % 30)) -eq 0 ]; then
    left=""
    [ "$whole" -le "$passed" ] || left=", about $(((whole - passed + 59) / 60)) min left"
    echo "setup:   RocksDB: $done of ${#units[@]} parts after $passed s$left"
    said="$done"
  fi
  sleep 1
done
wait "$compiling"
trap - EXIT

ar crs "$work/lib/librocksdb.a" "$work"/units/*.o
cp -r rocksdb/include "$work/include"
rm -rf "$work/units" "$work/metadata.json" "$target"
mv "$work" "$target"
