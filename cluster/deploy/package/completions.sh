#!/usr/bin/env bash
# Writes completions for bash, zsh and fish.
#
#   cluster/deploy/package/completions.sh PROGRAMS SHARE
#
# `proofline` makes its own. The other programs have few commands and flags: the words of their help are completed, and files.
set -euo pipefail

programs="$1"
bash="$2/bash-completion/completions"
zsh="$2/zsh/vendor-completions"
fish="$2/fish/vendor_completions.d"
mkdir -p "$bash" "$zsh" "$fish"

"$programs/proofline" completions bash >"$bash/proofline"
"$programs/proofline" completions zsh >"$zsh/_proofline"
"$programs/proofline" completions fish >"$fish/proofline.fish"

words() { # PROGRAM [COMMAND]: the flags and commands that its help names
  "$@" --help | sed -n 's/^ *\(-[a-zA-Z], \)\{0,1\}\(--[a-z-]*\).*/\2/p; /^Commands:/,/^$/s/^  \([a-z][a-z-]*\) .*/\1/p'
}

for program in proofline-node proofline-relay proofline-guard proofline-cluster proofline-verify proofline-witness; do
  all="$(words "$programs/$program")"
  for command in $(echo "$all" | grep -v -e '^-' -e '^help$' || true); do
    all+=" $(words "$programs/$program" "$command")"
  done
  all="$(echo "$all" | tr ' ' '\n' | sort --unique | tr '\n' ' ')"
  echo "complete -o default -W '${all% }' $program" >"$bash/$program"
  printf '#compdef %s\n_gnu_generic\n' "$program" >"$zsh/_$program"
  for word in $all; do
    case "$word" in
      --*) echo "complete --command $program --long-option ${word#--}" ;;
      *) echo "complete --command $program --arguments $word" ;;
    esac
  done >"$fish/$program.fish"
done
