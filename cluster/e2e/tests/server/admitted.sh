# Replaces the practice cluster's relay and profile with ones that are admitted as in production.
# The guides play every part with one profile, so a wrapper adds the signers, or picks the collector.

real="$(command -v proofline)"
admit() { # DIRECTORY KIND NAME [OPTION]...
  local directory="$PRACTICE/$1" fingerprint
  "$real" access join "${@:2}" --dir "$directory" --out "$3.request"
  fingerprint="$("$real" access admit "$3.request" --roots ledger/tls --yes --output json |
    sed -n 's/.*"fingerprint": *"\([^"]*\)".*/\1/p' | tail -1)"
  "$real" access join answer "$3.answer" --dir "$directory" --fingerprint "$fingerprint"
  cp -r ledger/clients/tenant-keys "$directory/"
}
admit relay-1 collector relay-1 --relay
admit app collector app
for name in dave erin; do
  PROOFLINE_TENANT='*' admit "$name" person "$name" --signs registrar --signs responder --person "$name"
done

proofline-cluster down --dir ledger
rm -r ledger/relay/data
cat >ledger/relay/relay.toml <<END
data_dir = "data"
activated_tool_maps = true

[listen]
http = "${PROOFLINE_RELAY#http://}"
socket = "relay.sock"

[[tenant]]
id = "acme"
profile = "$PRACTICE/relay-1/profile.toml"
tools = ["claude-code"]
content = "all"

[[caller]]
name = "you"
tenant = "acme"
token_file = "token"
agents = ["agent-1", "*"]
subjects = ["you", "*"]
END
proofline-cluster up --dir ledger
PROOFLINE_RELAY="http://$(cat ledger/relay/address)"

mkdir wrapper
cat >wrapper/proofline <<END
#!/bin/bash
if [ "\$PROOFLINE_PROFILE" = "$PRACTICE/dave/profile.toml" ]; then
  case "\$1 \$2" in "event append" | "event propose" | "payload put") PROOFLINE_PROFILE="$PRACTICE/app/profile.toml" ;; esac
  if [[ " \$* " != *" --signer "* ]] && "$real" "\$@" --help </dev/null 2>&1 | grep -q '^ *--signer <'; then
    set -- "\$@" --signer "dave=$PRACTICE/dave/dave.signing-key.pem" --signer "erin=$PRACTICE/erin/erin.signing-key.pem"
  fi
fi
exec "$real" "\$@"
END
chmod +x wrapper/proofline
export PATH="$PRACTICE/wrapper:$PATH" PROOFLINE_PROFILE="$PRACTICE/dave/profile.toml"

# Takes the steps that `connect` asks of the relay's administrator.
connect_as_new_caller() {
  proofline rules activate proofline coding-agents --reason 'first rules'
  { proofline connect claude-code --yes 2>&1 || true; } | sed -n '/^\[\[caller/,/^$/p' >>ledger/relay/relay.toml
  sleep 3
  proofline connect claude-code --yes
}
