#!/usr/bin/env bash
# Tests the settings of docs/guides/connect-a-gateway.md with the real gateways.
#
#   run.sh PROGRAMS [ARGUMENTS OF pytest]
#
# PROGRAMS is the directory with the programs. Needs micromamba, unshare and ip. The first run downloads into the cache;
# the tests themselves can reach only loopback.
set -euo pipefail
shopt -s inherit_errexit

LITELLM='litellm[proxy]==1.108.36'
CONTEXTFORGE='mcp-contextforge-gateway==1.1.0'

here="$(cd "$(dirname "$0")" && pwd)"
cache="${PROOFLINE_CACHE:-$HOME/.cache/proofline}"
programs="$(realpath --canonicalize-existing "${1:?usage: run.sh PROGRAMS [ARGUMENTS OF pytest]}")"

# Each has an environment of its own, because their dependencies conflict. ContextForge runs on no later Python.
install() { # REQUIREMENT
  local prefix
  prefix="$cache/python-suites/$(sha256sum <<<"$1" | cut -c1-16)"
  if [ ! -e "$prefix/installed" ]; then
    micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge python=3.13 pip >&2
    "$prefix/bin/pip" install --quiet "$1" >&2
    touch "$prefix/installed"
  fi
  echo "$prefix/bin"
}

litellm="$(install "$LITELLM")"
contextforge="$(install "$CONTEXTFORGE")"
python="$("$here/../../../ingest/traces/tests/frameworks/environment.sh")"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# All processes of the namespaces end with the first, and every port is free.
cd "$work"
env --ignore-environment PATH="$programs:$PATH:/usr/sbin:/sbin" HOME="$work" TMPDIR="$work" PYTHONDONTWRITEBYTECODE=1 \
  LITELLM="$litellm" CONTEXTFORGE="$contextforge" \
  unshare --map-root-user --net --pid --mount-proc --kill-child \
  sh -c 'ip link set lo up && "$@"' sh "$python" -m pytest -q -p no:cacheprovider "$here" "${@:2}"
