#!/usr/bin/env bash
# Lints the suites that outside.sh runs and those of `proofline-guard`, and type-checks the receiver that is shipped with them.
set -euo pipefail
cd "$(dirname "$0")/../cluster/deploy"
ruff="$(../../.ci/python-tools.sh)/ruff"
"$ruff" check --no-cache receivers monitoring kubernetes package targets
"$ruff" format --no-cache --check receivers monitoring kubernetes package targets
for suite in ../../client/connect/tests/{agents,fleet}; do
  "$ruff" check --no-cache "$suite"
  "$ruff" format --no-cache --check "$suite"
  "$(dirname "$ruff")/mypy" --cache-dir /dev/null --strict "$suite"
done

"$ruff" check --no-cache ../../client/conformance ../e2e/year ../kit/releases
"$ruff" format --no-cache --check ../../client/conformance ../e2e/year ../kit/releases

# Its types need its libraries, so its own script checks them.
"$ruff" check --no-cache ../../client/relay/tests/{gateways,tokens}
"$ruff" format --no-cache --check ../../client/relay/tests/{gateways,tokens}

cd receivers
tools="$(../../../.ci/npm-tools.sh)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
cp -r . "$work"
ln -s "$tools/node_modules" "$work/node_modules"
cd "$work"
node_modules/.bin/eslint --max-warnings 0 .
node_modules/.bin/tsc
