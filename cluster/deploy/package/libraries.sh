#!/usr/bin/env bash
# Packs the Python package as a wheel, and the TypeScript package as an npm archive.
#
#   cluster/deploy/package/libraries.sh OUT
set -euo pipefail

mkdir -p "$1"
out="$(realpath "$1")"
cd "$(dirname "$0")/../../.."
python="$(.ci/python-tools.sh)/python"
node_tools="$(cd client/typescript && ../../.ci/npm-tools.sh)"

# From copies of the tracked files: both tools write into their sources, and would pack what an earlier build left there.
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
umask 022
git ls-files -z client/python client/typescript | xargs --null cp --parents --target-directory "$work"

"$python" -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$out" "$work/client/python"
ln -s "$node_tools/node_modules" "$work/client/typescript/node_modules"
(cd "$work/client/typescript" && npm pack --silent --pack-destination "$out" >/dev/null)
printf 'libraries: %s\n' "$out"/proofline-*.{whl,tgz}
