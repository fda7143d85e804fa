#!/usr/bin/env bash
# Lints and type-checks the scripts of the console, the signing page and the verifier's page, and tests them in Chromium.
#
#   .ci/browser.sh PROGRAMS            the directory with the programs and proofline-verify.html
#   .ci/browser.sh PROGRAMS size.js    runs one script of cluster/e2e/browser instead
#
# With PROOFLINE_SCREENSHOTS=DIRECTORY, the tests leave a picture of every screen there.
set -euo pipefail
PROOFLINE_PROGRAMS="$(realpath "$1")"
PROOFLINE_SOURCES="$(cd "$(dirname "$0")/.." && pwd)"
export PROOFLINE_PROGRAMS PROOFLINE_SOURCES
cd "$PROOFLINE_SOURCES/cluster/e2e/browser"
tools="$(../../../.ci/npm-tools.sh)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

cp ./*.js ./*.json "$work"
install -D -t "$work/shipped" ../../../client/console/static/live.js ../../../verifier/page/page.js
install -D -t "$work/shipped/signing" ../../../client/console/signing/*.js
ln -s "$tools/node_modules" "$work/node_modules"
cd "$work"
if [ $# -gt 1 ]; then
  node "${@:2}"
else
  node_modules/.bin/eslint --max-warnings 0 .
  node_modules/.bin/prettier --check ./*.js shipped
  node_modules/.bin/tsc
  node --test --test-concurrency=1 --test-reporter=spec ./*.test.js
fi
