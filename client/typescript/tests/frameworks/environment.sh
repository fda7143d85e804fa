#!/usr/bin/env bash
# Builds driver.ts against the SDK that package.json pins, and prints the command that runs it, a word on each line.
# That SDK needs Node.js 22 or later, or micromamba to install it.
set -euo pipefail

NODE_VERSION=22.22.3

here="$(cd "$(dirname "$0")" && pwd)"
package="$here/../.."
npm_tools="$package/../../.ci/npm-tools.sh"
cache="${PROOFLINE_CACHE:-$HOME/.cache/proofline}"

if node -e 'process.exit(parseInt(process.versions.node) < 22 ? 0 : 1)'; then
  prefix="$cache/node-$NODE_VERSION"
  if [ ! -x "$prefix/bin/node" ]; then
    command -v micromamba >/dev/null || { echo "Node.js 22 or later is needed, or micromamba to install it" >&2; exit 1; }
    micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "nodejs=$NODE_VERSION" >&2
  fi
  PATH="$prefix/bin:$PATH"
fi

tools="$(cd "$package" && "$npm_tools")/node_modules"
sdk="$(cd "$here" && "$npm_tools")"

# Beside the SDK, so that the compiler checks the package against its types.
work="$sdk/driver"
rm -rf "$work"
mkdir -p "$work/tests/frameworks"
cp -r "$package/src" "$package/tsconfig.json" "$work"
cp "$here/driver.ts" "$work/tests/frameworks"
"$tools/.bin/tsc" --project "$work" --typeRoots "$tools/@types" >&2

command -v node
echo "$work/build/tests/frameworks/driver.js"
