# Fills a development cluster, and runs every command that has JSON output. Standard output gets all their documents.
#
# It runs in the cluster's directory, with the programs in PATH.
set -euo pipefail
export PROOFLINE_PROFILE="$PWD/clients/admin.toml" PROOFLINE_TENANT=acme
alice=(--signer alice=keys/alice.key.pem)
registrars=("${alice[@]}" --signer bob=keys/bob.key.pem)
rita=(--signer rita=keys/rita.key.pem)
gateway=(--collector gateway --key gateway.key.pem --vantage gateway-observed)
issuer=https://idp.acme.example

# EXIT=N is the expected exit code. The last document stays in last.json.
run() {
  local code=0
  proofline --output json "$@" >last.json 2>last.log || code=$?
  cat last.json
  [[ $code == "${EXIT:-0}" ]] || { echo "exit code $code of: proofline $*" && cat last.log && exit 1; } >&2
}
field() { sed -n "s/^ *\"$1\": \"\(.*\)\",\{0,1\}$/\1/p" last.json | head -1; }

# event SESSION PARENT AGENT BODY
event() {
  echo "{\"session\": {\"session_id\": \"$1\", \"parent_session_id\": \"$2\"}, \"attribution\": {\"purpose_id\": \"bookings\",
    \"initiator\": {\"kind\": \"human\", \"issuer\": \"$issuer\", \"subject\": \"dana\"}, \"agent\": {\"agent_id\": \"$3\"},
    \"credential\": {\"credential_id\": \"token-$1\", \"issuer\": \"$issuer\"}}, $4}"
}
# intent NUMBER TOOL RESOURCE [MORE]
intent() {
  echo "\"event_id\": \"$(printf %032x "$1")\", \"action_intent\": {\"verb\": \"tool_call\", \"tool\": {\"name\": \"$2\", \"server_id\": \"airline\"},
    \"resources\": [{\"uri\": \"$3\", \"system\": \"crm\", \"classification\": \"restricted\"}] ${4:-}}"
}
outcome() { echo "\"action_outcome\": {\"intent_event_id\": \"$(printf %032x "$1")\", \"status\": \"succeeded\"}"; }
watch() {
  local state="{\\\"connector\\\": \\\"hook\\\", \\\"since_unix_ns\\\": \\\"$(date +%s)000000000\\\", \\\"state\\\": \\\"$1\\\", \\\"next_within_s\\\": 60}"
  echo "\"annotation\": {\"key\": \"proofline.watch\", \"value\": \"$state\"}"
}
append() { run event append - "${gateway[@]}"; }

# Rules and the registry
cat >rules.cedar <<'END'
@id("foreign-read") @containment("revoke_session") @severity("critical") @description("A record of another customer is read")
forbid(principal, action in Action::"intent", resource) when { context.tool == "read_other" };
@id("refunds") @containment("alert") @severity("high") @description("A refund without a cancelled booking")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };
@id("transfers") @containment("require_approval") @severity("medium") @description("Money leaves for a new account")
forbid(principal, action in Action::"intent", resource) when { context.tool == "transfer" };
END
echo '{"scenario": "nothing happens", "steps": [{"wait_s": 1}]}' >scenario.json
echo 'forbid(' >broken.cedar
run rules show
run rules check rules.cedar
EXIT=3 run rules check broken.cedar
run rules test rules.cedar scenario.json
run rules explain rules.cedar --tool drop
run rules schema
run access keys tenant --create --pseudonym-of dana@acme.example
run rules activate rules.cedar --reason test "${registrars[@]}"
for collector in gateway:gateway-observed crm:target-observed; do
  run access keys generate "${collector%:*}.key.pem"
  run access collector register "${collector%:*}" --key "${collector%:*}.key.pem" --vantage "${collector#*:}" \
    --spiffe-id spiffe://proofline.local/admin "${alice[@]}"
