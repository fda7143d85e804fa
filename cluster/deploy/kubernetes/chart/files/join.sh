# shellcheck shell=sh
# Keeps a pod from starting until registrars have admitted the keys on its volume.
#
#   join.sh KIND [OPTIONS OF `proofline access join KIND`]
#
# An empty volume gets new keys under a new name, which no earlier answer fits. So neither a restart nor a replayed Secret can
# found a ledger again, or bring back a node that has forgotten its votes.
#
# The directory `joining` exists from before the keys are made until they are admitted. Nothing has signed with them during that
# time, so each step may be repeated after a crash. pods.sh reads the lines that begin with `file:` and `waiting:`.
set -eu
trap 'exit 143' TERM

kind="$1"
shift

publish() { # NAME FILE
  echo "file: $1 $(base64 --wrap=0 "$2")"
}

# Runs a function on a file of the Secret, and again whenever that changes, until it succeeds.
await() { # FILE FUNCTION
  echo "waiting: for $1"
  : >joining/refused
  while true; do
    if cat "/etc/proofline-answers/$1" >joining/received 2>/dev/null && ! cmp --silent joining/received joining/refused; then
      "$2" joining/received && return
      mv joining/received joining/refused
      echo "waiting: for another $1"
    fi
    sleep 1
  done
}

# The right to write the Secret takes the place of the registrar's phone call.
install_answer() {
  proofline access join answer "$1" --yes
}

begin_recovery() {
  rm -rf joining/signed && mkdir joining/signed &&
    tar --extract --file "$1" --directory joining/signed &&
    proofline-node recover begin --config "$PROOFLINE_DIR/node.toml" --plan joining/signed
}

restore() {
  if [ ! -e joining/plan/order ]; then
    : "${BACKUP:?this node was admitted to restore a backup: set the value restore=true, and delete this pod}"
    echo "Replaying $BACKUP."
    # With payloads missing it fails, but still writes a plan. The registrars decide.
    proofline-node recover plan --config "$PROOFLINE_DIR/node.toml" --backup "$BACKUP" --reason restored --out joining/plan \
      ${LAST_LOG:+--last-log --shared-logs "$SHARED_LOGS"} \
      ${PAYLOAD_KEYS:+--payload-keys "$PAYLOAD_KEYS"} ${PAYLOADS:+--payloads-from "$PAYLOADS"} 2>&1 | tee joining/report
    [ -e joining/plan/order ]
  fi

  for file in joining/plan/* joining/report; do
    publish "plan/${file##*/}" "$file"
  done
  await "$name.plan" begin_recovery
}

join_ledger() {
  if [ ! -e joining/requested ]; then
    rm -rf "$PROOFLINE_DIR" joining/request
    echo "$NAME-$(od -An -N4 -tx1 /dev/urandom | tr -d ' ')" >joining/name
    proofline access join "$kind" "$(cat joining/name)" --out joining/request "$@" >joining/summary
    sync --file-system .
    touch joining/requested
  fi
  name="$(cat joining/name)"

  if [ ! -e joining/answered ]; then
    echo "This volume has not joined a ledger: see docs/operating/install-with-helm.md."
    grep '^asks\|^fingerprint' joining/summary
    case "$kind" in
      node) publish "nodes/$name.request" joining/request ;;
      *) publish "clients/$name.request" joining/request ;;
    esac
    await "$name.answer" install_answer

    # Only a node that restores a backup gets no data directory from its answer.
    if [ "$kind" = node ] && [ ! -e "$PROOFLINE_DIR/data" ]; then touch joining/restores; fi
    # The answer's trust policy is at least as new as that of the values.
    if [ "$kind" != node ]; then cat /etc/proofline/ledger.policy >policy-of-values; fi
    sync --file-system .
    touch joining/answered
  fi

  if [ -e joining/restores ]; then restore; fi
  mv --no-target-directory joining joined
  sync --file-system .
}

# Two jobs of the backup may share the volume.
exec 9>lock
flock --nonblock 9 || echo "waiting: for another pod with this volume"
until flock --nonblock 9; do sleep 1; done

if [ ! -e "$PROOFLINE_DIR" ] && [ ! -e joined ]; then mkdir -p joining; fi
if [ -e joining ]; then join_ledger "$@"; fi

if [ "$kind" = node ]; then
  is_stopped() { grep -qxF "$NAME" /etc/proofline/stopped; }
  if is_stopped; then echo "waiting: because the value nodes.stopped names this pod"; fi
  while is_stopped; do sleep 1; done

  {
    if [ -n "${SHARED_LOGS:-}" ]; then echo "shared_logs = \"$SHARED_LOGS\""; fi
    sed '/^\[outlets\]$/r /etc/proofline/outlets.toml' /etc/proofline/settings.toml "$PROOFLINE_DIR/node.toml"
  } >"$PROOFLINE_DIR/running.toml"
elif [ -s /etc/proofline/ledger.policy ] && ! cmp --silent /etc/proofline/ledger.policy policy-of-values; then
  cat /etc/proofline/ledger.policy >"$PROOFLINE_DIR/ledger.policy"
  sync --file-system .
  cat /etc/proofline/ledger.policy >policy-of-values
fi
