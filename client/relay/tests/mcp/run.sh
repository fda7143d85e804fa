#!/usr/bin/env bash
# Tests the MCP proxies with the official conformance suite, and with clients and servers of the official SDKs.
#
#   run.sh PROGRAMS [ARGUMENTS OF node --test]
#
# PROGRAMS is the directory with the programs. Needs git, python3 with venv, unshare, ip, and Node.js.
# The first run downloads into the cache; the tests themselves can reach only loopback.
# PROOFLINE_CONFORMANCE_GIT names another copy of the suite's repository, which has its reference server.
set -euo pipefail

REFERENCE_COMMIT=c321dd32035556e6769d3724a8ee97d87c3faaac
REFERENCE_GIT="${PROOFLINE_CONFORMANCE_GIT:-https://github.com/modelcontextprotocol/conformance.git}"

here="$(cd "$(dirname "$0")" && pwd)"
ci="$here/../../../../.ci"
cache="${PROOFLINE_CACHE:-$HOME/.cache/proofline}"

install_python() {
  local prefix
  prefix="$cache/python-suites/$(sha256sum <"$here/requirements.txt" | cut -c1-16)"
  if [ ! -e "$prefix/installed" ]; then
    python3 -m venv --clear "$prefix"
    "$prefix/bin/pip" install --quiet mypy --requirement "$here/requirements.txt"
    touch "$prefix/installed"
  fi
  PATH="$prefix/bin:$PATH"
}

install_reference_server() {
  local source="$cache/mcp-reference/$REFERENCE_COMMIT" modules
  if [ ! -e "$source/fetched" ]; then
    git init --quiet --bare "$work/git"
    git --git-dir "$work/git" fetch --quiet --depth 1 "$REFERENCE_GIT" "$REFERENCE_COMMIT"
    mkdir -p "$source"
    git --git-dir "$work/git" archive "$REFERENCE_COMMIT:examples/servers/typescript" | tar --extract --directory "$source"
    touch "$source/fetched"
  fi
  modules="$(cd "$source" && "$ci/npm-tools.sh")/node_modules"
  cp -r "$source" "$work/reference"
  ln -s "$modules" "$work/reference/node_modules"
}

lint() {
  local ruff
  ruff="$("$ci/python-tools.sh")/ruff"
  "$ruff" check --quiet --no-cache --config "$ci/../cluster/deploy/ruff.toml" ./*.py
  "$ruff" format --quiet --no-cache --check --config "$ci/../cluster/deploy/ruff.toml" ./*.py
  mypy --cache-dir "$cache/mcp-reference/mypy" --strict --no-error-summary ./*.py
  node_modules/.bin/eslint --max-warnings 0 ./*.js
  node_modules/.bin/tsc
}

# The first process of the namespaces: all others end with it, and every port is free.
run_tests() {
  ip link set lo up
  # The relay reads its configuration only when it starts.
  proofline-cluster up --dir ledger --nodes 1 >/dev/null
  proofline-cluster down --dir ledger >/dev/null
  sed -i "s|^tools = \[|&\"$PWD/tools.toml\", |" ledger/relay/relay.toml
  cat servers.toml >>ledger/relay/relay.toml
  proofline-cluster up --dir ledger --nodes 1 >/dev/null
  export PROOFLINE_PROFILE="$PWD/ledger/clients/admin.toml" PROOFLINE_TENANT=acme PROOFLINE_TOKEN_FILE="$PWD/ledger/relay/token"
  PROOFLINE_RELAY="http://$(cat ledger/relay/address)"
  export PROOFLINE_RELAY
  proofline rules activate rules.cedar --reason tests --signer={alice=ledger/keys/alice,bob=ledger/keys/bob}.key.pem >/dev/null
  node --test --test-reporter spec --test-concurrency 1 --test-force-exit --test-timeout 600000 "$@" || {
    tail --lines 20 ledger/relay/relay.log >&2
    exit 1
  }
}

if [ "${1:?usage: run.sh PROGRAMS [ARGUMENTS OF node --test]}" = --in-namespace ]; then
  run_tests "${@:2}"
  exit
fi

PATH="$(realpath --canonicalize-existing "$1"):$PATH"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
install_python
install_reference_server

# In a copy: the checkout stays as it is.
cp "$here"/*.* "$work"
modules="$(cd "$here" && "$ci/npm-tools.sh")/node_modules"
ln -s "$modules" "$work/node_modules"
cd "$work"
lint
mkdir home
env --ignore-environment PATH="$PATH:/usr/sbin:/sbin" HOME="$work/home" TMPDIR="$work/home" PYTHONDONTWRITEBYTECODE=1 \
  unshare --map-root-user --net --pid --mount-proc --kill-child "$here/run.sh" --in-namespace "${@:2}"
