#!/usr/bin/env bash
# Builds driver.ts against the SDK that package.json pins, and prints the command that runs it, a word on each line.
set -euo pipefail

here="$(cd "$(dirname "$0")" && pwd)"
package="$here/../.."
npm_tools="$package/../../.ci/npm-tools.sh"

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