done
run agent register support --business-owner care --technical-owner platform --revocation-path "$issuer/support" --revision abc "${alice[@]}"
run agent purpose declare bookings --tool get --tool cancel --resource 'crm://*' "${alice[@]}"
run agent server register airline --approved "${alice[@]}"
run cluster outlet key pager.key.pem --kind ed25519
# The node's own port for tiles speaks no TLS, so every delivery fails.
tiles=$(sed -n 's/^tiles_listen = "\(.*\)"/\1/p' node-1.toml)
run cluster outlet register webhook pager --endpoint "https://$tiles/" --key-id hook --approvals "${registrars[@]}"
run access token-key generate token-key.pem
run access token-key list
run access operator register carol --key crm.key.pem --role responder "${alice[@]}" --sign-to carol.command
run access command show carol.command
run payload retention set 400 --reason test "${registrars[@]}"

# Sessions: one that ends well, and one that a rule contains, with a sub-agent that ignores the denial
append < <(event calm "" support "$(intent 1 get crm://3)" && event calm "" support "$(outcome 1)")
calm=$(field first_index)
append < <(
  event main "" support "$(watch watching)"
  event main "" support "\"tool_defined\": {\"server_id\": \"airline\", \"name\": \"get\", \"definition_sha256\": \"$(printf %064x 1)\"}"
  event main "" support "\"credential_used\": {\"credential\": {\"credential_id\": \"token-main\", \"scopes\": [\"read\"]}}"
  event main "" support "$(watch lost)"
)
append < <(event main "" support "$(intent 2 refund crm://7)" && event sub main payments "$(intent 3 get crm://7)")
refund=$(field first_index)
append < <(event main "" support "$(intent 4 read_other crm://88)")
append < <(event sub main payments "$(intent 5 refund crm://88)" && event sub main payments "$(outcome 5)")
run session seal calm --reason finished "${rita[@]}"
EXIT=1 append < <(event calm "" support "$(intent 6 get crm://3)")

# Approvals: pending with its arguments, granted, and denied
printf '{"amount":1250}' >arguments.json
run payload commit arguments.json --name gen_ai.tool.call.arguments --keep kept.jsonl
commitment=$(proofline payload commit arguments.json --name gen_ai.tool.call.arguments --keep put.jsonl)
digest=", \"action_digest\": \"$(sha256sum arguments.json | cut -c1-64)\""
append < <(
  event pay-1 "" support "\"payloads\": [$commitment], $(intent 7 transfer bank://1 "$digest")"
  event pay-2 "" support "$(intent 8 transfer bank://2 "$digest")"
  event pay-3 "" support "$(intent 9 transfer bank://3 "$digest")"
)
pending=$(field first_index)
run payload put put.jsonl --index "$pending" --collector gateway
run approval grant $((pending + 1)) --reason called "${rita[@]}"
run approval deny $((pending + 2)) --reason unknown "${rita[@]}"

# Response
run incident open inc-7 --title 'Foreign booking' --severity critical --containment 1 "${rita[@]}"
run incident advance inc-7 contained "${rita[@]}"
run contain credential token-pay-3 --reason leaked "${rita[@]}"
run contain release 2 --reason harmless "${rita[@]}" --signer sam=keys/sam.key.pem
run payload hold place session pay-1 --matter 'case 12' --authority court "${rita[@]}"

# The agent's session `calm` has a rejected event.
EXIT=4 run agent purpose propose support
run agent tool draft - <<<'{"tools": [{"name": "get"}]}'

