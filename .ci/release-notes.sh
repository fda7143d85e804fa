#!/usr/bin/env bash
# Prints a version's section of the changelog. It fails if there is none, or if a package or the chart has another version.
#
#   .ci/release-notes.sh 0.5.0
set -euo pipefail
cd "$(dirname "$0")/.."
version="$1"

expect() { # FILE LINE
  grep --quiet --fixed-strings --line-regexp "$2" "$1" || { echo "release: $1 lacks the line: $2" >&2; exit 1; }
}
expect client/python/pyproject.toml "version = \"${version/-dev/.dev0}\""
expect client/typescript/package.json "  \"version\": \"$version\","
expect cluster/deploy/kubernetes/chart/Chart.yaml "appVersion: $version"

notes="$(awk -v heading="[$version]" '/^## / { is_wanted = ($2 == heading); next } is_wanted' CHANGELOG.md)"
if [ -z "$notes" ]; then
  echo "release: CHANGELOG.md has no section [$version]: rename [Unreleased]" >&2
  exit 1
fi

# On the page of a release, links must lead to the tag's files.
files="${GITHUB_REPOSITORY:+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/v$version/}"
sed -E "s|\]\(#|](CHANGELOG.md#|g; s|\]\(([^):]+)\)|]($files\1)|g" <<<"$notes"
