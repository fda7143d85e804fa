#!/usr/bin/env bash
# Runs a command in a lasting copy of this checkout. Cargo judges sources by their modification times, and in the copy those change only
# with the content. So a fresh clone compiles only what differs from the last run.
#
#   .ci/mirror.sh COMMAND...
set -euo pipefail
cd "$(dirname "$0")/.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$HOME/.cache/proofline/target}"
mkdir -p "$CARGO_TARGET_DIR"
CARGO_TARGET_DIR="$(realpath "$CARGO_TARGET_DIR")"
copy="$CARGO_TARGET_DIR-checkout"

exec 9>"$copy.lock"
flock --nonblock 9 || { echo "mirror: waiting for another run in $copy" >&2 && flock 9; }

# The history is for building the newest release. No attribute may change a file's bytes.
git init --quiet "$copy"
echo '* -text -filter -ident' >"$copy/.git/info/attributes"
git -C "$copy" fetch --quiet --update-shallow "$PWD" HEAD
git -C "$copy" update-ref --no-deref HEAD FETCH_HEAD

# An empty index makes git read every file, whatever its time says.
from_here() { GIT_INDEX_FILE="$copy/.git/incoming" git --git-dir="$copy/.git" --work-tree=. "$@"; }
rm -f "$copy"/.git/{incoming,incoming.lock,index.lock}
git ls-files -z --cached --others --exclude-standard | from_here update-index -z --add --remove --stdin
tree="$(from_here write-tree)"
git -C "$copy" read-tree --reset -u "$tree"
git -C "$copy" clean --quiet -ffdx

# Another checkout may have built other content into the same target directory, which would look newer than the copy. Cargo must forget
# each of our crates that was compiled since the last run.
fingerprints() {
  find "$CARGO_TARGET_DIR" -maxdepth 7 \( -name incremental -o -name out \) -prune -o -type f -path '*/build/proofline*/fingerprint/*' \
    -printf '%h\t%f %T@\n' | sort
}
ours="$copy/.git/fingerprints"
touch "$ours"
fingerprints | comm -23 - "$ours" | cut -f1 | uniq | xargs --no-run-if-empty --delimiter='\n' rm -rf
trap 'fingerprints >"$ours"' EXIT

cd "$copy"
"$@" 9>&-
