#!/usr/bin/env bash
# Runs the five-minute story on three nodes inside the container image, which is an empty root with the Debian package installed.
#
#   cluster/deploy/package/check.sh OUT       where build.sh wrote its packages
set -euo pipefail

images=("$1"/proofline-*-image.tar)
work="$(mktemp -d)"
export BUILDAH_ISOLATION=chroot STORAGE_DRIVER=vfs
store=(--root "$work/containers" --runroot "$work/run")
trap 'buildah "${store[@]}" rm --all >/dev/null; rm -rf "$work"' EXIT

container="$(buildah "${store[@]}" from "docker-archive:${images[-1]}")"
inside() { buildah "${store[@]}" run "$container" -- "$@"; }

[ "$(inside id --user --name)" = proofline ]
inside dpkg --verify proofline
inside proofline --version
inside proofline-cluster demo
inside ls /usr/lib/systemd/user/proofline-console.service /usr/share/applications/proofline-console.desktop
[ "$(inside sh -c 'cd /usr/share/proofline && sha256sum proofline-verify.html')" = "$(cat "$1/proofline-verify.html.sha256")" ]
inside id proofline-relay
inside proofline-relay --version
echo "package: three nodes ran from ${images[-1]}"
