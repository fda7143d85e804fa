#!/usr/bin/env bash
# Runs a command in this directory as the unprivileged user `dana`, with an empty environment, a new home, and no network but loopback.
# Needs root. Every process ends with the command. PROOFLINE_TOOLS may name a directory with further programs.
#
#   sandbox.sh PROGRAMS NODE_MODULES COMMAND...
set -euo pipefail
if [ "$$" != 1 ]; then
  work="$(mktemp -d)"
  trap 'rmdir "$work"' EXIT
  unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$work" "$@"
  exit
fi
work="$1"
ip link set lo up
mount -t tmpfs -o mode=755 tmpfs "$work"
share() {
  mkdir -p "$work/$2"
  mount --bind -o ro "$1" "$work/$2"
}
share "$2" .programs
share "$3" .agents/node_modules
share "$(dirname "$0")" .suite
share "$(dirname "$0")/../../../rules/tools" .maps
share "$(dirname "$0")/../../../../docs/guides" .guides
[ -z "${PROOFLINE_TOOLS:-}" ] || share "$PROOFLINE_TOOLS" .tools
share "$(dirname "$(realpath "$(command -v node)")")" .node
install -d -o 1000 -g 1000 "$work/dana"
printf 'root:x:0:0::/root:/bin/bash\ndana:x:1000:1000::/home/dana:/bin/bash\n' >"$work/.passwd"
mount --bind "$work/.passwd" /etc/passwd
# Patterns with `~` match only homes in their usual place.
mount --rbind "$work" /home
mount -t tmpfs tmpfs /tmp
cd /home/.suite
# Not `exec`: this shell is process 1, and must reap the orphans.
setpriv --reuid 1000 --regid 1000 --clear-groups --no-new-privs env -i HOME=/home/dana USER=dana SHELL=/bin/bash LANG=C.UTF-8 \
  PYTHONDONTWRITEBYTECODE=1 PATH=/home/.programs:/home/.agents/node_modules/.bin:/home/.node:/home/.tools:/usr/local/bin:/usr/bin:/bin "${@:4}"
exit
