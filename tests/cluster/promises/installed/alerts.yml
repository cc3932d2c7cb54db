# Every metric named here must exist in /metrics: tests/cluster/rates.rs.
groups:
  - name: quorate
    rules:
      - alert: NoCommits
        expr: max(quorate_mempool_txs) > 0 and max(increase(quorate_blocks_total[30s])) == 0
        for: 30s
        labels: {severity: page}
        annotations: {summary: "requests wait and no block is made: quorate status"}
      - alert: NoFaultTolerated
        expr: max(quorate_consensus_connected_members) <= max(quorate_consensus_quorum_size)
        for: 1m
        labels: {severity: page}
        annotations: {summary: "one more failure stops the ledger: quorate status"}
      - alert: MemberSilent
        expr: sum by (peer) (quorate_peer_connected) == 0
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "no replica is connected to {{ $labels.peer }}"}
      - alert: EvidenceFound
        expr: increase(quorate_consensus_evidence_total[10m]) > 0
        labels: {severity: page}
        annotations: {summary: "a member contradicted itself; the logs name it"}
      - alert: Halted
        expr: quorate_consensus_state{state="halted"} == 1
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} differs from the certified ledger and stopped voting"}
      - alert: Learner
        expr: quorate_consensus_state{state="learner"} == 1
        for: 1m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }} lost votes and follows without voting"}
      - alert: ViewChangesFrequent
        expr: max(increase(quorate_consensus_view[15m])) > 4
        labels: {severity: warn}
        annotations: {summary: "more than four primaries in a quarter of an hour"}
      - alert: DiskFull
        expr: quorate_storage_free_bytes < 1073741824
        for: 1m
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }}: less than 1 GiB is left on its disk, and a full disk ends it"}
      - alert: SyncSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(quorate_storage_fsync_duration_seconds_bucket{file="wal"}[5m]))) > 0.025
        for: 5m
        labels: {severity: warn}
        annotations: {summary: "{{ $labels.instance }}: one sync of the log in a hundred takes more than 25 ms"}
