# Alerts for Proofline clusters. docs/operating/monitor.md explains each one under "Alerts".
# critical: wake somebody. warning: it can wait until the morning.
groups:
  - name: proofline-nodes
    rules:
      # A follower is ready as long as it knows a leader, so it must also reach a majority to count here.
      - alert: ProoflineWritesRefused
        expr: |
          group by (cluster) (up{job="proofline"})
          unless on (cluster) (proofline_ready == 1 and proofline_raft_voters_reached > proofline_raft_voters / 2)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no node that Prometheus reaches accepts writes"
          description: >-
            Run `proofline cluster status`, and bring back a missing node. If all nodes run, check the network, the peer certificates, the
            clocks, and the latency of the disks. Delete nothing, and do not run `init`.
          runbook: docs/operating/runbook.md#too-few-nodes-run

      # The node that reaches most voters speaks for the cluster. A cluster of one has no spare voter by choice, and one without a majority
      # has the alert above. Releases up to 0.3.0 do not report their failure tolerance.
      - alert: ProoflineNoSpareVoter
        expr: |
          max by (cluster) (proofline_raft_voters_reached - floor((proofline_raft_voters > 1) / 2)) == 1
          or max by (cluster) (proofline_failure_tolerance) == 0
          and max by (cluster) (proofline_raft_voters_reached - floor((proofline_raft_voters > 1) / 2)) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the loss of one more node stops writes or checkpoints"
          description: Restart and upgrade nothing. Run `proofline cluster status`, and bring back or replace the missing node.
          runbook: docs/operating/change-members.md#replace-a-node

      - alert: ProoflineNodeDown
        expr: up{job="proofline"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} does not answer Prometheus"
          description: >-
            Run `systemctl status proofline-node` there. If the node ended, look up its exit code before you restart it.
            If it runs, Prometheus shows the error on its page of targets.
          runbook: docs/operating/runbook.md#a-node-exited

      - alert: ProoflineNodeNotReady
        expr: proofline_ready == 0 and on (cluster) proofline_ready == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} runs, but is not ready while others are"
          description: "https://{{ $labels.instance }}/readyz says why."
          runbook: docs/operating/monitor.md#health

      # Nobody can call a node that is down, and that has an alert of its own.
      - alert: ProoflineNodeCannotCall
        expr: proofline_members_unreached > on (cluster) group_left () sum by (cluster) (1 - up{job="proofline"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} cannot call {{ $value }} of the other nodes"
          description: Run `proofline cluster status` for the reason. Check names, firewalls and the peer certificate on that node.
          runbook: docs/operating/deploy.md#certificates

      # Restarting three nodes one by one causes at most three elections.
      - alert: ProoflineFrequentElections
        expr: max by (cluster) (changes(proofline_raft_term[10m])) >= 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: elections keep interrupting writes"
          description: Look for nodes that restart, a slow disk or network, and a removed node that still runs.
          runbook: docs/operating/monitor.md#alerts

      - alert: ProoflineNotScraped
        expr: absent(up{job="proofline", cluster!=""})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has Proofline's alerts, but no nodes for them
          description: Name the scrape job `proofline`, and give its targets the label `cluster`.
          runbook: docs/operating/monitor.md#set-up-prometheus

  - name: proofline-log
    rules:
      # Each node of a pair that differs reports the other, so the metric cannot name the culprit.
      - alert: ProoflineNodesDiverged
        expr: max by (cluster) (proofline_members_diverged) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: nodes hold different states at the same Raft index"
          description: Run `proofline cluster status`, which names them. Stop the node that differs from the majority, and keep its directory.
          runbook: docs/operating/runbook.md#nodes-differ

      # Under load the checkpoint is always behind the tree, so compare it with what the tree had a while ago.
      - alert: ProoflineNothingPublished
        expr: |
          max by (cluster) (proofline_checkpoint_size_entries) < max by (cluster) (min_over_time(proofline_tree_size_entries[1m]))
          and on (cluster) proofline_ready == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: new entries get no checkpoint, so nobody can read or prove them"
          description: Too few nodes cosign. Search the leader's log for `a node did not cosign`, which gives name and reason.
          runbook: docs/operating/monitor.md#a-node-does-not-cosign

      # `for` is as long as the range, here and in the next three rules: one bad moment on a quiet cluster is then not enough.
      - alert: ProoflineNodeDoesNotCosign
        expr: |
          sum by (cluster, cosigner) (rate(proofline_cosignatures_total{result="not_cosigned"}[5m])) > 0
          unless sum by (cluster, cosigner) (rate(proofline_cosignatures_total{result="cosigned"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.cosigner }} cosigns no checkpoint"
          description: Restart no other node. Search the leader's log for `a node did not cosign`, which gives the reason.
          runbook: docs/operating/monitor.md#a-node-does-not-cosign

      - alert: ProoflineWitnessDoesNotCosign
        expr: |
          sum by (cluster, witness) (rate(proofline_witness_answers_total{result="not_cosigned"}[5m])) > 0
          unless sum by (cluster, witness) (rate(proofline_witness_answers_total{result="cosigned"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the witness {{ $labels.witness }} cosigns no checkpoint"
          description: The leader's log gives the reason. If the witness has seen another tree or more entries, keep every disk as it is.
          runbook: docs/operating/timestamps.md#witnesses

      # Only the leader asks, and after a failure it retries every minute, whatever the interval. So the range always holds a failure.
      - alert: ProoflineAttestationsFail
        expr: |
          sum by (cluster, attester) (rate(proofline_attestations_total{result="failed"}[5m])) > 0
          unless sum by (cluster, attester) (rate(proofline_attestations_total{result="recorded"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no timestamp or witnessed checkpoint of {{ $labels.attester }} is recorded"
          description: >-
            Search the leader's log for `no attestation was recorded`, which gives the reason. Repair it within a day, or audit reports will
            name the entries as stamped late.
          runbook: docs/operating/timestamps.md#an-authority-fails

      - alert: ProoflineAppendsSlow
        expr: histogram_quantile(0.9, sum by (cluster, le) (rate(proofline_append_duration_seconds_bucket[5m]))) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: one batch in ten takes about {{ $value | humanizeDuration }} or longer"
          description: Check the latency of the disks and between the nodes. If the inbox stays full, send fewer and larger batches.
          runbook: docs/operating/monitor.md#alerts

      # No waiting: a collector whose quota is used up is told not to ask again until the next hour.
      - alert: ProoflineCollectorsThrottled
        expr: sum by (cluster) (rate(proofline_append_requests_total{code="ResourceExhausted"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: batches were refused for a used-up quota or a full inbox"
          description: >-
            The collector's error says which. QUOTA_EXCEEDED: look for a runaway agent, or register the collector with a higher limit.
            INBOX_FULL: send fewer and larger batches.
          runbook: docs/operating/monitor.md#alerts

  - name: proofline-outlets
    rules:
      - alert: ProoflineOutletFailed
        expr: sum by (cluster) (rate(proofline_outlet_alarms_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: an outlet failed, so a contained agent may still have access"
          description: >-
            Run `proofline cluster outlet list --tenant '*'`, and do by hand at the receiver what was not delivered.
            This alert ends by itself, even if nobody did.
          runbook: docs/guides/send-notifications.md#what-each-answer-does

      # The minimum, because a node that is cut off still counts what the others have delivered since.
      - alert: ProoflineOutletMessagesWait
        expr: min by (cluster) (proofline_outlet_pending_messages and proofline_ready == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: messages to outlets are not delivered ({{ $value }} waiting)"
          description: Run `proofline cluster outlet list --tenant '*'`. Repair the receiver, and resume the outlet if it is paused or disabled.
          runbook: docs/guides/send-notifications.md#what-each-answer-does

  # A node that is cut off still counts keys that were revoked since, so only ready nodes are asked.
  - name: proofline-keys
    rules:
      - alert: ProoflineNoSpareRegistrar
        expr: max by (cluster) (proofline_registrars and proofline_ready == 1) < 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: one lost key would block repairs (registrars: {{ $value }})"
          description: Admit registrars until there are three. It takes two to replace a node or a key.
          runbook: docs/operating/grant-access.md#keep-spare-keys

      - alert: ProoflineNoSpareAdministrator
        expr: max by (cluster) (proofline_administrators and proofline_ready == 1) < 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: one lost key would block repairs (administrators: {{ $value }})"
          description: Admit a second certificate that may submit commands for all tenants.
          runbook: docs/operating/grant-access.md#keep-spare-keys

      - alert: ProoflineReleasesBlocked
        expr: max by (cluster) (proofline_responders and proofline_ready == 1) < 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no containment can be released (responders: {{ $value }})"
          description: Admit responders until there are at least two.
          runbook: docs/operating/grant-access.md#keep-spare-keys

  - name: proofline-copies
    rules:
      # The node that sees most copies speaks for the cluster. A cluster of one has a single copy by choice.
      - alert: ProoflineEndedLogLacksCopies
        expr: |
          max by (cluster, log) (proofline_ended_log_copies)
          < on (cluster) group_left () clamp(max by (cluster) (proofline_raft_voters), 1, 2)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the ended log {{ $labels.log }} has {{ if eq $value 0.0 }}no copy{{ else }}only one copy{{ end }}"
          description: Delete no data directory. Bring back a node or log server that has this log, or copy the log to another.
          runbook: docs/operating/end-a-log.md#copies-of-ended-logs

      # The age is +Inf on a node that knows of no backup.
      - alert: ProoflineBackupOverdue
        expr: min by (cluster) (proofline_backup_age_seconds) > 2 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.cluster }}: no backup has finished
            {{ if eq (print $value) "+Inf" }}yet{{ else }}for {{ $value | humanizeDuration }}{{ end }}
          description: Run `journalctl -u proofline-backup` on the machine that makes the backups, or set up its timer.
          runbook: docs/operating/back-up.md#back-up-every-day

      - alert: ProoflineBackupLacksPayloads
        expr: min by (cluster) (proofline_backup_lacks_payloads) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last backup may lack the payloads"
          description: Give the backup `--payloads --keys DIR`, or decline the payloads with `--without-payloads`.
          runbook: docs/operating/back-up.md#back-up-payloads

      # A restarted or new node counts up to what the others have, so compare the cluster's highest counts, not each node's.
      # The range reaches back across the outage that precedes a recovery.
      - alert: ProoflineEventsLost
        expr: max by (cluster) (proofline_loss_reports) > max by (cluster) (max_over_time(proofline_loss_reports[7d] offset 1d))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a collector reports that acknowledged events were lost in a recovery"
          description: Read the report, and tell the tenant which events are missing. This alert ends after a day, even if nobody did.
          runbook: docs/operating/end-a-log.md#lost-events

  - name: proofline-machines
    rules:
      - alert: ProoflineClockDrifts
        expr: abs(proofline_clock_offset_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: Repair NTP on that machine. Beyond 5 s the node accepts no writes. It needs no restart.
          runbook: docs/operating/runbook.md#clocks

      - alert: ProoflineTimeIsWrong
        expr: max by (cluster, instance) (proofline_health_problem{kind=~"clock_step|time_ahead"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the system clock of {{ $labels.instance }} and the ledger's time are far apart"
          description: Run `proofline cluster status`. Correct the clock before that node restarts, or accept it if it is right.
          runbook: docs/operating/runbook.md#clocks

      - alert: ProoflineEndedLogs
        expr: proofline_health_problem{kind=~"shared_logs|log_end_due"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} reports {{ $labels.kind }}, so its disk keeps growing or old logs cannot be read"
          description: Run `proofline cluster status`, which names the remedy.
          runbook: docs/operating/end-a-log.md#share-ended-logs

      - alert: ProoflineRetentionPaused
        expr: proofline_health_problem{kind="retention_paused"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has not seen some time pass, by which retention will delete"
          description: After a downtime, do nothing. Otherwise correct that clock within 72 hours.
          runbook: docs/operating/runbook.md#clocks

      - alert: ProoflinePayloadsDamaged
        expr: proofline_health_problem{kind="payloads_damaged"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has damaged payloads that no other node has given it"
          description: Bring back the other nodes, and check the disk.
          runbook: docs/guides/manage-payloads.md#where-payloads-are

      - alert: ProoflineRelayRecordsDamaged
        expr: proofline_relay_damaged_records_total > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the relay {{ $labels.instance }} has lost {{ $value }} records of {{ $labels.tenant }} to damage"
          description: Check its disk. A restart clears the count.
          runbook: docs/operating/run-a-relay.md#damaged-files

      - alert: ProoflineCertificateEndsSoon
        expr: proofline_certificate_ends_seconds < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations: &certificate
          summary: >-
            {{ $labels.cluster }}: the {{ $labels.certificate }} certificate of {{ $labels.instance }}
            {{ if gt $value 0.0 }}ends in {{ $value | humanizeDuration }}{{ else }}has ended{{ end }}
          description: Renew it with `proofline ca renew`, or replace its file. The node needs no restart.
          runbook: docs/operating/rotate-keys.md#rotate-certificates

      - alert: ProoflineCertificateEndsNow
        expr: proofline_certificate_ends_seconds < 86400
        for: 1m
        labels: {severity: critical}
        annotations: *certificate

      - alert: ProoflineRelayCertificateEndsSoon
        expr: proofline_relay_certificate_ends_seconds < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.cluster }}: the certificate of the relay {{ $labels.instance }} for {{ $labels.tenant }}
            {{ if gt $value 0.0 }}ends in {{ $value | humanizeDuration }}{{ else }}has ended{{ end }}
          description: Renew it with `proofline ca renew`, and the relay fetches it.
          runbook: docs/operating/rotate-keys.md#rotate-certificates

      - alert: ProoflineClientsAtRisk
        expr: max by (cluster) (proofline_health_problem{kind="clients_at_risk"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a client is shut out by its certificate, or soon will be"
          description: Run `proofline cluster status`, which names each client and its remedy.
          runbook: docs/operating/monitor.md#clients

      - alert: ProoflineDiskLow
        expr: proofline_disk_free_bytes < proofline_disk_size_bytes / 10 or proofline_disk_free_bytes < 2 * 1024^3
        for: 5m
        labels: {severity: warning}
        annotations: &disk
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has {{ $value | humanize1024 }}B left on its data disk"
          description: Grow the disk, or make room outside the data directory. Delete nothing in it. The node ends when the disk is full.
          runbook: docs/operating/runbook.md#disk

      - alert: ProoflineDiskAlmostFull
        expr: proofline_disk_free_bytes < 1024^3
        for: 1m
        labels: {severity: critical}
        annotations: *disk
