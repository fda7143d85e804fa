#!/usr/bin/env bash
# Records a node whose first log is only in the shared directory, for `tests/kit/releases.rs`.
#
#   record-shared.sh DIRECTORY_WITH_ITS_PROGRAMS VERSION-shared.tar.gz
set -euo pipefail
programs="$(realpath "$1")"
archive="$(realpath "$2")"
root="$(mktemp -d)"
trap '"$programs/proofline-cluster" down --dir "$root" >/dev/null 2>&1; rm -rf "$root"' EXIT

export PATH="$programs:$PATH" PROOFLINE_PROFILE="$root/clients/admin.toml" PROOFLINE_TENANT=acme
proofline-cluster up --dir "$root" --nodes 1
proofline-cluster down --dir "$root"
cd "$root"
mkdir shared
sed --in-place "1i shared_logs = '$root/shared'\ndelete_own_copies = true" node-1.toml
proofline-cluster up --dir "$root"

echo '{"session": "old", "model_call": {"request_model": "collected"}}' | proofline event append - --agent agent-1 --person u-1
proofline cluster logs end --reason "a test"
proofline contain suspend old --reason "a test"
proofline cluster backup backup
until compgen -G 'shared/*/*/done' && [ ! -e node-1/logs/0 ]; do sleep 1; done

proofline-cluster down --dir "$root"
tar --create --gzip --owner 0 --group 0 --numeric-owner --exclude 'LOG*' --file "$archive" node-1 keys genesis.bin policy.txt shared
