#!/usr/bin/env bash
# Tags the last commit of the current directory's repository as a release. Go finds a module in a subdirectory only by a tag that
# begins with that directory.
#
#   .ci/release-tags.sh 0.6.0
set -euo pipefail
tags=("v$1" "client/go/v$1")

for tag in "${tags[@]}"; do
  git tag --annotate --message "Proofline $1" "$tag"
done
echo "To start the release, run: git push --atomic origin ${tags[*]}"
