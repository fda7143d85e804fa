#!/usr/bin/env bash
# year.py lets a ledger of release 0.7.0 live through an upgrade and a year, under a clock that only its processes see. later.py shows
# today's readers the log of a later release. logs.py measures ten ended logs.
#
#   run.sh PROGRAMS SCRIPT [RELEASES]    today's programs; for year.py, what .ci/releases.sh has built
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
root="$(realpath "$here/../../..")"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
PATH="$("$root/.ci/go-tools.sh"):$PATH"

[ $# -lt 3 ] || tar --extract --file "$3/b5f06132/programs.tar.zst" --directory "$work"
cc -O -shared -fPIC -o "$work/clock.so" "$here/clock.c"

clock="$(go env GOROOT)/src/time/time.go"
sed '/^func Now() Time {$/,/^}$/s/:= runtimeNow()$/&; sec += Offset/' "$clock" >"$work/time.go"
grep --quiet 'sec += Offset' "$work/time.go" || { echo "year: time.Now of this Go has changed" >&2; exit 1; }
echo 'var Offset int64' >>"$work/time.go"
printf '{"Replace": {"%s": "%s", "%s": "%s"}}' "$clock" "$work/time.go" "$root/client/go/main.go" "$here/collector.go" >"$work/overlay.json"
go -C "$root/client/go" build -buildvcs=false -overlay "$work/overlay.json" -o "$work/collector" .

NEW_PROGRAMS="$(realpath "$1")" OLD_PROGRAMS="$work/programs" YEAR_TOOLS="$work" PYTHONDONTWRITEBYTECODE=1 \
  PYTHONPATH="$root/client/python/src" "$("$root/.ci/python-tools.sh")/python" "$here/$2"
