# Tests of rules.yml: promtool test rules deploy/compose/rules_test.yml
# The series have the names and labels of a running cluster, one sample a minute.
rule_files: [rules.yml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster raises no alert, nor does a promoted standby that was behind
    interval: 1m
    input_series:
      - {series: 'up{job="alluvium", instance="compute1"}', values: 1x10}
      - {series: 'alluvium_compute_role{instance="compute1", branch="main", role="primary"}', values: 1x10}
      - {series: 'alluvium_compute_role{instance="compute1", branch="main", role="replica"}', values: 0x10}
      - {series: 'alluvium_replica_lag_seconds{instance="compute1"}', values: 30x10}
      - {series: 'alluvium_cluster_missing_processes{tier="control", exported_tier="compute"}', values: 0x10}
      - {series: alluvium_cluster_missing_primaries, values: 0x10}
      - {series: 'alluvium_log_is_leader{instance="log1"}', values: 1x10}
      - {series: 'alluvium_log_is_leader{instance="log2"}', values: 0x10}
      - {series: 'alluvium_log_disk_full{instance="log1"}', values: 0x10}
      - {series: 'alluvium_disk_available_bytes{instance="log1"}', values: 11x10}
      - {series: 'alluvium_disk_size_bytes{instance="log1"}', values: 100x10}
      - {series: 'alluvium_log_archive_lag_seconds{instance="log1"}', values: 3x10}
      - {series: 'alluvium_log_archive_max_lag_seconds{instance="log1"}', values: 10x10}
      - {series: alluvium_backup_failures_total, values: 0x10}
      - {series: 'alluvium_backup_problems{kind="backup.late"}', values: 0x10}
      - {series: alluvium_backup_newest_id, values: 7x10}
      - {series: 'alluvium_standby_backup_id{instance="standby"}', values: 7x10}
      - {series: 'alluvium_standby_lag_seconds{instance="standby"}', values: 900x10}
      - {series: 'alluvium_standby_state{instance="standby", state="stalled"}', values: 0x10}
      - {series: 'alluvium_store_requests_total{instance="log1", operation="put", outcome="error"}', values: 4x10}
      - {series: 'alluvium_clock_offset_seconds{instance="compute1"}', values: 2x10}
      - {series: 'alluvium_backpressure_delay_ns_per_byte{instance="compute1"}', values: 0 5 5 0x7}
      - {series: 'alluvium_pageserver_ingested_lsn{branch="1", shard="0"}', values: 3e9x10}
      - {series: 'alluvium_pageserver_durable_lsn{branch="1", shard="0"}', values: 2.9e9x10}
      - {series: 'alluvium_replication_failed{name="shop"}', values: 0x10}
      - {series: 'alluvium_replication_lag_seconds{name="shop"}', values: 5x10}
      - {series: 'alluvium_replication_retained_bytes{name="shop"}', values: 40x10}
      - {series: 'alluvium_replication_safe_bytes{name="shop"}', values: 60x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}

  - name: every alert fires, also when no log node answers and at the first damage
    interval: 30s
    input_series:
      - {series: 'up{job="alluvium", instance="log1"}', values: 0x20}
      - {series: 'alluvium_cluster_missing_processes{tier="control", exported_tier="log"}', values: 1x20}
      - {series: 'alluvium_compute_role{instance="compute1", branch="main", role="primary"}', values: 0x20}
      - {series: 'alluvium_compute_role{instance="compute2", branch="main", role="replica"}', values: 1x20}
      - {series: 'alluvium_replica_lag_seconds{instance="compute2"}', values: 30x20}
      - {series: 'alluvium_log_disk_full{instance="log2"}', values: 1x20}
      - {series: 'alluvium_disk_available_bytes{instance="log2"}', values: 9x20}
      - {series: 'alluvium_disk_size_bytes{instance="log2"}', values: 100x20}
      - {series: 'alluvium_log_archive_lag_seconds{instance="log2"}', values: 0+30x20}
      - {series: 'alluvium_log_archive_max_lag_seconds{instance="log2"}', values: 10x20}
      - {series: alluvium_backup_failures_total, values: 0 1x19}
      - {series: 'alluvium_backup_problems{kind="backup.late"}', values: 1x20}
      - {series: 'alluvium_backup_problems{kind="backup.old"}', values: 1x20}
      - {series: 'alluvium_backup_problems{kind="backup.unverified"}', values: 1x20}
      - {series: 'alluvium_backup_problems{kind="backup.verification_failed"}', values: 1x20}
      - {series: 'alluvium_backup_problems{kind="backup.key_missing"}', values: 1x20}
      - {series: alluvium_backup_newest_id, values: 7x20}
      - {series: 'alluvium_standby_backup_id{instance="standby"}', values: 6x20}
      - {series: 'alluvium_standby_lag_seconds{instance="standby"}', values: 900x20}
      - {series: 'alluvium_standby_state{instance="standby", state="stalled"}', values: 1x20}
      - {series: 'alluvium_store_requests_total{instance="log2", operation="put", outcome="error"}', values: 0+5x20}
      - {series: 'alluvium_clock_offset_seconds{instance="compute1"}', values: -600x20}
      - {series: 'alluvium_backpressure_delay_ns_per_byte{instance="compute1"}', values: 5x20}
      - {series: 'alluvium_pageserver_ingested_lsn{branch="1", shard="0"}', values: 3e9x20}
      - {series: 'alluvium_pageserver_durable_lsn{branch="1", shard="0"}', values: 1e9x20}
      - {series: 'alluvium_pageserver_damaged_objects_total{instance="pages1",outcome="found"}', values: _ _ 1x18}
      - {series: 'alluvium_replication_failed{name="shop"}', values: 1x20}
      - {series: alluvium_cluster_missing_keys, values: 1x20}
      - {series: 'alluvium_replication_stopped{name="shop"}', values: 1x20}
      - {series: 'alluvium_replication_lag_seconds{name="shop"}', values: 90x20}
      - {series: 'alluvium_replication_retained_bytes{name="shop"}', values: 60x20}
      - {series: 'alluvium_replication_safe_bytes{name="shop"}', values: 40x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ProcessDown"}', value: 1}
          - {labels: '{alertname="NodeMissing"}', value: 1}
          - {labels: '{alertname="NoPrimary"}', value: 1}
          - {labels: '{alertname="NoLogLeader"}', value: 1}
          - {labels: '{alertname="LogDiskFull"}', value: 1}
          - {labels: '{alertname="DiskNearlyFull"}', value: 1}
          - {labels: '{alertname="ArchiveLate"}', value: 1}
          - {labels: '{alertname="BackupFailing"}', value: 1}
          - {labels: '{alertname="BackupLate"}', value: 1}
          - {labels: '{alertname="BackupOld"}', value: 1}
          - {labels: '{alertname="BackupUnverified"}', value: 1}
          - {labels: '{alertname="BackupVerificationFailed"}', value: 1}
          - {labels: '{alertname="BackupKeyMissing"}', value: 1}
          - {labels: '{alertname="StandbyBehind"}', value: 1}
          - {labels: '{alertname="StandbyStalled"}', value: 1}
          - {labels: '{alertname="ObjectStoreErrors"}', value: 1}
          - {labels: '{alertname="ClockDiffers"}', value: 1}
          - {labels: '{alertname="WritersSlowed"}', value: 1}
          - {labels: '{alertname="ObjectStoreBehind"}', value: 1}
          - {labels: '{alertname="ReplicaBehind"}', value: 1}
          - {labels: '{alertname="DamageFound"}', value: 1}
          - {labels: '{alertname="KeyMissing"}', value: 1}
          - {labels: '{alertname="ReplicationFailed"}', value: 1}
          - {labels: '{alertname="ReplicationStopped"}', value: 1}
          - {labels: '{alertname="SubscriptionBehind"}', value: 1}
          - {labels: '{alertname="SlotBehind"}', value: 1}
