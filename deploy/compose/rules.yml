# What is worth being woken for; docs/operations.md says what to do about each.
groups:
  - name: alluvium
    rules:
      - alert: ProcessDown
        expr: up{job="alluvium"} == 0
        for: 1m
        annotations: {summary: "{{ $labels.instance }} does not answer"}
      - alert: NoLogLeader
        expr: sum(alluvium_log_is_leader) < 1
        for: 10s
        annotations: {summary: "The log has no leader: nothing can be committed"}
      - alert: LogDiskFull
        expr: alluvium_log_disk_full == 1
        annotations: {summary: "The disk of log node {{ $labels.instance }} is full"}
      - alert: WritersSlowed
        expr: max(alluvium_backpressure_delay_ns_per_byte) > 0
        for: 5m
        annotations: {summary: "Writers wait for page servers or the archive"}
      - alert: ObjectStoreBehind
        expr: max by (branch, shard) (alluvium_pageserver_ingested_lsn - alluvium_pageserver_durable_lsn) > 1e9
        for: 5m
        annotations: {summary: "The object store takes no layers, and the log cannot be trimmed"}
      - alert: ReplicaBehind
        expr: max by (instance) (alluvium_replica_lag_seconds) > 10
        for: 1m
        annotations: {summary: "{{ $labels.instance }} answers with old rows"}
      - alert: DamageFound
        expr: increase(alluvium_pageserver_scrub_damages_total[1h]) > 0
        annotations: {summary: "The scrubber has found damage"}
