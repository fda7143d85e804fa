#!/usr/bin/env bash
# Carries files between a registrar and the pods of the Helm chart: out through their logs, and in through a Secret.
set -euo pipefail
shopt -s nullglob

usage="usage: pods.sh requests | plan | send

  requests  write the requests of the pods that wait into pods/nodes and pods/clients
  plan      wait until a pod has replayed the backup, and write its recovery plan into pods/plan
  send      give the pods the answers beside those requests, and the signed plan

PROOFLINE_NAMESPACE (default: ledger) and PROOFLINE_RELEASE (default: proofline) name the release."

release="${PROOFLINE_RELEASE:-proofline}"
kubectl=(kubectl -n "${PROOFLINE_NAMESPACE:-ledger}")
start_timeout_s=300

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

fail() {
  echo "$1" >&2
  exit 1
}

# Collects the logs of the pods that have not started. Lists in `silent` those that have yet to say what they wait for.
read_logs() {
  pods="$("${kubectl[@]}" get pods -l "app.kubernetes.io/instance=$release" --field-selector=status.phase=Pending -o name)"
  [ -n "$pods" ] || fail "no pod of the release $release waits"

  silent=""
  : >"$work/logs"
  for pod in $pods; do
    if "${kubectl[@]}" logs "$pod" -c join >"$work/log" 2>&1 && grep -q '^waiting: ' "$work/log"; then
      cat "$work/log" >>"$work/logs"
    else
      silent+=$'\n'"$pod: $(tail -n 1 "$work/log")"
    fi
  done
}

# A file that exists may have been signed, so it stays. The pattern keeps a pod from naming any other path.
extract() { # FOLDER
  mkdir -p "pods/$1"
  sed -En "s|^file: ($1/[a-z0-9][a-z0-9.-]* )|\1|p" "$work/logs" | while read -r name content; do
    if [ ! -e "pods/$name" ]; then
      base64 --decode <<<"$content" >"$work/file"
      mv "$work/file" "pods/$name"
    fi
  done
}

requests() {
  read_logs
  [ -z "$silent" ] || echo "waiting for:$silent" >&2
  while [ -n "$silent" ] && ((SECONDS < start_timeout_s)); do
    sleep 2
    read_logs
  done

  extract nodes
  extract clients
  [ -z "$silent" ] || fail "requests may be missing, because these pods have not started:$silent"

  for request in pods/{nodes,clients}/*.request; do
    if grep -qF "file: ${request#pods/} " "$work/logs"; then
      echo "$request"
    else
      rm -f "$request" "${request%.request}.answer"
    fi
  done
}

plan() {
  echo "waiting for a plan; if none comes, see: ${kubectl[*]} logs POD -c join" >&2
  while true; do
    read_logs
    node="$(sed -En 's/^waiting: for ([a-z0-9-]+)\.plan$/\1/p' "$work/logs")"
    [ -z "$node" ] || break
    sleep 2
  done
  [[ "$node" != *$'\n'* ]] || fail "several pods have restored the backup: delete the volumes of all but one"

  grep -qsxF "$node" pods/plan.node || rm -rf pods/plan
  extract plan
  echo "$node" >pods/plan.node
  cat pods/plan/report
}

send() {
  answers=(pods/{nodes,clients}/*.answer)
  ((${#answers[@]})) || fail "pods/nodes and pods/clients have no answer: run \`proofline access admit\` first"

  cp "${answers[@]}" "$work"
  if [ -e pods/plan.node ]; then
    tar -cf "$work/$(cat pods/plan.node).plan" -C pods/plan .
  fi
  "${kubectl[@]}" create secret generic "$release-answers" --from-file="$work" --dry-run=client -o yaml |
    "${kubectl[@]}" apply --server-side -f -
}

case "$*" in
  requests | plan | send) "$1" ;;
  -h | --help) echo "$usage" ;;
  *) fail "$usage" ;;
esac
