#!/usr/bin/env bash
# Runs the commands and the code of the README in a module outside the checkout, and then the example.
#
#   test.sh PROGRAMS    the directory with the programs
set -euo pipefail
. "$(dirname "$0")/test-cluster.sh"
block() { awk -v wanted="$1" '/^```/ { fences++; next } fences == 2 * wanted - 1' "$here/README.md"; }

# A repository with the files as they are now. git may reach no other.
export GIT_CONFIG_GLOBAL="$work/gitconfig"
printf '[protocol]\nallow = never\n[protocol "file"]\nallow = always\n[user]\nname = test\nemail = test@example.com\n' >"$GIT_CONFIG_GLOBAL"
repository="$work/proofline.git"
git init --quiet --initial-branch main "$repository"
mkdir "$repository/client"
cp -r "$here" "$repository/client/go"
git -C "$repository" add .
git -C "$repository" commit --quiet --message test

cat >main.go <<END
package main
import ("context"; "log"; "os")
$(block 3)
func refund(int) string { return "refunded" }
func save(name string, receipt *collector.Receipt, err error) {
	if err != nil { log.Fatal(err) }
	os.WriteFile(name, receipt.Proof.File, 0o600)
}
func main() {
	ctx := context.Background()
	$(block 1)
	save("prompt.tlog-proof", receipt, err)
	receipt = nil
	$(block 4)
	save("outcome.tlog-proof", receipt, err)
}
END
go mod init outside
eval "$(block 2 | sed "s#/srv/proofline.git#$repository#")"
go run .
for proof in {prompt,outcome}.tlog-proof; do proofline-verify --policy ../ledger/policy.txt "$proof"; done

seq -f '{"id": "call-%g", "session": "run-1", "agent": "billing-01", "subject": "00u1", "tool": "refund"}' 30 >calls.jsonl
for expected in '30 appended, 0 known before' '0 appended, 30 known before'; do
  go -C "$here" run . "$PWD/profile.toml" "$PWD/calls.jsonl" | diff <(echo "$expected") -
done
echo "go: the README and the example work"
