#!/usr/bin/env bash
# Installs the wheel, the npm archive and the Go module outside the checkout. Each then works with three nodes and a relay from the
# tarball. Go gets its module by the release's tags, from a clone of the last commit.
#
#   cluster/deploy/package/check-libraries.sh OUT VERSION       where build.sh and libraries.sh wrote their files
set -euo pipefail

out="$(realpath "$1")"
version="$2"
sources="$(cd "$(dirname "$0")/../../.." && pwd)"
go="$("$sources/.ci/go-tools.sh")/go"
work="$(mktemp -d)"
trap 'proofline-cluster down --dir "$work/ledger" >/dev/null; rm -rf "$work"' EXIT
cd "$work"
unset PYTHONPATH NODE_PATH

mkdir programs
tar --extract --file "$out/proofline-$version-linux-$(uname -m).tar.gz" --directory programs --strip-components 1
export PATH="$work/programs/bin:$PATH"
HOME="$work" proofline-cluster up --dir ledger --nodes 3 >/dev/null
PROOFLINE_RELAY="http://$(cat ledger/relay/address)"
export PROOFLINE_RELAY PROOFLINE_TOKEN_FILE="$work/ledger/relay/token"

expect_call() { # SESSION
  proofline --profile ledger/clients/admin.toml log calls --tenant acme --session "$1" | grep refund ||
    { echo "libraries: the ledger has no call of the session $1" >&2; exit 1; }
}

wheels=("$out"/proofline-*.whl)
python3 -m venv python
python/bin/pip install --quiet --disable-pip-version-check "${wheels[0]}[collector]"
cmp "$sources/LICENSE" python/lib/python3*/site-packages/proofline-*.dist-info/licenses/LICENSE
python/bin/python - <<'PYTHON'
from proofline import guarded, session
from proofline.collector import Collector, Session
from proofline.v1.event_pb2 import ModelCall

@guarded()
def refund(amount: int) -> int:
    return amount

with session("from-wheel"):
    assert refund(amount=5) == 5
with Collector("ledger/clients/dev.toml") as collector:
    event = Session("collected", agent="billing", subject="00u1").event(ModelCall(request_model="small"))
    print(f"entry {collector.append(event).index} is proven")
PYTHON
expect_call from-wheel

echo '{"type": "module"}' >package.json
npm install --silent "$out/proofline-$version.tgz"
cmp "$sources/LICENSE" node_modules/proofline/LICENSE
node --input-type=module <<'JAVASCRIPT'
import assert from "node:assert";
import { guarded, session } from "proofline";

const refund = guarded("refund", ({ amount }) => amount);
assert.equal(await session("from-npm", {}, () => refund({ amount: 5 })), 5);
JAVASCRIPT
expect_call from-npm

# git may reach no other repository.
export GIT_CONFIG_GLOBAL="$work/gitconfig"
cat >"$GIT_CONFIG_GLOBAL" <<CONFIG
[protocol]
allow = never
[protocol "file"]
allow = always
[safe]
directory = *
[user]
name = test
email = test@example.com
[url "file://$work/proofline.git"]
insteadOf = https://proofline.example/proofline
CONFIG
git clone --quiet --no-tags "$sources" proofline.git
(cd proofline.git && "$sources/.ci/release-tags.sh" "$version" >/dev/null)

module=proofline.example/proofline.git/client/go
# The usual cache would remember an earlier commit under this version.
export GOPRIVATE=proofline.example GOMODCACHE="$work/modules"
mkdir go
"$go" -C go mod init outside
"$go" -C go mod edit -require "$module@v$version"
"$go" -C go build -mod=mod -modcacherw -trimpath -o example "$module"
cmp "$sources/LICENSE" "modules/$module@v$version/LICENSE"
echo '{"id": "call-1", "session": "from-go", "agent": "billing-01", "subject": "00u1", "tool": "refund"}' >calls.jsonl
go/example ledger/clients/dev.toml calls.jsonl
expect_call from-go

echo "libraries: the wheel, the npm archive and the Go module work"
