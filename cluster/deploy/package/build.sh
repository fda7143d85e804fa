#!/usr/bin/env bash
# Packs the programs of a build: a tarball, a Debian package, and a container image with that package installed.
#
#   cluster/deploy/package/build.sh PROGRAMS VERSION OUT
#
# PROGRAMS is the directory of the programs. Each is stripped; completions and manual pages are made by asking it.
set -euo pipefail

programs="$(realpath "$1")"
version="$2"
mkdir -p "$3"
out="$(realpath "$3")"
here="$(cd "$(dirname "$0")" && pwd)"
sources="$(cd "$here/../../.." && pwd)"
architecture="$(dpkg --print-architecture)"
name="proofline-$version-linux-$(uname -m)"
# To dpkg, 0.3.0-dev is a revision of 0.3.0, and newer than it. A tilde sorts before the release.
debian_version="${version/-/\~}"
deb="$out/proofline_${debian_version}_$architecture.deb"
image="$out/$name-image.tar"
maintainer="The Proofline authors <maintainers@proofline.invalid>"

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
umask 022
root="$work/root"

say() { echo "package: $*"; }

say "collecting programs, manual pages and completions"
for program in proofline proofline-node proofline-relay proofline-guard proofline-cluster proofline-verify proofline-witness; do
  install -D "$programs/$program" "$root/usr/bin/$program"
  strip "$root/usr/bin/$program"
  "$here/manual.sh" "$root/usr/bin/$program" "$root/usr/share/man/man1"
