# Alert rules. For each alert, docs/operate/monitoring.md says what to do. The test
# tests/cluster/waiting/faults.rs causes faults and checks that the right alerts fire.
groups:
  - name: quorate
    rules:
      - alert: NoMetrics
        expr: absent(quorate_consensus_members)
        for: 30s
        labels: {severity: page}
        annotations: {summary: "Prometheus gets metrics from no replica: all are down, or it cannot reach them"}
      - alert: NodeDown
        expr: up{job="quorate"} == 0
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }} gives Prometheus no metrics: it is down, or its client API is out of reach"}
      - alert: NoQuorum
        expr: max(quorate_consensus_connected_members) < max(quorate_consensus_quorum_size)
        for: 15s
        labels: {severity: page}
        annotations: {summary: "no scraped replica reaches enough members to commit; the best one is connected to {{ $value }}, itself included: see quorate why"}
      - alert: NoCommits
        expr: max(quorate_mempool_txs) > 0 and max(increase(quorate_blocks_total[30s])) == 0
        for: 15s
        labels: {severity: page}
        annotations: {summary: "transactions wait, but no block is made: see quorate why"}
      - alert: TwoResults
        expr: max(quorate_consensus_sequence_two_results) > 0
        labels: {severity: page}
        annotations: {summary: "replicas computed different results for block {{ $value }}, and nothing commits: see quorate why"}
      - alert: NoCertificates
        expr: max(quorate_consensus_sequence_executed) > max(quorate_consensus_sequence_certified) and max(delta(quorate_consensus_sequence_certified[1m])) == 0
        for: 1m
        labels: {severity: page}
        annotations: {summary: "blocks are executed, but no quorum certifies them: see quorate why"}
      - alert: NoFaultTolerated
        expr: max(quorate_consensus_connected_members) == max(quorate_consensus_quorum_size) and max(quorate_consensus_members) > max(quorate_consensus_quorum_size)
        for: 1m
        labels: {severity: page}
        annotations: {summary: "the ledger works, but stops if one more replica fails: see quorate status"}
      - alert: MemberSilent
        expr: sum by (peer) (quorate_peer_connected) == 0
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "no replica is connected to {{ $labels.peer }}"}
      - alert: KeysUsedTwice
        expr: max by (peer) (quorate_peer_rivals) > 0
        labels: {severity: page}
        annotations: {summary: "two nodes use the keys of {{ $labels.peer }}: see quorate why"}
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
      - alert: ViewChangesFrequent
        expr: max(changes(quorate_consensus_view[15m])) > 4
        labels: {severity: warn}
        annotations: {summary: "the primary changed more than four times in 15 minutes: check load, network and clocks"}
      - alert: ClockWrong
        expr: abs(quorate_clock_seconds - timestamp(quorate_clock_seconds) - scalar(quantile(0.5, quorate_clock_seconds - timestamp(quorate_clock_seconds)))) > 0.5
        for: 5m
        labels: {severity: warn}
        annotations: {summary: "the clock of {{ $labels.instance }} differs from the others by {{ $value }} s: let NTP set it"}
      - alert: DiskFull
        expr: quorate_storage_alarm == 1
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }}: the disk is nearly full, or the data directory too large; a full disk stops the node"}
      - alert: BlocksDamaged
        expr: quorate_history_damaged_files > 0
        for: 15m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: block files are damaged, and no peer has supplied the lost blocks"}
      - alert: DiskFillsUp
        expr: predict_linear(quorate_storage_free_bytes[6h], 604800) < 0
        for: 1h
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: at the rate of the last 6 hours, the disk is full within a week"}
      - alert: CertificateExpires
        expr: quorate_api_certificate_left_seconds < 2592000
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: the certificate of the client API expires in {{ $value | humanizeDuration }}"}
      - alert: SyncSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(quorate_storage_fsync_duration_seconds_bucket{file="wal"}[5m]))) > 0.025
        for: 5m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: 1 % of the log's syncs take more than 25 ms; use a faster disk"}
