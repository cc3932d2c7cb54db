# Alert rules. For each alert, docs/operate/monitoring.md says what to do. Each needs a case in
# tests/deploy/test_alerts.py.
#
# One Prometheus may scrape several ledgers. So a rule that compares replicas first takes the labels
# `ledger` and `id` from quorate_ledger_info, and then groups by them.
#
# Nodes up to 0.3 do not count the members that vote, so links stand in until one node does.
groups:
  - name: quorate
    rules:
      - alert: NoMetrics
        expr: max by (ledger, id) (max_over_time(quorate_ledger_info[1d]) * on (job, instance) group_left () up) == 0 or on () absent(quorate_consensus_members)
        for: 30s
        labels: {severity: page}
        annotations: {summary: "Prometheus gets metrics from no replica{{ with $labels.ledger }} of {{ . }}{{ end }}: all are down, or it cannot reach them"}
      - alert: NodeDown
        expr: up{job="quorate"} == 0 or (up == 0 and on (job, instance) max_over_time(quorate_ledger_info[1d]))
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }} gives Prometheus no metrics: it is down, or its client API is out of reach"}
      - alert: NoQuorum
        expr: (max by (ledger, id) (quorate_consensus_voting_members * on (job, instance) group_left (ledger, id) quorate_ledger_info) or max by (ledger, id) (quorate_consensus_connected_members * on (job, instance) group_left (ledger, id) quorate_ledger_info)) < max by (ledger, id) (quorate_consensus_quorum_size * on (job, instance) group_left (ledger, id) quorate_ledger_info)
        for: 15s
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: too few members vote to commit; the best scraped replica counts {{ $value }}: see quorate why"}
      - alert: NoCommits
        expr: max by (ledger, id) (quorate_mempool_txs * on (job, instance) group_left (ledger, id) quorate_ledger_info) > 0 and max by (ledger, id) (increase(quorate_blocks_total[30s]) * on (job, instance) group_left (ledger, id) quorate_ledger_info) == 0
        for: 15s
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: transactions wait, but no block is made: see quorate why"}
      - alert: BadService
        expr: count by (ledger, id) ((max_over_time(quorate_consensus_bad_service[1m]) == 1) * on (job, instance) group_left (ledger, id) quorate_ledger_info) > 1
        for: 2m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: transactions keep waiting too long, or ledger time stays behind, and no new primary ends it: see quorate why"}
      - alert: TwoResults
        expr: max by (ledger, id) (quorate_consensus_sequence_two_results * on (job, instance) group_left (ledger, id) quorate_ledger_info) > 0
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: replicas computed different results for block {{ $value }}, and nothing commits: see quorate why"}
      - alert: NoCertificates
        expr: max by (ledger, id) (quorate_consensus_sequence_executed * on (job, instance) group_left (ledger, id) quorate_ledger_info) > max by (ledger, id) (quorate_consensus_sequence_certified * on (job, instance) group_left (ledger, id) quorate_ledger_info) and max by (ledger, id) (delta(quorate_consensus_sequence_certified[1m]) * on (job, instance) group_left (ledger, id) quorate_ledger_info) == 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: blocks are executed, but no quorum certifies them: see quorate why"}
      - alert: NoFaultTolerated
        expr: (max by (ledger, id) (quorate_consensus_voting_members * on (job, instance) group_left (ledger, id) quorate_ledger_info) or max by (ledger, id) (quorate_consensus_connected_members * on (job, instance) group_left (ledger, id) quorate_ledger_info)) == max by (ledger, id) (quorate_consensus_quorum_size * on (job, instance) group_left (ledger, id) quorate_ledger_info) and max by (ledger, id) (quorate_consensus_members * on (job, instance) group_left (ledger, id) quorate_ledger_info) > max by (ledger, id) (quorate_consensus_quorum_size * on (job, instance) group_left (ledger, id) quorate_ledger_info)
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: the ledger works, but stops if one more replica fails: see quorate status"}
      - alert: Unreplicated
        expr: quorate_unreplicated_blocks > 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} commits without its standby, and {{ $value }} blocks with acknowledged writes are on one disk: see quorate why"}
      - alert: MemberSilent
        expr: sum by (ledger, id, peer) (quorate_peer_connected * on (job, instance) group_left (ledger, id) quorate_ledger_info) == 0
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.ledger }}: no replica is connected to {{ $labels.peer }}"}
      - alert: KeysUsedTwice
        expr: max by (ledger, id, peer) (quorate_peer_rivals * on (job, instance) group_left (ledger, id) quorate_ledger_info) > 0
        labels: {severity: page}
        annotations: {summary: "{{ $labels.ledger }}: two nodes use the keys of {{ $labels.peer }}: see quorate why"}
      - alert: EvidenceFound
        expr: increase(quorate_consensus_evidence_total[10m]) > 0
        labels: {severity: page}
        annotations: {summary: "{{ $labels.peer }} signed contradicting messages"}
      - alert: Halted
        expr: quorate_consensus_state{state="halted"} == 1
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} computed other results than the quorum and stopped voting: see quorate why"}
      - alert: Learner
        expr: quorate_consensus_state{state="learner"} == 1
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }} has lost its votes and follows without voting: see quorate why"}
      # The median, because a replica that lags can take a rotation for a fault. Nodes up to 0.4 always do, and have no
      # reason `term`. So they count only while there are no others.
      - alert: ViewChangesFrequent
        expr: (quantile by (ledger, id) (0.5, (sum by (job, instance) (changes(quorate_consensus_view_changes_total{reason!~"term|skipped"}[15m])) and on (job, instance) quorate_consensus_view_changes_total{reason="term"}) * on (job, instance) group_left (ledger, id) quorate_ledger_info) or max by (ledger, id) (changes(quorate_consensus_view[15m]) * on (job, instance) group_left (ledger, id) quorate_ledger_info)) > 4
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.ledger }}: more than four views ended before their term in 15 minutes: check load, network and clocks"}
      - alert: SlowPrimary
        expr: max by (ledger, id, primary) (quorate_consensus_slow_primary * on (job, instance) group_left (ledger, id) quorate_ledger_info) > 0
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.ledger }}: writes are far slower under {{ $labels.primary }} than under the other primaries: see quorate why"}
      - alert: ClockWrong
        expr: abs((quorate_clock_seconds - timestamp(quorate_clock_seconds)) * on (job, instance) group_left (ledger, id) quorate_ledger_info - on (ledger, id) group_left () quantile by (ledger, id) (0.5, (quorate_clock_seconds - timestamp(quorate_clock_seconds)) * on (job, instance) group_left (ledger, id) quorate_ledger_info)) > 0.5
        for: 5m
        labels: {severity: warn}
        annotations: {summary: "the clock of {{ $labels.instance }} differs from the others by {{ $value }} s: let NTP set it"}
      - alert: DiskFull
        expr: quorate_storage_alarm == 1
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }}: the disk is nearly full, or the data directory too large; a full disk stops the node"}
      - alert: SignerAway
        expr: quorate_signer_away == 1
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} cannot vote: the agent that holds its vote key gives no signatures"}
      - alert: BlocksDamaged
        expr: quorate_history_damaged_files > 0
        for: 15m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: block files are damaged, and no peer has supplied the lost blocks"}
      - alert: HistoryGap
        expr: quorate_history_missing_blocks > 0
        for: 15m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }} lacks {{ $value }} old blocks, so other members may have the last copy: run quorate why"}
      - alert: DiskFillsUp
        expr: predict_linear(quorate_storage_free_bytes[6h], 604800) < 0
        for: 1h
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: at the rate of the last 6 hours, the disk is full within a week"}
      - alert: DiskTooSmall
        expr: quorate_storage_left_seconds < 2419200
        for: 1h
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: at its present growth, the data directory has no room left in {{ $value | humanizeDuration }}"}
      - alert: CertificateExpires
        expr: quorate_api_certificate_left_seconds < 2592000
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: a TLS certificate expires in {{ $value | humanizeDuration }}"}
      - alert: SyncSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(quorate_storage_fsync_duration_seconds_bucket{file="wal"}[5m]))) > 0.025
        for: 5m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: 1 % of the log's syncs take more than 25 ms; use a faster disk"}
      # The followers of one copy share a job. Only its name tells of followers that have all exited.
      - alert: SqlCopyStale
        expr: count by (job) (quorate_sql_ready or up{job=~"quorate-sql.*"}) unless on (job) quorate_sql_ready == 1
        for: 5m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.job }}: no follower keeps the SQL copy current: see its /readyz, or its log"}