done
"$here/completions.sh" "$root/usr/bin" "$root/usr/share"
install -D -m 644 -t "$root/usr/lib/systemd/system" "$here"/proofline-{node.service,relay.service,shared-console.service,backup.service,backup.timer}
install -D -m 644 -t "$root/usr/lib/systemd/user" "$here"/proofline-{console.service,renew.service,renew.timer}
desktop-file-install --dir "$root/usr/share/applications" "$here/proofline-console.desktop"
install -D -m 644 "$sources/client/console/static/icon.svg" "$root/usr/share/icons/hicolor/scalable/apps/proofline.svg"
install -D -m 644 -t "$root/usr/share/proofline" "$programs/proofline-verify.html" "$sources/cluster/deploy/console.toml"
install -D -m 644 -t "$root/usr/share/proofline/signing" "$sources"/client/console/signing/*
install -D -m 644 -t "$root/usr/share/proofline/monitoring" "$sources"/cluster/deploy/monitoring/{alerts.yml,dashboard.json,prometheus.yml}
install -D -m 644 -t "$root/usr/share/proofline/kubernetes" "$sources"/cluster/deploy/kubernetes/*.yaml
install -m 755 -t "$root/usr/share/proofline/kubernetes" "$sources/cluster/deploy/kubernetes/pods.sh"
cp --recursive --dereference --no-preserve=mode "$sources/cluster/deploy/kubernetes/chart" "$root/usr/share/proofline/kubernetes"
install -D -m 644 -t "$root/usr/share/proofline/proto/proofline/v1" "$sources"/proto/proofline/v1/*.proto
install -D -m 644 -t "$root/usr/share/proofline/schemas" "$sources"/docs/schemas/*.json
(cd "$programs" && sha256sum proofline-verify.html) >"$out/proofline-verify.html.sha256"
# Pages link to each other and to a few other files, so all of them keep their places.
for document in "$sources"/{LICENSE,*.md} "$sources"/{docs,docs/{start,guides,operating,reference,internals},jepsen}/*.md "$sources"/docs/images/*.png "$sources"/client/*/*.md \
  "$sources"/client/rules/*.cedar "$sources"/client/python/examples/story.py "$sources"/client/relay/tests/tokens/server.py \
  "$sources"/cluster/deploy/kubernetes/README.md "$sources"/docs/schemas/proofline.agents.v1.json \
  "$sources"/cluster/deploy/console.toml "$sources"/cluster/deploy/receivers/{revoke-tokens.js,rsyslog.conf} \
  "$sources"/client/go/{{.,collector,internal/*,proofline/v1}/*.go,go.mod,go.sum,generate.sh} \
  "$sources"/client/python/{examples/collector,tests/cluster/conformance_driver}.py \
  "$sources"/client/lib/examples/gateway.rs "$sources"/client/relay/openapi.yaml "$sources"/verifier/src/control/{frameworks,table}.tsv; do
  install -D -m 644 "$document" "$root/usr/share/doc/proofline/${document#"$sources"/}"
done
install -m 644 "$here/copyright" "$root/usr/share/doc/proofline/copyright"
"$here/notices.py" "$sources/Cargo.lock" | gzip --best --no-name >"$root/usr/share/doc/proofline/third-party-notices.gz"

tar --create --gzip --owner=0 --group=0 --transform "s|^\.|$name|" --file "$out/$name.tar.gz" \
  --directory "$root/usr" . --directory "$sources" ./LICENSE
say "$out/$name.tar.gz"

install -D -m 644 "$here/proofline-backup.default" "$root/etc/default/proofline-backup"
changed="${SOURCE_DATE_EPOCH:-$(git -C "$sources" log -1 --format=%ct 2>/dev/null || date +%s)}"
gzip --best --no-name >"$root/usr/share/doc/proofline/changelog.gz" <<CHANGELOG
proofline ($debian_version) unstable; urgency=medium

  * Proofline $version. The changes of each release, and what to do before an
    upgrade, are in /usr/share/doc/proofline/CHANGELOG.md.

 -- $maintainer  $(date --utc --rfc-email --date "@$changed")
CHANGELOG

mkdir -p "$work/debian" "$root/DEBIAN"
: >"$work/debian/control" # dpkg-shlibdeps wants to be called where a source package lies
# Another compiler's C++ library may come first on this machine, and belongs to no package.
libraries="/usr/lib/$(dpkg-architecture --query DEB_HOST_MULTIARCH)"
needs="$(cd "$work" && dpkg-shlibdeps -O --warnings=1 -l"$libraries" -l"${libraries#/usr}" "$root"/usr/bin/* | sed -n 's/^shlibs:Depends=//p'), ca-certificates, init-system-helpers (>= 1.61), passwd"
cat >"$root/DEBIAN/control" <<CONTROL
Package: proofline
Version: $debian_version
Architecture: $architecture
Maintainer: $maintainer
Section: database
Priority: optional
Depends: $needs
Suggests: xdg-utils
Installed-Size: $(du --summarize --block-size=1024 "$root/usr" | cut -f 1)
Description: Tamper-evident ledger of what AI agents do
 The node, the command line, the offline verifier, a witness, and a development
 cluster of Proofline: a Raft-replicated, append-only log with Merkle proofs.
CONTROL
install -m 755 -t "$root/DEBIAN" "$here"/{postinst,prerm,postrm}
(cd "$root" && find etc -type f -printf '/%p\n') >"$root/DEBIAN/conffiles"
(cd "$root" && find usr -type f -print0 | sort --zero-terminated | xargs --null md5sum) >"$root/DEBIAN/md5sums"
dpkg-deb --build --root-owner-group "$root" "$deb" >/dev/null
say "$deb"

say "installing it into an empty root for the container image"
# shellcheck source=/dev/null
. /etc/os-release
packages="$(echo "$needs" | sed 's/([^)]*)//g; s/ //g')"
# The hooks are run by a shell of their own, with the root as $1. Pages for people are left out, the licences are not.
# shellcheck disable=SC2016
DEB="$deb" mmdebstrap --quiet --variant=essential --include="$packages" \
  --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-include=/usr/share/doc/*/copyright' \
  --customize-hook='cp "$DEB" "$1/proofline.deb" && chroot "$1" dpkg --install /proofline.deb && rm "$1/proofline.deb"' \
  "$VERSION_CODENAME" "$work/root.tar" >"$work/installing.log" 2>&1 || { cat "$work/installing.log" >&2; exit 1; }

export BUILDAH_ISOLATION=chroot STORAGE_DRIVER=vfs
store=(--root "$work/containers" --runroot "$work/run")
container="$(buildah "${store[@]}" from scratch)"
buildah "${store[@]}" add --quiet "$container" "$work/root.tar" / >/dev/null
buildah "${store[@]}" config --user proofline --workingdir /var/lib/proofline --volume /var/lib/proofline \
  --cmd '["proofline-node", "run", "--config", "/etc/proofline/node.toml"]' \
  --env PATH=/usr/sbin:/usr/bin:/sbin:/bin --label "org.opencontainers.image.title=proofline" \
  --label "org.opencontainers.image.version=$version" --label org.opencontainers.image.licenses=Apache-2.0 "$container"
rm -f "$image"
buildah "${store[@]}" commit --quiet --rm "$container" "docker-archive:$image:proofline:${version//[+~]/-}" >/dev/null
say "$image (load it with \`docker load --input\` or \`podman load --input\`)"
