#!/usr/bin/env bash
# Fetches Keycloak through Maven, once per machine, and prints where it is. It needs Java 25 or later.
set -euo pipefail
version=26.7.3
digest=77657f30b7e90d70f727712ce1c967f430fd6a5e9f458d32d8c6df0635345f47
home="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/keycloak-$version"
if [ ! -d "$home" ]; then
  echo "fetching Keycloak $version" >&2
  mkdir -p "$(dirname "$home")"
  new="$(mktemp -d "$home.XXXX")"
  trap 'rm -rf "$new"' EXIT
  (cd "$new" && mvn --quiet --batch-mode dependency:copy -DoutputDirectory=. -Dartifact="org.keycloak:keycloak-quarkus-dist:$version:tar.gz" >&2)
  sha256sum --check --quiet <<<"$digest  $new/keycloak-quarkus-dist-$version.tar.gz" >&2
  tar --extract --directory "$new" --file "$new/keycloak-quarkus-dist-$version.tar.gz"
  mv -T "$new/keycloak-$version" "$home"
fi
echo "$home"