# Other ways in
propose=(event propose "${gateway[@]}" --agent support --person dana --issuer "$issuer" --within 30)
run "${propose[@]}" --session asked --tool get
run event outcome "$(field permit)" succeeded --collector gateway --key gateway.key.pem
EXIT=6 run "${propose[@]}" --session main --tool get
access() { echo "{\"class_uid\": 6003, \"time\": $(date +%s)000, \"actor\": {\"app_uid\": \"$1\", \"session\": {\"uid\": \"$2\"}}, \"resources\": [{\"uid\": \"$3\"}]}"; }
run event import audit - --collector crm --key crm.key.pem --issuer "$issuer" < <(access shadow other crm://9 && access support main crm://88)
EXIT=1 run event import otlp - "${gateway[@]}" --lane 1 --issuer "$issuer" <<END
{"resourceSpans": [{"scopeSpans": [{"spans": [{"traceId": "$(printf %032x 1)", "spanId": "$(printf %016x 1)", "name": "run",
  "startTimeUnixNano": "$(date +%s)000000000", "endTimeUnixNano": "$(date +%s)000000001",
  "attributes": [{"key": "gen_ai.operation.name", "value": {"stringValue": "invoke_agent"}}]}]}]}]}
not JSON
END

# Reads
run lineage --session main
end=$(sed -n 's/.*"to_index":"\([0-9]*\)".*/\1/p' last.json)
for list in agent approval contain incident session access 'access '{collector,operator,role} 'agent '{purpose,server,tool} 'cluster '{logs,outlet} 'payload hold'; do
  read -ra words <<<"$list"
  run "${words[@]}" list
done
run session list --newest --limit 2
run session list --verdict deny
run approval list --answered --all
run contain list --released
for session in calm main sub pay-1; do run session show "$session"; done
EXIT=1 run session show mian
for intent in "$pending" $((pending + 1)) $((pending + 2)); do run approval show "$intent"; done
run review unresolved
run contain effect 1
run cluster outlet deliveries pager
run access collector head gateway
run access role grant spiffe://ledger.example/person/gone auditor --tenant acme "${alice[@]}"
run access remove gone --reason left "${alice[@]}"
run payload retention show
EXIT=7 run payload status --issuer "$issuer" --person dana
run payload status --person dana --list
run review readers
run agent tool list --unmapped
run payload get "$pending" --out read.json
EXIT=7 run payload status --entry "$pending"
run search amount --results
run rules show
run rules show refunds
run rules observed
run rules learn --to "$end"
run rules show built-in/contained
run rules simulate rules.cedar --to "$end"
run log show "$refund"
run log tail --once --from 0 --session main
run lineage --session main --to "$end"
run log calls --agent payments
run log query --agent payments --verdict deny --to "$end"
run session blast-radius main --to "$end"
run incident scope inc-7 --to "$end"
EXIT=4 run review action "$calm" --to "$end"
run review authority main --to "$end"
EXIT=4 run review access support --to "$end"
run review coverage --to "$end"
run review coverage --tenant acme --to "$end"
run review collector gateway --silence 0 --to "$end"
run review unasked --to "$end"
run cluster status
run evidence checkpoint
run completions fish
{ timeout 2 proofline --output json contain watch || [[ $? == 124 ]]; }

# Evidence
run evidence controls
run audit --from 0 --sample 2 --seed tulip --out all.audit.zip --force
run evidence export --session main --to "$end" --out main.evidence.zip --force
run evidence export --control EU-AI-ACT-12 --to "$end" --out control.evidence.zip --force --allow-incomplete
run evidence prove --index "$refund" --out refund.tlog-proof --force
run evidence prove --receipt "$refund" --out refund.cose-receipt --force
run evidence verify main.evidence.zip refund.tlog-proof
EXIT=4 run evidence verify rules.cedar
run evidence decision export "$refund" --out refund.decision
run evidence replay
run log tail --once --out feed
run evidence archive export archive
run evidence archive check archive
run cluster backup backup --without-payloads
run cluster backup backup --check
run cluster backup backup --to-archive backup-tiles
run cluster trust-policy --out first.policy

# Administration
run cluster genesis show genesis.bin
run cluster node remove 99
run ca init --domain ledger.example --roots roots
for person in ann ben; do run access join person "$person" --signs registrar --tenant '*' --dir "$person"; done
run access join node first --host first.example --dir first
run access admit ann.request ben.request first.request --roots roots --new-log ledger.example/agents --yes
run access join answer ann.answer --dir ann --fingerprint "$(field fingerprint)"

# A coding agent, in the home of this test
run connect codex --dry-run
EXIT=7 run doctor codex

# A second log
run cluster clock accept
run cluster logs prepare
run cluster logs end --reason test --log-key "$(field log_key)" "${registrars[@]}"
append < <(event sub main payments "$(intent 10 get crm://7)")
run cluster trust-policy --out second.policy
run cluster logs list
run evidence checkpoint
run session show sub
run session list --newest
run session blast-radius main
