# Alerts. docs/operations/monitoring.md says what to do about each.
groups:
  - name: alluvium
    rules:
      - alert: ProcessDown
        expr: up{job="alluvium"} == 0
        for: 1m
        annotations: {summary: "{{ $labels.instance }} does not answer"}
      - alert: NodeMissing
        expr: sum(alluvium_cluster_missing_processes) > 0
        for: 1m
        annotations: {summary: "A process is missing: `alluvium ctl overview` names it"}
      # The first part needs no control process; the second covers the other branches.
      - alert: NoPrimary
        expr: absent(alluvium_compute_role{branch="main", role=~"primary|suspended"} == 1) or max(alluvium_cluster_missing_primaries) > 0
        for: 15s
        annotations: {summary: "A branch has no primary: its clients cannot write"}
      - alert: NoLogLeader
        expr: absent(alluvium_log_is_leader == 1)
        for: 10s
        annotations: {summary: "The log has no leader: nothing can be committed"}
      - alert: LogDiskFull
        expr: alluvium_log_disk_full == 1
        annotations: {summary: "The disk of log node {{ $labels.instance }} is full"}
      - alert: DiskNearlyFull
        expr: alluvium_disk_available_bytes / alluvium_disk_size_bytes < 0.1
        for: 1m
        annotations: {summary: "Less than a tenth of the disk of {{ $labels.instance }} is free"}
      - alert: ArchiveLate
        expr: alluvium_log_archive_lag_seconds > alluvium_log_archive_max_lag_seconds
        for: 30s
        annotations: {summary: "Recent commits are not in the bucket: losing the log's disks would lose them"}
      - alert: BackupFailing
        expr: increase(alluvium_backup_failures_total[15m]) > 0
        annotations: {summary: "A backup or its verification has failed"}
      - alert: BackupLate
        expr: alluvium_backup_problems{kind="backup.late"} > 0
        for: 1m
        annotations: {summary: "The continuous backup is behind: losing the region would lose recent commits"}
      - alert: BackupOld
        expr: alluvium_backup_problems{kind="backup.old"} > 0
        for: 1m
        annotations: {summary: "The newest backup is older than --backup-max-age"}
      - alert: BackupUnverified
        expr: alluvium_backup_problems{kind="backup.unverified"} > 0
        for: 1m
        annotations: {summary: "No backup has been verified for twice --backup-verify-every"}
      - alert: BackupVerificationFailed
        expr: alluvium_backup_problems{kind="backup.verification_failed"} > 0
        for: 1m
        annotations: {summary: "The last verification of a backup has failed"}
      - alert: BackupKeyMissing
        expr: alluvium_backup_problems{kind="backup.key_missing"} > 0
        for: 1m
        annotations: {summary: "The present encryption key does not open the backup store: no backup can be restored"}
      # The lag also grows while the first region is idle. The standby then has its newest backup.
      - alert: StandbyBehind
        expr: (alluvium_standby_lag_seconds > 60 unless alluvium_standby_backup_id == scalar(max(alluvium_backup_newest_id))) or alluvium_backup_problems{kind="standby.behind"} > 0
        for: 1m
        annotations: {summary: "A regional standby is behind, or its first region does not answer"}
      - alert: StandbyStalled
        expr: alluvium_standby_state{state=~"starting|stalled"} == 1
        for: 5m
        annotations: {summary: "The regional standby {{ $labels.instance }} does not follow the backups"}
      - alert: ObjectStoreErrors
        expr: sum by (instance) (rate(alluvium_store_requests_total{outcome="error"}[1m])) > 0
        for: 5m
        annotations: {summary: "Requests of {{ $labels.instance }} to the object store keep failing"}
      - alert: ClockDiffers
        expr: abs(alluvium_clock_offset_seconds) > 5
        for: 1m
        annotations: {summary: "The clock of {{ $labels.instance }} differs from that of the log's leader"}
      - alert: WritersSlowed
        expr: max(alluvium_backpressure_delay_ns_per_byte) > 0
        for: 5m
        annotations: {summary: "Writers wait for page servers or the archive"}
      - alert: ObjectStoreBehind
        expr: max by (branch, shard) (alluvium_pageserver_ingested_lsn - alluvium_pageserver_durable_lsn) > 1e9
        for: 5m
        annotations: {summary: "Uploads to the object store fail, and the log cannot be trimmed"}
      # A compute that is no longer a replica keeps its last lag.
      - alert: ReplicaBehind
        expr: max by (instance) (alluvium_replica_lag_seconds) > 10 and on (instance) alluvium_compute_role{role="replica"} == 1
        for: 1m
        annotations: {summary: "{{ $labels.instance }} is lagging and returns stale rows"}
      # The series begins with the first damage. The alert lasts until the page server is restarted.
      - alert: DamageFound
        expr: alluvium_pageserver_damaged_objects_total{outcome="found"} > 0
        annotations: {summary: "A page server has found a damaged object"}
      - alert: KeyMissing
        expr: alluvium_cluster_missing_keys > 0
        for: 2m
        annotations: {summary: "A process lacks an encryption key, and could not start again"}
      - alert: ReplicationFailed
        expr: alluvium_replication_failed == 1
        for: 2m
        annotations: {summary: "The {{ $labels.kind }} {{ $labels.name }} of database {{ $labels.database }} has failed"}
      - alert: ReplicationStopped
        expr: alluvium_replication_stopped == 1
        for: 5m
        annotations: {summary: "The {{ $labels.kind }} {{ $labels.name }} of database {{ $labels.database }} has stopped"}
      - alert: SubscriptionBehind
        expr: alluvium_replication_lag_seconds > 60
        for: 5m
        annotations: {summary: "The subscription {{ $labels.name }} is more than a minute behind its source"}
      - alert: SlotBehind
        expr: alluvium_replication_retained_bytes > alluvium_replication_safe_bytes
        for: 5m
        annotations: {summary: "The slot {{ $labels.name }} retains more than half of the size at which it is lost"}
