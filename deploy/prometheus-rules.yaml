# Alerts for Prometheus: put this file under `rule_files`. The dashboard is grafana.json.
groups:
  - name: littlehorse-engine
    rules:
      # Under any job name, a target is a server if it had our metrics within a day. The labels find one that never started.
      - alert: LittleHorseDown
        expr: up == 0 and on (job, instance) (max_over_time(lh_ready[1d]) or up{job=~".*littlehorse.*"} or up{app_kubernetes_io_name="littlehorse-engine"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
      # Pods that are deleted or cannot be scheduled are no targets, so they have no `up`.
      - alert: LittleHorseAbsent
        expr: max by (lh_cluster_id) (max_over_time(lh_ready[1d])) unless max by (lh_cluster_id) (lh_ready)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No server of {{ $labels.lh_cluster_id }} answers Prometheus"
      - alert: LittleHorseNotReady
        expr: lh_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve its callers; its /readiness says why"
      - alert: LittleHorseShardWithoutLeader
        expr: max by (lh_cluster_id, shard) (lh_shard_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Work has stopped in shard {{ $labels.shard }} of {{ $labels.lh_cluster_id }}: see `lh cluster status`"
      # A server that only lags behind the others stops no work.
      - alert: LittleHorseWritesNotCommitted
        expr: |
          max by (lh_cluster_id, shard) (
            lh_shard_stalled_seconds > 10
            and lh_shard_applied_index == on (lh_cluster_id, shard) group_left max by (lh_cluster_id, shard) (lh_shard_applied_index)
          )
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.lh_cluster_id }} commits no writes: see `lh cluster status`"
      # A restart takes less time, and so does the replacement of a small replica.
      - alert: LittleHorseMissingReplicas
        expr: count by (lh_cluster_id) (max by (lh_cluster_id, shard) (lh_shard_missing_replicas) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards of {{ $labels.lh_cluster_id }} lack a replica: see `lh cluster status`"
      - alert: LittleHorseServerSilent
        expr: min by (lh_cluster_id, server) (lh_other_responds) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Some servers of {{ $labels.lh_cluster_id }} do not reach server {{ $labels.server }}"
      - alert: LittleHorseProblem
        expr: lh_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} problems; its /status and `lh cluster status` name them"
      - alert: LittleHorseLag
        expr: max by (instance) (lh_shard_unapplied_entries) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} log entries to apply"
      - alert: LittleHorseClock
        expr: abs(lh_clock_ahead_seconds) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value }} s ahead of the others"
      # Other programs have metrics named disk_free_bytes, too.
      - alert: LittleHorseDiskSpace
        expr: lh_disk_space >= 2 or disk_free_bytes{lh_cluster_id!=""} / disk_total_bytes < 0.1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full"
      # For daily backups. An archive has its own, and the next alert.
      - alert: LittleHorseBackupOld
        expr: min by (lh_cluster_id) (lh_backup_age_seconds) > 26 * 3600 unless on (lh_cluster_id) lh_archive_lag_seconds
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The latest backup of {{ $labels.lh_cluster_id }} is {{ $value | humanizeDuration }} old"
      # Only the server that made a backup knows its age, and that server may be lost.
      - alert: LittleHorseBackupMissing
        # The hour keeps a failed scrape from beginning the 26 hours again.
        expr: >-
          count by (lh_cluster_id) (count_over_time(lh_ready[1h]))
          unless on (lh_cluster_id) (lh_backup_age_seconds or lh_archive_lag_seconds)
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "No server of {{ $labels.lh_cluster_id }} has known of a backup or an archive for 26 hours"
      - alert: LittleHorseArchiveLag
        expr: lh_archive_lag_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind; its /status says why"
      # From 14 days on, the server reports a problem.
      - alert: LittleHorseCertificateExpiry
        expr: lh_certificate_valid_seconds < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The certificate {{ $labels.file }} of {{ $labels.instance }} expires within three days, or has expired"
      # A business exception ends a run in EXCEPTION, which needs no operator.
      - alert: LittleHorseRunsFail
        expr: sum by (lh_cluster_id, tenant_id, workflow) (increase(lh_runs_ended_total{status="ERROR"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Runs of {{ $labels.workflow }} have failed in the last 15 minutes: the dashboard's page Now has the causes"
      - alert: LittleHorseTaskKeepsFailing
        expr: sum by (lh_cluster_id, tenant_id, task_name) (lh_task_failing_calls) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.task_name }} keeps failing in {{ $value }} calls: the dashboard's page Now has the error and the runs"
      - alert: LittleHorseNoWorker
        expr: >-
          sum by (lh_cluster_id, tenant_id, task_name) (lh_in_memory_task_queue_size) > 0
          and sum by (lh_cluster_id, tenant_id, task_name) (lh_task_workers) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} tasks of {{ $labels.task_name }} wait, and it has no worker"
      - alert: LittleHorseQueueOld
        expr: >-
          max by (lh_cluster_id, tenant_id, task_name) (lh_task_queue_age_seconds) > 600
          and sum by (lh_cluster_id, tenant_id, task_name) (lh_task_workers) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A task of {{ $labels.task_name }} has waited for {{ $value | humanizeDuration }}: its workers do not keep up"
      # The metrics of the next three come from `lh work --health`.
      - alert: LittleHorseWorkerNotReady
        expr: min by (instance) (lh_worker_ready) == 0 unless on (instance) lh_worker_stuck == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The worker {{ $labels.instance }} does not take all its tasks; its /readiness says why"
      - alert: LittleHorseWorkerStuck
        expr: max by (instance) (lh_worker_stuck) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The worker {{ $labels.instance }} needs a restart; its /liveness says why"
      - alert: LittleHorseConcurrencyLimit
        expr: min by (task_name) (lh_worker_limited) == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Tasks of {{ $labels.task_name }} wait only because of the concurrency of their workers: see --concurrency"
