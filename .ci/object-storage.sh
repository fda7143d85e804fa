#!/usr/bin/env bash
# Tests backups against a real S3 server, SeaweedFS, on loopback in a network namespace of its own. Needs root and micromamba.
#
#   .ci/object-storage.sh PROGRAMS KIT_TESTS
#
# PROGRAMS is the directory with the programs, and KIT_TESTS the test program `kit`.
set -euo pipefail
programs="${1:?usage: object-storage.sh PROGRAMS KIT_TESTS}"
kit_tests="${2:?usage: object-storage.sh PROGRAMS KIT_TESTS}"

server="${PROOFLINE_CACHE:-$HOME/.cache/proofline}/object-storage"
if [ -z "${PROOFLINE_TEST_S3:-}" ]; then
  [ -x "$server/bin/weed" ] || micromamba create --quiet --yes --prefix "$server" --channel conda-forge seaweedfs awscli=2
  PROOFLINE_TEST_S3=http://127.0.0.1:8333 exec unshare --net "$0" "$@"
fi
ip link set lo up
unset http_proxy https_proxy all_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY
export AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=not-a-secret AWS_REGION=us-east-1

work="$(mktemp -d)"
cat >"$work/s3.json" <<EOF
{"identities": [{"name": "tester", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "$AWS_ACCESS_KEY_ID", "secretKey": "$AWS_SECRET_ACCESS_KEY"}]}]}
EOF
"$server/bin/weed" server -ip 127.0.0.1 -dir "$work" -volume.max 100 -master.volumeSizeLimitMB 64 \
  -s3 -s3.config "$work/s3.json" >"$work/server.log" 2>&1 &
weed=$!
disown
trap 'kill -9 "$weed"; rm -rf "$work"' EXIT

put() { # PATH [ARGUMENTS OF curl]
  curl --silent --show-error --fail-with-body --request PUT --aws-sigv4 "aws:amz:$AWS_REGION:s3" \
    --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \
    --header 'Content-Type: application/xml' "${@:2}" "$PROOFLINE_TEST_S3/$1"
}

put plain --retry 60 --retry-delay 1 --retry-connrefused 2>/dev/null
put versioned
put 'versioned?versioning=' --data '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>'
put locked --header 'x-amz-bucket-object-lock-enabled: true'
put 'locked?object-lock=' --data '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
  <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'

"$kit_tests" --ignored segments::acceptance::
PATH="$(realpath "$programs"):$server/bin:$PATH" "$(dirname "$0")/protected-bucket.sh"

# Backups under load, the loss of all three disks, and a restore.
"$programs/proofline-jepsen" succession --scenario backup --out "$work/run" \
  --backup-to "s3://locked/under-load?endpoint=$PROOFLINE_TEST_S3"
