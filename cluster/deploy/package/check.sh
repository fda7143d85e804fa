#!/usr/bin/env bash
# Runs the demo and `connect` from the tarball, and inside the container image, which is an empty root with the Debian package installed.
# Then checks the units, and takes the package through install, upgrade, remove and purge in that container.
#
#   cluster/deploy/package/check.sh OUT       where build.sh wrote its packages
set -euo pipefail

here="$(cd "$(dirname "$0")" && pwd)"
debs=("$(realpath "$1")"/proofline_*.deb)
images=("$1"/proofline-*-image.tar)
work="$(mktemp -d)"
export BUILDAH_ISOLATION=chroot STORAGE_DRIVER=vfs
store=(--root "$work/containers" --runroot "$work/run")
trap 'buildah "${store[@]}" rm --all >/dev/null; rm -rf "$work"' EXIT

container="$(buildah "${store[@]}" from "docker-archive:${images[-1]}")"
inside() { buildah "${store[@]}" run "$container" -- "$@"; }

[ "$(inside id --user --name)" = proofline ]
# It exits with 0 even if a checksum is wrong. The image leaves out the pages for people.
changed="$(inside dpkg --verify proofline | sed -E '\#^missing +/usr/share/(doc|man)/#d')"
[ -z "$changed" ] || { echo "$changed" >&2; exit 1; }
inside proofline --version
buildah "${store[@]}" run --volume "$here/first-run.sh:/first-run.sh:ro" "$container" -- /first-run.sh
inside ls /usr/share/proofline/signing/{index.html,main.js,config.json}
inside ls /usr/lib/systemd/user/proofline-{console.service,renew.timer} /usr/share/applications/proofline-console.desktop
[ "$(inside sh -c 'cd /usr/share/proofline && sha256sum proofline-verify.html')" = "$(cat "$1/proofline-verify.html.sha256")" ]
inside id proofline-relay
inside proofline-relay --version
echo "package: three nodes ran from ${images[-1]}"

tarballs=("$1"/proofline-[0-9]*.tar.gz)
mkdir "$work/tarball"
tar --extract --file "${tarballs[-1]}" --directory "$work/tarball" --strip-components 1
PATH="$work/tarball/bin:/usr/bin:/bin" "$here/first-run.sh"

dpkg-deb --fsys-tarfile "${debs[-1]}" | tar --extract --directory "$work" ./usr/lib/systemd ./usr/share/doc/proofline/verifier/src/control/{frameworks,table}.tsv \
  ./usr/share/proofline/schemas/proofline.error.v1.json ./usr/share/doc/proofline/{LICENSE,docs/operating/runbook.md}
units=("$work"/usr/lib/systemd/*/*)
for service in "$work"/usr/lib/systemd/*/*.service; do
  grep --quiet --line-regexp LimitCORE=0 "$service" || { echo "package: ${service##*/} lacks LimitCORE=0" >&2; exit 1; }
done
# systemd-analyze looks for the programs on this machine. For a misspelt setting it only prints a warning.
sed --in-place 's|^ExecStart=[^ ]*|ExecStart=/bin/true|' "${units[@]}"
if ! complaints="$(systemd-analyze verify --man=no "${units[@]}" 2>&1)" || grep --quiet proofline <<<"$complaints"; then
  echo "$complaints" >&2
  exit 1
fi

# The trailing dash takes the volume away, and with it the data of the three nodes.
buildah "${store[@]}" config --volume /var/lib/proofline- "$container"
buildah "${store[@]}" run --user root --volume "${debs[-1]}:/proofline.deb:ro" --volume "$here/lifecycle.sh:/lifecycle.sh:ro" \
  --volume "$here/systemctl-mock.sh:/usr/local/bin/systemctl:ro" "$container" -- /lifecycle.sh
echo "package: installed, upgraded, removed and purged ${debs[-1]}"
