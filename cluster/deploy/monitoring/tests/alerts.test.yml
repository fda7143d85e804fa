# For `promtool test rules`: thresholds, unshortened waiting times, and what must stay silent.
# Each check lists all alerts that fire. A cluster is named after its condition. Series have one sample a minute.
rule_files: [../alerts.yml]
evaluation_interval: 1m

tests:
  - name: writes are refused without a ready node that reaches a majority
    interval: 1m
    input_series:
      - {series: 'up{cluster="all-down", job="proofline"}', values: 0x20}
      - {series: 'up{cluster="lone-follower", job="proofline"}', values: 1x20}
      - {series: 'proofline_ready{cluster="lone-follower"}', values: 1x20}
      - {series: 'proofline_raft_voters_reached{cluster="lone-follower"}', values: 1x20}
      - {series: 'proofline_raft_voters{cluster="lone-follower"}', values: 3x20}
      - {series: 'up{cluster="no-leader", job="proofline"}', values: 1x20}
      - {series: 'proofline_ready{cluster="no-leader"}', values: 0x20}
      - {series: 'proofline_raft_voters_reached{cluster="no-leader"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="no-leader"}', values: 3x20}
      - {series: 'up{cluster="election", job="proofline"}', values: 1x20}
      - {series: 'proofline_ready{cluster="election"}', values: 1 0 1x18}
      - {series: 'proofline_raft_voters_reached{cluster="election"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="election"}', values: 3x20}
    promql_expr_test:
      - expr: &firing count by (alertname, cluster) (ALERTS{alertstate="firing", cluster!=""})
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ProoflineWritesRefused", cluster="all-down"}', value: 1}
          - {labels: '{alertname="ProoflineWritesRefused", cluster="lone-follower"}', value: 1}
          - {labels: '{alertname="ProoflineWritesRefused", cluster="no-leader"}', value: 1}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ProoflineWritesRefused", cluster="all-down"}', value: 1}
          - {labels: '{alertname="ProoflineNodeDown", cluster="all-down"}', value: 1}
          - {labels: '{alertname="ProoflineWritesRefused", cluster="lone-follower"}', value: 1}
          - {labels: '{alertname="ProoflineWritesRefused", cluster="no-leader"}', value: 1}

  - name: spare voters are counted for any size of cluster
    interval: 1m
    input_series:
      - {series: 'proofline_raft_voters_reached{cluster="1-of-1"}', values: 1x20}
      - {series: 'proofline_raft_voters{cluster="1-of-1"}', values: 1x20}
      - {series: 'proofline_raft_voters_reached{cluster="2-of-2"}', values: 2x20}
      - {series: 'proofline_raft_voters{cluster="2-of-2"}', values: 2x20}
      - {series: 'proofline_raft_voters_reached{cluster="2-of-3"}', values: 2x20}
      - {series: 'proofline_raft_voters{cluster="2-of-3"}', values: 3x20}
      - {series: 'proofline_raft_voters_reached{cluster="3-of-4"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="3-of-4"}', values: 4x20}
      - {series: 'proofline_raft_voters_reached{cluster="2-of-5"}', values: 2x20}
      - {series: 'proofline_raft_voters{cluster="2-of-5"}', values: 5x20}
      - {series: 'proofline_raft_voters_reached{cluster="3-of-5"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="3-of-5"}', values: 5x20}
      - {series: 'proofline_raft_voters_reached{cluster="4-of-5"}', values: 4x20}
      - {series: 'proofline_raft_voters{cluster="4-of-5"}', values: 5x20}
      - {series: 'proofline_raft_voters_reached{cluster="one-link-cut", instance="a"}', values: 2x20}
      - {series: 'proofline_raft_voters{cluster="one-link-cut", instance="a"}', values: 3x20}
      - {series: 'proofline_raft_voters_reached{cluster="one-link-cut", instance="b"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="one-link-cut", instance="b"}', values: 3x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineNoSpareVoter", cluster="2-of-2"}', value: 1}
          - {labels: '{alertname="ProoflineNoSpareVoter", cluster="2-of-3"}', value: 1}
          - {labels: '{alertname="ProoflineNoSpareVoter", cluster="3-of-4"}', value: 1}
          - {labels: '{alertname="ProoflineNoSpareVoter", cluster="3-of-5"}', value: 1}

  - name: a voter that answers but makes no progress is no spare
    interval: 1m
    input_series:
      - {series: 'proofline_raft_voters_reached{cluster="stuck"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="stuck"}', values: 3x20}
      - {series: 'proofline_failure_tolerance{cluster="stuck"}', values: 0x20}
      - {series: 'proofline_raft_voters_reached{cluster="healthy"}', values: 3x20}
      - {series: 'proofline_raft_voters{cluster="healthy"}', values: 3x20}
      - {series: 'proofline_failure_tolerance{cluster="healthy"}', values: 1x20}
      - {series: 'proofline_raft_voters_reached{cluster="single"}', values: 1x20}
      - {series: 'proofline_raft_voters{cluster="single"}', values: 1x20}
      - {series: 'proofline_failure_tolerance{cluster="single"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineNoSpareVoter", cluster="stuck"}', value: 1}

  - name: wrong time and damage
    interval: 1m
    input_series:
      - {series: 'proofline_health_problem{cluster="healthy", kind="clock_step"}', values: 0x20}
      - {series: 'proofline_relay_damaged_records_total{cluster="healthy"}', values: 0x20}
      - {series: 'proofline_health_problem{cluster="step", kind="clock_step"}', values: 1x20}
      - {series: 'proofline_health_problem{cluster="ahead", kind="time_ahead"}', values: 1x20}
      - {series: 'proofline_health_problem{cluster="paused", kind="retention_paused"}', values: 1x20}
      - {series: 'proofline_health_problem{cluster="idle", kind="clients_at_risk"}', values: 1x20}
      - {series: 'proofline_health_problem{cluster="damaged", kind="payloads_damaged"}', values: 1x20}
      - {series: 'proofline_health_problem{cluster="repaired", kind="payloads_damaged"}', values: 1 1 0x18}
      - {series: 'proofline_relay_damaged_records_total{cluster="relay"}', values: 2x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineTimeIsWrong", cluster="step"}', value: 1}
          - {labels: '{alertname="ProoflineTimeIsWrong", cluster="ahead"}', value: 1}
          - {labels: '{alertname="ProoflineRetentionPaused", cluster="paused"}', value: 1}
          - {labels: '{alertname="ProoflineClientsAtRisk", cluster="idle"}', value: 1}
          - {labels: '{alertname="ProoflinePayloadsDamaged", cluster="damaged"}', value: 1}
          - {labels: '{alertname="ProoflineRelayRecordsDamaged", cluster="relay"}', value: 1}

  - name: ended logs
    interval: 1m
    input_series:
      - {series: 'proofline_health_problem{cluster="unmounted", kind="shared_logs"}', values: 1x20}
      - {series: 'proofline_health_problem{cluster="remounted", kind="shared_logs"}', values: 1x5 0x15}
      - {series: 'proofline_health_problem{cluster="long", kind="log_end_due"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ProoflineEndedLogs", cluster="unmounted"}', value: 1}
          - {labels: '{alertname="ProoflineEndedLogs", cluster="long"}', value: 1}

  - name: a node is not blamed for failing to call one that is down
    interval: 1m
    input_series:
      - {series: 'up{cluster="one-down", instance="a", job="proofline"}', values: 1x20}
      - {series: 'up{cluster="one-down", instance="b", job="proofline"}', values: 0x20}
      - {series: 'proofline_ready{cluster="one-down", instance="a"}', values: 1x20}
      - {series: 'proofline_members_unreached{cluster="one-down", instance="a"}', values: 1x20}
      - {series: 'proofline_raft_voters_reached{cluster="one-down", instance="a"}', values: 4x20}
      - {series: 'proofline_raft_voters{cluster="one-down", instance="a"}', values: 5x20}
      - {series: 'up{cluster="firewall", instance="a", job="proofline"}', values: 1x20}
      - {series: 'up{cluster="firewall", instance="b", job="proofline"}', values: 1x20}
      - {series: 'proofline_ready{cluster="firewall", instance="a"}', values: 1x20}
      - {series: 'proofline_members_unreached{cluster="firewall", instance="a"}', values: 1x20}
      - {series: 'proofline_raft_voters_reached{cluster="firewall", instance="a"}', values: 4x20}
      - {series: 'proofline_raft_voters{cluster="firewall", instance="a"}', values: 5x20}
      - {series: 'proofline_ready{cluster="firewall", instance="b"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="ProoflineNodeDown", cluster="one-down"}', value: 1}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineNodeDown", cluster="one-down"}', value: 1}
          - {labels: '{alertname="ProoflineNodeCannotCall", cluster="firewall"}', value: 1}
          - {labels: '{alertname="ProoflineNodeNotReady", cluster="firewall"}', value: 1}

  - name: one report of a divergence is enough, at once
    interval: 1m
    input_series:
      - {series: 'proofline_members_diverged{cluster="agree", instance="a"}', values: 0x5}
      - {series: 'proofline_members_diverged{cluster="differ", instance="a"}', values: 0x5}
      - {series: 'proofline_members_diverged{cluster="differ", instance="b"}', values: 0 1x4}
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ProoflineNodesDiverged", cluster="differ"}', value: 1}

  - name: the elections of an upgrade are not too many
    interval: 1m
    input_series:
      - {series: 'proofline_raft_term{cluster="upgrade", instance="a"}', values: 1 2 4 7x10}
      - {series: 'proofline_raft_term{cluster="upgrade", instance="b"}', values: 1 2 4 7x10}
      - {series: 'proofline_raft_term{cluster="unstable"}', values: 1+1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineFrequentElections", cluster="unstable"}', value: 1}

  - name: a checkpoint may trail the tree, but not stand still behind it
    interval: 1m
    input_series:
      - {series: 'proofline_tree_size_entries{cluster="busy"}', values: 100+100x9}
      - {series: 'proofline_checkpoint_size_entries{cluster="busy"}', values: 90+100x9}
      - {series: 'proofline_ready{cluster="busy"}', values: 1x9}
      - {series: 'proofline_tree_size_entries{cluster="idle"}', values: 7x9}
      - {series: 'proofline_checkpoint_size_entries{cluster="idle"}', values: 7x9}
      - {series: 'proofline_ready{cluster="idle"}', values: 1x9}
      - {series: 'proofline_tree_size_entries{cluster="new-log"}', values: 900 900 3x7}
      - {series: 'proofline_checkpoint_size_entries{cluster="new-log"}', values: 900 900 3x7}
      - {series: 'proofline_ready{cluster="new-log"}', values: 1x9}
      - {series: 'proofline_tree_size_entries{cluster="stuck"}', values: 7 8x8}
      - {series: 'proofline_checkpoint_size_entries{cluster="stuck"}', values: 7x9}
      - {series: 'proofline_ready{cluster="stuck"}', values: 1x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ProoflineNothingPublished", cluster="stuck"}', value: 1}

  - name: a node may miss some checkpoints
    interval: 1m
    input_series:
      - {series: 'proofline_cosignatures_total{cluster="missed-one", cosigner="a", result="not_cosigned"}', values: 0 1x20}
      - {series: 'proofline_cosignatures_total{cluster="missed-one", cosigner="a", result="cosigned"}', values: 5x20}
      - {series: 'proofline_cosignatures_total{cluster="slow", cosigner="a", result="not_cosigned"}', values: 0+50x20}
      - {series: 'proofline_cosignatures_total{cluster="slow", cosigner="a", result="cosigned"}', values: 0+1x20}
      - {series: 'proofline_cosignatures_total{cluster="never", cosigner="a", result="not_cosigned"}', values: 0+1x20}
      - {series: 'proofline_cosignatures_total{cluster="never", cosigner="a", result="cosigned"}', values: 5x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ProoflineNodeDoesNotCosign", cluster="never"}', value: 1}

  - name: a witness may miss some checkpoints
    interval: 1m
    input_series:
      - {series: 'proofline_witness_answers_total{cluster="missed-one", witness="a", result="not_cosigned"}', values: 0 1x20}
      - {series: 'proofline_witness_answers_total{cluster="missed-one", witness="a", result="cosigned"}', values: 5x20}
      - {series: 'proofline_witness_answers_total{cluster="slow", witness="a", result="not_cosigned"}', values: 0+50x20}
      - {series: 'proofline_witness_answers_total{cluster="slow", witness="a", result="cosigned"}', values: 0+1x20}
      - {series: 'proofline_witness_answers_total{cluster="never", witness="a", result="not_cosigned"}', values: 0+1x20}
      - {series: 'proofline_witness_answers_total{cluster="never", witness="a", result="cosigned"}', values: 5x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ProoflineWitnessDoesNotCosign", cluster="never"}', value: 1}

  - name: failing attestations fire through a change of leader, until one is recorded
    interval: 1m
    input_series:
      - {series: 'proofline_attestations_total{cluster="hourly", attester="a", result="failed"}', values: 0x90}
      - {series: 'proofline_attestations_total{cluster="hourly", attester="a", result="recorded"}', values: 0 1x59 2x29}
      - {series: 'proofline_attestations_total{cluster="brief-outage", attester="a", result="failed"}', values: 0 1 2 3x87}
      - {series: 'proofline_attestations_total{cluster="brief-outage", attester="a", result="recorded"}', values: 5x3 6x86}
      # The authority a is down for 80 minutes, while b works. Node 2 leads from minute 30.
      - {series: 'proofline_attestations_total{cluster="down", instance="1", attester="a", result="failed"}', values: 0+1x29 29x60}
      - {series: 'proofline_attestations_total{cluster="down", instance="1", attester="a", result="recorded"}', values: 5x90}
      - {series: 'proofline_attestations_total{cluster="down", instance="2", attester="a", result="failed"}', values: 0x29 1+1x49 50x10}
      - {series: 'proofline_attestations_total{cluster="down", instance="2", attester="a", result="recorded"}', values: 0x79 1x10}
      - {series: 'proofline_attestations_total{cluster="down", instance="2", attester="b", result="recorded"}', values: 0x29 1x60}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ProoflineAttestationsFail", cluster="down"}', value: 1}
      # It fired in each of the minutes 6 to 79.
      - expr: sum by (cluster, attester) (count_over_time(ALERTS{alertname="ProoflineAttestationsFail", alertstate="firing"}[2h]))
        eval_time: 90m
        exp_samples:
          - {labels: '{cluster="down", attester="a"}', value: 74}
      - expr: *firing
        eval_time: 80m
        exp_samples: []

  - name: a few slow batches are no alert
    interval: 1m
    input_series:
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-slow-batch", le="0.256"}', values: 0x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-slow-batch", le="1.024"}', values: 0 1x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-slow-batch", le="+Inf"}', values: 0 1x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-in-twenty", le="0.256"}', values: 0+19x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-in-twenty", le="1.024"}', values: 0+20x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-in-twenty", le="+Inf"}', values: 0+20x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-in-five", le="0.256"}', values: 0+4x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-in-five", le="1.024"}', values: 0+5x20}
      - {series: 'proofline_append_duration_seconds_bucket{cluster="one-in-five", le="+Inf"}', values: 0+5x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ProoflineAppendsSlow", cluster="one-in-five"}', value: 1}

  - name: one refusal or alarm is enough, and a restart is neither
    interval: 1m
    input_series:
      - {series: 'proofline_append_requests_total{cluster="quota", code="ResourceExhausted"}', values: 0 1x20}
      - {series: 'proofline_append_requests_total{cluster="election", code="Unavailable"}', values: 0 9x20}
      - {series: 'proofline_outlet_alarms_total{cluster="dead-letter"}', values: 0 1x20}
      - {series: 'proofline_outlet_alarms_total{cluster="restart"}', values: 3 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ProoflineCollectorsThrottled", cluster="quota"}', value: 1}
          - {labels: '{alertname="ProoflineOutletFailed", cluster="dead-letter"}', value: 1}
      - expr: *firing
        eval_time: 11m
        exp_samples: []

  - name: messages wait according to the nodes that are up to date
    interval: 1m
    input_series:
      - {series: 'proofline_outlet_pending_messages{cluster="one-lags", instance="a"}', values: 0x9}
      - {series: 'proofline_ready{cluster="one-lags", instance="a"}', values: 1x9}
      - {series: 'proofline_outlet_pending_messages{cluster="one-lags", instance="b"}', values: 2x9}
      - {series: 'proofline_ready{cluster="one-lags", instance="b"}', values: 1x9}
      - {series: 'proofline_outlet_pending_messages{cluster="refused", instance="a"}', values: 2x9}
      - {series: 'proofline_ready{cluster="refused", instance="a"}', values: 1x9}
      - {series: 'proofline_outlet_pending_messages{cluster="refused", instance="b"}', values: 0x9}
      - {series: 'proofline_ready{cluster="refused", instance="b"}', values: 0x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineOutletMessagesWait", cluster="refused"}', value: 1}
          - {labels: '{alertname="ProoflineNodeNotReady", cluster="refused"}', value: 1}

  - name: a clock drifts in either direction
    interval: 1m
    input_series:
      - {series: 'proofline_clock_offset_seconds{cluster="ahead"}', values: 1.1x9}
      - {series: 'proofline_clock_offset_seconds{cluster="behind"}', values: -1.1x9}
      - {series: 'proofline_clock_offset_seconds{cluster="close"}', values: 0.9x9}
      - {series: 'proofline_clock_offset_seconds{cluster="unknown"}', values: NaN NaN NaN NaN NaN NaN}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineClockDrifts", cluster="ahead"}', value: 1}
          - {labels: '{alertname="ProoflineClockDrifts", cluster="behind"}', value: 1}

  - name: a disk is low by share or by bytes
    interval: 1m
    input_series:
      - {series: 'proofline_disk_free_bytes{cluster="110-of-1000-GB"}', values: 110e9x9}
      - {series: 'proofline_disk_size_bytes{cluster="110-of-1000-GB"}', values: 1000e9x9}
      - {series: 'proofline_disk_free_bytes{cluster="90-of-1000-GB"}', values: 90e9x9}
      - {series: 'proofline_disk_size_bytes{cluster="90-of-1000-GB"}', values: 1000e9x9}
      - {series: 'proofline_disk_free_bytes{cluster="2-of-5-GB"}', values: 2e9x9}
      - {series: 'proofline_disk_size_bytes{cluster="2-of-5-GB"}', values: 5e9x9}
      - {series: 'proofline_disk_free_bytes{cluster="1-of-5-GB"}', values: 1e9x9}
      - {series: 'proofline_disk_size_bytes{cluster="1-of-5-GB"}', values: 5e9x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ProoflineDiskAlmostFull", cluster="1-of-5-GB"}', value: 1}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineDiskAlmostFull", cluster="1-of-5-GB"}', value: 1}
          - {labels: '{alertname="ProoflineDiskLow", cluster="1-of-5-GB"}', value: 1}
          - {labels: '{alertname="ProoflineDiskLow", cluster="2-of-5-GB"}', value: 1}
          - {labels: '{alertname="ProoflineDiskLow", cluster="90-of-1000-GB"}', value: 1}

  - name: a certificate wakes somebody only on its last day
    interval: 1m
    input_series:
      - {series: 'proofline_certificate_ends_seconds{cluster="15-days", instance="a", certificate="peer"}', values: 1296000x9}
      - {series: 'proofline_certificate_ends_seconds{cluster="13-days", instance="a", certificate="peer"}', values: 1123200x9}
      - {series: 'proofline_certificate_ends_seconds{cluster="25-hours", instance="a", certificate="peer"}', values: 90000x9}
      - {series: 'proofline_certificate_ends_seconds{cluster="ended", instance="a", certificate="peer"}', values: -60x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ProoflineCertificateEndsSoon", cluster="13-days"}', value: 1}
          - {labels: '{alertname="ProoflineCertificateEndsSoon", cluster="25-hours"}', value: 1}
          - {labels: '{alertname="ProoflineCertificateEndsSoon", cluster="ended"}', value: 1}
          - {labels: '{alertname="ProoflineCertificateEndsNow", cluster="ended"}', value: 1}

  - name: a key needs a spare, and a release two responders
    interval: 1m
    input_series:
      - {series: 'proofline_ready{cluster="enough"}', values: 1x9}
      - {series: 'proofline_registrars{cluster="enough"}', values: 3x9}
      - {series: 'proofline_administrators{cluster="enough"}', values: 2x9}
      - {series: 'proofline_responders{cluster="enough"}', values: 2x9}
      - {series: 'proofline_ready{cluster="too-few"}', values: 1x9}
      - {series: 'proofline_registrars{cluster="too-few"}', values: 2x9}
      - {series: 'proofline_administrators{cluster="too-few"}', values: 1x9}
      - {series: 'proofline_responders{cluster="too-few"}', values: 1x9}
      - {series: 'proofline_ready{cluster="new-node", instance="a"}', values: 1x9}
      - {series: 'proofline_registrars{cluster="new-node", instance="a"}', values: 3x9}
      - {series: 'proofline_ready{cluster="new-node", instance="b"}', values: 1x9}
      - {series: 'proofline_registrars{cluster="new-node", instance="b"}', values: 2x9}
      - {series: 'proofline_ready{cluster="revoked", instance="a"}', values: 1x9}
      - {series: 'proofline_registrars{cluster="revoked", instance="a"}', values: 2x9}
      - {series: 'proofline_ready{cluster="revoked", instance="cut-off"}', values: 0x9}
      - {series: 'proofline_registrars{cluster="revoked", instance="cut-off"}', values: 3x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ProoflineNoSpareRegistrar", cluster="too-few"}', value: 1}
          - {labels: '{alertname="ProoflineNoSpareAdministrator", cluster="too-few"}', value: 1}
          - {labels: '{alertname="ProoflineReleasesBlocked", cluster="too-few"}', value: 1}
          - {labels: '{alertname="ProoflineNoSpareRegistrar", cluster="revoked"}', value: 1}
          - {labels: '{alertname="ProoflineNodeNotReady", cluster="revoked"}', value: 1}

  - name: an ended log needs two copies, or one in a cluster of one
    interval: 1m
    input_series:
      - {series: 'proofline_raft_voters{cluster="1-copy-1-voter"}', values: 1x20}
      - {series: 'proofline_ended_log_copies{cluster="1-copy-1-voter", log="0"}', values: 1x20}
      - {series: 'proofline_raft_voters{cluster="0-copies-1-voter"}', values: 1x20}
      - {series: 'proofline_ended_log_copies{cluster="0-copies-1-voter", log="0"}', values: 0x20}
      - {series: 'proofline_raft_voters{cluster="1-copy-3-voters"}', values: 3x20}
      - {series: 'proofline_ended_log_copies{cluster="1-copy-3-voters", log="0"}', values: 2x20}
      - {series: 'proofline_ended_log_copies{cluster="1-copy-3-voters", log="1"}', values: 1x20}
      - {series: 'proofline_raft_voters{cluster="one-link-cut"}', values: 3x20}
      - {series: 'proofline_ended_log_copies{cluster="one-link-cut", instance="a", log="0"}', values: 1x20}
      - {series: 'proofline_ended_log_copies{cluster="one-link-cut", instance="b", log="0"}', values: 2x20}
      - {series: 'proofline_raft_voters{cluster="restart"}', values: 3x20}
      - {series: 'proofline_ended_log_copies{cluster="restart", log="0"}', values: 1x14 2x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ProoflineEndedLogLacksCopies", cluster="0-copies-1-voter"}', value: 1}
          - {labels: '{alertname="ProoflineEndedLogLacksCopies", cluster="1-copy-3-voters"}', value: 1}
    alert_rule_test:
      - alertname: ProoflineEndedLogLacksCopies
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: 0-copies-1-voter, log: "0"}
            exp_annotations:
              summary: "0-copies-1-voter: the ended log 0 has no copy"
              description: Delete no data directory. Bring back a node or log server that has this log, or copy the log to another.
              runbook: docs/operating/end-a-log.md#copies-of-ended-logs
          - exp_labels: {severity: warning, cluster: 1-copy-3-voters, log: "1"}
            exp_annotations:
              summary: "1-copy-3-voters: the ended log 1 has only one copy"
              description: Delete no data directory. Bring back a node or log server that has this log, or copy the log to another.
              runbook: docs/operating/end-a-log.md#copies-of-ended-logs

  - name: a backup is overdue after two days, or if no node knows of one
    interval: 1m
    input_series:
      - {series: 'proofline_backup_age_seconds{cluster="47-hours"}', values: 169200x15}
      - {series: 'proofline_backup_age_seconds{cluster="49-hours"}', values: 176400x15}
      - {series: 'proofline_backup_age_seconds{cluster="never"}', values: &never Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'proofline_backup_age_seconds{cluster="new-node", instance="a"}', values: 3600x15}
      - {series: 'proofline_backup_age_seconds{cluster="new-node", instance="b"}', values: *never}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ProoflineBackupOverdue", cluster="49-hours"}', value: 1}
          - {labels: '{alertname="ProoflineBackupOverdue", cluster="never"}', value: 1}
    alert_rule_test:
      - alertname: ProoflineBackupOverdue
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: 49-hours}
            exp_annotations:
              summary: "49-hours: no backup has finished for 2d 1h 0m 0s"
              description: Run `journalctl -u proofline-backup` on the machine that makes the backups, or set up its timer.
              runbook: docs/operating/back-up.md#back-up-every-day
          - exp_labels: {severity: warning, cluster: never}
            exp_annotations:
              summary: "never: no backup has finished yet"
              description: Run `journalctl -u proofline-backup` on the machine that makes the backups, or set up its timer.
              runbook: docs/operating/back-up.md#back-up-every-day

  - name: a backup lacks payloads only if no node knows of a better one
    interval: 1m
    input_series:
      - {series: 'proofline_backup_lacks_payloads{cluster="lacking"}', values: 1x15}
      - {series: 'proofline_backup_lacks_payloads{cluster="repeated", instance="a"}', values: 1x15}
      - {series: 'proofline_backup_lacks_payloads{cluster="repeated", instance="b"}', values: 0x15}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ProoflineBackupLacksPayloads", cluster="lacking"}', value: 1}
    alert_rule_test:
      - alertname: ProoflineBackupLacksPayloads
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: lacking}
            exp_annotations:
              summary: "lacking: the last backup may lack the payloads"
              description: Give the backup `--payloads --keys DIR`, or decline the payloads with `--without-payloads`.
              runbook: docs/operating/back-up.md#back-up-payloads

  - name: only a new report of lost events fires, for a day (one sample an hour)
    interval: 1h
    input_series:
      - {series: 'proofline_loss_reports{cluster="new-report"}', values: 1x29 2x30}
      - {series: 'proofline_loss_reports{cluster="report-after-outage", instance="old"}', values: 0x2}
      - {series: 'proofline_loss_reports{cluster="report-after-outage", instance="new"}', values: _x30 1x30}
      - {series: 'proofline_loss_reports{cluster="all-restarted"}', values: 2x4 0 2x22 0 2x30}
      - {series: 'proofline_loss_reports{cluster="node-added", instance="a"}', values: 2x60}
      - {series: 'proofline_loss_reports{cluster="node-added", instance="b"}', values: _x29 0 2x30}
      - {series: 'proofline_loss_reports{cluster="newly-scraped"}', values: _x30 2x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 29h
        exp_samples: []
      - expr: *firing
        eval_time: 30h
        exp_samples:
          - {labels: '{alertname="ProoflineEventsLost", cluster="new-report"}', value: 1}
          - {labels: '{alertname="ProoflineEventsLost", cluster="report-after-outage"}', value: 1}
      - expr: *firing
        eval_time: 53h
        exp_samples:
          - {labels: '{alertname="ProoflineEventsLost", cluster="new-report"}', value: 1}
          - {labels: '{alertname="ProoflineEventsLost", cluster="report-after-outage"}', value: 1}
      - expr: *firing
        eval_time: 54h
        exp_samples: []

  - name: a relay's certificate is noticed 14 days before it ends
    interval: 1m
    input_series:
      - {series: 'proofline_relay_certificate_ends_seconds{cluster="15-days", instance="a", tenant="acme"}', values: 1296000x9}
      - {series: 'proofline_relay_certificate_ends_seconds{cluster="13-days", instance="a", tenant="acme"}', values: 1123200x9}
      - {series: 'proofline_relay_certificate_ends_seconds{cluster="ended", instance="a", tenant="acme"}', values: -60x9}
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ProoflineRelayCertificateEndsSoon", cluster="13-days"}', value: 1}
          - {labels: '{alertname="ProoflineRelayCertificateEndsSoon", cluster="ended"}', value: 1}

  - name: targets without the label of their cluster are noticed
    interval: 1m
    input_series:
      - {series: 'up{job="proofline"}', values: 1x9}
    promql_expr_test:
      - expr: count(ALERTS{alertname="ProoflineNotScraped", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{labels: '{}', value: 1}]
